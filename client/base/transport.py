"""A minimal HTTP/1.1 client with keep-alive connections, built on h11 and asyncio.

It is used instead of aiohttp so that commands start sooner. Importing aiohttp would add about 0.2 s of processor time
to each of them, which is about as much as a simple command like `node status` needs in all.
"""

from __future__ import annotations

import asyncio
import errno
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from typing import Final
from urllib.parse import quote, urlencode, urlsplit

import h11

from facechain.node.wire.stall_limit import sent_bytes, stall_limit

from .connecting import READ_BYTES, Connector

HEAD_BYTES_MAX: Final = 2**16
"""Largest accepted size of a response's status line and headers."""
BUFFERED_BYTES_PER_SECOND: Final = 2**15
"""The rate at which a buffering proxy is assumed to forward a request's body.

A proxy may accept the whole body at once, so the client cannot see the upload progress. The wait for the
answer is extended by the time that the body takes at this rate.
"""
REPEATABLE: Final = frozenset({b"GET", b"PUT", b"DELETE"})
"""Idempotent methods, which are sent again if the server has just closed a keep-alive connection."""
PATH_CHARACTERS: Final = "/%:@!$&'()*+,;=~"


class HttpResponse:
    """An HTTP response: its status and headers, and its body as a stream."""

    def __init__(self, line: _HttpConnection, response: h11.Response) -> None:
        """Wrap a received status line and headers. Header names are stored in title case, as in `Retry-After`."""
        self.status: int = response.status_code
        self.headers: Mapping[str, str] = {
            name.decode("ascii").title(): value.decode("latin-1") for name, value in response.headers
        }
        self.is_proxied = line.is_proxied
        self._connection = line

    async def chunks(self) -> AsyncIterator[bytes]:
        """Yield the response's body in pieces. Raise OSError or `h11.ProtocolError` if the body is cut off."""
        while isinstance(event := await self._connection.next_event(), h11.Data):
            yield bytes(event.data)


class HttpTransport:
    """A pool of connections to one server. Tasks may share it, since each request gets its own connection."""

    def __init__(self, url: str, *, connect_seconds: float) -> None:
        """`url` may include a path prefix for all requests, and credentials for basic authentication."""
        parts = urlsplit(url)
        is_secure = parts.scheme == "https"
        port = parts.port or (443 if is_secure else 80)
        self._connector = Connector(parts.hostname or "", port, is_secure=is_secure, seconds=connect_seconds)
        self._path = parts.path.rstrip("/")
        self._headers = {"Host": parts.netloc.rpartition("@")[2].encode("idna").decode("ascii")}
        if parts.username is not None:
            from .proxy_tunnel import basic_credentials

            self._headers["Authorization"] = basic_credentials(parts)
        self._idle: list[_HttpConnection] = []

    @asynccontextmanager
    async def ask(
        self,
        method: str,
        path: str,
        *,
        headers: Mapping[str, str],
        query: Mapping[str, str] | None = None,
        body: bytes | None = None,
        stall_seconds: float | None = None,
        may_repeat: bool = True,
    ) -> AsyncIterator[HttpResponse]:
        """Send a request and yield its response, whatever the status. Redirects are not followed.

        `stall_seconds` limits a stall until the response's headers have arrived. A caller that repeats requests
        itself turns `may_repeat` off, and so learns of every broken connection.

        Raises:
            OSError: the server cannot be reached, or closed the connection.
            h11.ProtocolError: the response is not valid HTTP.
        """
        target = quote(self._path + path, safe=PATH_CHARACTERS) + (f"?{urlencode(query)}" if query else "")
        sent = {**self._headers, **headers}
        if body is not None or method != "GET":
            sent["Content-Length"] = str(len(body or b""))
        request = h11.Request(method=method, target=target, headers=list(sent.items()))
        connection, response = await self._send(request, body or b"", stall_seconds, may_repeat=may_repeat)
        try:
            yield HttpResponse(connection, response)
        finally:
            if connection.is_reusable():
                self._idle.append(connection)
            else:
                connection.close()

    async def _send(
        self, request: h11.Request, body: bytes, stall_seconds: float | None, *, may_repeat: bool
    ) -> tuple[_HttpConnection, h11.Response]:
        while self._idle:
            connection = self._idle.pop()
            if connection.is_closed() or connection.is_proxied != self._connector.uses_proxy:
                connection.close()
                continue
            try:
                return connection, await connection.ask(request, body, stall_seconds)
            except ConnectionError:
                if not may_repeat or request.method not in REPEATABLE:
                    raise
        connection = _HttpConnection(*await self._connector.connect(), is_proxied=self._connector.uses_proxy)
        return connection, await connection.ask(request, body, stall_seconds)

    async def bypass_proxy(self) -> bool:
        """Send later requests directly, not through the user's proxy.

        Return False, and keep the proxy, if the server cannot be reached directly.
        """
        return await self._connector.bypass_proxy()

    async def close(self) -> None:
        """Close the idle connections."""
        while self._idle:
            self._idle.pop().close()
        await asyncio.sleep(0)  # the loop closes the sockets in its next iteration


class _HttpConnection:
    """One keep-alive HTTP connection, which carries one request at a time."""

    def __init__(
        self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, *, is_proxied: bool = False
    ) -> None:
        self.is_proxied = is_proxied
        self._reader, self._writer = reader, writer
        self._protocol = h11.Connection(h11.CLIENT, max_incomplete_event_size=HEAD_BYTES_MAX)

    async def ask(self, request: h11.Request, body: bytes, stall_seconds: float | None) -> h11.Response:
        """Send a request, and return the response's status line and headers.

        The server may refuse the request before it has received the whole body.
        """
        if stall_seconds is not None:
            stall_seconds += len(body) / BUFFERED_BYTES_PER_SECOND
        try:
            for part in (request, h11.Data(data=body), h11.EndOfMessage()):
                self._writer.write(self._protocol.send(part) or b"")
            async with stall_limit(stall_seconds, lambda: sent_bytes(self._writer.transport)):
                while not isinstance(event := await self.next_event(), h11.Response):
                    pass  # skip 1xx responses
            return event
        except BaseException:
            self.close()
            raise

    async def next_event(self) -> object:
        """Return the next h11 event, reading from the socket as needed."""
        while (event := self._protocol.next_event()) is h11.NEED_DATA:
            data = await self._reader.read(READ_BYTES)
            if not data and self._protocol.their_state is h11.SEND_RESPONSE:
                raise ConnectionResetError(errno.ECONNRESET, "the server closed the connection")
            self._protocol.receive_data(data)
        return event

    def is_closed(self) -> bool:
        """Return whether the server has closed the connection."""
        return self._reader.at_eof() or self._writer.is_closing()

    def is_reusable(self) -> bool:
        """Return whether the connection can carry another request, and if so reset it for that."""
        if self._protocol.our_state is not h11.DONE or self._protocol.their_state is not h11.DONE:
            return False
        self._protocol.start_next_cycle()
        return True

    def close(self) -> None:
        """Close the connection at once."""
        self._writer.transport.abort()
