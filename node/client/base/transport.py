"""HTTP requests to one server, over connections that are kept for the next request.

`h11` speaks the protocol and asyncio moves the bytes. aiohttp, with which the node serves, takes longer to load than a
whole audit takes.
"""

from __future__ import annotations

import asyncio
import base64
import errno
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from typing import Final
from urllib.parse import quote, unquote, urlencode, urlsplit

import h11

READ_BYTES: Final = 2**18
HEAD_BYTES_MAX: Final = 2**16
"""Of an answer's status line and headers."""
RACE_SECONDS: Final = 0.25
"""A host's next address is tried beside the first when that has not answered for so long."""
REPEATABLE: Final = frozenset({b"GET", b"PUT", b"DELETE"})
"""What is sent again when a kept connection is closed at that moment."""
PATH_CHARACTERS: Final = "/%:@!$&'()*+,;=~"


class Answer:
    """The head of an answer, and its body as it comes."""

    def __init__(self, line: _Line, response: h11.Response) -> None:
        """Names of headers are written as in `Retry-After`."""
        self.status: int = response.status_code
        self.headers: Mapping[str, str] = {
            name.decode("ascii").title(): value.decode("latin-1") for name, value in response.headers
        }
        self._line = line

    async def chunks(self) -> AsyncIterator[bytes]:
        """Yield the body in pieces; OSError or `h11.ProtocolError` when it breaks off."""
        while isinstance(event := await self._line.next_event(), h11.Data):
            yield bytes(event.data)


class Transport:
    """Connections to one server. Safe to use from many tasks: each request has a connection to itself."""

    def __init__(self, url: str, *, connect_seconds: float) -> None:
        """`url` may hold a path that all requests begin with, and a name and password."""
        parts = urlsplit(url)
        self._host, self._is_secure = parts.hostname or "", parts.scheme == "https"
        self._port = parts.port or (443 if self._is_secure else 80)
        self._path = parts.path.rstrip("/")
        self._connect_seconds = connect_seconds
        self._headers = {"Host": parts.netloc.rpartition("@")[2].encode("idna").decode("ascii")}
        if parts.username is not None:
            account = f"{unquote(parts.username)}:{unquote(parts.password or '')}"
            self._headers["Authorization"] = f"Basic {base64.b64encode(account.encode()).decode('ascii')}"
        self._kept: list[_Line] = []

    @asynccontextmanager
    async def ask(
        self,
        method: str,
        path: str,
        *,
        headers: Mapping[str, str],
        query: Mapping[str, str] | None = None,
        body: bytes | None = None,
    ) -> AsyncIterator[Answer]:
        """Hand out the answer to a request, whatever its status; redirects are not followed.

        Raises:
            OSError: the server cannot be reached, or went away. `h11.ProtocolError`: what it says is no HTTP.
        """
        target = quote(self._path + path, safe=PATH_CHARACTERS) + (f"?{urlencode(query)}" if query else "")
        sent = {**self._headers, **headers}
        if body is not None or method != "GET":
            sent["Content-Length"] = str(len(body or b""))
        request = h11.Request(method=method, target=target, headers=list(sent.items()))
        line, response = await self._send(request, body or b"")
        try:
            yield Answer(line, response)
        finally:
            if line.is_reusable():
                self._kept.append(line)
            else:
                line.close()

    async def _send(self, request: h11.Request, body: bytes) -> tuple[_Line, h11.Response]:
        while self._kept:
            line = self._kept.pop()
            if line.is_closed():
                line.close()
                continue
            try:
                return line, await line.ask(request, body)
            except ConnectionError:
                if request.method not in REPEATABLE:
                    raise
        line = await self._connect()
        return line, await line.ask(request, body)

    async def _connect(self) -> _Line:
        async with asyncio.timeout(self._connect_seconds):
            reader, writer = await asyncio.open_connection(
                self._host,
                self._port,
                ssl=self._is_secure or None,
                limit=READ_BYTES,
                happy_eyeballs_delay=RACE_SECONDS,
            )
        return _Line(reader, writer)

    async def close(self) -> None:
        """Close the connections that are kept."""
        while self._kept:
            self._kept.pop().close()
        await asyncio.sleep(0)  # the loop closes their sockets in its next turn


class _Line:
    """One connection, which carries one request after another."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader, self._writer = reader, writer
        self._protocol = h11.Connection(h11.CLIENT, max_incomplete_event_size=HEAD_BYTES_MAX)

    async def ask(self, request: h11.Request, body: bytes) -> h11.Response:
        """Return the head of the answer. It may come before the body is sent whole: who refuses it says so at once."""
        try:
            for part in (request, h11.Data(data=body), h11.EndOfMessage()):
                self._writer.write(self._protocol.send(part) or b"")
            while not isinstance(event := await self.next_event(), h11.Response):
                pass  # it only says that it is at work
            return event
        except BaseException:
            self.close()
            raise

    async def next_event(self) -> object:
        """Return what the server says next."""
        while (event := self._protocol.next_event()) is h11.NEED_DATA:
            data = await self._reader.read(READ_BYTES)
            if not data and self._protocol.their_state is h11.SEND_RESPONSE:
                raise ConnectionResetError(errno.ECONNRESET, "the server closed the connection")
            self._protocol.receive_data(data)
        return event

    def is_closed(self) -> bool:
        """Tell whether the server has closed the connection meanwhile."""
        return self._reader.at_eof() or self._writer.is_closing()

    def is_reusable(self) -> bool:
        """Tell whether another request can follow, and make ready for it."""
        if self._protocol.our_state is not h11.DONE or self._protocol.their_state is not h11.DONE:
            return False
        self._protocol.start_next_cycle()
        return True

    def close(self) -> None:
        """Close the connection at once."""
        self._writer.transport.abort()
