"""Defines the rows of the index that finds a registered image by its hash, and builds them without NumPy."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Final

from facechain.consensus.image_records import RECORD_BYTES

HASH_BYTES: Final = 32
ROW_BYTES: Final = 48
"""Size of one row in the index that finds registered images by hash.

A row has the hash, the block height (u64), the statement's position in the block (u32) and the image's
position in the statement (u32). The numbers are big-endian, so rows sort by hash and then by position in the
chain.
"""
CHUNK_ROWS: Final = 341
"""Number of index rows packed into one stored value. With LMDB's page header, they fill exactly four pages."""


@dataclass(frozen=True, slots=True)
class PlacedRecords:
    """The image records of one batch, concatenated as bytes, and the position of the batch's statement in its block."""

    statement: int
    packed: bytes


def count_rows(batches: Sequence[PlacedRecords]) -> int:
    """Return the total number of images in the batches. Each image gets one row in an index table."""
    return sum(len(batch.packed) for batch in batches) // RECORD_BYTES


def plain_rows(height: int, batches: Sequence[PlacedRecords], column: int) -> Iterator[bytes]:
    """Yield, unsorted, the rows with which a block's images can be found by hash: one row for each image.

    `column` selects the pixel hash or the file hash, by its byte offset in an image's entry in its batch.
    """
    for batch in batches:
        place = height.to_bytes(8, "big") + batch.statement.to_bytes(4, "big")
        for number, start in enumerate(range(column, len(batch.packed), RECORD_BYTES)):
            yield batch.packed[start : start + HASH_BYTES] + place + number.to_bytes(4, "big")
