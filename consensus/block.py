"""The byte layout of a block: a 160-byte header, the producer's signature over it (the *seal*), and a body.

The block hash covers only the header. Anyone can attach a bad seal or the wrong body to a valid header, so
such a failure must never mark the hash as invalid.

The nonce is the last field and lies, with the padding, entirely in the final SHA-256 block. A miner that
keeps the midstate of the first 128 bytes needs one compression per nonce.

Source: ``docs/protocol.md``, section "Blocks".
"""

import struct
from dataclasses import dataclass, field, replace

from facechain.consensus.base.encoding import as_array, as_bytes, as_list, pack, unpack
from facechain.consensus.base.errors import DecodeError
from facechain.consensus.base.hashing import sha256, tagged_hash
from facechain.consensus.base.signing import LedgerKey, Purpose, verify_signature

from .base import merkle
from .statement import MAX_STATEMENT_BYTES, Statement

HEADER_BYTES = 160
SEAL_BYTES = 64
SEALED_HEADER_BYTES = HEADER_BYTES + SEAL_BYTES
NONCE_OFFSET = 152
NO_SEAL = bytes(SEAL_BYTES)
"""Placeholder for the producer's signature of block 0, the only unsigned block."""

HEADER_VERSION = 1
BODY_TAG = "facechain/body/v1"
MAX_BODY_STATEMENTS = 2**20
"""Upper limit on statements when decoding a body. A network's own ``max_statements`` is lower."""

_LAYOUT = struct.Struct(">IQ32s32s32sQI32sQ")


def unpack_header(data: bytes) -> tuple[int, int, bytes, bytes, bytes, int, int, bytes, int]:
    """Return the fields of an encoded header as a tuple, which is faster than building a :class:`Header`.

    Raises:
        DecodeError: ``data`` is not 160 bytes long.
    """
    if len(data) != HEADER_BYTES:
        raise DecodeError("header", expected=f"{HEADER_BYTES} bytes", got=f"{len(data)} bytes")
    version, height, previous, body_root, state_root, time_ms, bits, producer, nonce = _LAYOUT.unpack(data)
    return version, height, previous, body_root, state_root, time_ms, bits, producer, nonce


@dataclass(frozen=True, slots=True, kw_only=True)
class Header:
    """A block header: the part of a block that is hashed. All integers are encoded big-endian."""

    version: int
    """Protocol version of the block (u32)."""
    height: int
    """Position of the block in the chain (u64). The PPSA-GAN paper calls it the index."""
    previous: bytes
    """Hash of the parent header. In block 0, this is the network id."""
    body_root: bytes
    """Hash that commits to the block's statements; see :meth:`Body.root`."""
    state_root: bytes
    """Merkle root of the chain state after this block."""
    time_ms: int
    """Unix time in milliseconds (u64)."""
    bits: int
    """Proof-of-work target in Bitcoin's compact form (u32)."""
    producer: bytes
    """Public key of the producer that mined and signs the block."""
    nonce: int
    """Proof-of-work nonce (u64)."""
    hash: bytes = field(init=False, compare=False)
    """The block hash: SHA-256 of the encoded header."""

    def __post_init__(self) -> None:
        object.__setattr__(self, "hash", sha256(self.encode()))

    def encode(self) -> bytes:
        """Return the 160-byte encoding of the header."""
        return _LAYOUT.pack(
            self.version,
            self.height,
            self.previous,
            self.body_root,
            self.state_root,
            self.time_ms,
            self.bits,
            self.producer,
            self.nonce,
        )

    @classmethod
    def decode(cls, data: bytes) -> Header:
        """Decode a header. Any 160 bytes decode successfully.

        Raises:
            DecodeError: ``data`` is not 160 bytes long.
        """
        version, height, previous, body_root, state_root, time_ms, bits, producer, nonce = unpack_header(data)
        return cls(
            version=version,
            height=height,
            previous=previous,
            body_root=body_root,
            state_root=state_root,
            time_ms=time_ms,
            bits=bits,
            producer=producer,
            nonce=nonce,
        )

    def with_nonce(self, nonce: int) -> Header:
        return replace(self, nonce=nonce)

    def midstate_prefix(self) -> bytes:
        """Return the 152 header bytes before the nonce, which stay fixed while a miner tries nonces."""
        return self.encode()[:NONCE_OFFSET]


@dataclass(frozen=True, slots=True)
class SealedHeader:
    """A header with its producer's signature (the *seal*). Headers are sent and stored in this 224-byte form."""

    header: Header
    seal: bytes

    @property
    def hash(self) -> bytes:
        """The block hash, which does not cover the producer's signature."""
        return self.header.hash

    @property
    def height(self) -> int:
        return self.header.height

    def encode(self) -> bytes:
        """Return the encoded header followed by the producer's signature."""
        return self.header.encode() + self.seal

    @classmethod
    def decode(cls, data: bytes) -> SealedHeader:
        """Decode a header followed by its producer's signature.

        Raises:
            DecodeError: ``data`` is not 224 bytes long.
        """
        if len(data) != SEALED_HEADER_BYTES:
            raise DecodeError(
                "sealed header", expected=f"{SEALED_HEADER_BYTES} bytes", got=f"{len(data)} bytes"
            )
        return cls(Header.decode(data[:HEADER_BYTES]), data[HEADER_BYTES:])

    def has_valid_seal(self, network_id: bytes) -> bool:
        """Return whether the producer named in the header signed it for this network."""
        return verify_signature(self.header.producer, self.seal, Purpose.SEAL, network_id, self.header.hash)


def seal_header(key: LedgerKey, network_id: bytes, header: Header) -> SealedHeader:
    """Sign a mined header. ``key`` must belong to the producer named in the header."""
    return SealedHeader(header, key.sign(Purpose.SEAL, network_id, header.hash))


@dataclass(frozen=True, slots=True)
class Body:
    """The statements of a block, in order."""

    statements: tuple[Statement, ...]

    def leaves(self) -> tuple[bytes, ...]:
        """Return the hash of each statement in the block, from which the block's Merkle tree is built.

        Each is the SHA-256 of the statement's header followed by its signature.
        """
        return tuple(statement.leaf for statement in self.statements)

    def byte_count(self) -> int:
        """Return the total size of the encoded statements."""
        return sum(statement.size_bytes for statement in self.statements)

    def root(self) -> bytes:
        """Return the hash of this body's statements, which the header stores as `body_root`."""
        return body_root(self.leaves(), self.byte_count())

    def encode(self) -> bytes:
        """Return the body as it is stored: a MessagePack array of encoded statements."""
        return pack([[statement.encode() for statement in self.statements]])

    @classmethod
    def decode(cls, data: bytes, *, max_bytes: int) -> Body:
        """Decode a stored body. Raises DecodeError if it is malformed or longer than ``max_bytes``."""
        (items,) = as_array(
            unpack(data, max_bytes=max_bytes, max_items=MAX_BODY_STATEMENTS, max_depth=2), "body", 1
        )
        return cls(
            tuple(
                Statement.decode(as_bytes(item, "statement", max_size=MAX_STATEMENT_BYTES))
                for item in as_list(items, "statements", max_items=MAX_BODY_STATEMENTS)
            )
        )


EMPTY_BODY = Body(())


def body_root(leaves: tuple[bytes, ...], byte_count: int) -> bytes:
    """Compute the hash by which a block header commits to the block's statements, like Bitcoin's Merkle root.

    It covers the number of statements, their total size `byte_count`, and the RFC 6962 Merkle root over their
    hashes, `leaves`.
    """
    tree = merkle.root([merkle.leaf_hash(leaf) for leaf in leaves])
    return tagged_hash(BODY_TAG, struct.pack(">QQ", len(leaves), byte_count), tree)


@dataclass(frozen=True, slots=True)
class Block:
    """A signed header together with its body."""

    sealed: SealedHeader
    body: Body

    @property
    def header(self) -> Header:
        return self.sealed.header

    @property
    def hash(self) -> bytes:
        return self.sealed.header.hash
