"""Shares a limited number of slots ("places") for large downloads among a node's visitors.

A zip download cannot be resumed, so a running download is dropped only when all slots are taken and another
request needs one. Even then, it is dropped only if it is very slow, or if its visitor has several slots and
keeps the node waiting.

If no download can be dropped and all have run for a long time, other visitors take turns in one spare slot.
Use this module only on the event loop.
"""

import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from ipaddress import ip_network
from typing import Final, Self

from facechain.node.wire.address_groups import Reach, canonical_host, reach_of

SLOW_BYTES_PER_SECOND: Final = 2**16
"""A download with a lower average rate can lose its slot. Otherwise it could keep the slot for days."""
GRACE_SECONDS: Final = 60.0
"""How many seconds a client may stall, or lag behind `SLOW_BYTES_PER_SECOND`, before it counts as slow."""
SEVERAL_PLACES_SECONDS: Final = 10.0
"""Total time that the node waits for a visitor's downloads before that visitor can lose a slot.

This applies only to a visitor with several slots. The delay lets quick downloads finish.
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class Visitor:
    """A visitor, identified by an IPv4 address or by the /64 network of an IPv6 address.

    An IPv6 host can choose the rest of its address freely.
    """

    address: str
    is_forwarded: bool

    @classmethod
    def of(cls, peer: str, forwarded_for: str) -> Self:
        """Identify the visitor who sent a request.

        A `peer` without a public address may be the operator's proxy. In that case, the last address in
        `X-Forwarded-For` is used.
        """
        named = None
        if reach_of(peer) is not Reach.PUBLIC:
            named = canonical_host(forwarded_for.rpartition(",")[2].strip()[:64])
        address = named or canonical_host(peer) or ""
        if ":" in address:
            address = str(ip_network((address, 64), strict=False))
        return cls(address=address, is_forwarded=named is not None)


class Download:
    """One running download, and how long the node has waited for its client."""

    def __init__(self, visitor: Visitor, drop: Callable[[], None]) -> None:
        """`drop` closes the client's connection."""
        self.visitor, self._drop = visitor, drop
        self.replaces: Download | None = None
        """The download whose slot this download takes over.

        The old download continues until the new one sends its first byte, because the new request may still
        be refused.
        """
        self.is_dropped = False
        self._sent_bytes, self._earlier_seconds = 0, 0.0
        self._waiting_since: float | None = None

    def drop(self) -> None:
        self.is_dropped = True
        self._drop()

    @contextmanager
    def writing(self, size_bytes: int) -> Iterator[None]:
        """Count the time spent in the `with` block as time spent waiting for the client."""
        if self.replaces is not None:
            self.replaces.drop()
            self.replaces = None
        self._waiting_since = time.monotonic()
        yield
        self._sent_bytes += size_bytes
        self._earlier_seconds, self._waiting_since = self.waited_seconds(), None

    def waited_seconds(self) -> float:
        return self._earlier_seconds + self._stalled_seconds()

    def _stalled_seconds(self) -> float:
        return 0.0 if self._waiting_since is None else time.monotonic() - self._waiting_since

    def is_slow(self) -> bool:
        behind_seconds = self.waited_seconds() - self._sent_bytes / SLOW_BYTES_PER_SECOND
        return max(behind_seconds, self._stalled_seconds()) > GRACE_SECONDS


class DownloadPlaces:
    """The running downloads of one kind, in the order in which their slots were taken."""

    def __init__(self) -> None:
        self._running: list[Download] = []

    def has_room(self, limit: int, visitor: Visitor | None = None) -> bool:
        """Return whether a download can begin. Without `visitor`, assume one who has no slot yet."""
        if len(self._holders()) < limit or self._giving_way(limit, visitor) is not None:
            return True
        return len(self._holders()) == limit and self._is_shut_out(visitor)

    @contextmanager
    def holding(self, limit: int, download: Download) -> Iterator[None]:
        """Give a download a slot for the duration of the `with` block. Call `has_room` first."""
        if len(self._holders()) >= limit:
            download.replaces = self._giving_way(limit, download.visitor)
        # It takes that one's position too, because the last holder has the spare place.
        at = len(self._running) if download.replaces is None else self._running.index(download.replaces)
        self._running.insert(at, download)
        try:
            yield
        finally:
            self._running.remove(download)
            for item in self._running:
                if item.replaces is download:  # its connection may go on to serve another request
                    item.replaces = None

    def _holders(self) -> list[Download]:
        replaced = {item.replaces for item in self._running}
        return [item for item in self._running if item not in replaced and not item.is_dropped]

    def _is_shut_out(self, visitor: Visitor | None) -> bool:
        """Return whether every running download is a long one that belongs to another visitor."""
        return all(
            item.visitor != visitor and item.waited_seconds() > GRACE_SECONDS for item in self._holders()
        )

    def _giving_way(self, limit: int, visitor: Visitor | None) -> Download | None:
        """Return the download to drop so that `visitor` gets a slot, or None.

        If several of one visitor's downloads qualify, the last in the list is chosen. That is usually the
        newest.
        """
        by_visitor: dict[Visitor, list[Download]] = {}
        for item in reversed(self._holders()):
            by_visitor.setdefault(item.visitor, []).append(item)
        own = [] if visitor is None else by_visitor.get(visitor, [])
        ordered = sorted(by_visitor.values(), key=len, reverse=True)
        for held in ordered:
            slow = next(filter(Download.is_slow, held), None)
            if slow is not None and (len(held) > len(own) or held is own):
                return slow
        for held in ordered:
            # Behind a proxy that sets no header, all visitors seem to be one, and a client could send that header itself.
            if visitor is not None and visitor.is_forwarded != held[0].visitor.is_forwarded:
                continue
            if len(held) > len(own) + 1 and sum(map(Download.waited_seconds, held)) > SEVERAL_PLACES_SECONDS:
                return next(item for item in held if item.replaces is None)
        spare = self._holders()[limit:]
        return spare[0] if spare and self._is_shut_out(visitor) else None
