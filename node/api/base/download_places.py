"""Shares the few places for large downloads among a node's visitors.

A zip cannot be resumed, so a running download gives way only when all places are taken and somebody asks for one. It
must then be very slow, or belong to a visitor who has several and keeps the node waiting.
If none gives way and all last long, one spare place goes to other visitors in turn. Use this on the event loop.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from ipaddress import ip_network
from typing import Final, Self

from facechain.node.wire.address_groups import Reach, canonical_host, reach_of

SLOW_BYTES_PER_SECOND: Final = 2**16
"""A client that reads less on average gives way. Otherwise it could keep its place for days."""
GRACE_SECONDS: Final = 60.0
"""How far a client may fall behind that rate, and how long it may read nothing."""
SEVERAL_PLACES_SECONDS: Final = 10.0
"""A visitor with several places gives one up after keeping the node waiting for this long. Quick downloads finish."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Visitor:
    """An IPv4 address, or the network of an IPv6 address, since a host chooses the rest."""

    address: str
    is_forwarded: bool

    @classmethod
    def of(cls, peer: str, forwarded_for: str) -> Self:
        """Take the last address in `X-Forwarded-For` if the peer is near enough to be the operator's proxy."""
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
        """The download whose place this one has. It runs on until the first byte, as the request may still be refused."""
        self.is_dropped = False
        self._sent_bytes, self._earlier_seconds = 0, 0.0
        self._waiting_since: float | None = None

    def drop(self) -> None:
        self.is_dropped = True
        self._drop()

    @contextmanager
    def writing(self, size_bytes: int) -> Iterator[None]:
        """Count the duration of the block as time that the client takes."""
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
    """The running downloads of one kind, in the order in which their places were taken."""

    def __init__(self) -> None:
        self._running: list[Download] = []

    def has_room(self, limit: int, visitor: Visitor | None = None) -> bool:
        """Return whether a download can begin. None stands for a visitor who has none yet."""
        if len(self._holders()) < limit or self._giving_way(limit, visitor) is not None:
            return True
        return len(self._holders()) == limit and self._is_shut_out(visitor)

    @contextmanager
    def holding(self, limit: int, download: Download) -> Iterator[None]:
        """Give a download a place for the duration of the block. Ask `has_room` first."""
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
        """Return whether all running downloads are long ones of other visitors."""
        return all(
            item.visitor != visitor and item.waited_seconds() > GRACE_SECONDS for item in self._holders()
        )

    def _giving_way(self, limit: int, visitor: Visitor | None) -> Download | None:
        """Return the download that must give its place to `visitor`. Of several it is the last, mostly the newest."""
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
