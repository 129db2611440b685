"""Nodes as real processes, each with its own folder, on ports that the system chooses."""

import asyncio
import json
import os
import signal
import subprocess
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from types import TracebackType
from typing import Any, Final, Self

from facechain.cli.testnet.process import clean_environment, facechain_command
from facechain.client.base.low_level_client import NodeApi
from facechain.client.base.responses import NodeStatus
from support.commands import joined
from support.deadline import wait_until
from support.warm_start import warm_facechain

START_SECONDS: Final = 120.0
STOP_SECONDS: Final = 60.0
ANY_PORT: Final = "127.0.0.1:0"


def run_command(*arguments: str, seconds: float = START_SECONDS) -> subprocess.CompletedProcess[str]:
    """Run a command of facechain to its end."""
    return subprocess.run(
        [warm_facechain(), *arguments],
        env=clean_environment(),
        capture_output=True,
        text=True,
        timeout=seconds,
        check=False,
    )


def error_line(done: subprocess.CompletedProcess[str]) -> str:
    """Return an error's cause and next step as one line; log lines may stand before them."""
    lines = joined(done.stderr).splitlines()
    assert lines, "expected an error, got silence"
    assert "Traceback" not in done.stderr, done.stderr
    assert [line for line in lines if line.startswith("error: ")] == lines[-1:], done.stderr
    return lines[-1].removeprefix("error: ")


class NodeProcess:
    """`facechain node start` on a folder; a context manager that leaves nothing running."""

    start_seconds = START_SECONDS

    def __init__(self, data_dir: Path, genesis: Path, *options: str, listen: str = ANY_PORT) -> None:
        self.data_dir = data_dir
        self.arguments = (
            *("node", "start", "--data-dir", str(data_dir), "--genesis", str(genesis)),
            *("--listen", listen, "--api", ANY_PORT, *options),
        )
        self.process: subprocess.Popen[bytes] | None = None

    def command(self) -> list[str]:
        """Return the command line; a test that changes the node overrides it."""
        return facechain_command(*self.arguments)

    def __enter__(self) -> Self:
        self.data_dir.mkdir(parents=True, exist_ok=True)
        with (self.data_dir / "output.log").open("ab") as output:
            self.process = subprocess.Popen(
                self.command(),
                env=clean_environment(),
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
            )
        try:
            wait_until(
                self._is_up, seconds=self.start_seconds, what=f"{self.data_dir.name} takes connections"
            )
        except BaseException:
            self.__exit__(None, None, None)
            raise
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        if self.process is not None and self.process.poll() is None:
            self.end(signal.SIGKILL)

    @property
    def run_file(self) -> Path:
        return self.data_dir / "node.json"

    @property
    def addresses(self) -> dict[str, Any]:
        content: dict[str, Any] = json.loads(self.run_file.read_bytes())
        return content

    @property
    def peer(self) -> str:
        return str(self.addresses["peer"])

    @property
    def api(self) -> str:
        return f"http://{self.addresses['api']}"

    @property
    def pid(self) -> int:
        assert self.process is not None
        return self.process.pid

    def _is_up(self) -> bool:
        assert self.process is not None
        code = self.process.poll()
        assert code is None, f"ended with {code}: {(self.data_dir / 'output.log').read_text()}"
        return self._has_written_run_file()

    def _has_written_run_file(self) -> bool:
        return self.run_file.exists() and self.addresses["pid"] == self.pid

    def end(self, number: signal.Signals = signal.SIGTERM) -> int:
        """Signal the node and return its exit code."""
        assert self.process is not None
        self.process.send_signal(number)
        return self.process.wait(STOP_SECONDS)

    def status(self) -> NodeStatus:
        async def ask() -> NodeStatus:
            async with NodeApi(self.api) as client:
                return await client.status()

        return asyncio.run(ask())

    def block_hash(self, height: int) -> bytes:
        async def ask() -> bytes:
            async with NodeApi(self.api) as client:
                return (await client.block(height)).hash

        return asyncio.run(ask())

    def wait_for(self, condition: Callable[[NodeStatus], bool], *, seconds: float, what: str) -> NodeStatus:
        """Return the first status that meets the condition."""

        def found() -> NodeStatus | None:
            status = self.status()
            return status if condition(status) else None

        return wait_until(found, seconds=seconds, what=what)


class WarmNodeProcess(NodeProcess):
    """A node process that has its imports done already; `warm_start.py` says what it cannot show.

    `process` only stands in for the node, and ends with the same exit code. `pid` is the node's own.
    """

    _pid: int | None = None

    def command(self) -> list[str]:
        return [str(warm_facechain()), *self.arguments]

    def __enter__(self) -> Self:
        self._pid, self._earlier_pid = None, self._written_pid()
        return super().__enter__()

    def _written_pid(self) -> int | None:
        return self.addresses["pid"] if self.run_file.exists() else None

    @property
    def pid(self) -> int:
        assert self._pid is not None
        return self._pid

    def _has_written_run_file(self) -> bool:
        if (pid := self._written_pid()) != self._earlier_pid:
            self._pid = pid
        return self._pid is not None

    def end(self, number: signal.Signals = signal.SIGTERM) -> int:
        assert self.process is not None
        if self._pid is None or self.process.poll() is not None:
            return super().end(number)
        with suppress(ProcessLookupError):
            os.kill(self._pid, number)
        return self.process.wait(STOP_SECONDS)
