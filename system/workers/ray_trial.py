"""Tries out the connection to an existing Ray cluster in a process of its own.

With `HOST:PORT`, Ray expects to find one of the cluster's nodes on this machine. If it cannot reach that node's
sockets, its native code ends the process with a stack trace, which no Python code can catch.
"""

import json
import re
import subprocess
import sys
from dataclasses import dataclass
from typing import Final

from .python_process import can_start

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


@dataclass(frozen=True, slots=True, kw_only=True)
class ConnectionFailure:
    """The class and the text of the error with which connecting failed. Both are empty if Ray crashed."""

    kind: str = ""
    text: str = ""


def try_connecting(address: str) -> ConnectionFailure | None:
    """Return why this machine cannot join the cluster at `address`, or None if it can or there is no such risk."""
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
