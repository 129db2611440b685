"""Reads and answers the messages on all open peer connections.

The module `message_dispatch` passes each message to the code for its part of the protocol. That code returns
actions, such as sending a reply, and this module's `MessageLoop` carries them out. Among the neighbouring
modules, `admission` decides which peers may connect, `dialer` opens outbound connections, and `chain_bridge`
passes received blocks and statements to the chain and the mempool.
"""

import asyncio
import dataclasses
import logging
import secrets
import time
from collections.abc import Callable, Iterable, Sequence
from functools import partial

from facechain.consensus.block import Block
from facechain.consensus.statement import Statement
from facechain.node.base.clocks import monotonic_ms
from facechain.node.chain.active_chain import ActiveChain
from facechain.node.chain.chain_writer import ChainWriter
from facechain.node.chain.tip_changes import ChainUpdate
from facechain.node.image_store.exchange.peer_message_dispatch import ImageExchange
from facechain.node.image_store.storage.combined_store import ImageFolders
from facechain.node.peers.rules.address_entry import Endpoint
from facechain.node.peers.rules.clock_offsets import ClockOffsets
from facechain.node.peers.rules.duplicate_connections import CloneWatch, newer_stays
from facechain.node.peers.rules.outbound import DialKind
from facechain.node.sync.actions import Action, BlockReady, DropPeer, PeerId, Punish, Send, StatementReceived
from facechain.node.sync.limits_and_peer_state import DEFAULT_LIMITS
from facechain.node.sync.low_work_header_check import SALT_BYTES, HeaderRules
from facechain.node.sync.statement_relay import Relay
from facechain.node.sync.synchronizer import Synchronizer
from facechain.node.wire.address_groups import host_and_port
from facechain.node.wire.connection import PeerConnection
from facechain.node.wire.errors import ConnectionClosed, DisconnectReason, WireError
from facechain.node.wire.limits import SEND_TOTAL_BYTES
from facechain.node.wire.messages import Message

from .address_gossip import AddressGossip
from .admission import PeerAdmission, Refusal
from .chain_bridge import ChainBridge
from .message_dispatch import MessageDispatcher
from .peer_link_and_send_queue import PeerLink
from .recent_statements import RecentStatements

DETAIL_CHARACTERS_MAX = 200

REQUESTED_WHEN_FULL = 64
"""Number of statements requested from peers at a time while the mempool is full.

Requests continue because a new statement may displace one in the mempool.
"""

PROBE_SECONDS = 5.0
"""When a peer opens a second connection, its first one counts as dead unless it responds within this many seconds."""

SMALL_BYTES = 64 * 2**10
"""Once more than this many bytes are queued for one peer, the node checks the total that is queued for all peers.

Below this size, the check is skipped to save time.
"""

_log = logging.getLogger(__name__)


class MessageLoop:
    """Passes messages between the peer connections and the protocol state machines. Start it by calling `run`."""

    def __init__(
        self,
        *,
        chain_writer: ChainWriter,
        door: PeerAdmission,
        clock_ms: Callable[[], int],
        own_key: bytes,
        own_address: Endpoint | None = None,
        folders: ImageFolders | None = None,
    ) -> None:
        """Set up the exchange of blocks, statements and the image files in `folders` with peers.

        `chain_writer` writes the chain and mempool. `own_key` and `own_address` (if known) identify this node.
        """
        self._chain_writer = chain_writer
        self._door = door
        self._own_key = own_key
        self._recent = RecentStatements()
        self.sync = _synchronizer(chain_writer.chain, self.find_statement)
        self.relay = Relay(
            self.find_statement,
            counts=self.sync.counts,
            room=self._intake_capacity,
            waits=self._is_unconfirmed,
            clocks=self.sync.clocks,
        )
        self.links: dict[PeerId, PeerLink] = {}
        self._clones = CloneWatch()
        self.clocks = ClockOffsets(
            chain_writer.chain.params.future_limit_ms // 2, setting_ms=lambda: clock_ms() - monotonic_ms()
        )
        self._gossip = AddressGossip(
            book=door.book, clocks=self.clocks, links=self.links, clock_ms=clock_ms, own_address=own_address
        )
        self.images = ImageExchange(
            chain_writer=chain_writer,
            folders=folders,
            clocks=self.sync.clocks,
            is_behind=self.sync.is_behind,
            perform=self.perform,
        )
        self._dispatcher = MessageDispatcher(
            chain=chain_writer.chain,
            sync=self.sync,
            relay=self.relay,
            gossip=self._gossip,
            links=self.links,
            clock_ms=clock_ms,
            images=self.images,
        )
        self.work = ChainBridge(
            chain_writer=chain_writer,
            recent=self._recent,
            sync=self.sync,
            relay=self.relay,
            links=self.links,
            perform=self.perform,
            clock_ms=clock_ms,
        )
        self._next_id, self._stopping = 0, False
        self._closing: set[asyncio.Task[None]] = set()

    def _intake_capacity(self) -> int:
        """Return how many statements this node may request from peers at a time, given the free space in its mempool."""
        pool = self._chain_writer.mempool.pool
        return max(REQUESTED_WHEN_FULL, pool.limits.statements - len(pool))

    def find_statement(self, leaf: bytes) -> Statement | None:
        """Find a statement by its Merkle leaf hash, or return None if it is unknown.

        The mempool, the latest blocks and the administrators' checkpoint votes are searched.
        """
        return (
            self._chain_writer.intake.find(leaf)
            or self._recent.get(leaf)
            or self._chain_writer.chain.votes.get(leaf)
        )

    def _is_unconfirmed(self, leaf: bytes) -> bool:
        """Return whether a statement is still unconfirmed, and so worth announcing to peers."""
        return leaf in self._chain_writer.mempool.pool or self._chain_writer.chain.votes.get(leaf) is not None

    async def run(self) -> None:
        """Process received blocks and statements, run the protocol timers, and fetch images, until cancelled."""
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self.work.run(), name="peer hub")
            tasks.create_task(self.images.run(), name="images")

    async def submit_blocks(self, blocks: Sequence[Block]) -> ChainUpdate:
        """Add consecutive blocks that this node mined to the chain, and announce them to peers."""
        return await self.work.submit_blocks(blocks)

    def announce_statements(self, statements: Iterable[Statement]) -> None:
        """Announce statements that are new in the mempool to peers."""
        self.work.announce_statements(statements)

    def advertise(self, addresses: Sequence[Endpoint]) -> None:
        """Announce from now on that this node accepts connections at one of `addresses`."""
        self.perform(self._gossip.on_own_addresses(addresses))

    # Connections.

    async def serve(
        self,
        connection: PeerConnection,
        dialed: Endpoint | None = None,
        kind: DialKind = DialKind.OUTBOUND,
    ) -> None:
        """Serve one connection until it ends. Only one connection to each node is kept.

        `dialed` and `kind` say where and why this node connected; `dialed` is None for an inbound connection.
        An internal error closes only this connection.
        """
        refusal = self._refusal(connection, dialed)
        if refusal is not None:
            await connection.close(*refusal)
            return
        key = connection.peer.node_key
        older = self._link_of(key)
        self._next_id += 1
        link = PeerLink(self._next_id, connection, time.monotonic(), dialed, kind)
        if older is not None:
            self._forget(older)
            self.end(older, DisconnectReason.DUPLICATE_CONNECTION, "a newer connection replaces this one")
        self.links[link.id] = link
        _log.info("connected to %s (%s)", host_and_port(*connection.remote), key.hex()[:16])
        try:
            await self._exchange(link)
        except Exception:  # noqa: BLE001 - whatever a peer sends, the node stays up
            _log.exception("internal error while serving peer %s", host_and_port(*connection.remote))
            await connection.close()
        finally:
            self._forget(link)

    def _refusal(self, connection: PeerConnection, dialed: Endpoint | None) -> Refusal | None:
        """Return why a new connection must be rejected, or None if it may be served."""
        if self._stopping:
            return DisconnectReason.SHUTDOWN, "this node is stopping"
        refusal = self._door.refusal(connection, dialed)
        if refusal is not None:
            return refusal
        older = self._link_of(connection.peer.node_key)
        if older is not None and not self._keeps_newer(connection, older):
            self._probe(older)
            return DisconnectReason.DUPLICATE_CONNECTION, "this node is already connected to you"
        return None

    def is_connected_to(self, node_key: bytes) -> bool:
        return self._link_of(node_key) is not None

    def _probe(self, link: PeerLink) -> None:
        """Check whether a connection is still alive, since its peer has opened a second one."""
        if link.probe is None or link.probe.done():
            name = f"peer {link.id} probe"
            link.probe = asyncio.create_task(link.connection.probe(PROBE_SECONDS), name=name)

    def _link_of(self, node_key: bytes) -> PeerLink | None:
        return next((link for link in self.links.values() if link.node_key == node_key), None)

    def _keeps_newer(self, connection: PeerConnection, older: PeerLink) -> bool:
        """Return whether a new connection should replace an older one to the same node."""
        peer = connection.peer.node_key
        opener, other = (peer, self._own_key) if connection.inbound else (self._own_key, peer)
        return newer_stays(
            older_seconds=time.monotonic() - older.since,
            same_way=connection.inbound == (older.dialed is None),
            opener=opener,
            other=other,
        )

    def make_room(self, newcomer: PeerConnection) -> bool:
        """Try to make room for a peer that connects while all inbound slots are taken.

        Another inbound peer is disconnected if necessary. Returns whether the new connection may proceed.
        """
        if self._refusal(newcomer, None) is not None:
            return True  # `serve` rejects it and sends the reason
        inbound = [link for link in self.links.values() if link.dialed is None and not link.is_ended]
        if len(inbound) < self._door.max_inbound:
            return True  # some slots belong to connections that are closing
        victim = self._door.choose_victim(inbound)
        if victim is None:
            return self._door.is_protected(newcomer.remote[0], newcomer.peer.node_key)
        _log.info(
            "disconnecting peer %s to make room for %s",
            host_and_port(*victim.connection.remote),
            host_and_port(*newcomer.remote),
        )
        self._door.counts.evictions += 1
        self.end(
            victim, DisconnectReason.TOO_MANY_CONNECTIONS, "this connection was evicted to admit another peer"
        )
        return True

    async def _exchange(self, link: PeerLink) -> None:
        writer = asyncio.create_task(link.write(), name=f"peer {link.id} outbox")
        writer.add_done_callback(lambda task: self._on_writer_done(link, task))
        try:
            now = time.monotonic()
            self.perform(self._gossip.on_connected(link))
            self.perform(self.sync.on_connected(link.id, now, outbound=link.dialed is not None))
            self.sync.clocks[link.id].is_transferring = link.connection.is_transferring
            self.sync.clocks[link.id].may_be_alive = link.connection.may_be_alive
            waiting = (*self._chain_writer.mempool.pool.leaves(), *self._chain_writer.chain.votes.told())
            self.perform(self.relay.on_connected(link.id, waiting, blocks_only=link.blocks_only))
            if not link.blocks_only:
                host = link.connection.remote[0]
                is_named = partial(
                    self._door.is_in_settings, link.connection.remote[0], link.node_key, link.dialed
                )
                self.images.on_connected(link.id, address=host, is_named=is_named)
            while True:
                message = await link.connection.receive()
                self.perform(await self._dispatcher.take(link, message))
                await link.room()
                await self.work.backlog.room()
        except WireError as error:
            if error.misbehaviour and link.connection.ended_by(error):
                self._door.on_offence(link, error.reason, error.message)
            _log.info("connection to peer %s ended: %s", host_and_port(*link.connection.remote), error)
            is_by_peer = isinstance(error, ConnectionClosed) and error.by_peer
            replaced = is_by_peer and error.reason == DisconnectReason.DUPLICATE_CONNECTION
            if replaced and (warning := self._clones.on_replaced(link.node_key, time.monotonic())):
                _log.warning("%s", warning)
        finally:
            writer.cancel()
            await asyncio.wait((writer,))

    def _on_writer_done(self, link: PeerLink, writer: asyncio.Task[None]) -> None:
        """Close the connection if its writer task crashed, so that the peer does not wait forever."""
        if not writer.cancelled() and (error := writer.exception()) is not None:
            _log.error(
                "internal error while sending to %s", host_and_port(*link.connection.remote), exc_info=error
            )
            self.end(link, DisconnectReason.DONE, "this node failed to send a message")

    def _forget(self, link: PeerLink) -> None:
        if self.links.pop(link.id, None) is not None:
            now = time.monotonic()
            self.perform(self.sync.on_disconnected(link.id, now))
            self.perform(self.relay.on_disconnected(link.id, now))
            self.perform(self.images.on_disconnected(link.id))

    async def close(self) -> None:
        """Close all peer connections with a shutdown notice, and reject new connections from now on."""
        self._stopping = True
        for link in list(self.links.values()):
            self.end(link, DisconnectReason.SHUTDOWN, "this node is stopping")
        while self._closing:
            await asyncio.wait(tuple(self._closing))

    def perform(self, actions: Iterable[Action]) -> None:
        """Carry out the actions that the protocol code asks for, such as sending a message or punishing a peer."""
        for action in actions:
            link = self.links.get(action.peer)
            match action:
                case Send() if link is not None:
                    self._send(link, action.message)
                case BlockReady() | StatementReceived():
                    self.work.backlog.add(action)
                case Punish() if link is not None:
                    self._door.on_offence(link, action.reason, action.detail)
                    self.end(link, DisconnectReason.MISBEHAVIOUR, f"{action.reason}: {action.detail}")
                case DropPeer() if link is not None:
                    self.end(link, action.reason, action.detail)

    def _send(self, link: PeerLink, message: Message) -> None:
        if not link.queue(message):
            self.end(link, DisconnectReason.SLOW_READER, "too many messages are waiting to be read")
        if link.waiting_bytes > SMALL_BYTES:
            self._keep_within_total()

    def _keep_within_total(self) -> None:
        """Disconnect slow readers until the data waiting to be sent to all peers fits the node's memory limit.

        The peer with the most unsent data goes first.
        """
        waiting = {link: link.waiting_bytes for link in self.links.values()}
        total = sum(waiting.values())
        while total > SEND_TOTAL_BYTES:
            link = max(waiting, key=lambda item: waiting[item])
            total -= waiting.pop(link)
            _log.info(
                "peer %s has the most unread data, and the total for all peers is over the limit",
                host_and_port(*link.connection.remote),
            )
            link.give_up()

    def end(self, link: PeerLink, reason: str, detail: str) -> None:
        """Close a connection in the background, which makes its `serve` call return."""
        link.end()
        detail = detail[:DETAIL_CHARACTERS_MAX]
        task = asyncio.create_task(link.connection.close(reason, detail), name=f"peer {link.id} close")
        self._closing.add(task)
        task.add_done_callback(self._on_closed)

    def _on_closed(self, task: asyncio.Task[None]) -> None:
        self._closing.discard(task)
        if not task.cancelled() and (error := task.exception()) is not None:
            _log.error("%s failed", task.get_name(), exc_info=error)


def _synchronizer(chain: ActiveChain, find: Callable[[bytes], Statement | None]) -> Synchronizer:
    limits = dataclasses.replace(DEFAULT_LIMITS, minimum_chainwork=chain.policy.minimum_chainwork)
    rules = HeaderRules(params=chain.params, versions=chain.versions, salt=secrets.token_bytes(SALT_BYTES))
    return Synchronizer(chain, find, limits, rules)
