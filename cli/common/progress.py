"""The progress display of all commands, on stderr: a bar on a terminal, and otherwise one line a minute.

The bar disappears when its step is complete, so that results and passphrase prompts start on a clean line. A display
that cannot be written never stops the work.
"""

import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Final

import click

from .output import say

Progress = Callable[[str, int, int], None]
"""A callback that takes the name of the current step, the amount done and the step's total."""
LOG_SECONDS: Final = 60.0
"""The time before the first progress line in a log, and between two lines."""
_REDRAW_SECONDS: Final = 0.1
_LOGGED_AT: Final = "facechain.progress_logged_at"
"""The key in click's `Context.meta` of the time of the last line, so that all steps of a command share one clock."""


@contextmanager
def bars(*, quiet: bool = False) -> Iterator[Callable[[str, int, int | None], None]]:
    """Yield a `Progress` callback that shows how far the current step is. A total of None means unknown."""
    if quiet or sys.stderr is None:
        yield lambda *_: None
    elif sys.stderr.isatty():
        with _terminal_bars() as report:
            yield report
    else:
        yield _log_lines()


def _describe(step: str, done: int, total: int | None) -> str:
    return f"{step} {done:,}" + ("" if total is None else f" of {total:,}")


def _log_lines() -> Callable[[str, int, int | None], None]:
    context = click.get_current_context(silent=True)
    shared = {} if context is None else context.meta
    shared.setdefault(_LOGGED_AT, time.monotonic())

    def report(step: str, done: int, total: int | None) -> None:
        if (now := time.monotonic()) - shared[_LOGGED_AT] >= LOG_SECONDS:
            shared[_LOGGED_AT] = now
            say(f"progress: {_describe(step, done, total)}")

    return report


@contextmanager
def _terminal_bars() -> Iterator[Callable[[str, int, int | None], None]]:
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
        with suppress(OSError):
            draw(step, done, total)

    def draw(step: str, done: int, total: int | None) -> None:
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
        display.update(
            task, description=_describe(step, done, total), completed=done, total=total, refresh=True
        )
        drawn_at = time.monotonic()

    def close() -> None:
        nonlocal current_step
        if current_step:
            with suppress(OSError):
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
    quiet: bool = False,
) -> Iterator[Callable[[int], None]]:
    """Show a progress bar for a single step, and yield a function that advances it by a given amount."""
    done = 0

    def advance(amount: int) -> None:
        nonlocal done
        done += amount
        report(title, done, total)

    with bars(quiet=quiet) as report:
        advance(0)
        yield advance
