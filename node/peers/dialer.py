"""Opens outbound connections and records the results in the address book.

The module `rules.outbound` chooses the addresses. Each established connection is handed to the `MessageLoop`,
which reads and answers its messages.

An address is not an identity: a name or a load balancer may lead to another node next time, and several machines may
share an address. So whatever a dial has found out about an address is checked again later.
"""

import asyncio
import logging
import time
from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial

from facechain.consensus.base.exit_codes import ReportedError
from facechain.node.base.bounded_dict import put_bounded
from facechain.node.base.saved_times import is_recent
from facechain.node.peers.rules.outbound import Dial, DialKind, Outbound, OutboundPlan
from facechain.node.settings.value_types import Endpoint
from facechain.node.wire.address_groups import host_and_port
from facechain.node.wire.connection import PeerConnection
from facechain.node.wire.errors import AlreadyConnected, DisconnectReason, HandshakeError, WireError
from facechain.node.wire.handshake import LocalNode
from facechain.node.wire.limits import ConnectionLimits
from facechain.node.wire.messages import Service
from facechain.node.wire.transport import connect

from .admission import KEYS_MAX, OTHER_NETWORK, PeerAdmission
from .message_loop import MessageLoop
from .rules import address_entry as peer_entry

POLL_SECONDS = 0.25

FRUITLESS_SEARCHES = 4
"""After this many searches in a row have found no peer to connect to, the dialer searches less often."""

QUIET_SECONDS = 2.0
"""Seconds between searches for a peer to dial, once several searches in a row have found none.

This is the normal state of a small network in which every node is already connected to every other.
"""

STEADY_SECONDS = 10.0
"""Seconds that an outbound connection must last in order to count as a success.

A shorter one counts as a failure, so that this node waits longer before redialing a peer that keeps dropping
it.
"""

RECHECK_MS = 60_000
"""Time between dials to a configured peer's address while the node that answered there is connected otherwise, or banned."""

ITSELF_RETRY_MS = 15_000
"""Time between dials to a configured peer that has led to this node itself."""

OWN_ADDRESS_MS = 600_000
"""How long any other address that has led to this node itself is not dialled."""

_log = logging.getLogger(__name__)


class WrongNetworkPeers(ReportedError):
    """Every configured peer belongs to another network, and no other peer is known."""

    def __init__(self, refusals: Sequence[WireError]) -> None:
        super().__init__(
            refusals,
            advice="specify peers on this network, or use --genesis to pass the genesis file of the network "
            "that those peers are on",
        )
        self.refusals = tuple(refusals)

    def __str__(self) -> str:
        return (
            f"none of the {len(self.refusals)} peers in --peers belongs to this network: {self.refusals[0].message}; "
            f"{self.advice}"
        )


class Dialer:
    """Keeps the node's outbound connection slots filled while its `run` method is running."""

    def __init__(
        self,
        *,
        plan: OutboundPlan,
        door: PeerAdmission,
        hub: MessageLoop,
        local: LocalNode,
        limits: ConnectionLimits,
        manual: Sequence[Endpoint],
        clock_ms: Callable[[], int],
    ) -> None:
        """`plan` chooses the addresses to dial. `manual` lists the peers named in the node's configuration."""
        self._plan = plan
        self._door = door
        self._book = door.book
        self._hub = hub
        self._local = local
        self._limits = limits
        self._manual = {(item.host, item.port) for item in manual}
        self._clock_ms = clock_ms
        self._busy: dict[peer_entry.Endpoint, DialKind] = {}
        self._own: dict[peer_entry.Endpoint, int] = {}
        """The addresses that have led to this node itself, each with the Unix time of that dial in milliseconds."""
        self._last_state: object = None
        """The open connections, attempts and number of known addresses, as of the last search for a peer.

        While these stay the same, the dialer searches less often.
        """
        self._searches = 0
        """Number of times that the dialer has looked for a peer since the connections or known addresses last changed."""
        self._search_at = 0.0
        self._first_outcomes: dict[peer_entry.Endpoint, WireError | None] = {}
        """The result of the first attempt to reach each configured peer: its error, or None on success."""

    async def run(self) -> None:
        """Keep opening outbound connections to peers, until cancelled.

        Raises:
            WrongNetworkPeers: every configured peer is on another network, and no other peer was ever
                reached.
        """
        for host, port in self._manual:
            self._book.add_manual(host, port, lasting=False)
        async with asyncio.TaskGroup() as attempts:
            while True:
                try:
                    while self._should_search() and (dial := self._next()) is not None:
                        self._busy[dial.endpoint] = dial.kind
                        attempts.create_task(self._dial(dial), name="dial {}:{}".format(*dial.endpoint))
                except Exception:  # noqa: BLE001 - bad data from peers must not stop the dialer
                    _log.exception("internal error while choosing a peer to dial")
                await asyncio.sleep(POLL_SECONDS)

    def _should_search(self) -> bool:
        """Return whether it is time to look in the address book for another peer to dial.

        A True result is counted as one search. Searches become less frequent while the connections and the
        number of known addresses stay the same.
        """
        now = time.monotonic()
        state = tuple(self._hub.links), tuple(self._busy), len(self._book)
        if state != self._last_state:
            self._last_state, self._searches = state, 0
        elif self._searches >= FRUITLESS_SEARCHES and now < self._search_at:
            return False
        self._searches += 1
        self._search_at = now + QUIET_SECONDS
        return True

    def outbound(self) -> list[Outbound]:
        """Return the connections that this node opened or is opening."""
        open_ones = [
            Outbound(endpoint=link.dialed, kind=link.kind, since=link.since, last_block=link.last_block)
            for link in self._hub.links.values()
            if link.dialed is not None
        ]
        trying = [
            Outbound(endpoint=endpoint, kind=kind, connected=False) for endpoint, kind in self._busy.items()
        ]
        return open_ones + trying

    def _next(self) -> Dial | None:
        links, now_ms = self._hub.links.values(), self._clock_ms()
        reached = self._door.endpoints_of(link.node_key for link in links)
        exclude = reached | {link.endpoint for link in links if self._door.is_at(link, link.endpoint)}
        exclude |= {own for own, at_ms in self._own.items() if is_recent(at_ms, now_ms, OWN_ADDRESS_MS)}
        for entry in self._book.manual():
            if self._must_wait(entry, now_ms, is_reached=entry.endpoint in reached):
                exclude.add(entry.endpoint)
            else:
                exclude.discard(entry.endpoint)
        dial = self._plan.next(self.outbound(), exclude, now_ms)
        if dial is not None and dial.kind is not DialKind.MANUAL and not self._door.may_dial(dial.endpoint):
            self._book.on_tried(*dial.endpoint, now_ms)
            self._book.on_failure(*dial.endpoint)
            return None
        return dial

    def _must_wait(self, entry: peer_entry.AddressEntry, now_ms: int, *, is_reached: bool) -> bool:
        """Return whether a configured peer must not be dialled now. An inbound peer's claim is no reason to wait."""
        if not self._door.admits_host(entry.host):
            return True
        if entry.endpoint in self._own:
            return is_recent(entry.last_try_ms, now_ms, ITSELF_RETRY_MS)
        if is_reached or not self._door.may_dial(entry.endpoint):
            return is_recent(entry.last_try_ms, now_ms, RECHECK_MS)
        return False

    async def _dial(self, dial: Dial) -> None:
        """Connect to an address, and serve the connection until it ends.

        A connection error is not raised, so one failing peer does not stop the dialer.
        """
        host, port = dial.endpoint
        self._book.on_tried(host, port, self._clock_ms())
        started = time.monotonic()
        try:
            connection = await connect(host, port, local=self._local_for(dial), limits=self._limits)
        except AlreadyConnected as error:
            self._on_connected_already(dial, error.node_key)
            return
        except WireError as error:
            self._on_failure(dial, error)
            return
        except Exception:  # noqa: BLE001 - an odd address must not stop the dialer
            _log.exception("internal error while dialling %s", host_and_port(host, port))
            self._book.on_failure(host, port)
            return
        finally:
            self._busy.pop(dial.endpoint, None)
        self._on_found(dial.endpoint, connection.peer.node_key)
        before = self._book.failures(host, port)
        self._book.on_success(host, port, self._clock_ms())
        _log.debug("dialled %s in %.0f ms", host_and_port(host, port), 1000 * (time.monotonic() - started))
        if dial.kind is DialKind.FEELER:
            self._door.counts.feelers_worked += 1
            await connection.close(DisconnectReason.DONE, "this connection only tested the address")
            return
        await self._serve(dial, connection, before)

    def _local_for(self, dial: Dial) -> LocalNode:
        """Return the details that this node sends in the handshake of an outbound connection.

        A connection that relays only blocks does not reveal the listening port.
        """
        if dial.kind.is_block_relay:
            return replace(
                self._local, services=Service.BODIES, listen_port=0, avoids=self._hub.is_connected_to
            )
        if dial.kind is DialKind.FEELER:
            return replace(self._local, avoids=self._hub.is_connected_to)
        if dial.kind is DialKind.MANUAL:
            return replace(self._local, avoids=partial(self._is_unwanted_at, dial.endpoint))
        return self._local

    def _is_unwanted_at(self, endpoint: peer_entry.Endpoint, node_key: bytes) -> bool:
        """Return whether a dial to a configured peer should end as soon as it has found this key.

        It should if the node is banned, or is connected and counts as the one at this address. The first dial to an
        address replaces any other connection, which may be dead. Later ones do not, or nodes behind a balancer would
        keep replacing theirs. A connection that relays only blocks is still replaced, to get statements too.
        """
        links = [link for link in self._hub.links.values() if link.node_key == node_key]
        is_connected = any(self._door.is_at(link, endpoint) for link in links)
        if self._door.has_answered(endpoint):
            is_connected = is_connected or any(not link.blocks_only for link in links)
        return is_connected or self._door.is_banned_by_operator(node_key)

    def _on_found(self, endpoint: peer_entry.Endpoint, node_key: bytes) -> None:
        """Record which node of this network has answered at an address."""
        if endpoint in self._manual:
            self._first_outcomes.setdefault(endpoint, None)
        self._door.note_key(endpoint, node_key)
        self._door.dial_errors.pop(endpoint, None)
        self._own.pop(endpoint, None)

    def _on_connected_already(self, dial: Dial, node_key: bytes) -> None:
        """Handle a dialed address that turned out to belong to a node that is already connected.

        The address is recorded as working, and the existing connection is kept. A configured address may also
        have led to a banned node, which is no success.
        """
        if self._door.is_banned_by_operator(node_key):
            self._on_found(dial.endpoint, node_key)
            return
        self._door.counts.feelers_worked += dial.kind is DialKind.FEELER
        self._book.on_success(*dial.endpoint, self._clock_ms())
        if dial.kind is DialKind.MANUAL:
            self._on_found(dial.endpoint, node_key)

    async def _serve(self, dial: Dial, connection: PeerConnection, failures_before: int) -> None:
        served = time.monotonic()
        try:
            async with connection:
                await self._hub.serve(connection, dial.endpoint, dial.kind)
        except Exception:  # noqa: BLE001 - one connection must not stop the dialer
            _log.exception("internal error while serving peer %s", host_and_port(*dial.endpoint))
        # If another connection to that node was kept instead, its address works and must still be passed on.
        is_replaced = self._hub.is_connected_to(connection.peer.node_key)
        if time.monotonic() - served < STEADY_SECONDS and not is_replaced:
            self._book.on_failure(*dial.endpoint, before=failures_before, is_online=bool(self._hub.links))
            if connection.failure is not None:
                self._note_error(dial.endpoint, connection.failure)

    def _note_error(self, endpoint: peer_entry.Endpoint, error: WireError) -> None:
        if self._book.is_manual(endpoint):
            put_bounded(self._door.dial_errors, endpoint, error.again(), KEYS_MAX, refresh=True)

    def _on_itself(self, endpoint: peer_entry.Endpoint, error: WireError) -> None:
        """Handle an address that has led to this node itself, which is not a failure."""
        if self._book.is_manual(endpoint):
            if endpoint not in self._own:
                _log.info("not connecting to %s for now: %s", host_and_port(*endpoint), error)
            # Behind a balancer, the node that answered here before may still be connected, and stays the peer.
            reached = self._door.endpoints_of(link.node_key for link in self._hub.links.values())
            if endpoint not in reached:
                self._on_found(endpoint, self._local.key.public)
            self._note_error(endpoint, error)
            self._book.clear_failures(*endpoint)
        put_bounded(self._own, endpoint, self._clock_ms(), KEYS_MAX)
        self._book.forget(*endpoint)

    def _on_failure(self, dial: Dial, error: WireError) -> None:
        endpoint = dial.endpoint
        self._door.counts.feelers_failed += dial.kind is DialKind.FEELER
        if error.reason == DisconnectReason.SELF_CONNECTION:
            self._on_itself(endpoint, error)
            return
        if error.reason == DisconnectReason.WRONG_NETWORK and self._book.is_manual(endpoint):
            self._door.note_key(endpoint, OTHER_NETWORK)
        self._own.pop(endpoint, None)
        error = error.again()  # it is kept, and its traceback would keep the connection's buffers
        self._note_error(endpoint, error)
        is_new = endpoint in self._manual and self._first_outcomes.setdefault(endpoint, error) is error
        level = logging.WARNING if is_new else logging.DEBUG
        _log.log(level, "cannot connect to %s: %s", host_and_port(*endpoint), error)
        self._book.on_failure(*endpoint, is_online=bool(self._hub.links))
        outcomes = [self._first_outcomes.get(item) for item in self._manual]
        wrong_network = [
            item
            for item in outcomes
            if isinstance(item, HandshakeError) and item.reason == DisconnectReason.WRONG_NETWORK
        ]
        knows_others = any(entry.last_success_ms for entry in self._book.entries() if not entry.manual)
        if is_new and self._manual and len(wrong_network) == len(self._manual) and not knows_others:
            raise WrongNetworkPeers(wrong_network)
