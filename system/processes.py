"""Identifies, signals and waits for other processes, and forks this one.

psutil does most of the work. Where Linux's `/proc` exists, it answers two questions more exactly: when a process
started, and which files it has open.
"""

import os
import signal
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import Final

from .platforms import IS_POSIX, UnsupportedSystemError

START_TIME_FIELD: Final = 22 - 3
"""The index of a process's start time in /proc/PID/stat, counting from 0 after the command name.

The manual proc(5) calls the start time field 22, and the first field after the command name field 3.
"""
ENDED_STATES: Final = frozenset("ZXx")
"""The states in /proc/PID/stat of a process whose main thread has ended."""
POLL_SECONDS: Final = 0.01
_THREADS_FIELD: Final = 20 - 3


@dataclass(frozen=True, slots=True, kw_only=True)
class ProcessId:
    """A PID and its start time, which identify a process even after the PID is reused."""

    pid: int
    started_ticks: int
    """The process's start time: on Linux in clock ticks since the machine booted, elsewhere in Unix milliseconds."""

    @classmethod
    def of(cls, pid: int) -> ProcessId | None:
        """Return the identity of the running process with this PID, or None if there is none."""
        ticks = _start_from_proc(pid) if _has_proc() else _start_from_psutil(pid)
        return None if ticks is None else cls(pid=pid, started_ticks=ticks)

    def is_running(self) -> bool:
        """Return whether this process, and not a later one with the same PID, is running."""
        return ProcessId.of(self.pid) == self

    def arguments(self) -> list[str]:
        """Return the process's command line, or an empty list if it has ended or cannot be inspected."""
        import psutil

        with suppress(psutil.Error, OSError):
            words: list[str] = psutil.Process(self.pid).cmdline()
            return words if self.is_running() else []
        return []

    def runs(self, argument: str) -> bool:
        """Return whether this process is running and has `argument` on its command line.

        Absolute paths count as equal if they lead to the same place, such as through `..` or a link.
        """
        given = self.arguments()
        places = (os.path.realpath(word) for word in given if Path(word).is_absolute())
        return argument in given or (Path(argument).is_absolute() and os.path.realpath(argument) in places)

    def has_open(self, descriptor: int) -> bool:
        """Return whether the process has the same file open that this one has open as `descriptor`."""
        wanted = os.fstat(descriptor)
        for path in _open_files(self.pid):
            with suppress(OSError):  # it was closed meanwhile
                if os.path.samestat(path.stat(), wanted):
                    return True
        return False

    def send_signal(self, number: signal.Signals) -> None:
        """Signal the process, unless it has ended. If it leads a process group, SIGKILL goes to the whole group."""
        if not IS_POSIX:
            raise UnsupportedSystemError("signalling a process")
        with suppress(ProcessLookupError):
            kills_group = number is signal.SIGKILL and os.getpgid(self.pid) == self.pid
            if self.is_running():
                (os.killpg if kills_group else os.kill)(self.pid, number)


def wait_for_end(processes: Iterable[ProcessId], *, seconds: float) -> tuple[ProcessId, ...]:
    """Wait up to `seconds` for the processes to exit, and return those that are still running."""
    deadline, left = time.monotonic() + seconds, tuple(processes)
    while (left := tuple(filter(ProcessId.is_running, left))) and time.monotonic() < deadline:
        time.sleep(POLL_SECONDS)
    return left


def fork() -> int:
    """Fork this process. Return the child's PID in the parent, and 0 in the child."""
    if not IS_POSIX:
        raise UnsupportedSystemError("forking a process")
    return os.fork()


def call_in_forked_children(function: Callable[[], object]) -> None:
    """Call `function` in each child process that is forked from now on. Windows forks none."""
    if IS_POSIX:
        os.register_at_fork(after_in_child=function)


def process_wide_lock() -> threading.Lock:
    """Return a lock for a module's global, which is free in every forked child.

    The thread that holds a lock during a fork does not exist in the child, which would wait for it forever.
    """
    lock = threading.Lock()
    call_in_forked_children(lambda: lock.release() if lock.locked() else None)
    return lock


@cache
def _has_proc() -> bool:
    return _start_from_proc("self") is not None


def _start_from_proc(pid: int | str) -> int | None:
    """Return a running process's start time in ticks. Unlike psutil's, it does not move when the clock is set."""
    try:
        text = Path(f"/proc/{pid}/stat").read_text(encoding="utf-8", errors="replace")
    except OSError:
        return None
    fields = text.rpartition(")")[2].split()  # skip the process name, which may contain anything
    has_ended = fields[0] in ENDED_STATES and int(fields[_THREADS_FIELD]) <= 1  # threads keep its files open
    return None if has_ended else int(fields[START_TIME_FIELD])


def _start_from_psutil(pid: int) -> int | None:
    import psutil

    with suppress(psutil.Error):
        process = psutil.Process(pid)
        if process.status() not in {psutil.STATUS_ZOMBIE, psutil.STATUS_DEAD}:
            return int(process.create_time() * 1_000)
    return None


def _open_files(pid: int) -> Iterator[Path]:
    """Yield a path for each file that a process has open.

    On Linux these are the links in /proc, which work even if the process runs in another container.
    """
    if _has_proc():
        with suppress(OSError):
            yield from Path(f"/proc/{pid}/fd").iterdir()
        return
    import psutil

    with suppress(psutil.Error):
        yield from (Path(file.path) for file in psutil.Process(pid).open_files())
