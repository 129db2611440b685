"""Defines the events of a running node, and broadcasts them to subscribers.

Each subscriber has a bounded queue and is disconnected if it falls behind. This module is not thread-safe:
publish events on the event loop's thread.
"""

import asyncio
from collections.abc import AsyncIterator, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Final

from facechain.node.chain.reorg_watch import ReorgAlarm
from facechain.node.sync.equivocation import Equivocation

QUEUED_EVENTS_MAX: Final = 256
"""Maximum number of events queued for one subscriber.

A subscriber that falls further behind is disconnected.
"""

LISTENERS_MAX: Final = 128
"""Maximum number of event subscribers at one time."""


class TooManyListeners(Exception):
    """The node already has the maximum number of event subscribers."""


@dataclass(frozen=True, slots=True, kw_only=True)
class TipChanged:
    """Event published when the active chain gets a new tip."""

    height: int
    hash: bytes
    time_ms: int
    statements: int
    """Number of statements in the new tip block."""
    disconnected: int = 0
    """Number of blocks that a reorganisation removed from the active chain, or 0."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ReceiptChanged:
    """Event published when a submitted statement makes progress towards the chain, or is dropped.

    Progress means that it is queued, passed on to peers, mined or confirmed.
    """

    id: bytes
    receipt: str
    """How far the statement has got: `queued`, `relayed`, `sealed` (mined), `confirmed` or `refused`."""
    height: int | None = None
    code: str | None = None
    """The error code that says why the statement was dropped, or None if it was not dropped."""


@dataclass(frozen=True, slots=True, kw_only=True)
class StoreChanged:
    """Event published when the node becomes unable to write to its database, or able to again."""

    ok: bool
    reason: str | None
    """Why the node cannot write to its database, or None if it can again."""


Event = TipChanged | ReceiptChanged | StoreChanged | ReorgAlarm | Equivocation


class Subscription:
    """One subscriber's queue of node events."""

    def __init__(self) -> None:
        self._queue: asyncio.Queue[Event | None] = asyncio.Queue()
        self._open = True

    def offer(self, event: Event) -> bool:
        """Queue an event, or end the subscription if its queue is full. Return whether it is still open."""
        if self._open and self._queue.qsize() >= QUEUED_EVENTS_MAX:
            self.end()
        elif self._open:
            self._queue.put_nowait(event)
        return self._open

    def end(self) -> None:
        """Close the subscription. Events already queued are still delivered."""
        if self._open:
            self._open = False
            self._queue.put_nowait(None)

    async def next(self) -> Event | None:
        """Wait for the next event, or return None when the subscription has ended."""
        return await self._queue.get()

    async def __aiter__(self) -> AsyncIterator[Event]:
        while (event := await self.next()) is not None:
            yield event


class EventHub:
    """Broadcasts the node's events to all subscribers."""

    def __init__(self) -> None:
        self._listeners: set[Subscription] = set()
        self._closed = False

    def __len__(self) -> int:
        return len(self._listeners)

    def publish(self, event: Event) -> None:
        """Queue an event for all subscribers, without blocking."""
        self._listeners = {item for item in self._listeners if item.offer(event)}

    @contextmanager
    def subscribe(self, *, is_operator: bool = False) -> Iterator[Subscription]:
        """Subscribe to future events. Raises `TooManyListeners` if the limit on subscribers is reached.

        The operator's own clients have as many places again, so that visitors cannot keep a witness out.
        """
        if len(self._listeners) >= (2 * LISTENERS_MAX if is_operator else LISTENERS_MAX):
            raise TooManyListeners
        subscription = Subscription()
        if self._closed:
            subscription.end()
        self._listeners.add(subscription)
        try:
            yield subscription
        finally:
            self._listeners.discard(subscription)

    def close(self) -> None:
        """End all event subscriptions, including any that are opened later. The node calls this when it shuts down."""
        self._closed = True
        for subscription in self._listeners:
            subscription.end()
