"""Defines the rows of the index that finds a registered image by its hash, and builds them without NumPy."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Final

from ....consensus.records import RECORD_BYTES

HASH_BYTES: Final = 32
ROW_BYTES: Final = 48
"""Size of an index row: hash, height u64, statement index u32, record index u32.

The numbers are big-endian, so rows sort by hash and then by position in the chain.
"""
CHUNK_ROWS: Final = 341
"""Number of index rows packed into one stored value. With LMDB's page header, they fill exactly four pages."""


@dataclass(frozen=True, slots=True)
class PlacedRecords:
    """The image records of one batch, concatenated as bytes, and the position of the batch's statement in its block."""

    statement: int
    packed: bytes


def count_rows(batches: Sequence[PlacedRecords]) -> int:
    """Return how many records the batches have."""
    return sum(len(batch.packed) for batch in batches) // RECORD_BYTES


def plain_rows(height: int, batches: Sequence[PlacedRecords], column: int) -> Iterator[bytes]:
    """Yield one index row for each image in a block, unsorted.

    `column` selects the pixel hash or the file hash, by its byte offset in an image's record.
    """
    for batch in batches:
        place = height.to_bytes(8, "big") + batch.statement.to_bytes(4, "big")
        for number, start in enumerate(range(column, len(batch.packed), RECORD_BYTES)):
            yield batch.packed[start : start + HASH_BYTES] + place + number.to_bytes(4, "big")
