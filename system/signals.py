"""Finds and handles the signals of the running system. Windows has only a few, and its event loop handles none."""

import os
import signal
import threading
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from typing import Final

from .platforms import UnsupportedSystemError

INTERRUPTS: Final = tuple(
    getattr(signal, name) for name in ("SIGINT", "SIGTERM", "SIGHUP") if hasattr(signal, name)
)
"""The signals that interrupt a foreground command: Ctrl-C, `kill`, and the closing of its terminal."""

JOB_WARNINGS: Final = tuple(
    getattr(signal, name) for name in ("SIGHUP", "SIGUSR1", "SIGUSR2", "SIGXCPU") if hasattr(signal, name)
)
"""The other signals that announce the end of a job: a closed terminal, a scheduler's warning, or used-up CPU time."""


def posix_signal(name: str) -> signal.Signals:
    """Return a signal that only Linux and macOS have, such as `SIGKILL`, by its name."""
    if not hasattr(signal, name):
        raise UnsupportedSystemError(f"the signal {name}")
    return signal.Signals[name]


@contextmanager
def uninterrupted() -> Iterator[None]:
    """Defer SIGINT, SIGTERM and SIGHUP until the `with` block ends.

    Use it for steps that must not stop halfway, such as starting a process and recording its PID. It installs
    handlers instead of ignoring or blocking the signals, because children would inherit those across exec.
    """
    pending: list[int] = []
    numbers = INTERRUPTS if threading.current_thread() is threading.main_thread() else ()
    before = {
        number: signal.signal(number, lambda received, _: pending.append(received))
        for number in numbers
        if signal.getsignal(number) is not None  # a handler that Python did not set could not be put back
    }
    try:
        yield
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)
        for received in pending[:1]:
            signal.raise_signal(received)


def obey_sigterm_as_first_process() -> None:
    """Let SIGTERM end this process even if it is process 1, as in a container.

    Linux drops a signal to that process unless it has a handler. Commands that stop in order install their own later.
    """
    if os.getpid() == 1 and signal.getsignal(signal.SIGTERM) is signal.SIG_DFL:
        signal.signal(signal.SIGTERM, lambda number, _: os._exit(128 + number))


def call_on_signals(numbers: Iterable[signal.Signals], callback: Callable[[], object]) -> None:
    """Make the running event loop call `callback` whenever one of these signals arrives."""
    import asyncio

    loop = asyncio.get_running_loop()

    def schedule(*_: object) -> None:
        if not loop.is_closed():
            loop.call_soon_threadsafe(callback)

    for number in numbers:
        try:
            loop.add_signal_handler(number, callback)
        except NotImplementedError:
            signal.signal(number, schedule)
