"""Lets commands that run for long end in order when a signal asks them to stop."""

import os
import signal
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext, suppress
from typing import Final

from facechain.cli.errors import ExitCode
from facechain.system.signals import JOB_WARNINGS

from .output import say

REPEAT_SECONDS: Final = 0.1
"""The time after which a stop signal is sent again if Python ignored it."""


@contextmanager
def stop_on_signals() -> Iterator[Callable[[], bool]]:
    """Yield a function that returns whether SIGINT, SIGTERM or one of the `JOB_WARNINGS` has arrived.

    A warning that is ignored stays ignored, as SIGHUP is under `nohup`.

    A second Ctrl-C ends the process at once. A second SIGTERM does not: Slurm and systemd signal every process of a
    job, and a launcher then passes its own signal on. torchrun does that with SIGINT too. All three send SIGKILL later.
    """
    asked = False

    def ask(number: int, _frame: object) -> None:
        nonlocal asked
        asked = True
        if number == signal.SIGINT and "TORCHELASTIC_RUN_ID" not in os.environ:
            signal.signal(number, before[signal.SIGINT])

    may_handle = threading.current_thread() is threading.main_thread()
    # None stands for a handler that was not set from Python, and so could not be put back.
    warnings = [number for number in JOB_WARNINGS if signal.getsignal(number) not in {signal.SIG_IGN, None}]
    numbers = (signal.SIGINT, signal.SIGTERM, *warnings) if may_handle else ()
    before = {number: signal.getsignal(number) for number in numbers}
    for number in before:
        signal.signal(number, ask)
    try:
        yield lambda: asked
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)


@contextmanager
def until_stopped() -> Iterator[None]:
    """End the `with` block without an error on SIGINT or SIGTERM, which are the usual end of a service."""

    def interrupt(*_: object) -> None:
        signal.raise_signal(signal.SIGINT)  # asyncio handles that one, and cancels its task in order

    def repeat_if_ignored(ignored: sys.UnraisableHookArgs) -> None:
        """Python ignores exceptions in finalisers and in this hook, so another thread must repeat the signal."""
        if not isinstance(ignored.exc_value, KeyboardInterrupt):
            report_ignored(ignored)
            return
        repeats.append(threading.Timer(REPEAT_SECONDS, os.kill, (os.getpid(), signal.SIGINT)))
        repeats[-1].start()

    repeats: list[threading.Timer] = []
    report_ignored, sys.unraisablehook = sys.unraisablehook, repeat_if_ignored
    before = {
        signal.SIGINT: signal.signal(signal.SIGINT, signal.default_int_handler),
        signal.SIGTERM: signal.signal(signal.SIGTERM, interrupt),
    }
    try:
        with suppress(KeyboardInterrupt):
            yield
    finally:
        sys.unraisablehook = report_ignored
        for repeat in repeats:
            repeat.cancel()
        for number, handler in before.items():
            signal.signal(number, handler)


def showing_result(*, finished: bool) -> AbstractContextManager[None]:
    """Return a context for printing a training run's result. An interrupted run may have lost its terminal."""
    return nullcontext() if finished else suppress(OSError)


def exit_code_of(*, finished: bool, quiet: bool = False, auto_resume: bool = False) -> ExitCode:
    """Return the exit code of a training run: non-zero if it was interrupted, so that a shell's `&&` stops."""
    if finished:
        return ExitCode.OK
    if not quiet:
        say(f"interrupted; to continue, run the same command {'again' if auto_resume else 'with --resume'}")
    return ExitCode.INTERRUPTED
