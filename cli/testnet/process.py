"""Starts, identifies and stops the background processes of a test network.

A process is identified by its PID, start time and command line, so that an unrelated process with a reused
PID is never signalled.
"""

from __future__ import annotations

import os
import select
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

IMPORT_ROOT: Final = str(Path(__file__).parents[3])
"""The folder from which `facechain` was imported. It is put on the PYTHONPATH of child processes."""
SETTINGS_PREFIX: Final = "FACECHAIN_"
"""Environment variables with this prefix would change a child's settings, so they are not passed on."""
START_TIME_FIELD: Final = 22 - 3
"""The index of a process's start time in /proc/PID/stat, counting from 0 after the command name.

The manual proc(5) calls the start time field 22, and the first field after the command name field 3.
"""
ENDED_STATES: Final = frozenset("ZXx")
_GUARD: Final = ("sh", "-c", 'read -r word && exit 0; exec "$@"', "sh")
INTERRUPTS: Final = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
"""The signals that interrupt a foreground command."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ProcessId:
    """A PID and its start time, which identify a process even after the PID is reused."""

    pid: int
    started_ticks: int
    """The process's start time, in clock ticks since the machine booted."""

    @classmethod
    def of(cls, pid: int) -> ProcessId | None:
        """Return the identity of the running process with this PID, or None if there is none."""
        try:
            text = Path(f"/proc/{pid}/stat").read_text(encoding="utf-8", errors="replace")
        except OSError:
            return None
        fields = text.rpartition(")")[2].split()  # skip the process name, which may contain anything
        if fields[0] in ENDED_STATES:
            return None
        return cls(pid=pid, started_ticks=int(fields[START_TIME_FIELD]))

    def is_running(self) -> bool:
        """Return whether this process, and not a later one with the same PID, is running."""
        return ProcessId.of(self.pid) == self

    def runs(self, argument: str) -> bool:
        """Return whether this process is running and has `argument` on its command line."""
        try:
            words = Path(f"/proc/{self.pid}/cmdline").read_bytes().split(b"\0")
        except OSError:
            return False
        return os.fsencode(argument) in words and self.is_running()


def facechain_command(*arguments: str) -> list[str]:
    """Return the command line that runs `facechain` with the current interpreter, regardless of PATH."""
    return [sys.executable, "-P", "-m", "facechain.cli", *arguments]


def clean_environment(extra: Mapping[str, str] | None = None) -> dict[str, str]:
    """Return the environment for a child process: ours without FACECHAIN_* variables, plus `extra`."""
    kept = {name: value for name, value in os.environ.items() if not name.startswith(SETTINGS_PREFIX)}
    paths = [IMPORT_ROOT, *filter(None, [kept.get("PYTHONPATH")])]
    return {**kept, "PYTHONPATH": os.pathsep.join(paths), **(extra or {})}


@contextmanager
def run_if_killed(command: Sequence[str]) -> Iterator[None]:
    """Arrange for the clean-up `command` to run if this process is killed inside the `with` block, as by SIGKILL.

    A separate shell waits on a pipe from this process. It runs the command if the pipe closes without a
    message.
    """
    guard = None
    try:
        with uninterrupted():  # an interrupt here would lose the pipe, and so trigger the guard
            guard = subprocess.Popen(
                [*_GUARD, *command],
                stdin=subprocess.PIPE,
                stdout=subprocess.DEVNULL,
                env=clean_environment(),
                start_new_session=True,
            )
        yield
    finally:
        if guard is not None:
            with uninterrupted():
                guard.communicate(b"done\n")


def spawn(command: Sequence[str], *, output: Path) -> subprocess.Popen[bytes]:
    """Start a process in a new session, with its output appended to a file.

    Ctrl-C in the terminal does not reach the process, so the caller must stop it.
    """
    with output.open("ab") as file:
        return subprocess.Popen(
            command,
            stdin=subprocess.DEVNULL,
            stdout=file,
            stderr=subprocess.STDOUT,
            env=clean_environment(),
            start_new_session=True,
        )


@contextmanager
def uninterrupted() -> Iterator[None]:
    """Defer SIGINT, SIGTERM and SIGHUP until the `with` block ends.

    Use it for steps that must not stop halfway, such as starting a process and recording its PID. It installs
    handlers instead of ignoring or blocking the signals, because children would inherit those across exec.
    """
    pending: list[int] = []
    numbers = INTERRUPTS if threading.current_thread() is threading.main_thread() else ()
    before = {
        number: signal.signal(number, lambda received, _: pending.append(received)) for number in numbers
    }
    try:
        yield
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)
        for received in pending[:1]:
            signal.raise_signal(received)


@contextmanager
def interrupt_on_termination() -> Iterator[None]:
    """Raise KeyboardInterrupt on SIGINT, SIGTERM and SIGHUP inside the `with` block, so that clean-up code runs.

    This includes SIGINT even if the shell started the command in the background with that signal ignored.
    """
    before = {number: signal.signal(number, signal.default_int_handler) for number in INTERRUPTS}
    try:
        yield
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)


def send(process: ProcessId, number: signal.Signals, *, argument: str) -> bool:
    """Send a signal to a process. Return False, and send none, unless it runs with `argument` on its command line.

    A pidfd is opened before the check, so that the PID cannot be reused in between. SIGKILL goes to the whole
    process group, so that no child survives.
    """
    try:
        descriptor = os.pidfd_open(process.pid)
    except OSError:
        return False
    try:
        if not process.runs(argument):
            return False
        with suppress(ProcessLookupError):
            if number is signal.SIGKILL and os.getpgid(process.pid) == process.pid:
                os.killpg(process.pid, number)
            else:
                signal.pidfd_send_signal(descriptor, number)
        return True
    finally:
        os.close(descriptor)


def wait_for_end(processes: Iterable[ProcessId], *, seconds: float) -> tuple[ProcessId, ...]:
    """Wait up to `seconds` for the processes to exit, and return those that are still running."""
    deadline = time.monotonic() + seconds
    left = [process for process in processes if process.is_running()]
    while left and time.monotonic() < deadline:
        try:
            descriptor = os.pidfd_open(left[0].pid)
        except OSError:
            left.pop(0)
            continue
        try:
            poll = select.poll()
            poll.register(descriptor, select.POLLIN)  # readable once the process ended, reaped or not
            poll.poll((deadline - time.monotonic()) * 1_000)
        finally:
            os.close(descriptor)
        left = [process for process in left if process.is_running()]
    return tuple(left)
