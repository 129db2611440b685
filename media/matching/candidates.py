"""Chooses the best match among the candidates of a perceptual hash search, for both the client and the node."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable
from typing import Final, Protocol, TypeVar

from .comparison import Comparison, Outcome

NOMINATED_MAX: Final = 32
"""Most registrations to request from a perceptual hash search. Several may be of the same image."""

COMPARED_MAX: Final = 8
"""Most distinct candidate images to compare pixel by pixel."""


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


async def choose(nominated: Iterable[N], examine: Callable[[N], Awaitable[C | None]]) -> C | None:
    """Return the best candidate: the oldest identical one, else the least changed, else the nearest uncompared one.

    `nominated` is sorted by distance. `examine` compares one candidate, or returns None to discard it. The
    oldest is preferred so that nobody can claim the copies of an image by registering one of them.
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
