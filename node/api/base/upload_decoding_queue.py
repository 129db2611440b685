"""Decodes uploaded images off the event loop, a few at a time, so that memory stays bounded.

At most `UPLOADS_AT_ONCE` uploads have their pixels in memory, and at most one of them is a large image. The
others wait in order of arrival as compressed bytes. The decoding threads are separate from those that read
the store, so other requests are not delayed.
"""

import asyncio
from collections.abc import AsyncIterator, Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import AsyncExitStack, asynccontextmanager

from facechain.media.pixels.frames import is_large

from .error_responses import ApiProblem, try_again
from .limits import UPLOAD_BYTES_HELD_MAX, UPLOAD_WAIT_SECONDS, UPLOADS_AT_ONCE


class UploadDecoder:
    """Limits how many uploaded images are decoded at once, so that their pixels do not exhaust memory.

    Further uploads wait for their turn. One that waits too long fails with `ApiProblem` 503.
    """

    def __init__(
        self, *, held_bytes_max: int = UPLOAD_BYTES_HELD_MAX, wait_seconds: float = UPLOAD_WAIT_SECONDS
    ) -> None:
        self._held_bytes_max = held_bytes_max
        self._wait_seconds = wait_seconds
        self._held_bytes = 0
        self._turns = asyncio.Semaphore(UPLOADS_AT_ONCE)
        self._large = asyncio.Semaphore(1)
        self._executor = ThreadPoolExecutor(UPLOADS_AT_ONCE, thread_name_prefix="api-decode")
        self._headers = ThreadPoolExecutor(1, thread_name_prefix="api-header")

    @asynccontextmanager
    async def turn(self, data: bytes) -> AsyncIterator[None]:
        """Wait until the image file `data` may be decoded, and occupy a decoding slot during the `async with` block.

        Drop all references to the decoded pixels before leaving the block. Do not nest calls.
        """
        async with self.alone_if_large(data), self._taking(self._turns):
            yield

    async def work[T](self, compute: Callable[[], T]) -> T:
        """Run `compute` in one of the threads that decode uploaded images, and return its result.

        Call this only inside `async with self.turn(...)`, which limits how many images are in memory.
        """
        return await asyncio.get_running_loop().run_in_executor(self._executor, compute)

    async def run[T](self, data: bytes, compute: Callable[[bytes], T]) -> T:
        """Wait until the uploaded file `data` may be decoded, then return `compute(data)`, run in a thread.

        The result should not refer to the decoded pixels, because their memory is meant to be free once this
        call returns.
        """
        async with self.turn(data):
            return await self.work(lambda: compute(data))

    @asynccontextmanager
    async def alone_if_large(self, data: bytes) -> AsyncIterator[None]:
        """Make sure that only one large image is decoded at a time, by wrapping the decoding in this context manager.

        If the image file `data` is large, entering waits until no other large image is in progress. Small
        images do not wait. Unlike `turn`, this does not limit the total number of images being decoded; the
        caller must do that.
        """
        if self._held_bytes + len(data) > self._held_bytes_max:
            raise _busy(f"the queue is limited to {self._held_bytes_max} bytes")
        self._held_bytes += len(data)
        try:
            async with AsyncExitStack() as stack:
                if await asyncio.get_running_loop().run_in_executor(self._headers, is_large, data):
                    await stack.enter_async_context(self._taking(self._large))
                yield
        finally:
            self._held_bytes -= len(data)

    @asynccontextmanager
    async def _taking(self, places: asyncio.Semaphore) -> AsyncIterator[None]:
        try:
            async with asyncio.timeout(self._wait_seconds):
                await places.acquire()
        except TimeoutError:
            raise _busy(f"your image waited for {self._wait_seconds:g} seconds") from None
        try:
            yield
        finally:
            places.release()

    def close(self) -> None:
        """Stop the decoding threads, cancelling queued work."""
        for executor in (self._executor, self._headers):
            executor.shutdown(wait=False, cancel_futures=True)


def _busy(reason: str) -> ApiProblem:
    text = f"this node is busy with other images ({reason}); try again"
    return try_again("busy", text)
