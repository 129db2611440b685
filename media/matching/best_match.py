"""Picks the registered image that best matches a checked image, among several with a similar perceptual hash.

Both the client and the node use this module.
"""

from collections.abc import Awaitable, Callable, Iterable
from typing import Final, Protocol

from .comparison import Comparison, ComparisonOutcome

NOMINATED_MAX: Final = 32
"""How many of the nearest, and of the oldest, registrations to request from a perceptual hash search."""

COMPARED_MAX: Final = 8
"""Limits the pixel comparisons to this many candidates with the closest hashes, and this many oldest ones.

Once a candidate shows the same image, the older ones that were skipped are compared too, because the earliest
registration wins. At most `NOMINATED_MAX - COMPARED_MAX` are added in this way.
"""

CHANGED_SHARE_TIE: Final = 1.25
"""Two candidates match an edited image equally well if the areas in which they differ from it are within this ratio."""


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


async def choose_best_match[N: Nominated, C: Compared](
    nominated: Iterable[N], examine: Callable[[N], Awaitable[C | None]]
) -> C | None:
    """Pick the registered image that best matches the image being checked, or return None if none matches.

    `nominated` lists the registered images with a similar perceptual hash, closest first. `examine` compares
    one of them with the checked image, pixel by pixel, or returns None to discard it.

    Among the candidates that show the same image, the earliest registered wins. The oldest are compared as
    well as the nearest, so that nobody can claim an image by registering copies of it, however many. Failing
    that, the oldest of those with about the smallest edited area wins, and a match of the whole image
    comes before one of a part. Candidates whose pixels are
    unavailable come last, closest hash first.
    """
    distinct: dict[bytes, N] = {}
    for item in nominated:
        known = distinct.setdefault(item.pixel_hash, item)
        distinct[item.pixel_hash] = min(known, item, key=lambda other: other.height)
    by_age = sorted(enumerate(distinct.values()), key=lambda pair: pair[1].height)
    changed: list[tuple[bool, float, C]] = []
    unseen: dict[int, C] = {}
    skipped: list[N] = []
    for age, (rank, item) in enumerate(by_age):
        if min(age, rank) >= COMPARED_MAX:
            skipped.append(item)
        elif (found := await examine(item)) is None:
            continue
        elif found.comparison is None:
            unseen[rank] = found
        elif found.comparison.outcome is ComparisonOutcome.CHANGED:
            changed.append((found.comparison.part is not None, found.comparison.changed_share, found))
        elif found.comparison.outcome is ComparisonOutcome.SAME:
            older = [other for other in skipped if other.height < item.height]
            return await _first_same(older[: NOMINATED_MAX - COMPARED_MAX], examine) or found
    if changed:
        is_part, least = min(item[:2] for item in changed)
        return next(item[2] for item in changed if item[:2] <= (is_part, least * CHANGED_SHARE_TIE))
    return unseen[min(unseen)] if unseen else None


async def _first_same[N: Nominated, C: Compared](
    nominated: Iterable[N], examine: Callable[[N], Awaitable[C | None]]
) -> C | None:
    """Compare registered images with the checked one in turn, and return the first that shows the same image."""
    for item in nominated:
        found = await examine(item)
        if found and found.comparison and found.comparison.outcome is ComparisonOutcome.SAME:
            return found
    return None
