"""What happens at a node, as it happens: its server-sent events (docs/api.md), read over as many connections as it takes.

Owns the types of the events and the return to a node that went away. What happened in between is not told: each
connection begins with the present tip, and everything else can be read from the API.
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncGenerator, Mapping
from contextlib import aclosing
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final

from .answers import AnswerError, Fields, Receipt
from .errors import UnreachableError
from .http import NodeBusy

if TYPE_CHECKING:
    from .api import NodeApi

PATH: Final = "/v1/events"
MEDIA: Final = "text/event-stream"
SILENCE_SECONDS: Final = 45.0
"""A node says at least every 15 s that it is there."""
PAUSE_SECONDS: Final = 1.0
"""Before the first attempt to connect again; each further one waits twice as long."""
PAUSE_SECONDS_MAX: Final = 15.0


@dataclass(frozen=True, slots=True, kw_only=True)
class Event:
    """Something that happened at a node."""

    kind: str
    """`tip`, `receipt`, `store`, `alarm` or `equivocation`; later nodes may know others."""
    content: Mapping[str, Any]
    """All that the node says of it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class TipEvent(Event):
    """The node's chain has another tip."""

    height: int
    hash: bytes
    disconnected: int
    """Blocks that left the chain on the way."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ReceiptEvent(Event):
    """A statement has come further, or was dropped."""

    id: bytes
    receipt: Receipt
    height: int | None
    code: str | None
    """The rule that it broke, when it was dropped."""


async def follow(
    api: NodeApi, *, statement: bytes | None, patience_seconds: float
) -> AsyncGenerator[Event, None]:
    """Yield events without an end; with `statement`, receipts of that one only.

    Raises:
        UnreachableError: no node answers at first, or none for `patience_seconds` after the connection broke.
    """
    clock = asyncio.get_running_loop().time
    tip: bytes | None = None
    pause = PAUSE_SECONDS
    lost_at: float | None = None
    while True:
        try:
            async with aclosing(_connection(api, statement)) as events:
                async for event in events:
                    pause, lost_at = PAUSE_SECONDS, None
                    if isinstance(event, TipEvent):
                        if event.hash == tip:
                            continue  # a new connection begins with it
                        tip = event.hash
                    yield event
        except UnreachableError as error:
            if isinstance(error, NodeBusy):
                pause = max(pause, error.retry_after_seconds or 0.0)
            elif tip is None:
                raise
            if clock() + pause > (lost_at or clock()) + patience_seconds:
                raise
        lost_at = lost_at or clock()
        await asyncio.sleep(pause)
        pause = min(2 * pause, PAUSE_SECONDS_MAX)


async def _connection(api: NodeApi, statement: bytes | None) -> AsyncGenerator[Event, None]:
    """Yield the events of one connection."""
    query = {} if statement is None else {"statement": statement.hex()}
    kind, data = "", ""
    async with aclosing(api.lines(PATH, query, media=MEDIA, silence_seconds=SILENCE_SECONDS)) as lines:
        async for line in lines:
            name, _, value = line.partition(":")
            if name == "event":
                kind = value.strip()
            elif name == "data":
                data += f"{value}\n"
            elif not line and data:
                yield _event(kind, data)
                kind, data = "", ""


def _event(kind: str, data: str) -> Event:
    try:
        fields = Fields.of(f"event: {kind}", json.loads(data))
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
