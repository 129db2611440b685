"""Requests the files of sets from one peer, adapting the number of open requests to the connection.

More open requests keep a high-latency connection busy, but blocks then have to wait behind the replies. The
number therefore rises only while replies arrive about as quickly as on an idle connection.
"""

import asyncio
import math
import time
from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Final

from facechain.node.sync.actions import PeerId
from facechain.node.sync.request_timeouts import ReplyClock
from facechain.node.sync.set_download import BUFFER_BYTES, FilePiece, SetDownload
from facechain.node.wire.limits import MAX_FILE_CHUNK_BYTES, MAX_FILES_ASKED, MAX_SET_REQUESTS
from facechain.node.wire.messages import GetSetFiles, SetFiles

TURN_SECONDS: Final = 10.0
"""The length of a *turn*, during which one peer is asked for files.

After each turn the fastest peer is chosen again, so that a slow peer cannot hold a file up.
"""
REPLY_SECONDS: Final = 30.0
"""How long a reply may take.

While a slow transfer is making progress, this is extended by the time that one piece takes at the minimum
rate.
"""
NAMED_UNCHECKED_TURNS: Final = 6
"""After so many turns within one large file, even a named peer lets the others have a turn."""
REST_SECONDS: Final = 120.0
LIMITED_PAUSE_SECONDS: Final = 0.2
"""The pause after a peer has answered that its rate limit is reached."""
SHORT_QUEUE_SECONDS: Final = 0.15
LONG_QUEUE_SECONDS: Final = 0.4
"""If a reply is delayed by more than this in queues, the number of open requests is halved.

If the delay is below `SHORT_QUEUE_SECONDS`, one more request may be open.
"""
SLOW_REPLY_SECONDS: Final = 1.0
UNTRIED_BYTES_PER_SECOND: Final = 256 << 10
"""The speed assumed for an untried peer that the operator has not named.

Such a peer is asked before any peer whose measured speed is lower.
"""


@dataclass(frozen=True, slots=True)
class _OpenRequest:
    message: GetSetFiles
    asked_at: float
    reply: asyncio.Future[SetFiles | None]


class SetSource:
    """A peer from which files are requested. It answers requests in their order."""

    def __init__(
        self, peer: PeerId, *, send: Callable[[GetSetFiles], None], clock: ReplyClock, is_named: bool
    ) -> None:
        """`is_named` says whether the operator has named the peer. Such a peer is tried first."""
        self.peer, self.is_named = peer, is_named
        self._send, self._clock = send, clock
        self._open: deque[_OpenRequest] = deque()
        self._window, self._fastest_seconds = 1, math.inf
        self._rests_until = 0.0
        self.is_connected = True
        self.waits_since = time.monotonic()
        """When the peer connected, or when its last turn began."""
        self.unchecked_turns = 0
        """The number of consecutive turns in which most of the peer's bytes completed no file."""
        self.bytes_per_second = math.inf if is_named else float(UNTRIED_BYTES_PER_SECOND)

    @property
    def is_ready(self) -> bool:
        """Whether the peer can be asked for files.

        This is False while the peer is paused by `rest`, or still owes replies from an earlier turn.
        """
        return self.is_connected and not self._open and time.monotonic() >= self._rests_until

    def rest(self) -> None:
        """Pause requests to the peer for `REST_SECONDS`, unless the operator has named it.

        Call this after a turn in which the peer neither sent a file nor said that it lacks one.
        """
        self._rests_until = time.monotonic() + (0.0 if self.is_named else REST_SECONDS)

    @property
    def is_slow(self) -> bool:
        return self.bytes_per_second < UNTRIED_BYTES_PER_SECOND

    @property
    def doubt(self) -> int:
        """Rises while the peer's bytes cannot be checked, more slowly for a named peer. Lower is asked first."""
        return self.unchecked_turns // (NAMED_UNCHECKED_TURNS if self.is_named else 1)

    def on_reply(self, reply: SetFiles) -> None:
        if not self._open:
            return
        request = self._open.popleft()
        request.reply.set_result(reply)
        seconds = time.monotonic() - request.asked_at
        self._fastest_seconds = min(self._fastest_seconds, seconds)
        queued_seconds = seconds - self._fastest_seconds
        if not reply.sizes or queued_seconds > LONG_QUEUE_SECONDS:
            self._window = max(self._window // 2, 1)
        elif queued_seconds < SHORT_QUEUE_SECONDS and seconds < SLOW_REPLY_SECONDS:
            self._window = min(self._window + 1, MAX_SET_REQUESTS)

    def on_disconnected(self) -> None:
        self.is_connected = False
        while self._open:
            self._open.popleft().reply.set_result(None)

    async def take_turn(self, download: SetDownload, store: Callable[[Sequence[FilePiece]], None]) -> int:
        """Download for up to `TURN_SECONDS`, and return the number of bytes that arrived.

        `store` blocks, and runs in a thread while the next replies arrive. Its errors are raised here, and so is the
        DecodeError for a reply that breaks the protocol.
        """
        began, received_bytes = time.monotonic(), 0
        self.waits_since = began
        asked: deque[_OpenRequest] = deque()
        writer = _Writer(store)
        try:
            while self._ask_more(download, asked, until=began + TURN_SECONDS):
                request = asked.popleft()
                if (reply := await self._reply_to(request)) is None:
                    break
                received_bytes += len(reply.data)
                await writer.add(download.on_reply(request.message, reply))
                if not reply.sizes and not asked:
                    await asyncio.sleep(LIMITED_PAUSE_SECONDS)
            if received_bytes or not download.lacking:
                self._note_speed(received_bytes, time.monotonic() - began)
            await writer.add(download.take_unfinished())
            await writer.flush()
        finally:
            await writer.close()
        return received_bytes

    def _ask_more(self, download: SetDownload, asked: deque[_OpenRequest], *, until: float) -> bool:
        """Send requests up to the current limit, and return whether any request is open."""
        while self.is_connected and len(asked) < self._window and time.monotonic() < until:
            if (message := download.next_request()) is None:
                break
            request = _OpenRequest(message, time.monotonic(), asyncio.get_running_loop().create_future())
            self._open.append(request)
            asked.append(request)
            self._send(message)
        return bool(asked)

    async def _reply_to(self, request: _OpenRequest) -> SetFiles | None:
        """Wait for a reply. Return None if it is overdue, or the connection has ended."""
        while not request.reply.done():
            allowed_seconds = REPLY_SECONDS + self._clock.extra_seconds(MAX_FILE_CHUNK_BYTES)
            left_seconds = request.asked_at + allowed_seconds - time.monotonic()
            if left_seconds <= 0:
                return None
            await asyncio.wait([request.reply], timeout=max(min(left_seconds, REPLY_SECONDS), 0.01))
        return request.reply.result()

    def _note_speed(self, received_bytes: int, seconds: float) -> None:
        if seconds > SLOW_REPLY_SECONDS:  # a shorter turn shows the line's delay, and not its speed
            self.bytes_per_second = received_bytes / seconds


class _Writer:
    """Collects pieces, and stores a few MiB of them at a time in the background."""

    def __init__(self, store: Callable[[Sequence[FilePiece]], None]) -> None:
        self._store = store
        self._pieces: list[FilePiece] = []
        self._size_bytes = 0
        self._writing: asyncio.Task[None] | None = None

    async def add(self, pieces: Sequence[FilePiece]) -> None:
        self._pieces += pieces
        self._size_bytes += sum(len(piece.data) for piece in pieces)
        if self._size_bytes >= BUFFER_BYTES or len(self._pieces) >= MAX_FILES_ASKED:
            await self._start()

    async def flush(self) -> None:
        await self._start()
        await self._start()

    async def _start(self) -> None:
        """Wait for the write in progress, and start one with the collected pieces, if there are any."""
        if self._writing is not None:
            await asyncio.shield(self._writing)
        pieces, self._pieces, self._size_bytes = self._pieces, [], 0
        self._writing = asyncio.create_task(asyncio.to_thread(self._store, pieces)) if pieces else None

    async def close(self) -> None:
        """Wait for the write in progress after an error or a cancellation.

        An error from that write is ignored, so that the original error is the one reported.
        """
        if self._writing is not None:
            await asyncio.gather(self._writing, return_exceptions=True)
