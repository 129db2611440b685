"""Provides the lock that lets only one task at a time change the chain or the mempool.

Tasks that add blocks go before tasks that add statements. The latter give way only a limited number of times,
so that submitters still get answers during a long catch-up.
"""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Final

YIELDS_MAX: Final = 4
"""Maximum number of times that a task which adds statements lets tasks which add blocks take the lock first."""


class PriorityLock:
    """The write lock of the chain and the mempool. Tasks that add blocks get it before tasks that add statements."""

    def __init__(self) -> None:
        self._lock = asyncio.Lock()
        self._blocks = 0
        """Number of tasks that hold the lock, or wait for it, with the high priority that is used for adding blocks."""
        self._no_blocks = asyncio.Event()
        self._no_blocks.set()

    @property
    def taken(self) -> bool:
        """Whether the lock is held."""
        return self._lock.locked()

    @asynccontextmanager
    async def of_blocks(self) -> AsyncIterator[None]:
        """Hold the lock with high priority, as for adding blocks."""
        self._blocks += 1
        self._no_blocks.clear()
        try:
            async with self._lock:
                yield
        finally:
            self._blocks -= 1
            if not self._blocks:
                self._no_blocks.set()

    @asynccontextmanager
    async def of_statements(self) -> AsyncIterator[None]:
        """Hold the lock with low priority, as for adding statements."""
        for _ in range(YIELDS_MAX):
            await self._no_blocks.wait()
            await self._lock.acquire()
            if not self._blocks:
                break
            self._lock.release()
        else:
            await self._lock.acquire()
        try:
            yield
        finally:
            self._lock.release()
