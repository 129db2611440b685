"""The messages that peers exchange, and `MESSAGES`, the table of each type's number, limits and replies.

:mod:`.codec` encodes them, and :mod:`.handshake` and :mod:`.session_rules` enforce their order. Headers and
statements are opaque bytes here, which higher layers decode and validate. A *leaf* is the hash that
identifies a signed statement, and is also its leaf in the Merkle tree of a block's body.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from enum import IntEnum, IntFlag, StrEnum
from types import MappingProxyType
from typing import Annotated, Final

from facechain.consensus.base.errors import DecodeError

from . import limits
from .fields import (
    U16,
    U32,
    U64,
    Blobs,
    Choice,
    Fixed,
    Flag,
    Hash,
    Octets,
    Packed,
    RowsField,
    Text,
    array_bytes,
)


class HandshakeRole(IntEnum):
    """A node's side of a connection: the initiator dialled, and the responder accepted."""

    INITIATOR = 0
    RESPONDER = 1


class Service(IntFlag):
    """Flags for the services that a node offers its peers. Unknown bits are kept and ignored."""

    NONE = 0
    BODIES = 1
    """The node offers full blocks for download, except old ones that it has pruned.

    Its `Status` message says from which height on it has them.
    """
    RELAY = 2
    """The node relays statements and blocks to its peers."""


class Missing(IntEnum):
    """The kind of object that a `NotFound` message reports as missing."""

    BODY = 0
    STATEMENT = 1
    LEAVES = 2
    """What is missing is the list of hashes of a block's statements, which `GetLeaves` asked for."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Hello:
    """The first handshake message of each side. Its layout never changes, so that versions can be negotiated."""

    version_min: U16
    version_max: U16
    network_id: Hash
    node_key: Annotated[bytes, Fixed(limits.NODE_KEY_BYTES)]
    nonce: Annotated[bytes, Fixed(limits.NONCE_BYTES)]
    role: Annotated[HandshakeRole, Choice(HandshakeRole)]
    listen_port: U16
    """The port on which the sender accepts peers, or 0 if it accepts none."""
    services: U64
    user_agent: Annotated[str, Text(limits.MAX_USER_AGENT_BYTES)]


@dataclass(frozen=True, slots=True, kw_only=True)
class Proof:
    """The second handshake message, with which the sender proves its identity.

    It has the hash of the TLS certificate that the sender saw, and the sender's signature over that hash and
    both nodes' first messages.
    """

    certificate_hash: Hash
    signature: Annotated[bytes, Fixed(limits.SIGNATURE_BYTES)]


@dataclass(frozen=True, slots=True, kw_only=True)
class Disconnect:
    """The last message before closing: a reason code (normally a `errors.DisconnectReason`) and a line of text."""

    reason: Annotated[str, Text(limits.MAX_REASON_BYTES)]
    detail: Annotated[str, Text(limits.MAX_DETAIL_BYTES)] = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class Ping:
    """A liveness check, which the peer must answer with a Pong."""

    nonce: U64


@dataclass(frozen=True, slots=True, kw_only=True)
class Pong:
    """Answer to the Ping with this nonce."""

    nonce: U64


@dataclass(frozen=True, slots=True, kw_only=True)
class Status:
    """A message that describes the sender's best chain. It is sent after the handshake and after significant changes."""

    tip_hash: Hash
    height: U64
    chainwork: Annotated[bytes, Fixed(limits.CHAINWORK_BYTES)]
    """Cumulative work of the sender's best chain, as a big-endian 256-bit number."""
    pruned_below: U64
    """Height below which the sender serves no block bodies, or 0 if it serves all."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SendAnnouncements:
    """Tells a peer how to announce new blocks to this node, like Bitcoin's `sendcmpct`.

    If `high_bandwidth` is True, the peer announces each block at once and includes the hashes of its
    statements. Otherwise it leaves those hashes out.
    """

    high_bandwidth: Annotated[bool, Flag()]


@dataclass(frozen=True, slots=True, kw_only=True)
class Clock:
    """The sender's current time, sent as its first message after the handshake."""

    time_ms: U64


@dataclass(frozen=True, slots=True, kw_only=True)
class GetHeaders:
    """Ask for the headers after the first hash of `locator` that is on the receiver's best chain.

    `locator` goes from the tip backwards in growing steps; `stop_hash` is the last header wanted, or zeros.
    """

    locator: Annotated[tuple[bytes, ...], Packed(limits.HASH_BYTES, limits.MAX_LOCATOR_HASHES)]
    stop_hash: Hash


@dataclass(frozen=True, slots=True, kw_only=True)
class Headers:
    """The reply to GetHeaders: signed block headers (224 bytes each) in ascending order.

    A reply with fewer than the maximum number of headers means that the sender has no more.
    """

    sealed_headers: Annotated[tuple[bytes, ...], Packed(limits.SEALED_HEADER_BYTES, limits.MAX_HEADERS)]


@dataclass(frozen=True, slots=True, kw_only=True)
class GetBody:
    """Ask for the statements of a block from index `start` on. The reply is one BodyChunk or one NotFound.

    `with_leaves` also asks for the hashes of all the block's statements. They are needed once per block,
    unless its announcement included them.
    """

    block_hash: Hash
    start: U32
    with_leaves: Annotated[bool, Flag()]


@dataclass(frozen=True, slots=True, kw_only=True)
class BodyChunk:
    """Part of a block that a peer is downloading: consecutive statements, starting with number `start`.

    If the peer asked for them, `leaves` has the hashes of all statements in the block. The peer checks these
    hashes and `byte_count`, the statements' total size, against the block's header. It can then check each
    statement as soon as it arrives.

    A chunk has at least one statement, unless the hashes leave no space for one.
    """

    block_hash: Hash
    leaves: Annotated[tuple[bytes, ...], Packed(limits.HASH_BYTES, limits.MAX_BODY_LEAVES)]
    byte_count: U64
    start: U32
    statements: Annotated[tuple[bytes, ...], Blobs(limits.MAX_STATEMENT_BYTES, limits.MAX_BODY_LEAVES)]

    def __post_init__(self) -> None:
        if self.leaves and self.start + len(self.statements) > len(self.leaves):
            raise DecodeError(
                "BodyChunk.statements",
                expected=f"an end of at most {len(self.leaves)}",
                got=self.start + len(self.statements),
            )


@dataclass(frozen=True, slots=True, kw_only=True)
class AnnounceBlock:
    """Announces a new block with the hashes of its statements, so that a peer can rebuild it from its mempool.

    The hashes, `leaves`, are left out if the peer did not ask for them in `SendAnnouncements`, or if they do
    not fit. The peer must then request the hashes or the whole block. An empty block has no hashes either,
    and is recognised by a `byte_count` of 0.
    """

    sealed_header: Annotated[bytes, Fixed(limits.SEALED_HEADER_BYTES)]
    byte_count: U64
    leaves: Annotated[tuple[bytes, ...], Packed(limits.HASH_BYTES, limits.MAX_BODY_LEAVES)]


@dataclass(frozen=True, slots=True, kw_only=True)
class GetLeaves:
    """Ask for the hashes of a block's statements, without the statements. The reply is Leaves or NotFound.

    This is used when a block was announced by its header alone and its statements are probably in the
    mempool.
    """

    block_hash: Hash


@dataclass(frozen=True, slots=True, kw_only=True)
class Leaves:
    """The reply to GetLeaves: the hashes of all statements in a block.

    Together with `byte_count`, the total size of the statements, they can be checked against the body root in
    the block's header.
    """

    block_hash: Hash
    byte_count: U64
    leaves: Annotated[tuple[bytes, ...], Packed(limits.HASH_BYTES, limits.MAX_BODY_LEAVES)]


@dataclass(frozen=True, slots=True, kw_only=True)
class Inventory:
    """Announces the hashes of statements that the sender has and can provide."""

    leaves: Annotated[tuple[bytes, ...], Packed(limits.HASH_BYTES, limits.MAX_INVENTORY)]


@dataclass(frozen=True, slots=True, kw_only=True)
class GetStatements:
    """Ask for statements by hash. The reply is a `Statements` message with as many as fit, or a `NotFound` message."""

    leaves: Annotated[tuple[bytes, ...], Packed(limits.HASH_BYTES, limits.MAX_INVENTORY)]


@dataclass(frozen=True, slots=True, kw_only=True)
class Statements:
    """The reply to GetStatements: the encoded statements that were found, in request order, as many as fit."""

    statements: Annotated[tuple[bytes, ...], Blobs(limits.MAX_STATEMENT_BYTES, limits.MAX_INVENTORY)]


@dataclass(frozen=True, slots=True, kw_only=True)
class NotFound:
    """The reply when the sender has none of the requested data, such as a block body or statements."""

    missing: Annotated[Missing, Choice(Missing)]
    hashes: Annotated[tuple[bytes, ...], Packed(limits.HASH_BYTES, limits.MAX_INVENTORY)]


@dataclass(frozen=True, slots=True, kw_only=True)
class GetAddresses:
    """Ask for the addresses of nodes that accept connections."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Address:
    """Where a node can be reached (an address or a name), and when it was last seen."""

    host: Annotated[str, Text(limits.MAX_HOST_BYTES)]
    port: U16
    last_seen_ms: U64


@dataclass(frozen=True, slots=True, kw_only=True)
class Addresses:
    """The reply to GetAddresses: addresses of nodes that accept connections."""

    addresses: Annotated[tuple[Address, ...], RowsField(Address, limits.MAX_ADDRESSES)]


@dataclass(frozen=True, slots=True, kw_only=True)
class ShareAddresses:
    """Unsolicited addresses: the sender's own, or ones that it recently learned."""

    addresses: Annotated[tuple[Address, ...], RowsField(Address, limits.MAX_SHARED_ADDRESSES)]


@dataclass(frozen=True, slots=True, kw_only=True)
class GetHeldFiles:
    """Ask a peer which of the image files registered in a block it can provide.

    Only the images of public batches count. They are numbered from 0 across the whole block, in the order in
    which it lists them. The answer begins with image number `start`.
    """

    block_hash: Hash
    start: U32


@dataclass(frozen=True, slots=True, kw_only=True)
class HeldFiles:
    """Tells a peer which of a block's image files the sender can provide, in reply to GetHeldFiles.

    `held` is a bitmap with one bit per image, highest bit first, beginning with image number `start`. A set
    bit means that the sender has the file. Bits beyond the end of the bitmap count as 0.
    """

    block_hash: Hash
    start: U32
    held: Annotated[bytes, Octets(limits.MAX_FILES_LISTED // 8)]


@dataclass(frozen=True, slots=True, kw_only=True)
class GetFiles:
    """Ask a peer for image files by their SHA-256. The reply is one Files message.

    `start` is the number of bytes to skip in the first file, for continuing the download of a large one.
    """

    files: Annotated[tuple[bytes, ...], Packed(limits.HASH_BYTES, limits.MAX_FILES_ASKED)]
    start: U32


@dataclass(frozen=True, slots=True, kw_only=True)
class Files:
    """The reply to GetFiles: as many of the requested image files as the sender has and can fit, in order.

    `files` lists their hashes, and may be empty. Normally `size` is 0, and `data` contains the whole files,
    each prefixed with its length.

    A file that is too large for one message is sent alone, over several replies. `data` is then one piece of
    it, and `size` is the size of the whole file.
    """

    files: Annotated[tuple[bytes, ...], Packed(limits.HASH_BYTES, limits.MAX_FILES_ASKED)]
    size: U32
    data: Annotated[bytes, Octets(limits.MAX_FILE_CHUNK_BYTES)]


IMAGES: Final = bytes(limits.HASH_BYTES)
"""The value of `GetSetFiles.batch` that asks for images, which belong to no single batch."""
SIZE_BYTES: Final = 4


@dataclass(frozen=True, slots=True, kw_only=True)
class GetSetFiles:
    """Ask for files of a published set by their SHA-256. The reply is one SetFiles.

    `batch` is the id of the first part of the batch that has attached the files, or `IMAGES`. `start` is the number of
    bytes to skip in the first file. Several requests may be open, and they are answered in order.
    """

    batch: Hash
    files: Annotated[tuple[bytes, ...], Packed(limits.HASH_BYTES, limits.MAX_FILES_ASKED)]
    start: U32


@dataclass(frozen=True, slots=True, kw_only=True)
class SetFiles:
    """The reply to GetSetFiles. It covers the requested files in order, as many as fit in one message.

    `sizes` has the full size of each file as a big-endian u32, or 0 if the sender does not serve that file.
    `data` has the files' contents. Only the first file may be incomplete. If `sizes` is empty, the requesting
    node should ask again later.
    """

    sizes: Annotated[tuple[bytes, ...], Packed(SIZE_BYTES, limits.MAX_FILES_ASKED)]
    data: Annotated[bytes, Octets(limits.MAX_FILE_CHUNK_BYTES)]


Message = (
    Hello
    | Proof
    | Disconnect
    | Ping
    | Pong
    | Status
    | SendAnnouncements
    | Clock
    | GetHeaders
    | Headers
    | GetBody
    | BodyChunk
    | AnnounceBlock
    | GetLeaves
    | Leaves
    | Inventory
    | GetStatements
    | Statements
    | NotFound
    | GetAddresses
    | Addresses
    | ShareAddresses
    | GetHeldFiles
    | HeldFiles
    | GetFiles
    | Files
    | GetSetFiles
    | SetFiles
)


class Phase(StrEnum):
    """The phase of a connection in which a message type is allowed: the handshake, afterwards, or both."""

    HANDSHAKE = "handshake"
    SESSION = "session"
    BOTH = "both"


@dataclass(frozen=True, slots=True, kw_only=True)
class MessageSpec:
    """The definition of one message type: the number that identifies it on the wire, its limits and its replies."""

    number: int
    message: type[Message]
    max_bytes: int
    """Maximum size in bytes of an encoded message of this type, including the byte that gives its type."""
    per_minute: int
    """Maximum number of messages of this type that a peer may send per minute. It may send them all at once."""
    replies: tuple[type[Message], ...]
    """The message types that can answer this one. Each request gets exactly one reply."""
    phase: Phase

    @property
    def name(self) -> str:
        """Name of the message type."""
        return self.message.__name__


def _row(
    number: int,
    message: type[Message],
    per_minute: int,
    replies: tuple[type[Message], ...] = (),
    phase: Phase = Phase.SESSION,
) -> MessageSpec:
    return MessageSpec(
        number=number,
        message=message,
        max_bytes=min(1 + array_bytes(message), limits.MAX_FRAME_BYTES),
        per_minute=per_minute,
        replies=replies,
        phase=phase,
    )


MESSAGES: Final[tuple[MessageSpec, ...]] = (
    _row(0x01, Hello, 1, (), Phase.HANDSHAKE),
    _row(0x02, Proof, 1, (), Phase.HANDSHAKE),
    _row(0x03, Disconnect, 1, (), Phase.BOTH),
    _row(0x10, Ping, 60, (Pong,)),
    _row(0x11, Pong, 60),
    _row(0x12, Status, 6000),
    _row(0x13, SendAnnouncements, 60),
    _row(0x14, Clock, 2),
    _row(0x20, GetHeaders, 1200, (Headers,)),
    _row(0x21, Headers, 1200),
    _row(0x22, GetBody, 24_000, (BodyChunk, NotFound)),
    _row(0x23, BodyChunk, 24_000),
    _row(0x24, AnnounceBlock, 12_000),
    _row(0x25, GetLeaves, 12_000, (Leaves, NotFound)),
    _row(0x26, Leaves, 12_000),
    _row(0x30, Inventory, 12_000),
    _row(0x31, GetStatements, 24_000, (Statements, NotFound)),
    _row(0x32, Statements, 24_000),
    _row(0x33, NotFound, 60_000),
    _row(0x40, GetAddresses, 12, (Addresses,)),
    _row(0x41, Addresses, 12),
    _row(0x42, ShareAddresses, 60),
    _row(0x50, GetHeldFiles, 6000, (HeldFiles,)),
    _row(0x51, HeldFiles, 6000),
    _row(0x52, GetFiles, 6000, (Files,)),
    _row(0x53, Files, 6000),
    _row(0x54, GetSetFiles, 60_000, (SetFiles,)),
    _row(0x55, SetFiles, 60_000),
)
"""The specification of every message type."""

BY_NUMBER: Final[Mapping[int, MessageSpec]] = MappingProxyType({row.number: row for row in MESSAGES})
BY_TYPE: Final[Mapping[type[Message], MessageSpec]] = MappingProxyType({row.message: row for row in MESSAGES})
REPLIES: Final[frozenset[type[Message]]] = frozenset(reply for row in MESSAGES for reply in row.replies)
"""Message types that are valid only as the reply to a request."""
