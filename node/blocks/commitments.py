"""The batches that a watermark names: found by how the commitment to their seed begins.

Owns that index. It is in memory alone, made from the chain when the first watermark is looked for, and brought up to date
with every one after it. So the store has nothing of it, and a reorganisation needs no care.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from threading import Lock
from typing import Final

from ...consensus.records import RECORD_BYTES, Records
from ...consensus.statement import ABSENT
from ...media.watermark_code import COMMITMENT_BYTES, split_code
from .index import ChainReader, Place

INDEX_AT: Final = 64
"""Where the generator index is in a record: behind two hashes."""
INDEX_BYTES: Final = 4
ANY_INDEX: Final = (0, 2**32 - 1)


@dataclass(frozen=True, slots=True)
class _Batch:
    """A batch that has a seed."""

    place: Place
    block_hash: bytes
    beginning: bytes
    """Of the commitment to the seed."""
    indices: tuple[int, int]
    """Least and greatest generator index of its images; `ANY_INDEX` where its records were pruned."""


class Commitments:
    """Finds the batches of the active chain; safe to share between threads."""

    def __init__(self) -> None:
        """Start with none."""
        self._batches: list[_Batch] = []
        """Oldest first."""
        self._tip = b""
        self._lock = Lock()

    def batches_of(self, chain: ChainReader, code: bytes) -> tuple[Place, ...]:
        """Return the places of the batches that may have a picture with this watermark, oldest first."""
        beginning, index = split_code(code)
        with self._lock:
            self._follow(chain)
            return tuple(
                batch.place
                for batch in self._batches
                if batch.beginning == beginning and batch.indices[0] <= index <= batch.indices[1]
            )

    def _follow(self, chain: ChainReader) -> None:
        """Leave what is not on the chain any more, and take up what is new."""
        tip, batches = chain.tip_hash(), self._batches
        if tip == self._tip:
            return
        while batches and chain.block_hash(batches[-1].place.height) != batches[-1].block_hash:
            batches.pop()
        known = batches[-1].place.height if batches else -1
        for height in sorted({place.height for place in chain.batch_places() if place.height > known}):
            batches.extend(_batches_at(chain, height))
        self._tip = tip


def _batches_at(chain: ChainReader, height: int) -> Iterator[_Batch]:
    block_hash = chain.block_hash(height) or b""
    for place, batch, records in chain.batches_at(height):
        if batch.seed_commitment != ABSENT:
            indices = ANY_INDEX if records is None else _span(records)
            yield _Batch(place, block_hash, batch.seed_commitment[:COMMITMENT_BYTES], indices)


def _span(records: Records) -> tuple[int, int]:
    import numpy as np  # noqa: PLC0415 - a node that nobody asks does without

    rows = np.frombuffer(records.packed, np.uint8).reshape(-1, RECORD_BYTES)
    indices = rows[:, INDEX_AT : INDEX_AT + INDEX_BYTES].copy().view(">u4")
    return int(indices.min()), int(indices.max())


def records_with(records: Records, code: bytes) -> Iterator[int]:
    """Yield the numbers of the records of a batch that have the generator index of a watermark."""
    wanted = split_code(code)[1].to_bytes(INDEX_BYTES, "big")
    at = records.packed.find(wanted, INDEX_AT)
    while at >= 0:
        number, rest = divmod(at, RECORD_BYTES)
        if rest == INDEX_AT:
            yield number
        at = records.packed.find(wanted, at + 1)
