"""Reads a node's server-sent events (docs/routes.md), and reconnects when the connection breaks.

Events that occur while disconnected are lost. Each connection begins with the current tip, and everything
else can be read from the API.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Mapping
from contextlib import aclosing
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final

from facechain.consensus.base.bounded_json import parse_json
from facechain.consensus.base.short_repr import short_repr

from .errors import UnreachableError
from .node_requests import NodeBusy, split_events
from .responses import AnswerError, Fields, Receipt

if TYPE_CHECKING:
    from .low_level_client import NodeApi

PATH: Final = "/v1/events"
MEDIA: Final = "text/event-stream"
SILENCE_SECONDS: Final = 45.0
"""The connection counts as dead after this long without data. A node sends a keep-alive every 15 s."""
PAUSE_SECONDS: Final = 1.0
"""The delay before the first attempt to reconnect. It doubles with each further attempt."""
PAUSE_SECONDS_MAX: Final = 15.0


@short_repr("kind")
@dataclass(frozen=True, slots=True, kw_only=True)
class Event:
    """An event from a node's event stream."""

    kind: str
    """The event's type. Newer nodes may send types that are not listed here.

    - `tip`: the chain has a new tip.
    - `receipt`: a submitted statement's status changed.
    - `store`: the node's store failed or recovered.
    - `alarm`: there was a deep reorganisation, or the node refused a fork.
    - `equivocation`: a key signed two conflicting blocks or statements.
    """
    content: Mapping[str, Any]
    """The event's complete JSON data."""


@short_repr("height", "hash", "disconnected")
@dataclass(frozen=True, slots=True, kw_only=True)
class TipEvent(Event):
    """The node's chain has a new tip."""

    height: int
    hash: bytes
    disconnected: int
    """The number of blocks that a reorganisation removed from the chain; 0 if the chain only grew."""


@short_repr("receipt", "id", "height", "code")
@dataclass(frozen=True, slots=True, kw_only=True)
class ReceiptEvent(Event):
    """A statement's status changed: it was relayed, included in a block, confirmed or dropped."""

    id: bytes
    receipt: Receipt
    height: int | None
    code: str | None
    """The code of the rule that the statement broke, if it was dropped."""


async def follow(
    api: NodeApi, *, statement: bytes | None, patience_seconds: float
) -> AsyncGenerator[Event, None]:
    """Yield a node's events, such as new blocks and changes in a statement's status, and reconnect as needed.

    With the id of a `statement`, status changes of other statements are left out.

    Raises:
        UnreachableError: the first connection failed, or reconnecting failed for `patience_seconds`.
    """
    clock = asyncio.get_running_loop().time
    query = {} if statement is None else {"statement": statement.hex()}
    tip: bytes | None = None
    pause = PAUSE_SECONDS
    lost_at: float | None = None
    while True:
        try:
            lines = api.lines(PATH, query, media=MEDIA, silence_seconds=SILENCE_SECONDS)
            async with aclosing(split_events(lines)) as events:
                async for kind, data in events:
                    event = _event(kind, data)
                    pause, lost_at = PAUSE_SECONDS, None
                    if isinstance(event, TipEvent):
                        if event.hash == tip:
                            continue  # each new connection repeats the current tip
                        tip = event.hash
                    yield event
        except UnreachableError as error:
            if isinstance(error, NodeBusy):
                pause = max(pause, error.retry_after_seconds or 0.0)
            elif tip is None:
                raise
            if clock() + pause > (lost_at or clock()) + patience_seconds:
                raise
        else:
            if lost_at is not None and clock() + pause > lost_at + patience_seconds:
                raise UnreachableError(
                    f"the node at {api.api} keeps closing its event stream without sending an event",
                    advice="ask another node",
                )
        lost_at = lost_at or clock()
        await asyncio.sleep(pause)
        pause = min(2 * pause, PAUSE_SECONDS_MAX)


def _event(kind: str, data: str) -> Event:
    try:
        fields = Fields.of(f"event: {kind}", parse_json(data))
    except (ValueError, RecursionError) as error:
        raise AnswerError(f"event: {kind}", expected="JSON", got=data) from error
    if kind == "tip":
        return TipEvent(
            kind=kind,
            content=fields.content,
            height=fields.number("height"),
            hash=fields.hash("hash"),
            disconnected=fields.number("disconnected"),
        )
    if kind == "receipt":
        return ReceiptEvent(
            kind=kind,
            content=fields.content,
            id=fields.hash("id"),
            receipt=fields.receipt("receipt"),
            height=fields.optional_number("height"),
            code=None if fields.is_null("code") else fields.text("code"),
        )
    return Event(kind=kind, content=fields.content)
