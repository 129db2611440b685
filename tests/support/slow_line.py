"""A TCP relay on loopback that behaves like a slow line: a shared rate, a delay, small buffers, and drops.

    with SlowLine(port, bytes_per_second=62_500, round_trip_seconds=0.3, mean_seconds_between_drops=60) as line:
        ...  # connect to line.port or line.url

It has its own thread, and so serves blocking and asynchronous callers alike. A new connection costs one round
trip. It does not imitate lost packets or TCP's slow start.
"""

import asyncio
import random
import socket
import struct
import threading
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from typing import Self

SEGMENT_BYTES = 1448
TURN_SECONDS = 0.01
"""Connections take turns of about this length, or of one segment."""
BUFFER_BYTES = 32 << 10
"""The receive buffer of each socket, so that the relay acknowledges little more than it has carried."""


@dataclass
class Direction:
    carried_bytes: int = 0
    busy_until: float = 0.0


class SlowLine:
    """Relays connections to a port. All of them share ``bytes_per_second`` in each direction.

    A drop resets all connections, loses what is under way, and resets new ones for ``outage_seconds``. Drops
    come after 0.5 to 1.5 times the mean time or the mean number of bytes. With ``silent``, nothing is reset:
    the connections stay open and carry nothing any more, as after a router's restart.
    """

    def __init__(
        self,
        target_port: int,
        *,
        bytes_per_second: float = 1e9,
        round_trip_seconds: float = 0.0,
        mean_seconds_between_drops: float | None = None,
        mean_bytes_between_drops: int | None = None,
        outage_seconds: float = 0.0,
        silent: bool = False,
        seed: int = 0,
    ) -> None:
        self.bytes_per_second = bytes_per_second
        self.up, self.down = Direction(), Direction()
        self.drops = self.connections = 0
        self._target_port, self._round_trip_seconds = target_port, round_trip_seconds
        self._mean_seconds, self._mean_bytes = mean_seconds_between_drops, mean_bytes_between_drops
        self._outage_seconds, self._silent = outage_seconds, silent
        self._random = random.Random(seed)
        self._bytes_until_drop = self._draw(self._mean_bytes)
        self._down_until = 0.0
        self._relays: set[asyncio.Task] = set()
        self._sockets: set[socket.socket] = set()

    def __enter__(self) -> Self:
        self._listener = self._prepare(socket.create_server(("127.0.0.1", 0)))
        self.port = self._listener.getsockname()[1]
        self.url = f"http://127.0.0.1:{self.port}"
        self._loop = asyncio.SelectorEventLoop()
        self._main = self._loop.create_task(self._serve())
        self._thread = threading.Thread(target=self._run, name="slow-line", daemon=True)
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._loop.call_soon_threadsafe(self._main.cancel)
        self._thread.join()
        self._loop.close()
        for sock in self._sockets:
            sock.close()

    def drop(self) -> None:
        """Drop the line now. Any thread may call this."""
        self._loop.call_soon_threadsafe(self._drop)

    def _drop(self) -> None:
        self.drops += 1
        self._down_until = self._loop.time() + self._outage_seconds
        self._bytes_until_drop = self._draw(self._mean_bytes)
        for relay in self._relays:
            relay.cancel()

    def _draw(self, mean: float | None) -> float:
        return float("inf") if mean is None else mean * self._random.uniform(0.5, 1.5)

    def _prepare(self, sock: socket.socket) -> socket.socket:
        sock.setblocking(False)
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, BUFFER_BYTES)
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 2 * BUFFER_BYTES)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        # The sender's kernel sizes its buffer by the segment, which has 64 KiB on loopback.
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, SEGMENT_BYTES)
        self._sockets.add(sock)
        return sock

    def _run(self) -> None:
        with suppress(asyncio.CancelledError):
            self._loop.run_until_complete(self._main)

    async def _serve(self) -> None:
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._drop_now_and_then())
            while True:
                near, _ = await self._loop.sock_accept(self._listener)
                self.connections += 1
                relay = tasks.create_task(self._relay(self._prepare(near)))
                self._relays.add(relay)
                relay.add_done_callback(self._relays.discard)

    async def _drop_now_and_then(self) -> None:
        while self._mean_seconds is not None:
            await asyncio.sleep(self._draw(self._mean_seconds))
            self._drop()

    async def _relay(self, near: socket.socket) -> None:
        far, finished = self._prepare(socket.socket()), False
        try:
            if self._loop.time() >= self._down_until:
                await asyncio.sleep(self._round_trip_seconds)
                await self._loop.sock_connect(far, ("127.0.0.1", self._target_port))
                async with asyncio.TaskGroup() as tasks:
                    self._carry(near, far, self.up, tasks.create_task)
                    self._carry(far, near, self.down, tasks.create_task)
                finished = True
        except* OSError:
            pass
        finally:
            if not (self._silent and self.drops and not finished):
                for sock in (near, far):
                    sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", not finished, 0))
                    sock.close()
                    self._sockets.discard(sock)

    def _carry(self, source: socket.socket, sink: socket.socket, way: Direction, start: Callable) -> None:
        delay, loop = self._round_trip_seconds / 2, self._loop
        under_way: asyncio.Queue[tuple[float, bytes]] = asyncio.Queue(4 + int(4 * delay / TURN_SECONDS))

        async def take() -> None:
            data = None
            while data != b"":
                size = min(max(int(self.bytes_per_second * TURN_SECONDS), SEGMENT_BYTES), BUFFER_BYTES)
                data = await loop.sock_recv(source, size)
                sent_at = max(way.busy_until, loop.time()) + len(data) / self.bytes_per_second
                way.busy_until = sent_at
                await under_way.put((sent_at + delay, data))
                # Waking early keeps the line busy although timers are late.
                await asyncio.sleep(sent_at - 2 * TURN_SECONDS - loop.time())

        async def deliver() -> None:
            while True:
                due, data = await under_way.get()
                await asyncio.sleep(due - loop.time())
                if not data:
                    sink.shutdown(socket.SHUT_WR)
                    return
                await loop.sock_sendall(sink, data)
                way.carried_bytes += len(data)
                self._bytes_until_drop -= len(data)
                if self._bytes_until_drop <= 0:
                    self._drop()

        start(take())
        start(deliver())
