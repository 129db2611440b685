"""The progress display of all commands: one line on stderr, shown only on a terminal.

The line disappears when its step is complete, so that results and passphrase prompts start on a clean line.
"""

import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Final

Progress = Callable[[str, int, int], None]
"""A callback that takes the name of the current step, the amount done and the step's total."""
_REDRAW_SECONDS: Final = 0.1


@contextmanager
def bars(*, quiet: bool = False) -> Iterator[Callable[[str, int, int | None], None]]:
    """Yield a `Progress` callback that draws a bar for the current step. A total of None means unknown."""
    if quiet or not sys.stderr.isatty():
        yield lambda *_: None
        return
    from rich import console, progress

    display = progress.Progress(
        progress.TextColumn("{task.description}", markup=False),
        progress.BarColumn(),
        progress.TimeRemainingColumn(),
        console=console.Console(file=sys.stderr),
        auto_refresh=False,  # a drawing thread would overwrite prompts, and is unsafe in a process that forks
        transient=True,
        redirect_stdout=False,  # stdout carries the command's data
    )
    task, current_step, drawn_at = display.add_task(""), "", 0.0

    def report(step: str, done: int, total: int | None) -> None:
        nonlocal task, current_step, drawn_at
        if total is not None and done >= total:
            close()
            return
        if step != current_step:
            display.remove_task(task)
            task, current_step = display.add_task(step, total=total, completed=done), step
            display.start()
            display.console.show_cursor()  # or it would stay hidden if the command is killed
        elif time.monotonic() - drawn_at < _REDRAW_SECONDS:
            return
        text = f"{step} {done:,}" + ("" if total is None else f" of {total:,}")
        display.update(task, description=text, completed=done, total=total, refresh=True)
        drawn_at = time.monotonic()

    def close() -> None:
        nonlocal current_step
        if current_step:
            display.stop()
        current_step = ""

    try:
        yield report
    finally:
        close()


@contextmanager
def progress_bar(
    total: int | None,
    title: str,
    *,
    unit: str = "img",  # noqa: ARG001 - kept for callers of the released signature
    quiet: bool = False,
) -> Iterator[Callable[[int], None]]:
    """Show a progress bar for a single step, and yield a function that advances it by a given amount.

    The argument `unit` is accepted but has no effect.
    """
    done = 0

    def advance(amount: int) -> None:
        nonlocal done
        done += amount
        report(title, done, total)

    with bars(quiet=quiet) as report:
        advance(0)
        yield advance
