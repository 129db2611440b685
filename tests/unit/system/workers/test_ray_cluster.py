"""The program's handler of SIGTERM outlives Ray's. `make check-ray` shows the same with the real Ray."""

import signal
import sys

import pytest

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
