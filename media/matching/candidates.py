"""Which of several nominated images an answer is about. The client and the node follow the same rules."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable
from typing import Final, Protocol, TypeVar

from .comparison import Comparison, Outcome

NOMINATED_MAX: Final = 32
"""Registrations that a search is asked for; several may be of one image."""

COMPARED_MAX: Final = 8
"""Different images among them that are compared."""


class Nominated(Protocol):
    """A registration whose perceptual hash is near."""

    @property
    def pixel_hash(self) -> bytes:
        """Of the registered image."""

    @property
    def height(self) -> int:
        """Of the block that registers it."""


class Compared(Protocol):
    """A nominated image after the comparison."""

    @property
    def comparison(self) -> Comparison | None:
        """None when there is no reference image."""


N = TypeVar("N", bound=Nominated)
C = TypeVar("C", bound=Compared)


async def choose(nominated: Iterable[N], examine: Callable[[N], Awaitable[C | None]]) -> C | None:
    """Return the oldest image that is the same, else the least changed, else the nearest without a reference image.

    `nominated` has the nearest first. `examine` compares one, and returns None to discard it. The oldest wins so that
    nobody takes over the copies of an image by registering one of them.
    """
    distinct: dict[bytes, N] = {}
    for item in nominated:
        distinct.setdefault(item.pixel_hash, item)
    nearest = list(distinct.values())[:COMPARED_MAX]
    others: list[tuple[float, int, C]] = []
    for rank, item in sorted(enumerate(nearest), key=lambda pair: pair[1].height):
        found = await examine(item)
        if found is None:
            continue
        if found.comparison is None:
            others.append((2.0, rank, found))
        elif found.comparison.outcome is Outcome.CHANGED:
            others.append((found.comparison.changed_share, rank, found))
        elif found.comparison.outcome is Outcome.SAME:
            return found
    return min(others)[2] if others else None
