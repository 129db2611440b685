"""Finds the batches in the mempool that register a file, at a cost that does not depend on how many wait.

A dictionary of file hashes would need more memory than the batches themselves. This index takes 12 bytes for each
image: part of a keyed hash of the file's hash, the batch's number, and the image's position. The rows are spread over
buckets by the rest of that keyed hash, so that authors cannot choose which rows share a bucket.

Rows are never removed. The mempool checks each result against its batch, and replaces an index that is mostly stale.
"""

from collections import defaultdict
from collections.abc import Iterator
from struct import Struct
from typing import Final

from facechain.consensus.image_records import Records

BUCKETS: Final = 8_192
"""With this many, a bucket has a few kilobytes when the mempool is full."""

_ROW: Final = Struct("<III")
_TAG_BYTES: Final = 4
_TAG_MASK: Final = 2**32 - 1


class WaitingFiles:
    """An index from file hashes to records. One thread may add to it while others search."""

    def __init__(self) -> None:
        self._buckets: defaultdict[int, bytearray] = defaultdict(bytearray)
        self._leaves: list[bytes] = []
        self._known: set[bytes] = set()
        self.indexed_bytes = 0
        """The total size of the statements that were added."""

    def add(self, leaf: bytes, records: Records, size_bytes: int) -> None:
        """Index the batch with this leaf hash, unless it is known. Of equal files, only the first is indexed."""
        if leaf in self._known:
            return
        number, digests = len(self._leaves), records.file_hashes()
        self._leaves.append(leaf)
        self._known.add(leaf)
        self.indexed_bytes += size_bytes
        positions = dict(zip(reversed(digests), reversed(range(len(digests))), strict=True))
        for digest, position in positions.items():
            keyed = hash(digest)
            self._buckets[(keyed >> 32) % BUCKETS].extend(_ROW.pack(keyed & _TAG_MASK, number, position))

    def candidates(self, digest: bytes) -> Iterator[tuple[bytes, int]]:
        """Yield the leaf hash and the position of each record that may have this file hash, oldest batch first."""
        keyed = hash(digest)
        rows = bytes(self._buckets.get((keyed >> 32) % BUCKETS, b""))
        tag, at = (keyed & _TAG_MASK).to_bytes(_TAG_BYTES, "little"), -1
        while (at := rows.find(tag, at + 1)) >= 0:
            if not at % _ROW.size:
                _, number, position = _ROW.unpack_from(rows, at)
                yield self._leaves[number], position
