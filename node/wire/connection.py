"""An authenticated connection to a peer, which sends and receives whole messages.

A `PeerConnection` wraps a WebSocket with a bounded send queue, a writer task, a ping task and timeouts. Its
`Session` rejects frames that break the protocol. Pings are answered here; all other messages go to the
caller. Every way in which the connection can end is reported as a `WireError`.
"""

import asyncio
import contextlib
import secrets
import socket
import time
import traceback
from collections import deque
from collections.abc import Awaitable, Callable
from types import TracebackType
from typing import Final, Self

import aiohttp
from aiohttp import WSCloseCode, WSMsgType, web

from facechain.system.tcp_progress import tcp_progress

from .codec import disconnect_frame
from .deadline import Deadline
from .errors import ConnectionClosed, DisconnectReason, PeerFault, PeerTimeout, WireError
from .handshake import HandshakeResult
from .limits import MAX_FRAME_BYTES, ConnectionLimits, Timeouts
from .messages import Disconnect, HandshakeRole, Message, Ping, Pong
from .session_rules import Session
from .slow_transfer import SlowTransfer

WebSocket = web.WebSocketResponse | aiohttp.ClientWebSocketResponse
"""An aiohttp WebSocket, on either the server or the client side."""

MAX_WEBSOCKET_BYTES: Final = MAX_FRAME_BYTES + 1
"""The value for aiohttp's `max_msg_size`, which rejects messages of this size or larger."""

PROBE_POLL_SECONDS: Final = 0.05
"""How often `PeerConnection.probe` checks whether the peer has sent anything."""

SURELY_WAITED_SECONDS: Final = 0.0002
"""A receive call that took at least this long is assumed to have let other asyncio tasks run.

After a faster call, the connection yields to the event loop itself, so that a busy peer cannot starve them.
"""

SILENT_PING_INTERVALS: Final = 1.5
"""A peer counts as silent after this many ping intervals without a frame, long before it is disconnected."""

COUNTS_PER_TIMEOUT: Final = 30
"""How many times the socket's byte counters are read during the shortest extendable timeout."""

_SEND_ERRORS: Final = (ConnectionError, aiohttp.ClientError)


class PeerConnection:
    """A connection to an authenticated peer. Use it as an async context manager, or call `close`.

    Only one task at a time may `receive`; any number may `send`. After the first error, every call raises
    that error.
    """

    def __init__(
        self,
        *,
        websocket: WebSocket,
        peer: HandshakeResult,
        remote: tuple[str, int],
        limits: ConnectionLimits,
        timeouts: Timeouts,
        release: Callable[[], Awaitable[None]] | None = None,
    ) -> None:
        """Take over a WebSocket whose handshake has succeeded. Needs a running event loop.

        `release` is awaited once after closing, to free resources that only this connection uses.
        """
        self.peer = peer
        self.remote = remote
        """The peer's IP address and port."""
        self.session = Session(time.monotonic())
        """The protocol state, with traffic counters and round-trip times. Callers must not modify it."""
        self._websocket = websocket
        # Kept, because aiohttp forgets its transport when the peer is gone.
        self._socket: socket.socket = websocket.get_extra_info("socket")
        self._limits = limits
        self._timeouts = timeouts
        self._release = release
        self._queue: deque[bytes] = deque()
        self._queued_bytes = 0
        self._waited_seconds = 0.0
        """Total time that this node has spent waiting for messages from the peer.

        Only this time counts towards a ping timeout. A peer is thus not blamed when this node is too busy to
        read its answer.
        """
        self._waited_before_ping = 0.0
        self._listens_since: float | None = None
        self._last_wait_seconds = 0.0
        self._received_frames = 0
        self._writer_wakeup = asyncio.Event()
        self._queue_changed = asyncio.Event()
        self._failure: WireError | None = None
        self._closing: asyncio.Task[None] | None = None
        self._ending: asyncio.Task[WireError] | None = None
        """The task that closes this connection after the peer was silent for too long, or None.

        The reference is kept only so that the task is not garbage collected.
        """
        self._idle_deadline = Deadline(timeouts.idle_seconds, self._on_silence)
        self._send_deadline = Deadline(timeouts.send_seconds, lambda: self._fail(self._slow_reader()))
        self._transfer = SlowTransfer(timeouts.lowest_bytes_per_second, time.monotonic())
        self._tasks = [
            asyncio.create_task(self._write(), name="wire writer"),
            asyncio.create_task(self._keep_alive(), name="wire ping"),
            asyncio.create_task(self._extend_timeouts(), name="wire progress"),
        ]
        for task in self._tasks:
            task.add_done_callback(self._on_task_done)

    @property
    def inbound(self) -> bool:
        """Whether the peer opened the connection."""
        return self.peer.role is HandshakeRole.INITIATOR

    @property
    def queued_bytes(self) -> int:
        """Total size of the frames in the send queue, including the one being sent."""
        return self._queued_bytes

    @property
    def failure(self) -> WireError | None:
        """The error that ended the connection, or None while it is open."""
        return self._failure

    def is_transferring(self) -> bool:
        """Return whether a slow transfer is making progress on this connection, delaying other messages."""
        return self._transfer.is_moving

    def may_be_alive(self) -> bool:
        """Return whether bytes have arrived in the last few seconds, or the operating system does not count them."""
        counters = tcp_progress(self._socket)
        return counters is None or self._transfer.has_received_lately(counters)

    def ended_by(self, error: WireError) -> bool:
        """Return whether `error` is the one that ended this connection, and not a later or unrelated one."""
        return self._failure is not None and self._failure.args == error.args

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        if isinstance(error, WireError):
            await self.close(error.reason, error.message)
        elif isinstance(error, asyncio.CancelledError):
            await self.close(DisconnectReason.SHUTDOWN)
        else:
            await self.close()

    async def receive(self) -> Message:
        """Return the peer's next message. Pings and pongs are handled internally.

        The socket is read only during this call, so a slow caller applies back-pressure to the peer.

        Raises:
            PeerFault: the peer broke the protocol, and the connection has been closed.
            PeerTimeout: the peer sent nothing, or read nothing, for too long.
            ConnectionClosed: either side closed the connection, or it was lost.
        """
        while True:
            frame = await self._read_frame()
            try:
                message = self.session.incoming(frame, time.monotonic())
            except PeerFault as fault:
                raise await self._end(fault) from fault.__cause__
            if isinstance(message, Ping):
                await self.send(Pong(nonce=message.nonce))
            elif isinstance(message, Disconnect):
                raise await self._end(ConnectionClosed(message.reason, message.detail, by_peer=True))
            elif not isinstance(message, Pong):
                return message

    async def send(self, message: Message) -> None:
        """Queue a message, waiting while the send queue is full or the rate limit for its type is reached.

        Raises:
            PeerTimeout: the peer reads more slowly than the lowest rate (code `slow-reader`).
            WireError: the connection has ended.
            ValueError: the message exceeds its limits.
        """
        kind = type(message)
        self._check_open()
        while delay := self.session.send_delay_seconds(kind, time.monotonic()):
            await asyncio.sleep(delay)
            self._check_open()
        frame = self.session.outgoing(message, time.monotonic())
        while self._is_full_for(frame):  # the writer's deadline ends this wait
            self._queue_changed.clear()
            await self._queue_changed.wait()
            self._check_open()
        self._put(frame)

    async def drained(self) -> None:
        """Wait until the send queue is empty. Raises WireError if the connection has ended."""
        self._check_open()
        while self._queued_bytes:
            self._queue_changed.clear()
            await self._queue_changed.wait()
            self._check_open()

    def offer(self, message: Message) -> bool:
        """Send a message to the peer only if that needs no waiting, and return whether it was queued for sending.

        The message is dropped if the send queue is not empty, or if the rate limit for its type has been
        reached. It is also dropped if it is invalid or the connection has ended.
        """
        if self._failure is not None or self._queued_bytes:
            return False
        now = time.monotonic()
        if self.session.send_delay_seconds(type(message), now):
            return False
        try:
            frame = self.session.outgoing(message, now)
        except ValueError:
            return False
        self._put(frame)
        return True

    def _put(self, frame: bytes) -> None:
        self._queue.append(frame)
        self._queued_bytes += len(frame)
        self._writer_wakeup.set()

    def _is_full_for(self, frame: bytes) -> bool:
        return self._queued_bytes > 0 and self._queued_bytes + len(frame) > self._limits.send_queue_bytes

    async def probe(self, seconds: float) -> None:
        """Test whether the peer is still there: ping it, and drop the connection if it sends nothing for `seconds`.

        Time during which this node is not reading from the connection does not count.
        """
        try:
            if not self.session.awaits_pong:
                self._waited_before_ping = self._listened_seconds()
                await self.send(Ping(nonce=secrets.randbits(64)))
        except WireError:
            return
        frames_before, before = self._received_frames, self._listened_seconds()
        while self._received_frames == frames_before and self._failure is None:
            if self._listened_seconds() - before >= seconds and not self.is_transferring():
                text = f"the peer opened another connection and was silent on this one for {seconds:g} s"
                self._fail(PeerTimeout(DisconnectReason.PING_TIMEOUT, text))
                return
            await asyncio.sleep(PROBE_POLL_SECONDS)

    @property
    def is_silent(self) -> bool:
        """Whether this node has waited so long for a frame that the peer must have left a ping unanswered."""
        since, limit = self._listens_since, SILENT_PING_INTERVALS * self._timeouts.ping_interval_seconds
        return since is not None and time.monotonic() - since > limit and not self.is_transferring()

    def _listened_seconds(self) -> float:
        """Return the total time spent waiting for the peer's frames, excluding time when this node was not reading."""
        since = self._listens_since
        return self._waited_seconds + (0.0 if since is None else time.monotonic() - since)

    async def close(self, reason: str = DisconnectReason.DONE, detail: str = "") -> None:
        """Send the queued messages, tell the peer the `reason` for disconnecting, and close the connection.

        All of this takes at most `Timeouts.close_seconds`. It is safe to call this more than once.
        """
        await self._end(ConnectionClosed(reason, detail or "this node closed the connection"))

    def give_up(self) -> None:
        """Drop the connection to a peer that is not reading, and free its send queue immediately."""
        text = f"memory is short, and the peer has not read {self._queued_bytes} queued bytes"
        self._drop_queue()
        self._fail(PeerTimeout(DisconnectReason.SLOW_READER, text))

    def _drop_queue(self) -> None:
        while self._queue:
            self._queued_bytes -= len(self._queue.pop())

    def _check_open(self) -> None:
        if self._failure is not None:
            raise self._failure.again()

    async def _read_frame(self) -> bytes:
        if self._last_wait_seconds < SURELY_WAITED_SECONDS:
            # Buffered frames arrive without suspending, so yield to keep one peer from starving other tasks.
            await asyncio.sleep(0)
        self._check_open()
        self._listens_since = waiting_since = time.monotonic()
        self._idle_deadline.begin()
        try:
            received = await self._websocket.receive()
            self._last_wait_seconds = time.monotonic() - waiting_since
            self._waited_seconds += self._last_wait_seconds
            self._received_frames += 1
            self._transfer.on_frame()
        finally:
            self._idle_deadline.end()
            self._listens_since = None
        if received.type is WSMsgType.BINARY:
            return bytes(received.data)
        raise await self._end(self._error_for(received))

    def _on_silence(self) -> None:
        """Start closing the connection after an idle timeout. The pending `receive` then raises the error."""
        idle_seconds = self._timeouts.idle_seconds
        silent = PeerTimeout(DisconnectReason.IDLE_TIMEOUT, f"the peer sent nothing for {idle_seconds:g} s")
        self._ending = asyncio.create_task(self._end(silent), name="wire silence")

    def _error_for(self, received: aiohttp.WSMessage) -> WireError:
        """Return the error for a WebSocket message that is not binary, such as text, an error or a close."""
        if received.type in {WSMsgType.TEXT, WSMsgType.PING, WSMsgType.PONG}:
            return PeerFault(
                DisconnectReason.UNEXPECTED_MESSAGE,
                f"expected a binary WebSocket message, got {received.type.name}",
            )
        if received.type is WSMsgType.ERROR and isinstance(received.data, aiohttp.WebSocketError):
            too_big = received.data.code == WSCloseCode.MESSAGE_TOO_BIG
            reason = DisconnectReason.OVERSIZED_MESSAGE if too_big else DisconnectReason.MALFORMED_MESSAGE
            return PeerFault(
                reason,
                f"expected a WebSocket message of at most {MAX_FRAME_BYTES} bytes, got: {received.data}",
            )
        if received.type is WSMsgType.CLOSE and received.data == WSCloseCode.MESSAGE_TOO_BIG:
            return ConnectionClosed(
                DisconnectReason.OVERSIZED_MESSAGE, "the peer refused a message as too big", by_peer=True
            )
        return ConnectionClosed(
            DisconnectReason.CONNECTION_LOST, "the connection ended without a Disconnect message"
        )

    def _slow_reader(self) -> PeerTimeout:
        return PeerTimeout(
            DisconnectReason.SLOW_READER,
            f"the peer did not read {self._queued_bytes} queued bytes within {self._timeouts.send_seconds:g} s",
        )

    async def _write(self) -> None:
        """Send queued frames until the connection closes and the queue is empty."""
        while self._queue or self._closing is None:
            if not self._queue:
                self._writer_wakeup.clear()
                await self._writer_wakeup.wait()
                continue
            frame = self._queue.popleft()
            size = len(frame)
            self._send_deadline.begin()  # on timeout the socket is shut down, which aborts the send
            try:
                await self._websocket.send_bytes(frame)
            except _SEND_ERRORS as error:
                # aiohttp keeps the error, whose traceback would keep the frame.
                traceback.clear_frames(error.__traceback__)
                frame = b""
                self._fail(
                    ConnectionClosed(DisconnectReason.CONNECTION_LOST, f"the connection broke: {error}")
                )
                return
            finally:
                self._send_deadline.end()
                self._queued_bytes -= size
            self._queue_changed.set()

    async def _keep_alive(self) -> None:
        while True:
            await asyncio.sleep(self._timeouts.ping_interval_seconds)
            if self.session.awaits_pong:
                waited = self._waited_seconds - self._waited_before_ping
                if waited >= self._timeouts.pong_seconds:
                    text = f"the peer did not respond to a ping within {self._timeouts.pong_seconds:g} s"
                    self._fail(PeerTimeout(DisconnectReason.PING_TIMEOUT, text))
                    return
                continue
            self._waited_before_ping = self._listened_seconds()
            try:
                await self.send(Ping(nonce=secrets.randbits(64)))
            except WireError:
                return

    async def _extend_timeouts(self) -> None:
        """Keep extending the timeouts in proportion to the bytes that a slow transfer moves."""
        timeouts = self._timeouts
        shortest = min(timeouts.idle_seconds, timeouts.send_seconds, timeouts.pong_seconds)
        while (counters := tcp_progress(self._socket)) is not None:
            received, sent = self._transfer.count(counters, time.monotonic())
            earned = received + sent
            self._send_deadline.extend(sent)
            self._idle_deadline.extend(earned)
            self._waited_before_ping = min(self._waited_before_ping + earned, self._listened_seconds())
            await asyncio.sleep(max(shortest / COUNTS_PER_TIMEOUT, PROBE_POLL_SECONDS))

    def _on_task_done(self, task: asyncio.Task[None]) -> None:
        if not task.cancelled() and (error := task.exception()) is not None:
            self._fail(
                ConnectionClosed(DisconnectReason.CONNECTION_LOST, f"{task.get_name()} failed: {error}")
            )

    def _fail(self, failure: WireError) -> WireError:
        """Record the failure and shut the socket down at once, which wakes up `receive` and all waiting senders."""
        self._failure = self._failure or failure.again()
        self._queue_changed.set()
        self._cut()
        return self._failure.again()

    def _cut(self) -> None:
        with contextlib.suppress(OSError):
            self._socket.shutdown(socket.SHUT_RDWR)

    async def _end(self, failure: WireError) -> WireError:
        """Close the connection because of `failure`, and wait until it is closed.

        Return the error to raise. That is `failure`, unless an earlier error had already ended the
        connection.
        """
        if self._closing is None:
            in_order = self._failure is None
            self._failure = self._failure or failure.again()
            by_peer = isinstance(failure, ConnectionClosed) and failure.by_peer
            if in_order and not by_peer and not self._websocket.closed:
                self._queue.append(disconnect_frame(failure.reason, failure.message))
            self._closing = asyncio.create_task(self._shut_down(in_order=in_order), name="wire close")
            self._queue_changed.set()
            self._writer_wakeup.set()
        try:
            await asyncio.shield(self._closing)
        except asyncio.CancelledError:
            self._cut()
            raise
        return (self._failure or failure).again()

    async def _shut_down(self, *, in_order: bool) -> None:
        writer, *timers = self._tasks
        for timer in timers:
            timer.cancel()
        try:
            async with asyncio.timeout(self._timeouts.close_seconds):
                if in_order:
                    await asyncio.wait((writer,))
                    await self._websocket.close()
        except TimeoutError:
            pass  # the socket is shut down below
        finally:
            self._cut()
            self._idle_deadline.close()
            writer.cancel()
            await asyncio.wait(self._tasks)
            self._send_deadline.close()
            self._drop_queue()  # reference cycles keep this object alive until the next collection
            if self._release is not None:
                await self._release()
        ended, self._tasks = self._tasks, []  # a cancelled task's traceback would keep sent frames alive
        for task in ended:
            if not task.cancelled():
                task.result()
