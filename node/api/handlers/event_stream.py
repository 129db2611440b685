"""Streams the node's events, such as a new tip or a change in a statement's status, as server-sent events.

A stream starts with the current tip, so a client that reconnects can read whatever it missed from the API.
The format is https://html.spec.whatwg.org/multipage/server-sent-events.html.
"""

import asyncio
import contextlib
import json
from typing import Any

from aiohttp import web

from facechain.node.api.auth.token_file import carries_token
from facechain.node.api.base.error_responses import try_again
from facechain.node.api.base.events import Event, StoreChanged, Subscription, TipChanged, TooManyListeners
from facechain.node.api.base.limits import EVENT_KEEPALIVE_SECONDS
from facechain.node.api.base.parameters import read_hash
from facechain.node.api.views.equivocations import equivocation_view
from facechain.node.api.views.node_status import alarm_view
from facechain.node.chain.reorg_watch import ReorgAlarm
from facechain.node.sync.equivocation import Equivocation

from .cors import set_sharing_headers
from .server_config_and_context import SECURITY_HEADERS, ApiContext, context_of


def event_view(event: Event) -> tuple[str, dict[str, Any]]:
    """Return an event's name and JSON data for the event stream."""
    if isinstance(event, TipChanged):
        return "tip", {
            "height": event.height,
            "hash": event.hash.hex(),
            "time_ms": event.time_ms,
            "statements": event.statements,
            "disconnected": event.disconnected,
        }
    if isinstance(event, StoreChanged):
        return "store", {"state": "ok" if event.ok else "failing", "reason": event.reason}
    if isinstance(event, ReorgAlarm):
        return "alarm", alarm_view(event)
    if isinstance(event, Equivocation):
        return "equivocation", {"key": event.key.hex(), **equivocation_view(event)}
    return "receipt", {
        "id": event.id.hex(),
        "receipt": event.receipt,
        "height": event.height,
        "code": event.code,
    }


def encode_event(event: Event) -> bytes:
    """Encode an event in the `text/event-stream` format."""
    name, data = event_view(event)
    return f"event: {name}\ndata: {json.dumps(data, separators=(',', ':'))}\n\n".encode()


async def get_events(request: web.Request) -> web.StreamResponse:
    """Handle `GET /v1/events`: stream the node's events until the client or the node closes the connection.

    With `?statement=ID`, receipt events are sent only for that statement.
    """
    context = context_of(request)
    text = request.query.get("statement")
    wanted = None if text is None else read_hash(text, "statement")
    is_operator = carries_token(request.headers.get("Authorization", ""), context.config.token)
    try:
        with context.node.events.subscribe(is_operator=is_operator) as subscription:
            return await _stream(request, context, subscription, wanted)
    except TooManyListeners:
        raise try_again(
            "too-many-listeners", "this node has too many open event streams; poll instead, or try again"
        ) from None


async def _stream(
    request: web.Request, context: ApiContext, subscription: Subscription, wanted: bytes | None
) -> web.StreamResponse:
    response = web.StreamResponse(
        headers={"Content-Type": "text/event-stream", "Cache-Control": "no-store", "X-Accel-Buffering": "no"}
    )
    response.headers.update(SECURITY_HEADERS)
    set_sharing_headers(request, response, context.config)
    await response.prepare(request)
    if request.method == "HEAD":
        return response
    context.streams.add(subscription)
    try:
        tip = context.node.chain.tree.tip
        await response.write(
            encode_event(TipChanged(height=tip.height, hash=tip.hash, time_ms=tip.time_ms, statements=0))
        )
        while (chunk := await _next_chunk(subscription, wanted)) is not None:
            await response.write(chunk)
        await response.write_eof()
    except ConnectionResetError:
        pass
    finally:
        context.streams.discard(subscription)
    return response


async def _next_chunk(subscription: Subscription, wanted: bytes | None) -> bytes | None:
    """Return the next encoded event, a keep-alive comment after a quiet period, or None when the stream ends.

    If `wanted` is a statement id, events about other statements are skipped.
    """
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(EVENT_KEEPALIVE_SECONDS):
            while (event := await subscription.next()) is not None:
                if wanted is None or getattr(event, "id", wanted) == wanted:
                    return encode_event(event)
            return None
    return b": still here\n\n"
