"""Caches the statements of the latest blocks, keyed by their hashes in the block's Merkle tree.

These statements have just left the mempool, but a peer that is still downloading the block may request them.
"""

from facechain.consensus.block import Block
from facechain.consensus.statement import Statement
from facechain.node.base.sized_cache import SizedCache

RECENT_BYTES_MAX = 32 * 2**20
"""Size limit of the cache of recently confirmed statements. The least recently used are evicted first."""


class RecentStatements:
    """A size-limited cache of the statements in the latest blocks, keyed by their hashes in the block's Merkle tree."""

    def __init__(self, max_bytes: int = RECENT_BYTES_MAX) -> None:
        self._statements = SizedCache[bytes, Statement](max_bytes)

    def add(self, block: Block) -> None:
        """Cache the statements of a block, evicting others beyond the size limit."""
        for statement in block.body.statements:
            self._statements.put(statement.leaf, statement, statement.size_bytes)

    def get(self, leaf: bytes) -> Statement | None:
        return self._statements.get(leaf)
