"""Finds similar images by comparing a perceptual hash with every candidate hash, by Hamming distance.

`perceptual_index` falls back on this for hashes that its faster look-up tables do not cover.
"""

import heapq
from bisect import bisect_right
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import accumulate
from operator import attrgetter
from typing import TYPE_CHECKING, Final

from facechain.media.pixels.perceptual_hashing import HASH_BYTES

from .chain_index import Place, RecordPlace

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

HASHES_AT_ONCE: Final = 16_384
"""Number of perceptual hashes compared in one numpy operation, chosen to fit the CPU cache."""

_WORDS: Final = HASH_BYTES // 8


@dataclass(frozen=True, slots=True, kw_only=True)
class HashQuery:
    """A query for similar images: a perceptual hash (the field `look`), and by how many bits a match may differ."""

    phash: bytes
    max_distance: int


@dataclass(frozen=True, slots=True, order=True)
class HashMatch:
    """A registered image that matches a query. Matches sort by distance, then oldest first."""

    distance: int
    place: RecordPlace
    wanted: int
    """Which of the searched-for hashes this image matched, as an index into the list of queries."""


def match_order(*, oldest: bool) -> Callable[[HashMatch], tuple[object, ...]]:
    """Return the sort key that puts the nearest search result first, or with `oldest` the earliest registered."""
    return attrgetter("place", "distance", "wanted") if oldest else attrgetter("distance", "place", "wanted")


def find_near(
    columns: Iterable[tuple[Place, bytes]],
    wanted: Sequence[HashQuery],
    *,
    limit: int,
    oldest: bool = False,
) -> tuple[list[HashMatch], int]:
    """Scan batches' perceptual hashes for the `limit` images nearest to `wanted` by Hamming distance.

    `columns` has one pair for each batch: its position on the chain, and its images' concatenated hashes.
    Returns the matches and the number of hashes compared. With `oldest`, the earliest registered matches are
    returned instead of the nearest.
    """
    order = match_order(oldest=oldest)
    best: list[HashMatch] = []
    scanned = 0
    batches: list[tuple[Place, bytes]] = []
    waiting = 0
    for place, column in columns:
        batches.append((place, column))
        waiting += len(column) // HASH_BYTES
        if waiting >= HASHES_AT_ONCE:
            best = heapq.nsmallest(
                limit, [*best, *_best_matches(batches, wanted, limit, oldest=oldest)], key=order
            )
            scanned, waiting, batches = scanned + waiting, 0, []
    if batches:
        best = heapq.nsmallest(
            limit, [*best, *_best_matches(batches, wanted, limit, oldest=oldest)], key=order
        )
    return best, scanned + waiting


def scan(
    hashes: NDArray[np.uint64], wanted: Sequence[HashQuery], limit: int, *, oldest: bool = False
) -> list[tuple[int, int, int]]:
    """Find the `limit` rows of `hashes` that are nearest to the `wanted` hashes by Hamming distance.

    Each row is one 256-bit perceptual hash, as four 64-bit words. Each match is returned as (distance, row
    number, index into `wanted`). With `oldest`, the first matching rows are returned instead of the nearest.
    """
    import numpy as np  # noqa: PLC0415 - loaded at the first search

    best: list[tuple[int, int, int]] = []
    for start in range(0, len(hashes), HASHES_AT_ONCE):
        distances, nearest = _compare(hashes[start : start + HASHES_AT_ONCE], wanted)
        rows = np.flatnonzero(nearest >= 0)
        rows = rows[:limit] if oldest else rows[np.argsort(distances[rows], kind="stable")[:limit]]
        found = zip(distances[rows].tolist(), (start + rows).tolist(), nearest[rows].tolist(), strict=True)
        best = [*best, *found][:limit] if oldest else heapq.nsmallest(limit, [*best, *found])
    return best


def _best_matches(
    batches: Sequence[tuple[Place, bytes]], wanted: Sequence[HashQuery], limit: int, *, oldest: bool
) -> Iterator[HashMatch]:
    """Yield at most `limit` images whose perceptual hashes match one of the queries `wanted`.

    The closest matches are chosen, or the earliest registered ones if `oldest` is true. Each of the `batches` to
    search is (position on the chain, concatenated perceptual hashes).
    """
    import numpy as np  # noqa: PLC0415 - loaded at the first search

    hashes = np.frombuffer(b"".join(column for _, column in batches), dtype=np.uint64).reshape(-1, _WORDS)
    ends = list(accumulate(len(column) // HASH_BYTES for _, column in batches))
    for distance, row, number in scan(hashes, wanted, limit, oldest=oldest):
        column = bisect_right(ends, row)
        place, record = batches[column][0], row - (ends[column - 1] if column else 0)
        yield HashMatch(distance, RecordPlace(place.height, place.index, record), number)


def _compare(
    hashes: NDArray[np.uint64], wanted: Sequence[HashQuery]
) -> tuple[NDArray[np.uint16], NDArray[np.int16]]:
    """For each row of `hashes`, find the closest of the `wanted` perceptual hashes.

    Returns two arrays: the Hamming distances, and the closest query's index in `wanted`. The index is -1 for
    a row that is further from every query than that query allows.
    """
    import numpy as np  # noqa: PLC0415 - loaded at the first search

    words = np.ascontiguousarray(hashes.T)
    least = np.full(len(hashes), 8 * HASH_BYTES + 1, dtype=np.uint16)
    nearest = np.full(len(hashes), -1, dtype=np.int16)
    for number, item in enumerate(wanted):
        apart = np.bitwise_count(words ^ np.frombuffer(item.phash, dtype=np.uint64)[:, None])
        # A count of up to 128 bits fits into a byte, but 256 does not.
        distances = np.add(apart[0] + apart[1], apart[2] + apart[3], dtype=np.uint16)
        near = np.flatnonzero(distances <= item.max_distance)
        near = near[distances[near] < least[near]]
        least[near], nearest[near] = distances[near], number
    return least, nearest
