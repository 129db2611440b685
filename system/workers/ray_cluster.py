"""Joins a Ray cluster, or starts one on this machine. It needs the extra `ray`."""

import json
import logging
import os
import re
import signal
import subprocess
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager, redirect_stdout
from dataclasses import dataclass
from typing import Any, Final

from facechain.consensus.base.steps import Step
from facechain.system.errors import ConfigError, MissingPackageError
from facechain.system.install_advice import install_advice

from .python_process import can_start

_OWN_CLUSTER: Final = "local"
"""The address with which Ray starts a new cluster. Given none, it would join one that `ray start` left running."""
_FROM_OUTSIDE: Final = "use the port of Ray Client, as in --ray-address ray://HOST:10001"
_ATTEMPTS: Final = 3
"""How often Ray Client is asked for a session. Its server loses about one in ten to a race (Ray's issue 63202)."""
_log: Final = logging.getLogger(__name__)

_JOINS_AS_A_NODE: Final = re.compile(r"auto|[^/]+:[0-9]+")
_OUTCOME: Final = "facechain-ray-trial "
_PROGRAM: Final = f"""
import json, sys
sys.path[:] = sys.argv[2:]
try:
    import ray
    ray.init(address=sys.argv[1], log_to_driver=False)
    ray.shutdown()
    outcome = None
except Exception as error:
    outcome = [type(error).__name__, str(error)]
print("\\n" + {_OUTCOME!r} + json.dumps(outcome), flush=True)
"""


@contextmanager
def connected(*, workers: int, address: str | None = None) -> Iterator[None]:
    """Provide a Ray cluster for the duration of a `with` statement.

    Connect to the cluster at `address`, or else at the variable `RAY_ADDRESS`, and log which one that is. Without
    either, or for the address `local`, start a cluster on this machine with `workers` processes.
    Meanwhile, what is printed goes to standard error, because Ray prints its warnings, such as about a dead worker.

    Raises:
        MissingPackageError: Ray is not installed.
        ConfigError: no cluster answers.
    """
    os.environ.setdefault("RAY_USAGE_STATS_ENABLED", "0")
    # Ray's native handler would answer SIGTERM with a stack dump.
    os.environ.setdefault("RAY_DISABLE_FAILURE_SIGNAL_HANDLER", "1")
    try:
        import ray
    except ImportError as error:
        raise MissingPackageError(
            f"Ray is not installed ({error})", advice=Step("omit --engine, or ", install_advice("ray"))
        ) from error
    origin = "" if address else ", which RAY_ADDRESS names"
    address = address or os.environ.get("RAY_ADDRESS") or _OWN_CLUSTER
    cluster: dict[str, Any] = {"address": address}
    if address == _OWN_CLUSTER:
        cluster |= {"num_cpus": workers, "include_dashboard": False}
    else:
        _log.warning("joining the Ray cluster at %s%s", address, origin)
        if (failure := try_connecting(address)) is not None:
            raise _cannot_connect(failure, address, origin)
    try:
        with _own_sigterm_handler():
            _init(cluster)
    except Exception as error:  # Ray raises a plain Exception when its processes take too long to start
        failure = ConnectionFailure(kind=type(error).__name__, text=str(error))
        raise _cannot_connect(failure, address, origin) from error
    with redirect_stdout(sys.stderr), _unwinding_on_sigterm():
        try:
            if address == "auto":
                _log.warning("the Ray cluster is at %s", ray.get_runtime_context().gcs_address)
            yield
        finally:
            with _own_sigterm_handler():
                ray.shutdown()


def _init(cluster: dict[str, Any]) -> None:
    import ray

    for attempt in range(1, _ATTEMPTS + 1):
        try:
            ray.init(**cluster, log_to_driver=False, logging_level=logging.ERROR)
        except ConnectionAbortedError:
            if attempt == _ATTEMPTS:
                raise
            _log.warning("the Ray cluster could not start a session; trying again")
            ray.shutdown()
        else:
            return


def _cannot_connect(failure: ConnectionFailure, address: str, origin: str) -> ConfigError:
    reason = failure.text.partition("\n")[0] or failure.kind
    if failure.kind == "AuthenticationError":  # older releases of Ray lack the class
        return ConfigError(f"Ray authentication failed for {address}{origin}", advice=reason)
    if address == _OWN_CLUSTER:
        return ConfigError(f"no Ray cluster answers (started here: {reason})")
    if not failure.kind:
        return ConfigError(
            f"Ray cannot join the cluster at {address}{origin}, probably because this machine is not one of its nodes",
            advice=f"run the command on a node of the cluster, or {_FROM_OUTSIDE}",
        )
    advice = f"check the address, or start a cluster on this machine with --ray-address {_OWN_CLUSTER}"
    if "://" not in address:
        advice += f". From outside the cluster, {_FROM_OUTSIDE}"
    return ConfigError(f"no Ray cluster answers ({address}{origin}: {reason})", advice=advice)


@contextmanager
def _own_sigterm_handler() -> Iterator[None]:
    """Put back the program's handler of SIGTERM, which Ray replaces when it connects or disconnects."""
    before = signal.getsignal(signal.SIGTERM)
    if before is None or threading.current_thread() is not threading.main_thread():
        yield
        return
    try:
        yield
    except SystemExit:  # the signal came while Ray's handler was in place, so pass it on
        signal.signal(signal.SIGTERM, before)
        signal.raise_signal(signal.SIGTERM)
        raise
    finally:
        signal.signal(signal.SIGTERM, before)


@contextmanager
def _unwinding_on_sigterm() -> Iterator[None]:
    """Let a SIGTERM that would end the process at once leave the block first, so that an own cluster is shut down."""
    if (
        signal.getsignal(signal.SIGTERM) is not signal.SIG_DFL
        or threading.current_thread() is not threading.main_thread()
    ):
        yield
        return
    has_arrived = False

    def interrupt(*_: object) -> None:
        nonlocal has_arrived
        has_arrived = True
        signal.signal(signal.SIGTERM, signal.SIG_DFL)
        raise KeyboardInterrupt  # Ray passes this on from its native waits, as it does for Ctrl-C

    signal.signal(signal.SIGTERM, interrupt)
    try:
        yield
    finally:
        signal.signal(signal.SIGTERM, signal.SIG_DFL)
        if has_arrived:
            signal.raise_signal(signal.SIGTERM)


def joins_cluster(address: str | None) -> bool:
    """Return whether `connected` joins an existing cluster for this address, instead of starting one."""
    return (address or os.environ.get("RAY_ADDRESS") or _OWN_CLUSTER) != _OWN_CLUSTER


def cluster_gpus() -> int:
    """Return how many GPUs the connected Ray cluster has now."""
    import ray

    return int(ray.cluster_resources().get("GPU", 0))


def cluster_cores() -> int:
    """Return how many cores the connected Ray cluster has now; at least 1."""
    import ray

    return max(1, int(ray.cluster_resources().get("CPU", 0)))


@dataclass(frozen=True, slots=True, kw_only=True)
class ConnectionFailure:
    """The class and the text of the error with which connecting failed. Both are empty if Ray crashed."""

    kind: str = ""
    text: str = ""


def try_connecting(address: str) -> ConnectionFailure | None:
    """Return why this machine cannot join the cluster at `address`, or None if it can or there is no such risk.

    The connection is tried in a process of its own. With `HOST:PORT`, Ray expects to find one of the cluster's
    nodes on this machine. If it cannot reach that node's sockets, its native code ends the process with a stack
    trace, which no Python code can catch.
    """
    if not (_JOINS_AS_A_NODE.fullmatch(address) and can_start()):
        return None
    trial = subprocess.run(
        [sys.executable, "-P", "-c", _PROGRAM, address, *map(str, sys.path)],
        stdin=subprocess.DEVNULL,
        capture_output=True,
        encoding="utf-8",
        errors="replace",
        check=False,
    )
    _, found, rest = trial.stdout.rpartition(_OUTCOME)
    if not found:
        return ConnectionFailure()
    outcome = json.loads(rest.partition("\n")[0])
    return None if outcome is None else ConnectionFailure(kind=outcome[0], text=outcome[1])
