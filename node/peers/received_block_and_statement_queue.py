"""Queues the blocks and statements received from peers until the chain's thread can process them.

The queue is bounded in bytes. While it is full, the node stops reading from its peers.
"""

import asyncio
import contextlib
import time
from collections import OrderedDict

from facechain.node.base.bounded_dict import put_bounded
from facechain.node.sync.actions import BlockReady, PeerId, StatementReceived

BACKLOG_BYTES_MAX = 32 * 2**20
"""Bytes of received but unprocessed blocks and statements above which the node stops reading from peers."""

TAKE_BYTES_MAX = 16 * 2**20
"""Maximum bytes of blocks taken from the queue at once. Small portions let their memory be freed sooner."""

STATEMENTS_TAKEN = 256
"""Maximum number of statements dequeued at once, so that a new block does not wait behind them all."""

GATHER_SECONDS = 0.1
"""Seconds for which statements from peers are collected, so that the mempool can check many at once.

The wait ends early if a block arrives or enough statements for a full batch are waiting.
"""

SOURCES_MAX = 4_096
"""Maximum number of received blocks for which the node remembers the sending peer while the block awaits validation."""


class ReceivedBlockAndStatementQueue:
    """A bounded queue of blocks and statements from peers that the chain has not yet processed."""

    def __init__(self) -> None:
        self._blocks: list[tuple[BlockReady, int]] = []
        """The queued blocks, each with the size of its body in bytes."""
        self._statements: list[StatementReceived] = []
        self._bytes = 0
        self._work = asyncio.Event()
        self._enough = asyncio.Event()
        """Set while a block, or at least `STATEMENTS_TAKEN` statements, are waiting to be processed."""
        self._statements_at = 0.0
        """Monotonic time at which the node stops waiting for a full batch of statements and processes those it has."""
        self._room = asyncio.Event()
        self._sources: OrderedDict[bytes, PeerId] = OrderedDict()

    def add(self, item: BlockReady | StatementReceived) -> None:
        if isinstance(item, BlockReady):
            size = item.block.body.byte_count()
            self._blocks.append((item, size))
            self._bytes += size
            put_bounded(self._sources, item.block.hash, item.peer, SOURCES_MAX)
        else:
            self._statements.append(item)
            self._bytes += item.statement.size_bytes
        if self._blocks or len(self._statements) >= STATEMENTS_TAKEN:
            self._enough.set()
        self._work.set()

    async def _gather(self) -> None:
        """Wait briefly for a fuller batch of statements, because each batch has a high fixed cost."""
        if self._blocks:
            return
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(max(0.0, self._statements_at - time.monotonic())):
                await self._enough.wait()

    async def take(self) -> tuple[list[BlockReady], list[StatementReceived]]:
        """Wait until blocks or statements from peers are queued, then remove and return a limited batch of each."""
        await self._work.wait()
        await self._gather()
        blocks, taken_bytes = list[BlockReady](), 0
        for block, size in self._blocks:
            if blocks and taken_bytes + size > TAKE_BYTES_MAX:
                break
            blocks.append(block)
            taken_bytes += size
        del self._blocks[: len(blocks)]
        statements = self._statements[:STATEMENTS_TAKEN]
        del self._statements[: len(statements)]
        self._bytes -= taken_bytes + sum(item.statement.size_bytes for item in statements)
        if statements:
            self._statements_at = time.monotonic() + GATHER_SECONDS
        if not self._blocks and not self._statements:
            self._work.clear()
        if not self._blocks and len(self._statements) < STATEMENTS_TAKEN:
            self._enough.clear()
        self._room.set()
        return blocks, statements

    async def room(self) -> None:
        """Wait until the queue of received blocks and statements is within its size limit."""
        while self._bytes > BACKLOG_BYTES_MAX:
            self._room.clear()
            await self._room.wait()

    def take_source(self, block_hash: bytes) -> PeerId | None:
        """Return the peer that delivered a block, if known, and forget that association."""
        return self._sources.pop(block_hash, None)
