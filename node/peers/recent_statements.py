"""Caches the statements of the latest blocks, keyed by their hashes in the block's Merkle tree.

These statements have just left the mempool, but a peer that is still downloading the block may request them.
"""

from __future__ import annotations

from collections import OrderedDict

from facechain.consensus.block import Block
from facechain.consensus.statement import Statement

RECENT_BYTES_MAX = 32 * 2**20
"""Size limit of the cache of recently confirmed statements. The oldest are evicted first."""


class RecentStatements:
    """A size-limited cache of the statements in the latest blocks, keyed by their hashes in the block's Merkle tree."""

    def __init__(self, max_bytes: int = RECENT_BYTES_MAX) -> None:
        self._max_bytes = max_bytes
        self._bytes = 0
        self._statements: OrderedDict[bytes, Statement] = OrderedDict()

    def add(self, block: Block) -> None:
        """Cache the statements of a block, evicting the oldest beyond the size limit."""
        for statement in block.body.statements:
            if statement.leaf not in self._statements:
                self._statements[statement.leaf] = statement
                self._bytes += statement.size_bytes
        while self._bytes > self._max_bytes:
            _, oldest = self._statements.popitem(last=False)
            self._bytes -= oldest.size_bytes

    def get(self, leaf: bytes) -> Statement | None:
        return self._statements.get(leaf)
