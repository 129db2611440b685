"""Exchanges peer addresses and clock readings with connected peers.

The node asks each outbound peer for addresses, answers each inbound peer once, advertises its own address,
and forwards newly learned ones to a few peers. The address book decides which addresses to keep.
"""

import logging
import time
from collections.abc import Callable, Mapping, Sequence
from typing import Final

from facechain.node.base.clocks import monotonic_ms
from facechain.node.peers.rules.address_book import AddressBook
from facechain.node.peers.rules.address_entry import Endpoint
from facechain.node.peers.rules.address_relay import relay_targets
from facechain.node.peers.rules.clock_offsets import ClockOffsets
from facechain.node.sync.actions import Action, PeerId, Send
from facechain.node.wire.address_groups import may_advertise
from facechain.node.wire.messages import Address, Addresses, Clock, GetAddresses, ShareAddresses

from .peer_link_and_send_queue import PeerLink

CLOCK_WARNING_INTERVAL_MS: Final = 600_000
"""Minimum interval between log warnings that this node's clock is wrong."""


_log = logging.getLogger(__name__)


class AddressGossip:
    """Exchanges addresses and clock readings with peers. Each `on_*` method returns the messages to send."""

    def __init__(
        self,
        *,
        book: AddressBook,
        clocks: ClockOffsets,
        links: Mapping[PeerId, PeerLink],
        clock_ms: Callable[[], int],
        own_address: Endpoint | None,
    ) -> None:
        """Set up the exchange of addresses and clock readings with the connected peers in `links`.

        `own_address` is the IP address and port at which peers can reach this node, or None if none is
        configured.
        """
        self._book = book
        self._clocks = clocks
        self._links = links
        self._clock_ms = clock_ms
        self._own_addresses: Sequence[Endpoint] = () if own_address is None else (own_address,)
        self._warned_ms: int | None = None

    def on_connected(self, link: PeerLink) -> Sequence[Action]:
        """Send a new peer the time and this node's address.

        An outbound peer is asked for addresses. For an inbound peer, its listening address is recorded.
        """
        actions: list[Action] = [Send(link.id, Clock(time_ms=self._clock_ms()))]
        if link.blocks_only:
            return actions
        actions += self._advertise(link)
        if link.dialed is not None:
            link.allowance.on_asked()
            return [*actions, Send(link.id, GetAddresses())]
        return [*actions, *self._note_listener(link)]

    def on_own_addresses(self, addresses: Sequence[Endpoint]) -> Sequence[Action]:
        """Replace the addresses at which peers can reach this node, and announce one of them to each peer."""
        self._own_addresses = addresses
        return [
            action
            for link in self._links.values()
            if not link.blocks_only
            for action in self._advertise(link)
        ]

    def _advertise(self, link: PeerLink) -> Sequence[Action]:
        """Return the action that tells a peer at which address this node accepts connections.

        The address must be reachable from the peer's network. One with the same IP version as the connection
        is preferred. If none is reachable, nothing is sent.
        """
        remote = link.connection.remote[0]
        routable = [own for own in self._own_addresses if may_advertise(remote, own[0])]
        if not routable:
            return []
        host, port = min(routable, key=lambda own: (":" in own[0]) != (":" in remote))
        address = Address(host=host, port=port, last_seen_ms=self._clock_ms())
        return [Send(link.id, ShareAddresses(addresses=(address,)))]

    def _note_listener(self, link: PeerLink) -> Sequence[Action]:
        """Record the address at which an inbound peer says that it accepts connections.

        If the address is new, the returned actions pass it on to a few other peers.
        """
        port = link.connection.peer.listen_port
        if not port:
            return []
        host, now_ms = link.connection.remote[0], self._clock_ms()
        address = Address(host=host, port=port, last_seen_ms=now_ms)
        added = self._book.add_heard([address], source_host=host, now_ms=now_ms)
        return self._forward(added, link)

    def on_get_addresses(self, link: PeerLink, _message: GetAddresses) -> Sequence[Action]:
        """Answer a peer's request for the addresses of other nodes.

        Only a peer that connected to this node gets any, and only once per connection. Other requests get an
        empty list, so that nobody can collect the whole address book.
        """
        if link.dialed is not None or link.has_addresses or link.blocks_only:
            return [Send(link.id, Addresses(addresses=()))]
        link.has_addresses = True
        answer = self._book.answer(link.connection.remote[0], self._clock_ms())
        return [Send(link.id, Addresses(addresses=answer))]

    def on_addresses(self, link: PeerLink, message: Addresses) -> Sequence[Action]:
        """Add the addresses that a peer sent in reply to `GetAddresses` to the address book."""
        if not link.blocks_only:
            self._add_addresses(link, message.addresses)
        return []

    def on_share_addresses(self, link: PeerLink, message: ShareAddresses) -> Sequence[Action]:
        """Record node addresses that a peer sent without being asked, and pass the new ones on to other peers."""
        return [] if link.blocks_only else self._forward(self._add_addresses(link, message.addresses), link)

    def on_clock(self, link: PeerLink, message: Clock) -> Sequence[Action]:
        """Compare an outbound peer's clock with this node's, and log a warning if the local clock seems wrong."""
        if link.dialed is None:
            return []
        self._clocks.add(link.node_key, message.time_ms, self._clock_ms())
        warning, now_ms = self._clocks.warning(), monotonic_ms()
        if warning is not None and (
            self._warned_ms is None or now_ms - self._warned_ms >= CLOCK_WARNING_INTERVAL_MS
        ):
            self._warned_ms = now_ms
            _log.warning("%s", warning)
        return []

    def _add_addresses(self, link: PeerLink, addresses: Sequence[Address]) -> Sequence[Address]:
        counted = link.allowance.take(addresses, time.monotonic())
        return self._book.add_heard(counted, source_host=link.connection.remote[0], now_ms=self._clock_ms())

    def _forward(self, addresses: Sequence[Address], source: PeerLink) -> Sequence[Action]:
        peers = {
            link.id: link.connection.remote[0]
            for link in self._links.values()
            if link.id != source.id and not link.blocks_only
        }
        return [
            Send(peer, ShareAddresses(addresses=(address,)))
            for address in addresses
            for peer in relay_targets(address, list(peers), self._book.secret, self._clock_ms())
            if may_advertise(peers[peer], address.host)
        ]
