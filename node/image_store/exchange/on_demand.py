"""Fetches a single file from peers because a visitor or a peer asks for it, within limits that protect the peers.

A peer's request for a file that this node lacks is answered at once, since two nodes that waited for each
other would stall. The node then fetches the file, and the peer finds it when it asks again. A file thus
reaches nodes that are not connected to its holder, even through nodes whose caches are full.
"""

import asyncio
import math
import time
from collections import OrderedDict
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from contextlib import asynccontextmanager, suppress
from typing import Final

from facechain.consensus.base.errors import ConsensusError
from facechain.node.base.bounded_dict import put_bounded
from facechain.node.base.token_bucket import TokenBucket
from facechain.node.image_store.due.find_missing_images import MissingImages
from facechain.node.image_store.storage.combined_store import ImageFolders
from facechain.node.store.errors import StoreError
from facechain.node.sync.image_fetch import WantedFiles
from facechain.node.wire.limits import FILE_BURST_BYTES, FILE_BYTES_PER_SECOND

SINGLE_MAX: Final = 64
"""Most callers that wait for a file from peers, and most files in progress. This keeps API requests available."""
RELAYED_MAX: Final = 16
"""Most files that are fetched for peers at a time, so that peers cannot crowd out visitors."""
ROUNDS_PER_MINUTE: Final = 2_400
"""How often the peers are asked for a file. It is below the wire's rate for GetFiles, so blocks never wait for that."""
ROUND_PAUSES_SECONDS: Final = (0.0, 0.1, 0.3, 0.6)
"""The pause before each round of requests for one file, in which the peers can fetch it from theirs."""
SEARCH_SECONDS: Final = 10.0
"""How long a caller waits for a file.

The search continues after that time while the file is still arriving, so that a later caller gets it.
"""
FAILED_SECONDS: Final = 3 * SEARCH_SECONDS
"""For so long, a failed search is not repeated for a peer, so that a request cannot circle among the nodes."""
UNAVAILABLE_SECONDS: Final = 3_600.0
"""For so long, or until a new peer connects, the explorer does not offer a file that no peer had."""
REMEMBERED_MAX: Final = 65_536


class FetchBusy(Exception):
    """A limit was reached or the peers are slow, so it is not known whether they have the file."""


class OnDemandFetcher:
    """Limits, shares and repeats the searches for single files."""

    def __init__(
        self,
        *,
        folders: ImageFolders,
        missing: MissingImages,
        has_peers: Callable[[], bool],
        ask_peers: Callable[[WantedFiles], Awaitable[bytes | None]],
        is_arriving: Callable[[bytes], bool] = lambda _digest: False,
    ) -> None:
        """`ask_peers` asks each peer at most once for a file, and stores and returns it."""
        self._folders, self._missing = folders, missing
        self._has_peers, self._ask_peers = has_peers, ask_peers
        self._is_arriving = is_arriving
        self._rounds = TokenBucket.per_minute(ROUNDS_PER_MINUTE, time.monotonic())
        self._bytes = TokenBucket(FILE_BURST_BYTES // 2, FILE_BYTES_PER_SECOND, time.monotonic())
        self._turn = asyncio.Lock()
        self._waiting = 0
        self._searches: dict[bytes, asyncio.Task[bytes | None]] = {}
        self._relays: set[asyncio.Task[None]] = set()
        self._failed_at = OrderedDict[bytes, float]()
        self.unavailable = OrderedDict[bytes, float]()
        """The files that no peer had, on demand or in the background, with the monotonic time of that answer."""
        self.connected_at = -math.inf
        """The monotonic time at which the newest peer connected."""

    def note_unavailable(self, digests: Iterable[bytes]) -> None:
        """Remember that no peer had these files."""
        for digest in digests:
            put_bounded(self.unavailable, digest, time.monotonic(), REMEMBERED_MAX)

    def expects(self, digest: bytes) -> bool:
        """Return whether a file is published and a peer is likely to have it. This reads the store."""
        since = max(self.connected_at, time.monotonic() - UNAVAILABLE_SECONDS)
        wanted = None if self.unavailable.get(digest, -math.inf) > since else self._request_for(digest)
        return wanted is not None and not wanted.private and not self._missing.is_unlikely(wanted)

    async def fetch(self, digest: bytes, *, encrypted: bool = True) -> bytes | None:
        """Return a file from a peer, or None if none has it or it may not be passed on. Raises FetchBusy.

        With `encrypted` False, peers are not asked for the file of a private batch.
        """
        wanted = await asyncio.to_thread(self._request_for, digest) if self._has_peers() else None
        if wanted is None or (wanted.private and not encrypted):
            return None
        if (data := self._folders.recent.get(digest)) is not None:
            return data
        if max(self._waiting, len(self._searches)) >= SINGLE_MAX:
            raise FetchBusy(f"this node is already fetching {SINGLE_MAX} files from its peers")
        search = self._searches.get(digest)
        if search is None:
            search = self._searches[digest] = asyncio.create_task(self._search(wanted), name="fetch a file")
            search.add_done_callback(
                lambda done: done.cancelled() or done.exception()
            )  # its callers may be gone
        self._waiting += 1
        try:
            await asyncio.wait([search], timeout=SEARCH_SECONDS)
        finally:
            self._waiting -= 1
        if not search.done():
            raise _too_slow()
        if search.cancelled():
            raise FetchBusy("this node is stopping")
        return search.result()

    def relay(self, digest: bytes) -> None:
        """Start fetching a file that a peer has asked for in vain."""
        if len(self._relays) < RELAYED_MAX and digest not in self._searches and not self._has_failed(digest):
            task = asyncio.create_task(self._relay(digest), name="fetch a file for a peer")
            self._relays.add(task)
            task.add_done_callback(self._relays.discard)

    async def close(self) -> None:
        """Cancel the searches in progress."""
        tasks = [*self._relays, *self._searches.values()]
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)

    def _request_for(self, digest: bytes) -> WantedFiles | None:
        """Return the request for a file, if peers may be asked. A node without a cache asks only for its uploads."""
        is_wanted = self._folders.fetched.is_wanted or self._folders.uploaded.awaited((digest,))
        return self._missing.one(digest) if is_wanted and self._has_peers() else None

    def _has_failed(self, digest: bytes) -> bool:
        return time.monotonic() - self._failed_at.get(digest, -math.inf) < FAILED_SECONDS

    async def _relay(self, digest: bytes) -> None:
        with suppress(
            FetchBusy, OSError, StoreError, ConsensusError
        ):  # the peer sees that the file is missing
            if not await asyncio.to_thread(self._folders.__contains__, digest):
                await self.fetch(digest)

    async def _search(self, wanted: WantedFiles) -> bytes | None:
        digest, data = wanted.missing[0], None
        is_repeat = self._has_failed(digest)
        try:
            async with self._until_stalled(digest):
                for pause in ROUND_PAUSES_SECONDS[
                    : 1 if is_repeat or self._missing.is_unlikely(wanted) else None
                ]:
                    await asyncio.sleep(pause)
                    await self._wait_for_allowance()
                    if (data := await self._ask_peers(wanted)) is not None:
                        self._bytes.spend(len(data))
                        return data
        except TimeoutError:
            raise _too_slow() from None
        finally:
            del self._searches[digest]
            if data is None and not is_repeat:
                put_bounded(self._failed_at, digest, time.monotonic(), REMEMBERED_MAX)
        self.note_unavailable((digest,))
        return None

    @asynccontextmanager
    async def _until_stalled(self, digest: bytes) -> AsyncIterator[None]:
        """Raise TimeoutError in the `with` block if no data of the file arrives for `SEARCH_SECONDS`."""
        loop = asyncio.get_running_loop()
        timer: asyncio.TimerHandle

        def extend_deadline() -> None:
            nonlocal timer
            if self._is_arriving(digest) and not limit.expired():
                limit.reschedule(loop.time() + SEARCH_SECONDS)
            timer = loop.call_later(SEARCH_SECONDS / 4, extend_deadline)

        async with asyncio.timeout(SEARCH_SECONDS) as limit:
            timer = loop.call_later(SEARCH_SECONDS / 4, extend_deadline)
            try:
                yield
            finally:
                timer.cancel()

    async def _wait_for_allowance(self) -> None:
        async with self._turn:
            while not (self._bytes.has_left(time.monotonic()) and self._rounds.take(time.monotonic())):  # noqa: ASYNC110 - it waits for time, not for an event
                await asyncio.sleep(60 / ROUNDS_PER_MINUTE)


def _too_slow() -> FetchBusy:
    return FetchBusy(f"this node could not fetch the file within {SEARCH_SECONDS:g} s")
