"""Defines the callback through which long maintenance jobs report their progress."""

from collections.abc import Iterable, Iterator
from typing import Protocol

STEP_ROWS = 256
"""Number of rows or blocks between two progress reports."""


class Progress(Protocol):
    """A progress callback. It receives the current phase's name, the units done and the total."""

    def __call__(self, part: str, done: int, total: int, /) -> None:
        """Report progress. This is called from the thread that runs the job."""


def silent(_part: str, _done: int, _total: int, /) -> None:
    """Ignore progress reports. This is the default callback."""


def with_progress[T](
    items: Iterable[T], progress: Progress, part: str, total: int, start: int = 1
) -> Iterator[T]:
    """Yield `items`, and report progress after every `STEP_ROWS` of them and at the end.

    `part` names the phase of the job. The items are counted from `start`, out of `total`.
    """
    for number, item in enumerate(items, start):
        yield item
        if number % STEP_ROWS == 0:
            progress(part, number, total)
    progress(part, total, total)
