"""Represents one open peer connection and its bounded send queue.

Messages are sent in order, except that images and other files are sent only when nothing else is queued.
"""

import asyncio
import logging
from collections import deque
from dataclasses import dataclass, field

from facechain.node.peers.rules.address_entry import Endpoint
from facechain.node.peers.rules.address_relay import AddressAllowance
from facechain.node.peers.rules.outbound import DialKind
from facechain.node.sync.actions import PeerId
from facechain.node.wire.address_groups import host_and_port
from facechain.node.wire.connection import PeerConnection
from facechain.node.wire.errors import WireError
from facechain.node.wire.messages import (
    AnnounceBlock,
    BodyChunk,
    Files,
    GetFiles,
    GetSetFiles,
    GetStatements,
    Headers,
    Inventory,
    Leaves,
    Message,
    NotFound,
    Service,
    SetFiles,
    Statements,
)

OUTBOX_MESSAGES_MAX = 4_096
"""Maximum number of messages queued for one peer.

A peer that lets more pile up is disconnected as too slow.
"""

OUTBOX_PAUSE_MESSAGES = 64
"""Number of messages queued for a peer above which the node stops reading that peer's requests."""

OUTBOX_PAUSE_BYTES = 4 * 2**20
"""Payload bytes queued for a peer above which the node stops reading that peer's requests."""

OUTBOX_BUSY_MESSAGES = 16
"""While at least this many messages are queued for a peer, the node does not announce new statements to it.

The postponed announcements are later sent in larger batches.
"""

DIRECT_BYTES_MAX = 64 * 2**10
"""Maximum payload size of a message that is sent at once, without being queued, when no other message waits."""

INBOUND = "inbound"
"""The label for a connection that the peer opened, as opposed to one that this node dialed."""

_log = logging.getLogger(__name__)


def payload_bytes(message: Message) -> int:
    """Return the approximate size of a message, counting only its variable-length payload."""
    match message:
        case BodyChunk():
            return sum(map(len, message.statements)) + sum(map(len, message.leaves))
        case Statements():
            return sum(map(len, message.statements))
        case AnnounceBlock() | Leaves() | Inventory() | GetStatements():
            return sum(map(len, message.leaves))
        case Headers():
            return sum(map(len, message.sealed_headers))
        case NotFound():
            return sum(map(len, message.hashes))
        case GetFiles() | GetSetFiles():
            return sum(map(len, message.files))
        case Files() | SetFiles():
            return len(message.data)
    return 0


@dataclass(slots=True, eq=False)
class PeerLink:
    """An open connection to a peer, with its send queue. `write` runs as a task for the link's lifetime."""

    id: PeerId
    connection: PeerConnection
    since: float
    dialed: Endpoint | None
    """The address that this node connected to; None for an inbound connection."""
    kind: DialKind = DialKind.OUTBOUND
    """Why this node dialed the peer. Meaningless for an inbound connection."""
    claimed_height: int = 0
    last_block: float = 0.0
    """Monotonic time at which the peer last delivered a block that was connected, or 0 if never."""
    last_statement: float = 0.0
    """Monotonic time at which the peer last delivered a statement that the mempool accepted, or 0 if never."""
    probe: asyncio.Task[None] | None = None
    """The task that checks whether this connection is still alive, if one was started."""
    has_addresses: bool = False
    """Whether this node has already sent the peer a list of node addresses. It does so only once per connection."""
    allowance: AddressAllowance = field(init=False)
    _outbox: deque[Message] = field(default_factory=deque)
    _outbox_bytes: int = 0
    _has_work: asyncio.Event = field(default_factory=asyncio.Event)
    _has_room: asyncio.Event = field(default_factory=asyncio.Event)
    _ended: bool = False
    _is_idle: bool = False
    """Whether the send queue is empty, and the task that sends to this peer is waiting for new messages."""
    _images: deque[Message] = field(default_factory=deque)
    """Low-priority queue of image files, sent only after all other messages have been flushed."""

    def __post_init__(self) -> None:
        self.allowance = AddressAllowance(self.since)

    @property
    def is_ended(self) -> bool:
        """Whether the connection is being closed."""
        return self._ended

    @property
    def blocks_only(self) -> bool:
        """Whether this connection relays only blocks, and no statements or addresses. Either end can request that."""
        if self.dialed is not None:
            return self.kind.is_block_relay
        return Service.RELAY not in self.connection.peer.services

    @property
    def kind_name(self) -> str:
        """The kind of connection as text: `inbound`, or the `DialKind` of an outbound one."""
        return INBOUND if self.dialed is None else str(self.kind)

    @property
    def node_key(self) -> bytes:
        """The peer's public key, authenticated in the handshake."""
        return self.connection.peer.node_key

    @property
    def endpoint(self) -> Endpoint:
        """The peer's listening address: the one that was dialed, or the one that an inbound peer claims."""
        return self.dialed or (self.connection.remote[0], self.connection.peer.listen_port)

    @property
    def is_busy(self) -> bool:
        """Whether so many messages are queued that the node should wait before telling this peer about new statements."""
        return len(self._outbox) >= OUTBOX_BUSY_MESSAGES

    @property
    def is_full(self) -> bool:
        """Whether the send queue is so long that the node should stop reading this peer's requests."""
        return len(self._outbox) > OUTBOX_PAUSE_MESSAGES or self._outbox_bytes > OUTBOX_PAUSE_BYTES

    @property
    def waiting_bytes(self) -> int:
        """Number of bytes queued for this peer, including those buffered by the connection."""
        return self._outbox_bytes + self.connection.queued_bytes

    def queue(self, message: Message) -> bool:
        """Queue a message for sending, or return False if the queue is full. A closed link discards the message."""
        if self._ended:
            return True
        weight = payload_bytes(message)
        if (
            self._is_idle
            and not self._outbox
            and not self._images
            and weight <= DIRECT_BYTES_MAX
            and self.connection.offer(message)
        ):
            return True
        if len(self._outbox) + len(self._images) >= OUTBOX_MESSAGES_MAX:
            return False
        (self._images if isinstance(message, Files | SetFiles) else self._outbox).append(message)
        self._outbox_bytes += weight
        self._has_work.set()
        return True

    def end(self) -> None:
        """Mark this peer connection as closed, discard its send queue, and wake the tasks waiting for queue space."""
        self._ended = True
        self._outbox.clear()
        self._images.clear()
        self._outbox_bytes = 0
        self._has_room.set()
        if self.probe is not None:
            self.probe.cancel()

    def give_up(self) -> None:
        """Discard the send queue and abort the connection immediately."""
        self.end()
        self.connection.give_up()

    async def room(self) -> None:
        """Wait until the send queue is no longer full or the link is closed."""
        while self.is_full and not self._ended:
            self._has_room.clear()
            await self._has_room.wait()

    async def write(self) -> None:
        """Send queued messages until the connection breaks, then mark the link as closed."""
        try:
            while True:
                while message := await self._next():
                    self._outbox_bytes -= payload_bytes(message)
                    self._has_room.set()
                    await self.connection.send(message)
                self._has_work.clear()
                self._is_idle = True
                await self._has_work.wait()
                self._is_idle = False
        except WireError as error:
            _log.debug("stopped sending to %s: %s", host_and_port(*self.connection.remote), error)
        finally:
            self.end()

    async def _next(self) -> Message | None:
        """Dequeue the next message to send, or return None if the queues are empty."""
        if not self._outbox and self._images:
            await self.connection.drained()
        waiting = self._outbox or self._images
        return waiting.popleft() if waiting else None
