"""Lets training commands finish their current step after SIGINT or SIGTERM, instead of exiting at once."""

import signal
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from ..errors import ExitCode
from .output import say


@contextmanager
def stop_on_signals() -> Iterator[Callable[[], bool]]:
    """Yield a function that returns whether SIGINT or SIGTERM has arrived. Repeating the signal ends the process."""
    asked = False

    def ask(number: int, _frame: object) -> None:
        nonlocal asked
        asked = True
        signal.signal(number, before[signal.Signals(number)])

    before = {number: signal.getsignal(number) for number in (signal.SIGINT, signal.SIGTERM)}
    for number in before:
        signal.signal(number, ask)
    try:
        yield lambda: asked
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)


def exit_code_of(*, finished: bool, quiet: bool = False) -> ExitCode:
    """Return the exit code of a training run: non-zero if it was interrupted, so that a shell's `&&` stops."""
    if finished:
        return ExitCode.OK
    if not quiet:
        say("interrupted; to continue, run the same command with --resume")
    return ExitCode.INTERRUPTED
