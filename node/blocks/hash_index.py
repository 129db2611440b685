"""The search of the whole chain by perceptual hash.

Owns which blocks are indexed in memory. The index is a cache of the store: every search checks it against the snapshot
that it is given and scans the blocks that it lacks, so no event of the chain has to reach it. Pruning keeps the hashes.

Source: ``docs/scaling.md``, section "Search".
"""

from __future__ import annotations

import threading
from collections.abc import Sequence
from itertools import groupby
from typing import TYPE_CHECKING, Final

from ...media.pixels.perceptual import HASH_BYTES
from .index import ChainReader, RecordPlace
from .likeness import Near, Wanted, find_near

if TYPE_CHECKING:
    from .hash_segment import Segment

INDEXED_HASHES_MAX: Final = 16_000_000
"""Bounds the memory, at 1.5 GB. Hashes beyond it are scanned in the store."""

SEGMENT_HASHES_MIN: Final = 16_384
"""New hashes are scanned in the store until there are so many."""

SEGMENT_GROWTH: Final = 4
"""A segment is merged with newer ones unless it is this many times as large, so there are few."""


class HashIndex:
    """Searches snapshots of one chain, from any number of threads. It takes no memory before the first search."""

    def __init__(self) -> None:
        self._segments: tuple[Segment, ...] = ()
        self._updating = threading.Lock()

    @property
    def indexed(self) -> int:
        """How many hashes are in memory."""
        return sum(len(segment.hashes) for segment in self._segments)

    def search(self, chain: ChainReader, wanted: Sequence[Wanted], *, limit: int) -> tuple[list[Near], int]:
        """Return the nearest images, each once, and how many the chain has. It blocks, longest when it indexes."""
        # While one thread indexes, the others scan what is missing.
        if self._updating.acquire(blocking=False):
            try:
                self._update(chain)
            finally:
                self._updating.release()
        segments = self._on(chain)
        found, scanned, _ = find_near(chain.looks(_next_height(segments)), wanted, limit=limit)
        found += (near for segment in segments for near in segment.nearest(wanted, limit))
        nearest: dict[RecordPlace, Near] = {}
        for near in sorted(found):
            nearest.setdefault(near.place, near)
        return list(nearest.values())[:limit], scanned + sum(segment.count for segment in segments)

    def _on(self, chain: ChainReader) -> tuple[Segment, ...]:
        """Return the segments, cut back to the blocks that a chain has."""
        kept = []
        for segment in self._segments:
            part = segment.on(chain)
            if part is not None:
                kept.append(part)
            if part is not segment:
                break
        return tuple(kept)

    def _update(self, chain: ChainReader) -> None:
        self._segments = self._on(chain)
        first_height = _next_height(self._segments)
        last_height, count = _new_blocks(chain, first_height, INDEXED_HASHES_MAX - self.indexed)
        if count < SEGMENT_HASHES_MIN:
            return
        from .hash_segment import Segment  # noqa: PLC0415 - a node that nobody asks does without numpy

        # Merged segments are freed first and read again, so that no hash is in memory twice.
        while self._segments and self._segments[-1].count < SEGMENT_GROWTH * count:
            first_height, count = self._segments[-1].first_height, count + self._segments[-1].count
            self._segments = self._segments[:-1]
        self._segments += (Segment.read(chain, first_height, last_height, count),)


def _next_height(segments: Sequence[Segment]) -> int:
    return segments[-1].last_height + 1 if segments else 0


def _new_blocks(chain: ChainReader, first_height: int, hashes_max: int) -> tuple[int, int]:
    """Return the last of the blocks from a height whose hashes fit, and how many hashes they have."""
    last_height, count = first_height, 0
    for height, batches in groupby(chain.looks(first_height), key=lambda batch: batch[0].height):
        more = sum(len(column) for _, column in batches) // HASH_BYTES
        if count + more > hashes_max:
            break
        last_height, count = height, count + more
    return last_height, count
