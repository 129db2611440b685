"""Finds the batch in which a watermarked image is registered.

A watermark contains the first bytes of its batch's *seed commitment*, a hash of the generator's seed, and the
number that the generator gave the image.
"""

import struct
from collections.abc import Iterator
from typing import ClassVar, Final

from facechain.consensus.image_records import RECORD_BYTES, Records
from facechain.consensus.statement import ABSENT
from facechain.media.watermark.registration_code import COMMITMENT_BYTES, split_code

from .block_index import BlockIndex, IndexedStatement, place_at
from .chain_index import ChainReader, Place

INDEX_AT: Final = 64
"""Byte offset of the image's serial number within its record on the ledger. Two 32-byte hashes precede it.

The serial number is the one that the generator gave the image, and the watermark contains it too.
"""
INDEX_BYTES: Final = 4
ANY_INDEX: Final = (0, 2**32 - 1)
"""The range of serial numbers that is assumed for a batch that was pruned before it was indexed."""

_INDEX_IN_RECORD: Final = struct.Struct(f">{INDEX_AT}xI{RECORD_BYTES - INDEX_AT - INDEX_BYTES}x")


class WatermarkIndex(BlockIndex):
    """An index from watermark codes to the batches on the active chain that have a seed commitment."""

    TABLES: ClassVar[tuple[str, ...]] = ("watermarks",)
    SCHEMA = """
        CREATE TABLE watermarks (position INTEGER PRIMARY KEY, beginning, lowest, highest);
        CREATE INDEX watermarks_by_beginning ON watermarks (beginning);
    """

    def batches_of(self, chain: ChainReader, code: bytes) -> tuple[Place, ...]:
        """Return the positions of the batches that may contain an image with the watermark `code`, oldest first.

        Raises IndexIncomplete.
        """
        query = (
            "SELECT position FROM watermarks WHERE beginning = ? AND ? BETWEEN lowest AND highest ORDER BY 1"
        )
        with self._wholly(chain):
            return tuple(place_at(position) for (position,) in self._rows(query, *split_code(code)))

    def batches_of_seed(self, chain: ChainReader, commitment: bytes, limit: int) -> list[tuple[Place, int]]:
        """Return the oldest batches that may have this seed commitment, each with its highest generator index.

        Raises IndexIncomplete.
        """
        query = "SELECT position, highest FROM watermarks WHERE beginning = ? ORDER BY 1 LIMIT ?"
        with self._wholly(chain):
            return [
                (place_at(at), last) for at, last in self._rows(query, commitment[:COMMITMENT_BYTES], limit)
            ]

    def _add(self, chain: ChainReader, item: IndexedStatement, /) -> None:
        super()._add(chain, item)
        batch = item.header.batch
        if batch is not None and batch.seed_commitment != ABSENT:
            indices = ANY_INDEX if item.records is None else index_range(item.records)
            self._insert("watermarks", item.position, batch.seed_commitment[:COMMITMENT_BYTES], *indices)


def index_range(records: Records) -> tuple[int, int]:
    """Return the lowest and the highest generator index in a batch."""
    indices = [index for (index,) in _INDEX_IN_RECORD.iter_unpack(records.packed)]
    return min(indices), max(indices)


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
