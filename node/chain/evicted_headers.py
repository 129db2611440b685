"""Reads old headers of the active chain from the store after they have been evicted from memory.

The store also has the chain's total proof of work at every 256th block, so that neither start-up nor a query
has to add up the whole chain. This module calls such a stored total a *mark*. A mark is valid only while its
block is on the active chain. If one is missing, the total is computed from an earlier one.
"""

from collections.abc import Sequence
from typing import Final

from facechain.consensus.base.hashing import HASH_BYTES
from facechain.consensus.block import HEADER_BYTES, unpack_header
from facechain.consensus.chain import BlockTree
from facechain.consensus.header_tree_node import StoredHeaderNode
from facechain.consensus.proof_of_work import block_work
from facechain.node.index.chain_index import HEADER_FLAG_INVALID
from facechain.node.index.errors import RowDamaged, StoreDamaged
from facechain.node.store.interface import Reader, Store
from facechain.node.store.meta_keys import WORK_PREFIX
from facechain.node.store.schema import Table, height_key

MARK_EVERY: Final = 256
HEADERS_KEPT: Final = 16_384
"""Number of recent headers that always stay in memory.

When twice as many have accumulated, the older half is dropped and is read from the store when needed.
"""
WORK_BYTES: Final = 32

type ChainworkMark = tuple[bytes, bytes]
"""A database row, as (key, value), that records one block's hash and the chain's total work up to that block."""


class EvictedHeaderReader:
    """Reads old block headers from the store, after they were dropped from memory to save space.

    It implements `consensus.header_tree_node.StoredHeaders`.
    """

    def __init__(self, store: Store) -> None:
        self._store = store

    def find(self, block_hash: bytes, *, below: int) -> StoredHeaderNode | None:
        """Look up a block that is no longer in memory, by its hash.

        It is found if it is on the active chain below the height `below`, or if it is stored as invalid.
        """
        if len(block_hash) != HASH_BYTES:
            return None
        with self._store.read() as reader:
            row = reader.get(Table.HEADERS, block_hash)
            if row is None:
                return None
            _, height, *_ = unpack_header(row[:HEADER_BYTES])
            if row[-1] == HEADER_FLAG_INVALID:
                return StoredHeaderNode(self, height=height, block_hash=block_hash, invalid=True)
            if height >= below or reader.get(Table.ACTIVE, height_key(height)) != block_hash:
                return None
        return StoredHeaderNode(self, height=height, block_hash=block_hash)

    def hashes(self, start: int, stop: int) -> Sequence[bytes]:
        """Return the hashes of the active chain's blocks from the height `start` up to, but excluding, `stop`."""
        with self._store.read() as reader:
            return _hashes(reader, start, stop)

    def encoded(self, start: int, stop: int) -> Sequence[tuple[bytes, bytes]]:
        """Return the hash and encoded header of each active block from the height `start` to `stop` - 1."""
        with self._store.read() as reader:
            return [(block_hash, _header(reader, block_hash)) for block_hash in _hashes(reader, start, stop)]

    def chainwork(self, height: int) -> int:
        """Return the cumulative proof of work of the active chain up to and including the block at `height`."""
        with self._store.read() as reader:
            marked, work = newest_mark(reader, height)
            above = _hashes(reader, marked + 1, height + 1)
            return work + sum(block_work(_bits(_header(reader, block_hash))) for block_hash in above)


def _hashes(reader: Reader, start: int, stop: int) -> Sequence[bytes]:
    rows = reader.scan(Table.ACTIVE, start=height_key(start), stop=height_key(stop))
    hashes = [block_hash for _, block_hash in rows]
    if len(hashes) != max(stop - start, 0):
        raise RowDamaged(f"active chain from height {start} to {stop - 1}", f"it has {len(hashes)} rows")
    return hashes


def _header(reader: Reader, block_hash: bytes) -> bytes:
    row = reader.get(Table.HEADERS, block_hash)
    if row is None:
        raise StoreDamaged(block_hash, "header")
    return row[:HEADER_BYTES]


def _bits(header: bytes) -> int:
    _, _, _, _, _, _, bits, _, _ = unpack_header(header)
    return bits


def newest_mark(reader: Reader, height: int) -> tuple[int, int]:
    """Find the nearest block at or below `height` whose cumulative work is recorded in the store.

    Returns that block's height and cumulative work, or (0, 0) if the active chain has no such block.
    """
    stop = WORK_PREFIX + height_key(height + 1)
    for key, value in reader.scan(Table.META, start=WORK_PREFIX, stop=stop, reverse=True):
        marked = key[len(WORK_PREFIX) :]
        block_hash, work = value[:HASH_BYTES], value[HASH_BYTES:]
        if len(work) == WORK_BYTES and reader.get(Table.ACTIVE, marked) == block_hash:
            return int.from_bytes(marked, "big"), int.from_bytes(work, "big")
    return 0, 0


def due_marks(tree: BlockTree, keep: int, *, above: int = 0) -> list[ChainworkMark]:
    """Return the store rows that preserve the cumulative work of headers which are about to leave memory.

    All but the newest `keep` headers will leave. There is a row for every 256th height greater than `above`,
    up to the oldest block that stays.
    """
    last = tree.tip.height - keep - tree.active.first
    return [
        (WORK_PREFIX + height_key(node.height), node.hash + node.chainwork.to_bytes(WORK_BYTES, "big"))
        for node in tree.active.recent[: max(last + 1, 0)]
        if node.height > above and node.height % MARK_EVERY == 0
    ]


class HeaderEviction:
    """Decides when old headers are dropped from memory, and what must be saved to the store before that."""

    def __init__(self) -> None:
        self.keep = HEADERS_KEPT
        self._evicted_at = 0

    def are_due(self, tree: BlockTree) -> bool:
        """Return whether so many block headers are in memory that the old ones should be dropped."""
        return tree.tip.height >= max(tree.active.first + self.keep, self._evicted_at) + self.keep

    def marks(self, tree: BlockTree) -> list[ChainworkMark]:
        """Return the database rows that preserve the chain's total work at headers that are about to leave memory.

        The caller must store these rows, and any unwritten side-branch blocks, before it calls :meth:`forget`
        to drop the headers.
        """
        return due_marks(tree, self.keep) if self.are_due(tree) else []

    def forget(self, tree: BlockTree) -> tuple[bytes, ...]:
        """Drop old headers from memory if enough have accumulated.

        Returns the hashes of the side-branch blocks that were dropped with them.
        """
        if not self.are_due(tree):
            return ()
        self._evicted_at = tree.tip.height
        return tree.forget_past(self.keep)
