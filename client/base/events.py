"""Follows a node's server-sent events (docs/routes.md), and reconnects when the connection breaks.

A stream loses whatever happens while it is down. So a tip in the stream only prompts the follower to read the new
blocks from the API, and the events for blocks and their statements come from those. A block whose parent is not the
last one reported shows a reorganisation. The other events are passed on as they arrive.
"""

import asyncio
from collections import deque
from collections.abc import AsyncGenerator, AsyncIterator, Iterator, Mapping
from contextlib import aclosing
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final

from facechain.consensus.base.bounded_json import parse_json
from facechain.consensus.base.short_repr import short_repr

from .errors import CheckFailedError, NotFoundError, RefusedError, UnreachableError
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
REMEMBERED_BLOCKS: Final = 10_000
"""The deepest reorganisation whose depth a follower can tell."""


@short_repr("kind")
@dataclass(frozen=True, slots=True, kw_only=True)
class Event:
    """An event from a node's event stream."""

    kind: str
    """The event's type. Newer nodes may send types that are not listed here.

    - `tip`: a block was added to the chain, or blocks were removed.
    - `receipt`: a statement was included in a block, or dropped.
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
    """The number of reported blocks that a reorganisation removed from the chain; 0 if the chain only grew."""


@short_repr("receipt", "id", "height", "code")
@dataclass(frozen=True, slots=True, kw_only=True)
class ReceiptEvent(Event):
    """A statement was included in a block (its `receipt` is `sealed`), or the node dropped it (`refused`)."""

    id: bytes
    receipt: Receipt
    height: int | None
    code: str | None
    """The code of the rule that the statement broke, if it was dropped."""


async def follow(
    api: NodeApi, *, statement: bytes | None, from_height: int | None, patience_seconds: float
) -> AsyncGenerator[Event]:
    """Yield a node's events, from the block at `from_height` or else from the current tip, and reconnect as needed.

    With the id of a `statement`, the receipts of other statements are left out.

    Raises:
        UnreachableError: the first connection failed, or reconnecting failed for `patience_seconds`.
        RefusedError: the node has pruned a block that was not yet reported.
    """
    clock = asyncio.get_running_loop().time
    query = {} if statement is None else {"statement": statement.hex()}
    chain = _ReportedChain(api, statement, from_height)
    pause, was_connected = PAUSE_SECONDS, False
    deadline: float | None = None
    while True:
        try:
            lines = api.lines(PATH, query, media=MEDIA, silence_seconds=SILENCE_SECONDS)
            async with aclosing(split_events(lines)) as received:
                async for kind, data in received:
                    was_connected = True
                    async for event in chain.on_event(_parse_event(kind, data)):
                        pause, deadline = PAUSE_SECONDS, None
                        yield event
                    pause, deadline = PAUSE_SECONDS, None
        except UnreachableError as error:
            if isinstance(error, NodeBusy):
                pause = max(pause, error.retry_after_seconds or 0.0)
            elif not was_connected:
                raise
            deadline = deadline or clock() + patience_seconds
            if clock() >= deadline:
                raise
        else:
            if deadline is not None and clock() >= deadline:
                raise UnreachableError(
                    f"the node at {api.api} keeps closing its event stream without sending an event",
                    advice="ask another node",
                )
            deadline = deadline or clock() + patience_seconds
        await asyncio.sleep(min(pause, deadline - clock()))
        pause = min(2 * pause, PAUSE_SECONDS_MAX)


class _ReportedChain:
    """The blocks that a follower has been told of. It reports what a node's chain has in addition or instead."""

    def __init__(self, api: NodeApi, statement: bytes | None, from_height: int | None) -> None:
        self._api, self._statement = api, statement
        self._next_height = from_height
        self._earlier_height = from_height - 1 if from_height else None
        """The block before the first, until the first tip arrives. A program that has restarted has handled it."""
        self._hashes: deque[bytes] = deque(maxlen=REMEMBERED_BLOCKS)
        self._has_forgotten = False
        self._removed = 0
        """How many blocks were found to be gone since the last tip was reported."""

    async def on_event(self, event: Event) -> AsyncIterator[Event]:
        """Yield what an event of the stream means for the follower."""
        if not isinstance(event, TipEvent):
            if not (isinstance(event, ReceiptEvent) and event.receipt is Receipt.SEALED):
                yield event
            return
        if self._next_height is None:
            self._next_height = event.height + 1
            self._hashes.append(event.hash)
            yield event
        if self._earlier_height is not None and (earlier := await self._block(self._earlier_height)):
            self._hashes.append(earlier.hash("hash"))
        self._earlier_height = None
        while self._last_hash != event.hash:
            height = self._next_height
            block = await self._block(height) if height <= event.height else None
            if block is not None and self._last_hash in {None, block.hash("previous")}:
                for reported in self._add(block):
                    yield reported
            elif self._last_hash is None:
                return  # the chain has not reached the first block of interest
            elif (last := await self._block(height - 1)) is None or last.hash("hash") != self._last_hash:
                await self._remove_last()
                self._next_height = height - 1 if self._hashes else min(height - 1, event.height)
            else:
                break  # the chain has changed again, so another tip follows
        if self._removed and (last := await self._block(self._next_height - 1)) is not None:
            yield self._tip_event(last)

    @property
    def _last_hash(self) -> bytes | None:
        return self._hashes[-1] if self._hashes else None

    async def _block(self, at: int | str) -> Fields | None:
        try:
            return Fields.of("block", await self._api.get(f"/v1/blocks/{at}"))
        except NotFoundError:
            return None

    def _add(self, block: Fields) -> Iterator[Event]:
        """Take the next block, and yield its tip and then the receipts of its statements."""
        height = block.number("height")
        if block.flag("pruned"):
            raise RefusedError(
                f"the node at {self._api.api} has pruned block {height}, so its events cannot be reported",
                advice="ask a node that keeps all blocks, or start from a later height",
            )
        self._has_forgotten |= len(self._hashes) == REMEMBERED_BLOCKS
        self._hashes.append(block.hash("hash"))
        self._next_height = height + 1
        yield self._tip_event(block)
        for statement in block.objects("statements"):
            if self._statement in {None, statement.hash("id")}:
                content = {"id": statement.text("id"), "receipt": "sealed", "height": height, "code": None}
                yield _event("receipt", Fields.of("receipt", content))

    async def _remove_last(self) -> None:
        gone = self._hashes.pop()
        self._removed += 1
        # The fork may lie below the first block, and the blocks from there on are new to the follower too.
        was_first = not (self._hashes or self._has_forgotten)
        if was_first and (block := await self._block(gone.hex())) is not None:
            self._hashes.append(block.hash("previous"))
        if self._has_forgotten and not self._hashes:
            raise CheckFailedError(
                f"the node at {self._api.api} has none of the last {REMEMBERED_BLOCKS:,} blocks that it reported",
                advice="check that it is still on the same network, and follow it again from an earlier height",
            )

    def _tip_event(self, block: Fields) -> Event:
        content = {name: block.content.get(name) for name in ("height", "hash", "time_ms")}
        content |= {"statements": len(block.objects("statements")), "disconnected": self._removed}
        self._removed = 0
        return _event("tip", Fields.of("tip", content))


def _parse_event(kind: str, data: str) -> Event:
    try:
        return _event(kind, Fields.of(f"event: {kind}", parse_json(data)))
    except (ValueError, RecursionError) as error:
        raise AnswerError(f"event: {kind}", expected="JSON", got=data) from error


def _event(kind: str, fields: Fields) -> Event:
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
