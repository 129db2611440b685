"""Searches a registry for the cutouts of an image, such as a round avatar, after the search for the whole image.

The limits on the Hamming distance are wide here, and let in many strangers. A candidate therefore counts only if
its pixels confirm a copy. It is never reported as a resemblance, not even if its file is unavailable.
"""

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace
from typing import Final

from facechain.media.pixels.query_transforms import QueryHash

from .registry_search import Candidate, VisualSearch

NEAREST_MIN: Final = 7
"""How many of the nearest registered images are compared, plus one for each hash that was searched for."""


async def search_cutouts(
    whole: VisualSearch,
    hashes: Sequence[QueryHash],
    nominate: Callable[[Sequence[QueryHash], int], Awaitable[dict[Candidate, QueryHash]]],
    examine: Callable[[Candidate, QueryHash], Awaitable[Candidate | None]],
) -> VisualSearch:
    """Return the search `whole`, with a cutout's original as its best match if that is better or older.

    Args:
        whole: the result of the search for the whole image.
        hashes: the estimated hashes of the cutouts.
        nominate: returns up to the given number of nearest images and then the oldest, with the hash that found each.
        examine: adds the comparison to a candidate if that hash's cutout is a copy of it.
    """
    best = whole.best if whole.best is not None and whole.best.is_confirmed else None
    # A request has one limit for all of its hashes.
    for distance in sorted({item.match_distance for item in hashes}):
        asked = [item for item in hashes if item.match_distance == distance]
        limit = NEAREST_MIN + len(asked)
        for rank, (item, query) in enumerate((await nominate(asked, limit)).items()):
            is_promising = rank < limit if best is None else item.height < best.height
            found = await examine(item, query) if is_promising else None
            if found and found.is_confirmed and (best is None or best.part or not found.part):
                best = found
    if best is None or best is whole.best:
        return whole
    others = (item for item in whole.nominated if item.pixel_hash != best.pixel_hash)
    return replace(whole, best=best, nominated=(best, *others))
