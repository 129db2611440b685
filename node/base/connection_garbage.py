"""Runs the cycle collector soon after connections end.

asyncio and aiohttp leave the buffers of an ended connection in reference cycles, up to 300 kB of them. The collector
counts objects and not bytes, so with the thresholds in `interpreter_tuning` it would let hundreds of megabytes pile
up. Like the collector itself, the count of ended connections belongs to the whole process.
"""

import asyncio
import gc
import time
from typing import Final

POLL_SECONDS: Final = 0.25
FULL_PAUSE_SECONDS: Final = 2.0
"""Shortest time between two collections of all objects."""
FULL_SHARE: Final = 0.005
"""Largest share of the time that those collections may take, so that they are rare on a node with a full mempool."""


class ConnectionGarbage:
    """Decides when to collect, from the connections that have ended."""

    def __init__(self) -> None:
        self._has_ended = self._is_full_needed = False
        self._full_at = 0.0

    def note_ended(self) -> None:
        """Record that a connection, or an attempt to open one, has ended."""
        self._has_ended = True

    def collect(self, now: float) -> None:
        """Run the collection that is due at the monotonic time `now`, if there is one."""
        if self._has_ended:
            # Young objects are few, and include the short connections. The others need a full collection.
            self._has_ended, self._is_full_needed = False, True
            gc.collect(1)
        if self._is_full_needed and now >= self._full_at:
            began = time.thread_time()
            gc.collect()
            self._is_full_needed = False
            self._full_at = now + max(FULL_PAUSE_SECONDS, (time.thread_time() - began) / FULL_SHARE)

    async def run(self) -> None:
        """Keep collecting until cancelled."""
        while True:
            await asyncio.sleep(POLL_SECONDS)
            self.collect(time.monotonic())


CONNECTION_GARBAGE: Final = ConnectionGarbage()
