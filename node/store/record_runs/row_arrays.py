"""Builds, sorts and chunks rows of the image index as numpy arrays.

Each row maps an image's hash to the place of its record on the chain. The row layout is defined in
`row_layout`. Other modules import this one lazily, so that numpy is loaded only when needed.
"""

import struct
from collections.abc import Iterator, Sequence
from typing import Final

import numpy as np
from numpy.typing import NDArray

from facechain.consensus.image_records import RECORD_BYTES
from facechain.node.store.schema import height_key

from .row_layout import CHUNK_ROWS, HASH_BYTES, ROW_BYTES, PlacedRecords, count_rows

CHUNKS_AT_ONCE: Final = 48
"""Number of database values that are prepared at a time when the image index is written. Each holds 16 KB of rows."""

_PLACE: Final = struct.Struct(">QI")

RowArray = NDArray[np.uint8]
"""Rows of the index of registered images, as a byte array of shape (rows, 48)."""


def block_rows(height: int, batches: Sequence[PlacedRecords], column: int) -> RowArray:
    """Return a block's rows for the image index, sorted. Each row has an image's hash and its position on the chain.

    `column` selects the pixel hash or the file hash, by its byte offset in an image's record.
    """
    rows = np.empty((count_rows(batches), ROW_BYTES), np.uint8)
    start = 0
    for batch in batches:
        records = np.frombuffer(batch.packed, np.uint8).reshape(-1, RECORD_BYTES)
        part = rows[start : start + len(records)]
        part[:, :HASH_BYTES] = records[:, column : column + HASH_BYTES]
        part[:, HASH_BYTES:44] = np.frombuffer(_PLACE.pack(height, batch.statement), np.uint8)
        part[:, 44:] = np.arange(len(records), dtype=">u4").view(np.uint8).reshape(-1, 4)
        start += len(records)
    return rows[order_of(rows)]


def order_of(rows: RowArray) -> NDArray[np.intp]:
    """Return the permutation that sorts rows of the image index bytewise, like `numpy.argsort`.

    The first eight bytes almost always decide, and only ties are compared in full.
    """
    keys = np.ascontiguousarray(rows[:, :8]).view(">u8").ravel().astype(np.uint64)
    order = np.argsort(keys, kind="stable")
    ranked = keys[order]
    same = ranked[1:] == ranked[:-1]
    if same.any():
        tied = np.zeros(len(rows), np.bool_)
        tied[1:] |= same
        tied[:-1] |= same
        places = np.flatnonzero(tied)
        among = order[places]
        order[places] = among[np.argsort(_as_strings(rows[among]), kind="stable")]
    return order


def is_ascending(rows: RowArray) -> bool:
    """Return whether the rows are in strictly ascending order."""
    texts = _as_strings(rows)
    return bool((texts[1:] > texts[:-1]).all())


def _as_strings(rows: RowArray) -> NDArray[np.bytes_]:
    """View each row as a fixed-length byte string, which numpy compares bytewise."""
    return np.ascontiguousarray(rows).view(f"S{ROW_BYTES}").ravel()


def heights_of(rows: RowArray) -> NDArray[np.uint64]:
    """Return, for each row of the image index, the height of the block that registered the image."""
    return np.ascontiguousarray(rows[:, HASH_BYTES:40]).view(">u8").ravel().astype(np.uint64)


def chunks(
    first: int, rows: RowArray, order: NDArray[np.intp] | None = None
) -> Iterator[tuple[bytes, bytes]]:
    """Split the image index's rows for a range of blocks into chunks, and yield each as a (key, value) for the store.

    `first` is the height at which the range starts. `rows` must be sorted, or `order` must give the indexes
    that sort them. Each key is `first` followed by the chunk's last row, so seeking to a hash finds the first
    chunk that can contain it.
    """
    prefix = height_key(first)
    step = CHUNKS_AT_ONCE * CHUNK_ROWS
    for start in range(0, len(rows), step):
        part = rows[start : start + step] if order is None else rows[order[start : start + step]]
        text = part.tobytes()
        for at in range(0, len(text), CHUNK_ROWS * ROW_BYTES):
            value = text[at : at + CHUNK_ROWS * ROW_BYTES]
            yield prefix + value[-ROW_BYTES:], value
