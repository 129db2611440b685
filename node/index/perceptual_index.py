"""Searches the whole chain for images with a similar perceptual hash.

The in-memory index is only a cache of the store. Each search checks it against the given snapshot and scans
any blocks that it lacks, so it needs no notification of new blocks or reorganisations. Pruning does not
remove perceptual hashes. The first search builds the index, so a node that is never searched has none.
"""

import threading
from collections.abc import Sequence
from itertools import groupby
from typing import TYPE_CHECKING, Final

from facechain.media.pixels.perceptual_hashing import HASH_BYTES

from .chain_index import ChainReader, RecordPlace
from .hamming_scan import HashMatch, HashQuery, find_near, match_order

if TYPE_CHECKING:
    from .perceptual_index_segment import Segment

INDEXED_HASHES_MAX: Final = 16_000_000
"""Maximum number of perceptual hashes that the in-memory search index holds. That many take 1.5 GB.

Any further hashes are read from the database at each search.
"""

SEGMENT_HASHES_MIN: Final = 16_384
"""Number of new perceptual hashes that must accumulate before they are added to the in-memory index.

Until then, each search reads them from the store.
"""

SEGMENT_GROWTH: Final = 4
"""Minimum size ratio between one segment (range of blocks) of the in-memory index and the next, newer one.

A new segment is merged with the previous one unless the previous one is at least this many times as large.
"""


class HashIndex:
    """A thread-safe, in-memory index of a chain's perceptual hashes. It is built at the first search."""

    def __init__(self) -> None:
        self._segments: tuple[Segment, ...] = ()
        self._updating = threading.Lock()

    @property
    def indexed(self) -> int:
        """The number of perceptual hashes that this search index holds in memory."""
        return sum(len(segment.hashes) for segment in self._segments)

    def search(
        self, chain: ChainReader, wanted: Sequence[HashQuery], *, limit: int, oldest: bool = False
    ) -> tuple[list[HashMatch], int]:
        """Find the registered images whose perceptual hashes are nearest to those in `wanted`, by Hamming distance.

        Returns (up to `limit` matches with each image at most once, number of registered hashes searched).
        With `oldest`, these are the earliest registered matches instead of the nearest. The call blocks, and
        takes longest when it has to extend the index.
        """
        # While one thread indexes, the others scan what is missing.
        if self._updating.acquire(blocking=False):
            try:
                self._update(chain)
            finally:
                self._updating.release()
        segments = self._segments_on(chain)
        found, scanned = find_near(chain.phashes(_next_height(segments)), wanted, limit=limit, oldest=oldest)
        found += (near for segment in segments for near in segment.nearest(wanted, limit, oldest=oldest))
        nearest: dict[RecordPlace, HashMatch] = {}
        for near in sorted(found, key=match_order(oldest=oldest)):
            nearest.setdefault(near.place, near)
        return list(nearest.values())[:limit], scanned + sum(segment.count for segment in segments)

    def _segments_on(self, chain: ChainReader) -> tuple[Segment, ...]:
        """Return the parts of the in-memory index that are still valid for `chain`.

        Each part covers a range of blocks. Blocks that a reorganisation has disconnected are cut off.
        """
        kept = []
        for segment in self._segments:
            part = segment.on(chain)
            if part is not None:
                kept.append(part)
            if part is not segment:
                break
        return tuple(kept)

    def _update(self, chain: ChainReader) -> None:
        self._segments = self._segments_on(chain)
        first_height = _next_height(self._segments)
        last_height, count = _new_blocks(chain, first_height, INDEXED_HASHES_MAX - self.indexed)
        if count < SEGMENT_HASHES_MIN:
            return
        from .perceptual_index_segment import Segment  # noqa: PLC0415 - numpy is loaded at the first search

        # Merged segments are freed first and read again, so that no hash is in memory twice.
        while self._segments and self._segments[-1].count < SEGMENT_GROWTH * count:
            first_height, count = self._segments[-1].first_height, count + self._segments[-1].count
            self._segments = self._segments[:-1]
        self._segments += (Segment.read(chain, first_height, last_height, count),)


def _next_height(segments: Sequence[Segment]) -> int:
    return segments[-1].last_height + 1 if segments else 0


def _new_blocks(chain: ChainReader, first_height: int, hashes_max: int) -> tuple[int, int]:
    """Work out how many blocks, from `first_height` up, can be indexed within a limit of `hashes_max` hashes.

    Returns the height of the last block that fits, and the number of perceptual hashes up to it.
    """
    last_height, count = first_height, 0
    for height, batches in groupby(chain.phashes(first_height), key=lambda batch: batch[0].height):
        more = sum(len(column) for _, column in batches) // HASH_BYTES
        if count + more > hashes_max:
            break
        last_height, count = height, count + more
    return last_height, count
