"""Limits the total size of a request's head, which is its request line and headers, while the head arrives.

aiohttp limits only the size of each header and their number. Since one header may be large, the product of the two
would let every connection fill megabytes of memory before any handler could look at the request.
"""

import asyncio
from collections.abc import Sequence
from typing import Any, Final, cast

from aiohttp import EMPTY_PAYLOAD, StreamReader, web
from aiohttp.http import HttpProcessingError, HttpRequestParser, RawRequestMessage

from facechain.node.base.connection_garbage import CONNECTION_GARBAGE
from facechain.node.wire.limits import MAX_API_HEAD_BYTES

type _Parsed = tuple[Sequence[tuple[RawRequestMessage, StreamReader]], bool, bytes]
"""The requests whose heads are complete, whether the protocol was upgraded, and the bytes after the upgrade."""

_EMPTY_LINE: Final = b"\r\n\r\n"


class HeadLimitedConnection(web.RequestHandler):
    """An HTTP connection that answers 400 as soon as the head of a request exceeds `MAX_API_HEAD_BYTES`."""

    __slots__ = ()

    def __init__(self, server: web.Server, **options: Any) -> None:
        super().__init__(server, loop=asyncio.get_running_loop(), **options)
        # Only the parser knows where a body ends, and aiohttp has no public way to observe it.
        self._parser = cast("HttpRequestParser", _CountingParser(cast("HttpRequestParser", self._parser)))

    def connection_lost(self, exc: BaseException | None) -> None:
        super().connection_lost(exc)
        CONNECTION_GARBAGE.note_ended()


class _CountingParser:
    """Wraps aiohttp's parser, and counts the bytes of an unfinished head, or of the trailers after a body."""

    def __init__(self, parser: HttpRequestParser) -> None:
        self._parser = parser
        self._body: StreamReader = EMPTY_PAYLOAD
        # An unfinished head is no part of a body, and has no empty line, so it is no larger than either count.
        self._outside_body_bytes = self._after_empty_line_bytes = 0

    def __getattr__(self, name: str) -> object:
        return getattr(self._parser, name)

    def feed_data(self, data: bytes) -> _Parsed:
        """Parse `data`, without ever giving the parser more of one head than the limit allows."""
        requests: list[tuple[RawRequestMessage, StreamReader]] = []
        while (allowed_bytes := MAX_API_HEAD_BYTES - self._unfinished_bytes()) > 0:
            parsed, is_upgraded, tail = self._feed(data[:allowed_bytes])
            requests += parsed
            data = data[allowed_bytes:]
            if is_upgraded or not data:
                return requests, is_upgraded, tail + data
        raise HttpProcessingError(
            code=web.HTTPBadRequest.status_code,
            message=f"The request's headers are larger than {MAX_API_HEAD_BYTES} bytes in total.",
        )

    def _unfinished_bytes(self) -> int:
        return min(self._outside_body_bytes, self._after_empty_line_bytes)

    def _feed(self, data: bytes) -> _Parsed:
        earlier_bytes = self._body.total_bytes
        requests, is_upgraded, tail = self._parser.feed_data(data)
        body_bytes = self._body.total_bytes - earlier_bytes + sum(body.total_bytes for _, body in requests)
        if requests:
            self._body = requests[-1][1]
        # Without `data`, the parser continues with bytes that it had held back, and which were counted then.
        if data and requests:
            self._outside_body_bytes = 0
        if data and (requests or body_bytes):
            self._after_empty_line_bytes = len(data.rpartition(_EMPTY_LINE)[2])
        else:
            self._after_empty_line_bytes += len(data)
        self._outside_body_bytes = max(self._outside_body_bytes + len(data) - body_bytes, 0)
        return requests, is_upgraded, tail
