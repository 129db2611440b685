"""Admission control for peers: applies allow and deny lists, bans, and the limit on inbound connections.

Decisions depend on a peer's address and node key. The policies are in `rules.bans` and `rules.eviction`, and
`message_loop` handles the traffic of admitted peers.
"""

import logging
import time
from collections import OrderedDict
from collections.abc import Callable, Iterable, Sequence
from typing import Final

from facechain.node.base.bounded_dict import put_bounded
from facechain.node.peers.rules.address_book import AddressBook
from facechain.node.peers.rules.address_entry import Endpoint
from facechain.node.peers.rules.bans import BanList
from facechain.node.peers.rules.eviction import InboundPeer, choose_to_evict
from facechain.node.peers.rules.metric_counters import PeerCounts
from facechain.node.settings.value_types import PeerPattern
from facechain.node.wire.address_groups import canonical_host, host_and_port, network_group
from facechain.node.wire.connection import PeerConnection
from facechain.node.wire.errors import DisconnectReason, HandshakeError, WireError
from facechain.node.wire.limits import PROTOCOL_BAN_SECONDS

from .peer_link_and_send_queue import PeerLink

KEYS_MAX: Final = 1_024
"""Maximum number of peer addresses for which this node remembers the public key of the node that answered."""

KEY_TRUST_SECONDS: Final = 3_600.0
"""How long the key that was last found at an address disproves a new connection's claim to that address.

After that, the peer may have a new key and be able only to dial in.
"""

TURNED_AWAY_MAX: Final = 16
"""Maximum number of peers that a closed node remembers having turned away."""

OTHER_NETWORK: Final = b""
"""Stands for the key of a node that belongs to another network."""

_log = logging.getLogger(__name__)

Refusal = tuple[DisconnectReason, str]
"""The reason code and the explanation sent to a peer whose connection is rejected."""

_CLOSED: Final[Refusal] = (
    DisconnectReason.BANNED,
    "it is closed to visitors; ask its operator to add your node to mirror_peers",
)


class PeerAdmission:
    """Decides which peers may connect, which are evicted, and which are banned."""

    def __init__(
        self,
        *,
        book: AddressBook,
        bans: BanList,
        clock_ms: Callable[[], int],
        max_inbound: int,
        allow: Sequence[PeerPattern] = (),
        deny: Sequence[PeerPattern] = (),
        mirrors: Sequence[PeerPattern] = (),
        is_closed: bool = False,
    ) -> None:
        """Set up admission control for at most `max_inbound` inbound peers.

        If `allow` is not empty, only the peers that it matches are admitted, and they are never evicted. A
        peer that matches `deny` is rejected even if `allow` matches it too. A node that `is_closed` admits only
        the peers that its operator has named.
        """
        self.book = book
        self.bans = bans
        self.max_inbound = max_inbound
        self.counts = PeerCounts()
        self._clock_ms = clock_ms
        self._allow = tuple(allow)
        self._mirrors = tuple(mirrors)
        self._deny = tuple(deny)
        self._is_closed = is_closed
        self._turned_away: OrderedDict[bytes, str] = OrderedDict()
        self._keys: OrderedDict[Endpoint, bytes] = OrderedDict()
        self._found_at: OrderedDict[Endpoint, float] = OrderedDict()
        """The monotonic time at which each of those keys was last found at its address."""
        self.dial_errors: OrderedDict[Endpoint, WireError] = OrderedDict()
        """Why the last attempt failed, for each configured peer whose last attempt did."""
        self.on_ban: Callable[[], None] = lambda: None
        """Callback that is called when a peer is banned for misbehaviour."""

    # Node keys of addresses.

    def note_key(self, endpoint: Endpoint, node_key: bytes) -> None:
        """Remember the key of the node that answered at an address."""
        put_bounded(self._keys, endpoint, node_key, KEYS_MAX, refresh=True)
        put_bounded(self._found_at, endpoint, time.monotonic(), KEYS_MAX, refresh=True)

    def has_answered(self, endpoint: Endpoint) -> bool:
        """Return whether a dial has found any node at this address."""
        return endpoint in self._keys

    def is_at(self, link: PeerLink, endpoint: Endpoint) -> bool:
        """Return whether a connection counts as one with the node at an address.

        It does if a dial to the address found its key. An inbound peer that only claims the address may be any
        machine behind the same NAT, but some peers can only dial in, so it counts until a dial finds another key.
        """
        key = self._keys.get(endpoint)
        if endpoint == link.dialed or key == link.node_key:
            return True
        if endpoint != link.endpoint:
            return False
        return key is None or link.since > self._found_at[endpoint] + KEY_TRUST_SECONDS

    def endpoints_of(self, node_keys: Iterable[bytes]) -> set[Endpoint]:
        """Return the addresses at which these nodes answered."""
        wanted = set(node_keys)
        return {endpoint for endpoint, key in self._keys.items() if key in wanted}

    # Allow list, deny list and bans.

    def admits_host(self, host: str) -> bool:
        """Return whether the allow list, deny list and bans admit a host whose node key is not known yet."""
        if canonical_host(host) is None:
            return True  # a DNS name; its address is checked after connecting
        if any(item.matches(host) for item in self._deny):
            return False
        only_networks = self._allow and all(item.network is not None for item in self._allow)
        if only_networks and not any(item.matches(host) for item in self._allow):
            return False
        return self.bans.find(host, None, self._clock_ms()) is None

    def may_dial(self, endpoint: Endpoint) -> bool:
        """Return whether the allow list, the deny list and the bans let this node connect to an address.

        A ban on the key of the node that last answered at the address counts too.
        """
        host, key = endpoint[0], self._keys.get(endpoint)
        if not self.admits_host(host):
            return False
        if self._is_closed and not self._may_be_named(endpoint):
            return False
        ban = None if key is None else self.bans.find("", key, self._clock_ms())
        return ban is None or (not ban.by_operator and self.book.is_manual(endpoint))

    def _may_be_named(self, endpoint: Endpoint) -> bool:
        """Return whether the settings may name the node at an address. Only a dial can tell which key it has."""
        if self.book.is_manual(endpoint):
            return True
        if (key := self._keys.get(endpoint)) is not None and self.is_in_settings(endpoint[0], key):
            return True
        return any(
            item.network is None or item.matches(endpoint[0]) for item in (*self._allow, *self._mirrors)
        )

    def is_banned_by_operator(self, node_key: bytes) -> bool:
        ban = self.bans.find("", node_key, self._clock_ms())
        return ban is not None and ban.by_operator

    def refusal(self, connection: PeerConnection, dialed: Endpoint | None) -> Refusal | None:
        """Return why an authenticated peer is rejected, or None if it is admitted."""
        host, key = connection.remote[0], connection.peer.node_key
        if (refusal := self.refusal_of(host, key, dialed)) is not None or not self._is_closed:
            return refusal
        if self.is_in_settings(host, key, dialed):
            return None
        if dialed is not None:
            return _CLOSED
        if self._can_only_dial_in((host, connection.peer.listen_port)):
            self._turned_away.pop(key, None)
            return None
        put_bounded(self._turned_away, key, host, TURNED_AWAY_MAX, refresh=True)
        return _CLOSED

    def _can_only_dial_in(self, claimed: Endpoint) -> bool:
        """Return whether the operator has added this address, and every dial to it has failed."""
        return (
            self.book.is_manual(claimed)
            and self.book.failures(*claimed) > 0
            and not self.has_answered(claimed)
        )

    def turned_away(self) -> dict[bytes, str]:
        """Return the IP addresses, by node key, of the latest peers that were rejected because nobody has named them.

        An entry in `peers` is recognised only once it has been dialled, so it may have been rejected before that.
        """
        return {key: host for key, host in self._turned_away.items() if not self.is_in_settings(host, key)}

    def refusal_of(self, host: str, key: bytes, dialed: Endpoint | None = None) -> Refusal | None:
        """Return why the node with this IP address and proven node key is rejected, or None if it is admitted."""
        if not self._is_admitted(host, key):
            return DisconnectReason.BANNED, "this node's allow or deny list excludes this peer"
        ban = self.bans.find(host, key, self._clock_ms())
        if ban is not None and (ban.by_operator or not self.is_named(dialed, key)):
            return DisconnectReason.BANNED, ban.reason
        return None

    def _is_admitted(self, host: str, node_key: bytes) -> bool:
        if any(item.matches(host, node_key) for item in self._deny):
            return False
        return not self._allow or self._is_allowed(host, node_key)

    def _is_allowed(self, host: str, node_key: bytes) -> bool:
        return any(item.matches(host, node_key) for item in self._allow)

    def is_named(self, dialed: Endpoint | None, node_key: bytes) -> bool:
        """Return whether the operator added this peer manually, judging by the dialed address or its node key."""
        if dialed is not None and self.book.is_manual(dialed):
            return True
        return any(key == node_key and self.book.is_manual(endpoint) for endpoint, key in self._keys.items())

    def is_in_settings(self, host: str, node_key: bytes, dialed: Endpoint | None = None) -> bool:
        """Return whether the operator has named a peer in `peers`, `allow` or `mirror_peers`."""
        return self.is_protected(host, node_key, dialed) or any(
            item.matches(host, node_key) for item in self._mirrors
        )

    def refusal_of_genesis(self, host: str, node_key: bytes) -> Refusal | None:
        """Return why this node keeps its genesis from a peer, or None if it does not."""
        if (refusal := self.refusal_of(host, node_key)) is not None or not self._is_closed:
            return refusal
        # A new node does not run yet, so an entry in `peers` can only be recognised by its address.
        if self.is_in_settings(host, node_key) or any(entry.host == host for entry in self.book.manual()):
            return None
        put_bounded(self._turned_away, node_key, host, TURNED_AWAY_MAX, refresh=True)
        return _CLOSED

    # Eviction.

    def is_protected(self, host: str, node_key: bytes, dialed: Endpoint | None = None) -> bool:
        """Return whether a peer must never be evicted, because the operator added it or put it on the allow list."""
        return self.is_named(dialed, node_key) or self._is_allowed(host, node_key)

    def choose_victim(self, links: Iterable[PeerLink]) -> PeerLink | None:
        """Return the inbound connection to close to make room for a new peer, or None if none may be closed."""
        now_ms = self._clock_ms()
        candidates = {link.id: link for link in links if link.dialed is None and not link.is_ended}
        peers = [
            InboundPeer(
                id=link.id,
                group=network_group(link.connection.remote[0]),
                since=link.since,
                ping_seconds=link.connection.session.best_round_trip_seconds,
                last_block=link.last_block,
                last_statement=link.last_statement,
                is_discouraged=self.bans.is_discouraged(link.connection.remote[0], now_ms),
                is_protected=self.is_protected(link.connection.remote[0], link.node_key),
            )
            for link in candidates.values()
        ]
        victim = choose_to_evict(peers, self.book.secret)
        return None if victim is None else candidates[victim]

    # Misbehaviour.

    def on_refused(self, remote: tuple[str, int], error: HandshakeError) -> None:
        """Handle an incoming connection whose handshake failed.

        If the peer broke the protocol, connections from its IP address are for a while the first to be closed
        when the node is full. The peer cannot be banned, because its key is not known before the handshake
        ends.
        """
        if error.misbehaviour:
            self.bans.discourage(remote[0], self._clock_ms() + PROTOCOL_BAN_SECONDS * 1_000)

    def on_offence(self, link: PeerLink, reason: str, detail: str) -> None:
        """Log a peer's misbehaviour, give the peer penalty points, and ban it if it has too many.

        A peer that the operator added gets no points and is never banned automatically.
        """
        host = link.connection.remote[0]
        _log.warning("peer %s misbehaved: %s: %s", host_and_port(*link.connection.remote), reason, detail)
        self.counts.offences[reason] += 1
        if self.is_named(link.dialed, link.node_key):
            return
        if self.bans.on_offence(link.node_key, host, reason, detail, self._clock_ms()) is not None:
            self.counts.bans[reason] += 1
            self.on_ban()
