"""Picks the registered image that best matches a checked image, among several with a similar perceptual hash.

Both the client and the node use this module.
"""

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
    """Pick the registered image that best matches the image being checked, or return None if none matches.

    `nominated` lists the registered images with a similar perceptual hash, closest first. `examine` compares
    one of them with the checked image, pixel by pixel, or returns None to discard it.

    Among the candidates that show the same image, the earliest registered wins. Nobody can thus claim an
    image by registering a copy of it. Failing that, the candidate with the smallest edited area wins.
    Candidates whose pixels are unavailable come last, closest hash first.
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
