"""Chooses the next address to dial, without I/O.

Peers that the operator added come first. Next come the anchors, described below. Then addresses are drawn
from the address book, spread over different IP prefixes. Once the outbound slots are full, occasional
*feeler* connections test whether other addresses work.

Two connections relay only blocks and headers. They leak nothing about the network's topology, so an attacker
cannot find and cut them. They become the *anchors* that the node redials after a restart, so that poisoning
its address book and forcing a restart does not isolate it.
"""

from collections import Counter
from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass
from enum import StrEnum
from functools import partial

from facechain.node.base.saved_times import is_recent
from facechain.node.wire.address_groups import Reach, network_group, reach_of
from facechain.node.wire.limits import (
    FEELER_SECONDS,
    MAX_ANCHORS,
    MAX_BLOCK_RELAY,
    MAX_OUTBOUND,
    OUTBOUND_PER_GROUP,
)

from .address_book import AddressBook
from .address_entry import AddressEntry, Endpoint, RandomSource


class DialKind(StrEnum):
    """The purpose of an outbound connection."""

    MANUAL = "manual"
    """A connection to a peer that the operator added manually."""
    ANCHOR = "anchor"
    """A connection to a peer with which this node was exchanging only blocks when it last shut down.

    Returning to such peers makes it harder for an attacker to isolate the node by forcing a restart.
    """
    OUTBOUND = "outbound"
    BLOCK_RELAY = "block-relay"
    """A connection that relays blocks and headers, but no statements or addresses."""
    FEELER = "feeler"
    """A short connection that only tests whether an address is reachable."""

    @property
    def is_block_relay(self) -> bool:
        """Whether neither statements nor addresses pass over the connection."""
        return self in {DialKind.ANCHOR, DialKind.BLOCK_RELAY}


@dataclass(frozen=True, slots=True, kw_only=True)
class Dial:
    """An address to connect to, and the purpose of the connection."""

    endpoint: Endpoint
    kind: DialKind


@dataclass(frozen=True, slots=True, kw_only=True)
class OutboundPolicy:
    """Limits on the outbound connections that the node chooses automatically."""

    connections: int = MAX_OUTBOUND
    """Number of full-relay outbound connections, which carry blocks, statements and addresses."""
    block_relay: int = MAX_BLOCK_RELAY
    """Number of outbound connections that exchange only blocks. They come on top of the ordinary ones."""
    per_group: int = OUTBOUND_PER_GROUP
    """Maximum number of outbound connections into one network group (IP prefix) of the public internet."""
    attempts: int = 4
    """Maximum number of automatic connection attempts in progress at one time."""
    feeler_ms: int = FEELER_SECONDS * 1_000
    named_only: bool = False
    """Whether to dial only the peers that the operator added manually."""
    anchors: int = MAX_ANCHORS


@dataclass(frozen=True, slots=True, kw_only=True)
class Outbound:
    """A connection that this node opened, or is opening."""

    endpoint: Endpoint
    kind: DialKind
    connected: bool = True
    since: float = 0.0
    """Time at which the connection was established, in monotonic seconds."""
    last_block: float = 0.0
    """Monotonic time at which the peer last delivered a new block, or 0 if never."""


class OutboundPlan:
    """Chooses the address that is dialed next."""

    def __init__(
        self,
        book: AddressBook,
        random: RandomSource,
        policy: OutboundPolicy,
        anchors: Iterable[Endpoint] = (),
    ) -> None:
        """Set up the choice of addresses to dial.

        `anchors` are the peers with which the node was exchanging only blocks when it last shut down. Each is
        dialed once, before addresses are drawn from the address book.
        """
        self._book = book
        self._random = random
        self._policy = policy
        self._anchors = list(anchors)[: policy.anchors]
        self._feeler_pause: tuple[int, int] | None = None
        """The Unix time at which the pause before the next feeler began, and its length, in milliseconds."""

    def next(self, outbound: Sequence[Outbound], exclude: Collection[Endpoint], now_ms: int) -> Dial | None:
        """Return the next address to dial, given the current connections and attempts, or None if there is none.

        `exclude` lists addresses that are already connected in another way or that belong to this node.
        """
        taken = {item.endpoint for item in outbound} | set(exclude)
        named = self._book.due_manual(taken, now_ms)
        if named is not None:
            return Dial(endpoint=named.endpoint, kind=DialKind.MANUAL)
        if self._policy.named_only:
            return None
        attempts = sum(not item.connected and item.kind is not DialKind.MANUAL for item in outbound)
        if attempts >= self._policy.attempts:
            return None
        full = sum(item.kind is DialKind.OUTBOUND for item in outbound)
        needs_blocks = sum(item.kind.is_block_relay for item in outbound) < self._policy.block_relay
        if needs_blocks and (anchor := self._anchor(taken)) is not None:
            return anchor
        if full < self._policy.connections:
            return self._outbound(DialKind.OUTBOUND, outbound, taken, now_ms)
        dial = self._outbound(DialKind.BLOCK_RELAY, outbound, taken, now_ms) if needs_blocks else None
        return dial or self._feeler(outbound, taken, now_ms)

    def _anchor(self, taken: Collection[Endpoint]) -> Dial | None:
        while self._anchors:
            endpoint = self._anchors.pop(0)
            if endpoint not in taken:
                return Dial(endpoint=endpoint, kind=DialKind.ANCHOR)
        return None

    def _outbound(
        self, kind: DialKind, outbound: Sequence[Outbound], taken: Collection[Endpoint], now_ms: int
    ) -> Dial | None:
        """Choose an address for an outbound connection, or return None if none is suitable.

        A network group (IP prefix) with no connection yet is preferred. Failing that, any group with fewer
        than `per_group` connections will do.
        """
        sought = [item for item in outbound if item.kind not in {DialKind.MANUAL, DialKind.FEELER}]
        groups = Counter(network_group(host) for host, _ in (item.endpoint for item in sought))

        def suits(most: int, entry: AddressEntry) -> bool:
            if entry.manual or entry.endpoint in taken:
                return False
            is_public = reach_of(entry.host) is Reach.PUBLIC
            return groups[network_group(entry.host)] < most or not is_public

        entry = self._book.pick(partial(suits, 1), now_ms) or self._book.pick(
            partial(suits, self._policy.per_group), now_ms
        )
        return None if entry is None else Dial(endpoint=entry.endpoint, kind=kind)

    def _feeler(self, outbound: Sequence[Outbound], taken: Collection[Endpoint], now_ms: int) -> Dial | None:
        """Return an address to test with a short connection (a "feeler"), or None if no test is due.

        If a new address needs the slot of an older one in the address book, the older one is tested first, to
        see whether it still works. Otherwise an untested address is chosen at random.
        """
        if self._feeler_pause is None:
            self._feeler_pause = now_ms, self._pause_ms()
        since_ms, pause_ms = self._feeler_pause
        if is_recent(since_ms, now_ms, pause_ms) or any(item.kind is DialKind.FEELER for item in outbound):
            return None
        self._feeler_pause = now_ms, self._pause_ms()
        entry = self._book.to_test(taken, now_ms) or self._book.pick(
            lambda entry: entry.endpoint not in taken and not entry.manual, now_ms, new_only=True
        )
        return None if entry is None else Dial(endpoint=entry.endpoint, kind=DialKind.FEELER)

    def _pause_ms(self) -> int:
        """Return how long to wait before the next connection that tests an address.

        The delay is randomised to between 0.5 and 1.5 times the usual interval, so that it cannot be
        predicted.
        """
        return self._policy.feeler_ms // 2 + self._random.randrange(self._policy.feeler_ms)

    def anchors(self, outbound: Iterable[Outbound]) -> tuple[Endpoint, ...]:
        """Return the peers on blocks-only connections that the node should redial after a restart.

        Peers that have delivered a block come first, and among equals the oldest connection.
        """
        kept = [item for item in outbound if item.connected and item.kind.is_block_relay]
        kept.sort(key=lambda item: (not item.last_block, item.since, item.endpoint))
        return tuple(item.endpoint for item in kept[: self._policy.anchors])
