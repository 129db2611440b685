"""Statements: the signed messages that blocks contain, which other ledgers call transactions.

A statement consists of a *header*, a signature over the header, and a payload. The header commits to the
payload by hash, so a proof needs only the header. A statement has two hashes, like Bitcoin's txid and wtxid.
``id`` = H(header) is used for references and deduplication. ``leaf`` = H(header || signature) is used for
inventory messages and the body's Merkle tree. The same header with another valid signature has the same id
but another leaf.

Source: ``docs/protocol.md``, section "Statements".
"""

from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from facechain.consensus.base.encoding import (
    U16,
    U32,
    U64,
    Value,
    as_array,
    as_bool,
    as_bytes,
    as_uint,
    pack,
    packed_bytes_size,
    unpack,
)
from facechain.consensus.base.errors import DecodeError
from facechain.consensus.base.hashing import sha256, tagged_hash
from facechain.consensus.base.short_repr import short_repr
from facechain.consensus.base.signing import LedgerKey, Purpose, verify_signature

from .enums_and_permissions import Kind
from .payloads import MAX_PAYLOAD_BYTES, AnyPayload, decode_payload

if TYPE_CHECKING:
    from collections.abc import Iterable

HASH_BYTES = 32
SIGNATURE_BYTES = 64
MAX_HEADER_BYTES = 1_024
"""Upper limit on an encoded statement header. The largest, that of a batch, takes at most 420 bytes."""

MAX_STATEMENT_BYTES = MAX_PAYLOAD_BYTES + MAX_HEADER_BYTES + SIGNATURE_BYTES + 16
NEVER_EXPIRES = 2**64 - 1
ABSENT = bytes(HASH_BYTES)
"""Thirty-two zero bytes, written in a header field for a hash or an id to mean "none"."""

SEED_TAG = "facechain/seed/v1"
GROUP_TAG = "facechain/batch-group/v1"


def seed_commitment(seed: bytes) -> bytes:
    """Return a hash that commits to the 32-byte random seed of a batch's images, without revealing the seed."""
    return tagged_hash(SEED_TAG, seed)


def group_id(records_roots: Iterable[bytes]) -> bytes:
    """Return the id that ties together the parts of a batch of images that is too large for one statement.

    `records_roots` has the Merkle root over each part's image records, in order. The id is a hash of these.
    """
    return tagged_hash(GROUP_TAG, *records_roots)


@dataclass(frozen=True, slots=True, kw_only=True)
class BatchHeader:
    """The fields that describe a batch in the signed header of an ``image-batch`` statement."""

    record_count: int
    """Number of images in the batch (u32), at least 1."""
    records_root: bytes
    """Merkle root (RFC 6962) over the batch's image records, which have 70 bytes each."""
    perceptual_root: bytes
    """Merkle root (RFC 6962) over the perceptual hashes of the batch's images, or zeros if it has none."""
    width: int
    """Width in pixels (u16) of every image in the batch."""
    height: int
    """Height in pixels (u16) of every image in the batch."""
    public: bool
    """Whether the batch is public. Only a public batch may reveal its seed and its images' perceptual hashes."""
    model: bytes
    """Id of the statement that records the training of the images' model, or zeros if it is not stated."""
    clustering: bytes
    """Id of the statement that records how the images were grouped by similarity, or zeros if they were not."""
    filter: bytes
    """Id of the statement that records how the images were filtered before release, or zeros if they were not."""
    seed_commitment: bytes
    """Hash of the random seed from which the batch's images were generated, or zeros if there is no seed.

    See :func:`seed_commitment`.
    """
    micro_batch: int
    """Number of images generated per forward pass (u32); 0 when not stated."""
    manifest_hash: bytes
    """SHA-256 of the batch's manifest, which lists its files' names, sizes and media types. Zeros if it has none."""
    group: bytes
    """Id shared by all parts of a batch that was split over several statements; see :func:`group_id`."""
    part_index: int
    """Which part of its batch this statement is, counted from 0 (u32).

    A batch with too many images for one statement is split into several parts.
    """
    part_count: int
    """Number of statements (u32) over which the batch is split, or 1 if it is not split."""

    def values(self) -> list[object]:
        """Return the fields as a list, in the order in which the statement header encodes them."""
        return [
            self.record_count,
            self.records_root,
            self.perceptual_root,
            self.width,
            self.height,
            self.public,
            self.model,
            self.clustering,
            self.filter,
            self.seed_commitment,
            self.micro_batch,
            self.manifest_hash,
            self.group,
            self.part_index,
            self.part_count,
        ]

    @classmethod
    def of(cls, value: Value) -> BatchHeader:
        """Build a batch header from its decoded MessagePack array. Raises DecodeError if it is malformed."""
        fields = as_array(value, "batch header", 15)
        batch = cls(
            record_count=as_uint(fields[0], "record count", U32),
            records_root=as_bytes(fields[1], "records root", size=HASH_BYTES),
            perceptual_root=as_bytes(fields[2], "perceptual root", size=HASH_BYTES),
            width=as_uint(fields[3], "width", U16),
            height=as_uint(fields[4], "height", U16),
            public=as_bool(fields[5], "public"),
            model=as_bytes(fields[6], "model", size=HASH_BYTES),
            clustering=as_bytes(fields[7], "clustering", size=HASH_BYTES),
            filter=as_bytes(fields[8], "filter", size=HASH_BYTES),
            seed_commitment=as_bytes(fields[9], "seed commitment", size=HASH_BYTES),
            micro_batch=as_uint(fields[10], "micro-batch", U32),
            manifest_hash=as_bytes(fields[11], "manifest hash", size=HASH_BYTES),
            group=as_bytes(fields[12], "batch group", size=HASH_BYTES),
            part_index=as_uint(fields[13], "part index", U32),
            part_count=as_uint(fields[14], "part count", U32),
        )
        if not batch.part_index < batch.part_count:
            raise DecodeError(
                "part index", expected=f"below the part count {batch.part_count}", got=str(batch.part_index)
            )
        return batch


@dataclass(frozen=True, slots=True, kw_only=True)
class StatementHeader:
    """The signed part of a statement (this chain's transaction): its kind, author and the hash of its payload."""

    kind: Kind
    author: bytes
    """The author's Ed25519 public key (32 bytes)."""
    sequence: int
    """Sequence number (u64). Each author numbers its statements 0, 1, 2, ... without gaps."""
    claimed_time_ms: int
    """Unix time in milliseconds (u64) according to the author. No rule checks it."""
    valid_until_height: int
    """Height (u64) of the last block that may include the statement."""
    payload_hash: bytes
    """SHA-256 of the payload's bytes."""
    batch: BatchHeader | None = None
    """The number, dimensions and other properties of the images that the statement registers.

    None if the statement is not of the kind ``image-batch``.
    """

    def encode(self) -> bytes:
        """Return the canonical bytes that are hashed and signed."""
        return pack(
            [
                self.kind,
                self.author,
                self.sequence,
                self.claimed_time_ms,
                self.valid_until_height,
                self.payload_hash,
                None if self.batch is None else self.batch.values(),
            ]
        )

    @classmethod
    def decode(cls, data: bytes) -> StatementHeader:
        """Decode a statement header from its canonical encoding.

        Raises:
            DecodeError: it is malformed, its kind is unknown, or its batch fields do not match its kind.
        """
        fields = as_array(unpack(data, max_bytes=MAX_HEADER_BYTES), "statement header", 7)
        number = as_uint(fields[0], "kind", 8)
        if number not in Kind.__members__.values():
            raise DecodeError("kind", expected=f"1 to {max(Kind)}", got=str(number))
        kind = Kind(number)
        if (kind is Kind.IMAGE_BATCH) != (fields[6] is not None):
            raise DecodeError(
                "batch header", expected="one with an image-batch, none otherwise", got=kind.label
            )
        return cls(
            kind=kind,
            author=as_bytes(fields[1], "author", size=HASH_BYTES),
            sequence=as_uint(fields[2], "sequence", U64),
            claimed_time_ms=as_uint(fields[3], "claimed time", U64),
            valid_until_height=as_uint(fields[4], "valid until height", U64),
            payload_hash=as_bytes(fields[5], "payload hash", size=HASH_BYTES),
            batch=None if fields[6] is None else BatchHeader.of(fields[6]),
        )


@short_repr("kind", "id", "author", "sequence", "payload")
@dataclass(frozen=True, slots=True)
class Statement:
    """A signed statement with its payload still encoded. It is immutable, so its hashes are computed once."""

    header_bytes: bytes
    signature: bytes
    payload: bytes
    header: StatementHeader = field(init=False, compare=False, repr=False)
    id: bytes = field(init=False, compare=False)
    leaf: bytes = field(init=False, compare=False, repr=False)
    size_bytes: int = field(init=False, compare=False, repr=False)
    """Size of the encoded statement."""

    def __post_init__(self) -> None:
        """Decode the statement's header, and compute its hashes and size. Raises DecodeError if it is malformed."""
        as_bytes(self.signature, "signature", size=SIGNATURE_BYTES)
        object.__setattr__(self, "header", StatementHeader.decode(self.header_bytes))
        object.__setattr__(self, "id", sha256(self.header_bytes))
        object.__setattr__(self, "leaf", sha256(self.header_bytes + self.signature))
        parts = (self.header_bytes, self.signature, self.payload)
        object.__setattr__(self, "size_bytes", 1 + sum([packed_bytes_size(len(part)) for part in parts]))

    @property
    def kind(self) -> Kind:
        return self.header.kind

    @property
    def author(self) -> bytes:
        """The author's public key (32 bytes)."""
        return self.header.author

    @property
    def sequence(self) -> int:
        return self.header.sequence

    def encode(self) -> bytes:
        """Return the wire encoding: an array of three byte strings for the header, signature and payload."""
        return pack([self.header_bytes, self.signature, self.payload])

    @classmethod
    def decode(cls, data: bytes, *, max_bytes: int = MAX_STATEMENT_BYTES) -> Statement:
        """Decode a statement, leaving its payload encoded.

        Raises:
            DecodeError: the statement is malformed or longer than ``max_bytes``.
        """
        header, signature, payload = as_array(unpack(data, max_bytes=max_bytes), "statement", 3)
        return cls(
            as_bytes(header, "statement header", max_size=MAX_HEADER_BYTES),
            as_bytes(signature, "signature", size=SIGNATURE_BYTES),
            as_bytes(payload, "payload", max_size=MAX_PAYLOAD_BYTES),
        )

    def decode_payload(self) -> AnyPayload:
        """Return the typed payload. Raise DecodeError if it is malformed."""
        return decode_payload(self.header.kind, self.payload)

    def has_valid_signature(self, network_id: bytes) -> bool:
        """Return whether the author signed this statement for this network."""
        return verify_signature(self.header.author, self.signature, Purpose.STATEMENT, network_id, self.id)


def sign_statement(
    key: LedgerKey,
    network_id: bytes,
    *,
    payload: AnyPayload,
    kind: Kind,
    sequence: int,
    claimed_time_ms: int,
    valid_until_height: int = NEVER_EXPIRES,
    batch: BatchHeader | None = None,
) -> Statement:
    """Build a statement of ``kind`` with this payload and sign it with ``key``."""
    encoded = payload.encode()
    header = StatementHeader(
        kind=kind,
        author=key.public,
        sequence=sequence,
        claimed_time_ms=claimed_time_ms,
        valid_until_height=valid_until_height,
        payload_hash=sha256(encoded),
        batch=batch,
    ).encode()
    signature = key.sign(Purpose.STATEMENT, network_id, sha256(header))
    return Statement(header, signature, encoded)
