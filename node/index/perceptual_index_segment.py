"""Keeps the perceptual hashes of a range of blocks in memory, for searches for similar images.

Such a range is a *segment*. The module `perceptual_index` combines segments to cover the chain.
"""

from array import array
from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Final, Self

import numpy as np
from numpy.typing import NDArray

from facechain.media.pixels.perceptual_hashing import HASH_BYTES

from .chain_index import ChainReader, RecordPlace
from .hamming_scan import HashMatch, HashQuery, scan
from .multi_index_hashing import Hashes, MultiIndex

TABLES_FROM_HASHES: Final = 131_072
"""Look-up tables are built only for at least this many perceptual hashes. For fewer, a full scan is as fast."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Segment:
    """The perceptual hashes of a range of blocks, in chain order. Immutable, so threads can share it."""

    first_height: int
    anchors: tuple[tuple[int, bytes | None], ...]
    """The height and hash of a few of the blocks whose perceptual hashes this object holds.

    They show how many of those blocks a reorganisation replaced. The first entry is the newest block. Older
    blocks follow at doubling distances.
    """
    count: int
    """Number of rows of `hashes` that are in use. Any later rows belong to blocks that a reorganisation removed."""
    hashes: Hashes
    tables: MultiIndex | None
    heights: NDArray[np.int64]
    statements: NDArray[np.uint32]
    first_rows: NDArray[np.uint32]
    """For each batch of images, the row of `hashes` at which its perceptual hashes begin."""

    @classmethod
    def read(cls, chain: ChainReader, first_height: int, last_height: int, count: int) -> Self:
        """Load and index the perceptual hashes of a range of blocks. `count` is the number of hashes in them."""
        octets = np.empty(count * HASH_BYTES, np.uint8)
        heights, statements, first_rows, filled = array("q"), array("I"), array("I"), 0
        for place, column in chain.phashes(first_height):
            if place.height > last_height:
                break
            heights.append(place.height)
            statements.append(place.index)
            first_rows.append(filled // HASH_BYTES)
            octets[filled : filled + len(column)] = np.frombuffer(column, np.uint8)
            filled += len(column)
        hashes = octets.view(np.uint64).reshape(count, -1)
        depths = (2**power - 1 for power in range((last_height - first_height + 1).bit_length()))
        return cls(
            first_height=first_height,
            anchors=tuple((last_height - depth, chain.block_hash(last_height - depth)) for depth in depths),
            count=count,
            hashes=hashes,
            tables=MultiIndex(hashes) if count >= TABLES_FROM_HASHES else None,
            heights=np.asarray(heights),
            statements=np.asarray(statements),
            first_rows=np.asarray(first_rows),
        )

    @property
    def last_height(self) -> int:
        """Height of the newest block whose perceptual hashes this object holds."""
        return self.anchors[0][0]

    def on(self, chain: ChainReader) -> Self | None:
        """Return these perceptual hashes, cut back to blocks that are still on `chain` after any reorganisation.

        Return None if no block is left.
        """
        for number, (height, block_hash) in enumerate(self.anchors):
            if chain.block_hash(height) == block_hash:
                if number == 0:
                    return self
                after = int(np.searchsorted(self.heights, height, side="right"))
                return replace(self, anchors=self.anchors[number:], count=int(self.first_rows[after]))
        return None

    def nearest(self, wanted: Sequence[HashQuery], limit: int, *, oldest: bool = False) -> list[HashMatch]:
        """Search this segment for the `limit` images whose hashes are nearest to `wanted` by Hamming distance.

        With `oldest`, search for the earliest registered matches instead. The result may also contain further
        matches, and an image may appear more than once.
        """
        found: list[tuple[int, int, int]] = []
        scanned: list[int] = []
        for number, item in enumerate(wanted):
            near = None if self.tables is None else self.tables.within(item.phash, item.max_distance)
            if near is None:
                scanned.append(number)
                continue
            rows, distances = near
            ranked = np.unique((distances.astype(np.int64) << 32 | rows)[rows < self.count])
            ranked = (ranked[np.argsort(ranked % (1 << 32))] if oldest else ranked)[:limit]
            found += ((rank >> 32, rank % (1 << 32), number) for rank in ranked.tolist())
        if scanned:
            near_rows = scan(
                self.hashes[: self.count], [wanted[number] for number in scanned], limit, oldest=oldest
            )
            found += ((distance, row, scanned[number]) for distance, row, number in near_rows)
        return [HashMatch(distance, self._place(row), number) for distance, row, number in found]

    def _place(self, row: int) -> RecordPlace:
        batch = int(np.searchsorted(self.first_rows, np.uint32(row), side="right")) - 1
        return RecordPlace(
            int(self.heights[batch]), int(self.statements[batch]), row - int(self.first_rows[batch])
        )
