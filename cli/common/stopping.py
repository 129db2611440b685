"""Signals as a flag, for commands that finish the step at hand before they leave."""

import signal
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from ..errors import ExitCode
from .output import say


@contextmanager
def stop_on_signals() -> Iterator[Callable[[], bool]]:
    """Turn SIGINT and SIGTERM into a flag; a second one ends the process as usual."""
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
    """Return what a training that came to its end, or was stopped before, tells the shell: `&&` must not go on."""
    if finished:
        return ExitCode.OK
    if not quiet:
        say("interrupted; to continue, run the same command with --resume")
    return ExitCode.INTERRUPTED
