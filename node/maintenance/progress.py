"""Defines the callback through which long maintenance jobs report their progress."""

from __future__ import annotations

from typing import Protocol

STEP_ROWS = 256
"""Number of rows or blocks between two progress reports."""


class Progress(Protocol):
    """A progress callback. It receives the current phase's name, the units done and the total."""

    def __call__(self, part: str, done: int, total: int, /) -> None:
        """Report progress. This is called from the thread that runs the job."""
        ...


def silent(_part: str, _done: int, _total: int, /) -> None:
    """Ignore progress reports. This is the default callback."""
