"""Chooses the best match among the candidates of a perceptual hash search, for both the client and the node."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable
from typing import Final, Protocol, TypeVar

from .comparison import Comparison, ComparisonOutcome

NOMINATED_MAX: Final = 32
"""Maximum number of registrations to request from a perceptual hash search. Several may be of the same image."""

COMPARED_MAX: Final = 8
"""Maximum number of distinct candidate images to compare pixel by pixel."""


class Nominated(Protocol):
    """A registration whose perceptual hash is close to that of the checked image."""

    @property
    def pixel_hash(self) -> bytes:
        """The pixel hash of the registered image."""

    @property
    def height(self) -> int:
        """The height of the block that contains the registration."""


class Compared(Protocol):
    """A candidate image whose pixels have been compared with the checked image, if they are available."""

    @property
    def comparison(self) -> Comparison | None:
        """The result of the pixel comparison; None if the candidate's pixels are unavailable."""


N = TypeVar("N", bound=Nominated)
C = TypeVar("C", bound=Compared)


async def choose_best_match(nominated: Iterable[N], examine: Callable[[N], Awaitable[C | None]]) -> C | None:
    """Return the best match among the results of a perceptual hash search, or None if none matches.

    `nominated` is sorted by Hamming distance. `examine` compares one candidate's pixels with the checked
    image, or returns None to discard it.

    The oldest identical candidate wins, so that nobody can claim the copies of an image by registering one of
    them. Next comes the candidate with the smallest changed area. Candidates that could not be compared come
    last, by Hamming distance.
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
        elif found.comparison.outcome is ComparisonOutcome.CHANGED:
            others.append((found.comparison.changed_share, rank, found))
        elif found.comparison.outcome is ComparisonOutcome.SAME:
            return found
    return min(others)[2] if others else None
