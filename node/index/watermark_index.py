"""Finds the batch in which a watermarked image is registered.

A watermark contains the first bytes of its batch's *seed commitment*, a hash of the generator's seed. The
index exists only in memory. It is built at the first look-up and updated at each later one, so it needs no
stored rows and no notification of reorganisations.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from threading import Lock
from typing import Final

from ...consensus.image_records import RECORD_BYTES, Records
from ...consensus.statement import ABSENT
from ...media.watermark.registration_code import COMMITMENT_BYTES, split_code
from .chain_index import ChainReader, Place

INDEX_AT: Final = 64
"""Byte offset of the image's serial number within its record on the ledger. Two 32-byte hashes precede it.

The serial number is the one that the generator gave the image, and the watermark contains it too.
"""
INDEX_BYTES: Final = 4
ANY_INDEX: Final = (0, 2**32 - 1)


@dataclass(frozen=True, slots=True)
class _SeededBatch:
    """The index entry of one batch.

    Only batches that registered a hash of their generator seed are indexed, because a watermark identifies
    its batch by that hash.
    """

    place: Place
    block_hash: bytes
    beginning: bytes
    """The first bytes of the hash of the random seed from which the batch's images were generated.

    The watermark of each image in the batch contains these bytes.
    """
    indices: tuple[int, int]
    """The lowest and highest number that the generator gave to an image of this batch.

    If the batch's records were pruned, this is the widest possible range.
    """


class WatermarkIndex:
    """A thread-safe, in-memory index from watermark codes to batches on the active chain."""

    def __init__(self) -> None:
        self._batches: list[_SeededBatch] = []
        """The indexed batches, oldest first."""
        self._tip = b""
        self._lock = Lock()

    def batches_of(self, chain: ChainReader, code: bytes) -> tuple[Place, ...]:
        """Return the positions of the batches that may contain an image with the watermark `code`, oldest first."""
        beginning, index = split_code(code)
        with self._lock:
            self._follow(chain)
            return tuple(
                batch.place
                for batch in self._batches
                if batch.beginning == beginning and batch.indices[0] <= index <= batch.indices[1]
            )

    def _follow(self, chain: ChainReader) -> None:
        """Update the index to the chain's tip: drop disconnected batches and add new ones."""
        tip, batches = chain.tip_hash(), self._batches
        if tip == self._tip:
            return
        while batches and chain.block_hash(batches[-1].place.height) != batches[-1].block_hash:
            batches.pop()
        known = batches[-1].place.height if batches else -1
        for height in sorted({place.height for place in chain.batch_places() if place.height > known}):
            batches.extend(_batches_at(chain, height))
        self._tip = tip


def _batches_at(chain: ChainReader, height: int) -> Iterator[_SeededBatch]:
    block_hash = chain.block_hash(height) or b""
    for place, batch, records in chain.batches_at(height):
        if batch.seed_commitment != ABSENT:
            indices = ANY_INDEX if records is None else _index_range(records)
            yield _SeededBatch(place, block_hash, batch.seed_commitment[:COMMITMENT_BYTES], indices)


def _index_range(records: Records) -> tuple[int, int]:
    import numpy as np  # noqa: PLC0415 - loaded at the first look-up

    rows = np.frombuffer(records.packed, np.uint8).reshape(-1, RECORD_BYTES)
    indices = rows[:, INDEX_AT : INDEX_AT + INDEX_BYTES].copy().view(">u4")
    return int(indices.min()), int(indices.max())


def records_with(records: Records, code: bytes) -> Iterator[int]:
    """Yield the positions in a batch's `records` of the images that the watermark `code` may refer to.

    A generator numbers the images that it makes. An image matches if its number equals the one in the
    watermark.
    """
    wanted = split_code(code)[1].to_bytes(INDEX_BYTES, "big")
    at = records.packed.find(wanted, INDEX_AT)
    while at >= 0:
        number, rest = divmod(at, RECORD_BYTES)
        if rest == INDEX_AT:
            yield number
        at = records.packed.find(wanted, at + 1)
