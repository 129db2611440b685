"""Defines the stored form of a pruned block body: its statements without the payloads of batches.

The remainder still hashes to the header's body root, so it stays provable who signed what, and when. Stages,
withdrawals and attestations are kept whole, so audits still see them. `RowSum` is a checksum over the index
rows that can no longer be rebuilt from the body.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Final

from ...consensus.base.encoding import as_array, as_bytes, as_list, as_uint, pack, unpack
from ...consensus.base.errors import DecodeError
from ...consensus.base.hashing import sha256
from ...consensus.block import Body, body_root
from ...consensus.kinds import Kind
from ...consensus.statement import Statement, StatementHeader

PRUNED_ROWS_KEY: Final = b"pruned-rows"
"""Key in `Table.META` of the `RowSum` over the index rows of all pruned payloads."""

_SUM_BYTES: Final = 32
_COUNT_BYTES: Final = 8
_FIELDS: Final = 4


IndexRow = tuple[str, bytes, bytes]
"""Table, key and value of an index row."""


@dataclass(frozen=True, slots=True)
class StatementStub:
    """A statement in a pruned block. Batches lose their payload, and other statements stay complete."""

    header_bytes: bytes
    signature: bytes
    size_bytes: int
    """Length of the whole encoded statement."""
    payload: bytes | None
    """The statement's payload, or None if it is a batch."""

    @classmethod
    def of(cls, statement: Statement) -> StatementStub:
        """Return the pruned form of a statement."""
        kept = None if statement.kind is Kind.IMAGE_BATCH else statement.payload
        return cls(statement.header_bytes, statement.signature, statement.size_bytes, kept)

    def statement(self) -> Statement | None:
        """Return the whole statement, None when its payload was dropped; raises DecodeError."""
        return None if self.payload is None else Statement(self.header_bytes, self.signature, self.payload)

    @property
    def header(self) -> StatementHeader:
        """The decoded header; raises DecodeError."""
        return StatementHeader.decode(self.header_bytes)

    @property
    def id(self) -> bytes:
        """The statement's id."""
        return sha256(self.header_bytes)

    @property
    def leaf(self) -> bytes:
        """The statement's leaf hash in the block's Merkle tree."""
        return sha256(self.header_bytes + self.signature)


@dataclass(frozen=True, slots=True)
class PrunedBody:
    """A block body after pruning, with one stub for each statement."""

    stubs: tuple[StatementStub, ...]

    @classmethod
    def of(cls, body: Body) -> PrunedBody:
        """Return the pruned form of a body."""
        return cls(tuple(StatementStub.of(item) for item in body.statements))

    def root(self) -> bytes:
        """Return the body root."""
        return body_root(tuple(stub.leaf for stub in self.stubs), sum(stub.size_bytes for stub in self.stubs))

    def encode(self) -> bytes:
        """Return the row: an array of [header bin, signature bin, size uint, payload bin or nil]."""
        return pack(
            [[[stub.header_bytes, stub.signature, stub.size_bytes, stub.payload] for stub in self.stubs]]
        )

    @classmethod
    def decode(cls, data: bytes) -> PrunedBody:
        """Read a row; raises DecodeError."""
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
    """An order-independent checksum over index rows. It detects accidental damage, but not forgery."""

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
        """Return sum (32 bytes) followed by count u64."""
        return self.total.to_bytes(_SUM_BYTES, "big") + self.count.to_bytes(_COUNT_BYTES, "big")

    @classmethod
    def decode(cls, data: bytes | None) -> RowSum:
        """Read 40 bytes; None is the empty sum. Raises DecodeError."""
        if data is None:
            return cls()
        if len(data) != _SUM_BYTES + _COUNT_BYTES:
            raise DecodeError(
                "sum of rows", expected=f"{_SUM_BYTES + _COUNT_BYTES} bytes", got=f"{len(data)} bytes"
            )
        return cls(int.from_bytes(data[:_SUM_BYTES], "big"), int.from_bytes(data[_SUM_BYTES:], "big"))
