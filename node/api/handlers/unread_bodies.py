"""Lets the sender of a refused upload read the refusal.

If a socket is closed while data is still arriving, the sender gets a reset instead of the response. Apache and many
HTTP libraries finish sending before they read, so they would report only a broken connection. The node therefore sends
its response, and then discards the rest of the body, within limits (RFC 9112, section 9.6).
"""

import asyncio
from contextlib import suppress

from aiohttp import StreamReader, web
from aiohttp.http import HttpProcessingError
from aiohttp.typedefs import Handler

from facechain.node.api.base.limits import (
    CROWDED_RATE_FACTOR,
    DISCARD_EXTRA_BYTES,
    DISCARD_PAUSE_SECONDS,
    DISCARD_SECONDS,
)
from facechain.node.wire.limits import MAX_HTTP_BODY_BYTES
from facechain.node.wire.stall_limit import stall_limit

from .server_config_and_context import context_of


@web.middleware
async def discard_unread_body(request: web.Request, handler: Handler) -> web.StreamResponse:
    """If a request is answered before its body has arrived, wait for the body, and then close the connection.

    Meanwhile the request has no slot in a lane, and its connection counts as idle, so a new one can replace it.
    """
    response = await handler(request)
    if request.content.is_eof():
        return response
    response.force_close()
    if response.status == web.HTTPRequestTimeout.status_code:  # that body has had its time
        return response
    largest_bytes = max(MAX_HTTP_BODY_BYTES, context_of(request).config.object_bytes_max)
    with suppress(ConnectionError, TimeoutError, HttpProcessingError, web.RequestPayloadError):
        await response.prepare(request)
        await response.write_eof()
        await _discard(request.content, largest_bytes + DISCARD_EXTRA_BYTES)
    return response


async def _discard(body: StreamReader, limit_bytes: int) -> None:
    """Read a body until it ends or has exceeded `limit_bytes`. Raise TimeoutError if that takes too long."""
    async with (
        asyncio.timeout(DISCARD_SECONDS),
        stall_limit(DISCARD_PAUSE_SECONDS, lambda: body.total_bytes, rate_factor=lambda: CROWDED_RATE_FACTOR),
    ):
        while not body.is_eof() and body.total_bytes <= limit_bytes:
            await body.readany()
