"""Connecting survives Ray's handler of SIGTERM and its lost sessions. `make check-ray` uses the real Ray."""

import signal
import sys

import pytest

from facechain.system.errors import ConfigError
from facechain.system.workers.ray_cluster import connected
from support.pretended_ray import PretendedRay


def replace_handler():
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(number))


@pytest.fixture(autouse=True)
def _own_handler():
    before = signal.signal(signal.SIGTERM, signal.default_int_handler)
    yield
    signal.signal(signal.SIGTERM, before)


def test_handler_is_put_back_after_connecting_and_disconnecting(monkeypatch):
    monkeypatch.setitem(sys.modules, "ray", ray := PretendedRay(on_init=replace_handler))
    ray.shutdown = replace_handler
    with connected(workers=1):
        assert signal.getsignal(signal.SIGTERM) is signal.default_int_handler
    assert signal.getsignal(signal.SIGTERM) is signal.default_int_handler


def test_signal_that_arrives_while_ray_connects_reaches_the_handler(monkeypatch):
    def stopped_meanwhile():
        replace_handler()
        signal.raise_signal(signal.SIGTERM)

    monkeypatch.setitem(sys.modules, "ray", PretendedRay(on_init=stopped_meanwhile))
    with pytest.raises(KeyboardInterrupt), connected(workers=1):
        pass


def ray_that_loses_sessions(count):
    errors = [ConnectionAbortedError("Initialization failure from server")] * count

    def start_session():
        if errors:
            raise errors.pop()

    return PretendedRay(on_init=start_session)


def test_lost_session_is_requested_again(monkeypatch, caplog):
    monkeypatch.setitem(sys.modules, "ray", ray_that_loses_sessions(2))
    with connected(workers=1, address="ray://127.0.0.1:10001"):
        assert caplog.text.count("trying again") == 2


def test_third_lost_session_is_an_error(monkeypatch):
    monkeypatch.setitem(sys.modules, "ray", ray_that_loses_sessions(3))
    with (
        pytest.raises(ConfigError, match="Initialization failure"),
        connected(workers=1, address="ray://127.0.0.1:10001"),
    ):
        pass
