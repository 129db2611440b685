"""Defines the stored form of a pruned block body: its statements without the payloads of image batches.

The remainder still hashes to the header's body root, so it stays provable who signed what, and when. All
other statements, such as withdrawals, are kept whole, so audits still see them. `RowSum` is a checksum over
the index rows that can no longer be rebuilt from the body.
"""

import hashlib
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Final

from facechain.consensus.base.encoding import as_array, as_bytes, as_list, as_uint, pack, unpack
from facechain.consensus.base.errors import DecodeError
from facechain.consensus.base.hashing import sha256
from facechain.consensus.block import Body, body_root
from facechain.consensus.enums_and_permissions import Kind
from facechain.consensus.statement import Statement, StatementHeader

PRUNED_ROWS_KEY: Final = b"pruned-rows"
"""The key under which the store keeps a checksum (`RowSum`) of the index entries for pruned images.

Those entries cannot be rebuilt from the blocks, so the checksum is used to detect damage to them.
"""

_SUM_BYTES: Final = 32
_COUNT_BYTES: Final = 8
_FIELDS: Final = 4


IndexRow = tuple[str, bytes, bytes]
"""One entry of the store's look-up indexes, as (table name, key, value)."""


@dataclass(frozen=True, slots=True)
class StatementStub:
    """What remains of a signed statement after its block was pruned to save disk space.

    A statement that registers a batch of images loses its list of images. Any other statement is kept whole.
    """

    header_bytes: bytes
    signature: bytes
    size_bytes: int
    """The size that the encoded statement had before pruning."""
    payload: bytes | None
    """The statement's content, or None for a batch of images, whose content pruning deletes."""

    @classmethod
    def of(cls, statement: Statement) -> StatementStub:
        """Return what pruning keeps of a statement: everything, except for the payload of an image batch."""
        kept = None if statement.kind is Kind.IMAGE_BATCH else statement.payload
        return cls(statement.header_bytes, statement.signature, statement.size_bytes, kept)

    def statement(self) -> Statement | None:
        """Return the whole statement, or None if pruning deleted its payload. Raises DecodeError if it is damaged."""
        return None if self.payload is None else Statement(self.header_bytes, self.signature, self.payload)

    @property
    def header(self) -> StatementHeader:
        """The statement's decoded header. Raises DecodeError if the stored bytes are damaged."""
        return StatementHeader.decode(self.header_bytes)

    @property
    def id(self) -> bytes:
        return sha256(self.header_bytes)

    @property
    def leaf(self) -> bytes:
        """The hash that represents this statement in its block's Merkle tree."""
        return sha256(self.header_bytes + self.signature)


@dataclass(frozen=True, slots=True)
class PrunedBody:
    """What remains of a block body after pruning: all its statements, but without the batches' image records."""

    stubs: tuple[StatementStub, ...]

    @classmethod
    def of(cls, body: Body) -> PrunedBody:
        """Return what pruning keeps of a block body: its statements, without the payloads of image batches."""
        return cls(tuple(StatementStub.of(item) for item in body.statements))

    def root(self) -> bytes:
        """Return the body's root hash, which pruning does not change and the block's header commits to."""
        return body_root(tuple(stub.leaf for stub in self.stubs), sum(stub.size_bytes for stub in self.stubs))

    def encode(self) -> bytes:
        """Encode the pruned body for the store, as MessagePack.

        Each statement becomes an array of its header, signature, original size and payload (nil if pruned).
        """
        return pack(
            [[[stub.header_bytes, stub.signature, stub.size_bytes, stub.payload] for stub in self.stubs]]
        )

    @classmethod
    def decode(cls, data: bytes) -> PrunedBody:
        """Decode a pruned body from the bytes that `encode` returns. Raises DecodeError."""
        (items,) = as_array(unpack(data, max_bytes=len(data), max_items=len(data)), "pruned body", 1)
        return cls(tuple(_stub(item) for item in as_list(items, "stubs", max_items=len(data))))


def _stub(item: object) -> StatementStub:
    header, signature, size, payload = as_array(item, "stub", _FIELDS)
    return StatementStub(
        as_bytes(header, "statement header"),
        as_bytes(signature, "signature", size=64),
        as_uint(size, "size"),
        None if payload is None else as_bytes(payload, "payload"),
    )


@dataclass(frozen=True, slots=True)
class RowSum:
    """A checksum over entries of the store's indexes, which does not depend on their order.

    It detects accidental damage, but not forgery.
    """

    total: int = 0
    count: int = 0

    def add(self, rows: Iterable[IndexRow]) -> RowSum:
        """Return a new checksum that also covers `rows`."""
        total, count = self.total, self.count
        for table, key, value in rows:
            text = b"%d %s %d %s %s" % (len(table), table.encode(), len(key), key, value)
            total = (total + int.from_bytes(hashlib.sha256(text).digest(), "big")) % (1 << 8 * _SUM_BYTES)
            count += 1
        return RowSum(total, count)

    def encode(self) -> bytes:
        """Encode the checksum as 40 bytes: the sum of the rows' hashes (32 bytes), then the number of rows (u64)."""
        return self.total.to_bytes(_SUM_BYTES, "big") + self.count.to_bytes(_COUNT_BYTES, "big")

    @classmethod
    def decode(cls, data: bytes | None) -> RowSum:
        """Decode a stored checksum, or raise DecodeError. If `data` is None, return the checksum of an empty set."""
        if data is None:
            return cls()
        if len(data) != _SUM_BYTES + _COUNT_BYTES:
            raise DecodeError(
                "sum of rows", expected=f"{_SUM_BYTES + _COUNT_BYTES} bytes", got=f"{len(data)} bytes"
            )
        return cls(int.from_bytes(data[:_SUM_BYTES], "big"), int.from_bytes(data[_SUM_BYTES:], "big"))
