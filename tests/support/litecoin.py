"""Daemons of `litecoind` on a network of their own (regtest), beside which nodes are measured."""

import base64
import http.client
import json
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final

from support.deadline import wait_until
from support.ports import free_ports

INSTALLED: Final = shutil.which("litecoind") is not None
STEP_SECONDS_MAX: Final = 60.0
TRUSTING: Final = "-whitelist=noban@127.0.0.1"
"""Transactions are passed on at once, and not after some seconds; blocks travel as always."""


class Rpc:
    """JSON-RPC to one daemon over a connection that stays open."""

    def __init__(self, port: int, cookie: Path) -> None:
        self._port, self._cookie = port, cookie
        self._connection = http.client.HTTPConnection("127.0.0.1", port, timeout=STEP_SECONDS_MAX)

    def __call__(self, method: str, *parameters: Any) -> Any:
        token = base64.b64encode(self._cookie.read_bytes()).decode()
        body = json.dumps({"id": 1, "method": method, "params": parameters})
        self._connection.request("POST", "/", body, {"Authorization": f"Basic {token}"})
        found = json.loads(self._connection.getresponse().read())
        if found["error"] is not None:
            raise RuntimeError(f"{method}: expected a result, got {found['error']}")
        return found["result"]

    def another(self) -> Rpc:
        """Return another connection to the same daemon."""
        return Rpc(self._port, self._cookie)


@contextmanager
def daemon(folder: Path, *options: str) -> Iterator[tuple[Rpc, int]]:
    """Run `litecoind` until the context ends; yields its RPC and the port for peers."""
    folder.mkdir()
    rpc_port, port = free_ports(2)
    fixed = ("-fallbackfee=0.0001", "-listenonion=0", "-dnsseed=0", "-rpcservertimeout=600")
    places = (f"-datadir={folder}", f"-rpcport={rpc_port}", f"-port={port}")
    process = subprocess.Popen(
        ["litecoind", "-regtest", *places, *fixed, *options],
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
    )
    try:
        rpc = Rpc(rpc_port, folder / "regtest" / ".cookie")
        wait_until(lambda: answers(rpc), seconds=STEP_SECONDS_MAX, what="litecoind answers")
        yield rpc.another(), port
    finally:
        process.kill()  # in order it would wait for open connections; nothing of it is kept
        process.wait(STEP_SECONDS_MAX)


def answers(rpc: Rpc) -> bool:
    """Tell whether a daemon is up."""
    try:
        rpc.another()("getblockcount")
    except OSError, RuntimeError, http.client.HTTPException, ValueError:
        return False
    return True
