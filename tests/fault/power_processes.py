"""Runs facechain's commands in forked processes that count their file operations, and freeze before a chosen one."""

import json
import multiprocessing
import os
import shlex
import signal
import sys
import traceback
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Final

from facechain.cli.main import run
from facechain.node.store.lmdb_store import LmdbStore
from facechain.system import file_access

CHANGES: Final = frozenset({"os.link", "os.mkdir", "os.remove", "os.rename", "os.rmdir", "os.truncate"})
"""The audit events that count as file operations, besides opening for writing, syncing, and a store's transactions."""


class Command:
    """A running command. The syncs are left out that the source file or folder `without_sync` asks for."""

    def __init__(
        self, line: str, *, cwd: Path, log: Path, without_sync: str | None, freeze_at: int = 0
    ) -> None:
        self.line, self._without_sync = line, without_sync
        self._out, self._err = log.with_suffix(".out"), log.with_suffix(".err")
        self._count, self._freeze_at = (multiprocessing.RawValue("q", value) for value in (0, freeze_at))
        self._process = multiprocessing.get_context("fork").Process(target=self._run, args=(cwd,))
        self._process.start()
        self.pid = self._process.pid
        os.setpgid(self.pid, self.pid)

    @property
    def operations(self) -> int:
        return self._count.value

    def count_again(self, freeze_at: int) -> None:
        self._count.value = 0
        self._freeze_at.value = freeze_at

    @property
    def is_frozen(self) -> bool:
        return 0 < self._freeze_at.value <= self._count.value

    @property
    def exit_code(self) -> int | None:
        return self._process.exitcode

    def answers(self) -> list[dict]:
        """Return the JSON objects that the command has printed."""
        text, found = self._out.read_text(), []
        with suppress(ValueError):
            while text := text.lstrip():
                answer, end = json.JSONDecoder().raw_decode(text)
                found.append(answer)
                text = text[end:]
        return found

    def failure(self) -> str:
        return f"`{self.line}` ended with {self.exit_code}: {self._err.read_text()[-1500:]}"

    def send(self, number: signal.Signals) -> None:
        with suppress(ProcessLookupError):
            os.killpg(self.pid, number)

    def kill(self) -> None:
        self.send(signal.SIGKILL)
        self._process.join()

    def _run(self, cwd: Path) -> None:
        os.chdir(cwd)
        for number, path in enumerate((self._out, self._err), start=1):
            os.dup2(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC), number)
        sys.dont_write_bytecode = True
        os.fsync, file_access._syncfs = map(self._watched_sync, (os.fsync, file_access._syncfs))
        transact = LmdbStore.transact
        LmdbStore.transact = lambda *arguments: self._step() or transact(*arguments)
        sys.addaudithook(self._on_event)
        sys.exit(run(shlex.split(self.line)))

    def _watched_sync(self, sync: Callable[[int], None]) -> Callable[[int], None]:
        def watched(descriptor: int) -> None:
            self._step()
            callers = (frame.f_code.co_filename for frame, _ in traceback.walk_stack(sys._getframe()))
            if self._without_sync is None or not any(f"/{self._without_sync}" in name for name in callers):
                sync(descriptor)

        return watched

    def _on_event(self, event: str, arguments: tuple) -> None:
        if event in CHANGES or (event == "open" and arguments[2] & (os.O_WRONLY | os.O_RDWR)):
            self._step()

    def _step(self) -> None:
        self._count.value += 1
        if self.is_frozen:
            signal.raise_signal(signal.SIGSTOP)
