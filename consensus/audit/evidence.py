"""Evidence: all that is needed to check one registered image without a node and without a network.

Owns the structure and its bytes. It proves nothing by itself: :mod:`.proofs` walks it layer by layer,
and the node fills it from one snapshot of its store. The *anchor* is the newest header that the
prover had: its state root commits to the roles of all heights, to the named statements and to the
hashes of all its ancestors, so everything older hangs on it by Merkle paths. Where administrators vouched for a
block at or above the batch's, that block is the anchor, and :mod:`.links` lead to it from the genesis.

Source: ``docs/proof-files.md``.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from ..base.encoding import U32, U64, Value, as_array, as_bytes, as_list, as_uint, pack, split_fixed, unpack
from ..base.errors import DecodeError
from ..base.hashing import HASH_BYTES
from ..block import HEADER_BYTES, SEALED_HEADER_BYTES, Header, SealedHeader
from ..params import MAX_GENESIS_BYTES, MEDIAN_TIME_SPAN
from ..records import RECORD_BYTES
from ..statement import MAX_HEADER_BYTES, SIGNATURE_BYTES, Statement
from .checkpoint_chain import MAX_LINK_BYTES, MAX_LINKS, Link
from .state_proof import EntryProof, read_path, read_sub_roots

MAGIC: Final = b"FCPROOF\x00"
VERSION: Final = 3
"""Newest version of the file format, u16 big-endian after the magic bytes: has what the chain counts of an image."""

VERSION_WITHOUT_COUNTS: Final = 2
"""Written under protocol version 1, which counts nothing."""

VERSION_WITHOUT_LINKS: Final = 1
"""Written whenever there are no links either, so that older readers can read it."""

SUFFIX: Final = ".fcproof"

MAX_STATEMENTS: Final = 32
"""Statements besides the batch: its stages, retractions and attestations."""

MAX_BLOCKS: Final = MAX_STATEMENTS + 1
MAX_STATEMENT_PAYLOAD_BYTES: Final = 131_072
"""The longest stage payload takes about 73,000 bytes."""

MAX_AUTHOR_ROLES: Final = 4
MAX_LATER: Final = 16
MAX_LATER_BYTES: Final = 2_048
"""A retraction with the longest reason stays below this."""

MAX_EVIDENCE_BYTES: Final = 8 * 2**20
"""All parts at their own limits stay below this."""

_PREFIX_BYTES: Final = len(MAGIC) + 2
_FIELDS: Final = {VERSION_WITHOUT_LINKS: 14, VERSION_WITHOUT_COUNTS: 16, VERSION: 17}


@dataclass(frozen=True, slots=True, kw_only=True)
class BlockProof:
    """A sealed header and its path under the anchor's history."""

    sealed: SealedHeader
    path: tuple[bytes, ...]
    """Empty when the block is the anchor itself."""

    def values(self) -> list[object]:
        """Return the fields in wire order."""
        return [self.sealed.encode(), b"".join(self.path)]

    @classmethod
    def of(cls, value: Value) -> BlockProof:
        """Read the array of fields; raises DecodeError."""
        sealed, path = as_array(value, "block proof", 2)
        return cls(
            sealed=SealedHeader.decode(as_bytes(sealed, "sealed header", size=SEALED_HEADER_BYTES)),
            path=read_path(path, "history path"),
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class StatementProof:
    """A statement and where it stands in the body of one of the evidence's blocks."""

    block: int
    """Index into :attr:`Evidence.blocks`."""
    statement: Statement
    """The batch comes without its payload (empty bytes): the record is proven by its own path."""
    index: int
    """Position in the body."""
    count: int
    """Statements in the body."""
    byte_count: int
    """Bytes of all statements in the body; part of the body root."""
    tree_root: bytes
    """RFC 6962 root over the leaves of the body."""
    path: tuple[bytes, ...]

    def values(self) -> list[object]:
        """Return the fields in wire order."""
        statement = self.statement
        return [
            self.block,
            statement.header_bytes,
            statement.signature,
            statement.payload,
            self.index,
            self.count,
            self.byte_count,
            self.tree_root,
            b"".join(self.path),
        ]

    @classmethod
    def of(cls, value: Value) -> StatementProof:
        """Read the array of fields; raises DecodeError."""
        fields = as_array(value, "statement proof", 9)
        return cls(
            block=as_uint(fields[0], "block", U32),
            statement=Statement(
                as_bytes(fields[1], "statement header", max_size=MAX_HEADER_BYTES),
                as_bytes(fields[2], "signature", size=SIGNATURE_BYTES),
                as_bytes(fields[3], "payload", max_size=MAX_STATEMENT_PAYLOAD_BYTES),
            ),
            index=as_uint(fields[4], "body index", U64),
            count=as_uint(fields[5], "body count", U64),
            byte_count=as_uint(fields[6], "body bytes", U64),
            tree_root=as_bytes(fields[7], "body tree root", size=HASH_BYTES),
            path=read_path(fields[8], "body path"),
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class RecordProof:
    """One record of the batch and its path under the records root."""

    record: bytes
    """70 bytes."""
    index: int
    path: tuple[bytes, ...]

    def values(self) -> list[object]:
        """Return the fields in wire order."""
        return [self.record, self.index, b"".join(self.path)]

    @classmethod
    def of(cls, value: Value) -> RecordProof:
        """Read the array of fields; raises DecodeError."""
        record, index, path = as_array(value, "record proof", 3)
        return cls(
            record=as_bytes(record, "record", size=RECORD_BYTES),
            index=as_uint(index, "record index", U32),
            path=read_path(path, "record path"),
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class CheckpointProof:
    """The highest checkpoint of the anchor's state, or that there is none, and its block's place."""

    entry: EntryProof
    path: tuple[bytes, ...]
    """Path of the checkpoint's block under the anchor's history; empty without a checkpoint."""

    def values(self) -> list[object]:
        """Return the fields in wire order."""
        return [self.entry.values(), b"".join(self.path)]

    @classmethod
    def of(cls, value: Value) -> CheckpointProof:
        """Read the array of fields; raises DecodeError."""
        entry, path = as_array(value, "checkpoint proof", 2)
        return cls(entry=EntryProof.of(entry), path=read_path(path, "checkpoint path"))


@dataclass(frozen=True, slots=True, kw_only=True)
class Counts:
    """What the anchor's state counts of the image; since protocol version 2."""

    withdrawn: EntryProof
    """How many keys withdrew it."""
    attested: EntryProof
    """How many keys attested it."""

    def values(self) -> list[object]:
        """Return the fields in wire order."""
        return [self.withdrawn.values(), self.attested.values()]

    @classmethod
    def of(cls, value: Value) -> Counts:
        """Read the array of fields; raises DecodeError."""
        withdrawn, attested = as_array(value, "counts", 2)
        return cls(withdrawn=EntryProof.of(withdrawn), attested=EntryProof.of(attested))


@dataclass(frozen=True, slots=True, kw_only=True)
class Evidence:
    """The evidence for one registered image. ``blocks[0]`` holds the batch; ``statements`` are about it."""

    genesis: bytes
    """Encoded genesis, signatures included."""
    anchor: SealedHeader
    sub_roots: tuple[bytes, ...]
    """The parts of the anchor's state root, in the order of ``SUB_ROOTS``."""
    genesis_path: tuple[bytes, ...]
    """Path of block 0 under the anchor's history."""
    anchor_role: EntryProof
    """Role ``producer`` of the key that sealed the anchor."""
    blocks: tuple[BlockProof, ...]
    ancestors: tuple[Header, ...]
    """The (up to 11) headers before ``blocks[0]``, oldest first: its median time past."""
    sealer_role: EntryProof
    """Role ``producer`` of the key that sealed ``blocks[0]``."""
    author_roles: tuple[EntryProof, ...]
    """Every role that may send batches, of the batch's author, ascending by role."""
    batch: StatementProof
    batch_entry: EntryProof
    """What the state says of the batch: height, author, retracted or not."""
    record: RecordProof
    statements: tuple[StatementProof, ...]
    """Stages that the batch builds on, retractions and attestations of it."""
    checkpoint: CheckpointProof
    links: tuple[Link, ...] = ()
    """From the genesis to the anchor, which is the last one's block; empty when nothing leads there."""
    later: tuple[Statement, ...] = ()
    """Retractions of the batch, the record or a stage that came after the anchor; only with links."""
    counts: Counts | None = None
    """None under protocol version 1."""

    def encode(self) -> bytes:
        """Return the proof file: magic, version, canonical MessagePack."""
        before, after = self.around_record()
        counts = b"" if self.counts is None else pack(self.counts.values())
        return before + pack(self.record.values()) + after + counts

    def around_record(self) -> tuple[bytes, bytes]:
        """Return the proof file's bytes before and after the record, without the counts, which come last.

        They are the same for every record that nobody names.
        """
        before: list[object] = [
            self.genesis,
            self.anchor.encode(),
            b"".join(self.sub_roots),
            b"".join(self.genesis_path),
            self.anchor_role.values(),
            [block.values() for block in self.blocks],
            b"".join(header.encode() for header in self.ancestors),
            self.sealer_role.values(),
            [entry.values() for entry in self.author_roles],
            self.batch.values(),
            self.batch_entry.values(),
        ]
        after: list[object] = [
            [statement.values() for statement in self.statements],
            self.checkpoint.values(),
        ]
        version = VERSION_WITHOUT_LINKS
        if self.links or self.later or self.counts is not None:
            version = VERSION_WITHOUT_COUNTS if self.counts is None else VERSION
            after += [[link.encode() for link in self.links], [item.encode() for item in self.later]]
        size = _FIELDS[version]
        head = pack([None] * size)[:-size]  # each of these takes one byte
        prefix = MAGIC + version.to_bytes(2, "big") + head
        return prefix + b"".join(map(pack, before)), b"".join(map(pack, after))

    @classmethod
    def decode(cls, data: bytes) -> Evidence:
        """Read a proof file.

        Raises:
            DecodeError: not a proof file, of another version, malformed or over a limit.
        """
        size = _FIELDS[read_version(data)]
        fields = as_array(unpack(data[_PREFIX_BYTES:], max_bytes=MAX_EVIDENCE_BYTES), "evidence", size)
        return cls(
            genesis=as_bytes(fields[0], "genesis", max_size=MAX_GENESIS_BYTES),
            anchor=SealedHeader.decode(as_bytes(fields[1], "anchor", size=SEALED_HEADER_BYTES)),
            sub_roots=read_sub_roots(fields[2]),
            genesis_path=read_path(fields[3], "genesis path"),
            anchor_role=EntryProof.of(fields[4]),
            blocks=tuple(
                BlockProof.of(item)
                for item in as_list(fields[5], "blocks", max_items=MAX_BLOCKS, min_items=1)
            ),
            ancestors=_headers(fields[6]),
            sealer_role=EntryProof.of(fields[7]),
            author_roles=tuple(
                EntryProof.of(item) for item in as_list(fields[8], "author roles", max_items=MAX_AUTHOR_ROLES)
            ),
            batch=StatementProof.of(fields[9]),
            batch_entry=EntryProof.of(fields[10]),
            record=RecordProof.of(fields[11]),
            statements=tuple(
                StatementProof.of(item)
                for item in as_list(fields[12], "statements", max_items=MAX_STATEMENTS)
            ),
            checkpoint=CheckpointProof.of(fields[13]),
            links=_read_links(fields[14], least=int(size == _FIELDS[VERSION_WITHOUT_COUNTS]))
            if size > _FIELDS[VERSION_WITHOUT_LINKS]
            else (),
            later=_read_later(fields[15]) if size > _FIELDS[VERSION_WITHOUT_LINKS] else (),
            counts=Counts.of(fields[16]) if size == _FIELDS[VERSION] else None,
        )


def read_version(data: bytes) -> int:
    """Return the version of a proof file; raises DecodeError."""
    if len(data) > MAX_EVIDENCE_BYTES:
        raise DecodeError(
            "proof file", expected=f"at most {MAX_EVIDENCE_BYTES} bytes", got=f"{len(data)} bytes"
        )
    if len(data) < _PREFIX_BYTES or not data.startswith(MAGIC):
        raise DecodeError("proof file", expected="a facechain proof file", got="other content")
    version = int.from_bytes(data[len(MAGIC) : _PREFIX_BYTES], "big")
    if version not in _FIELDS:
        raise DecodeError("proof file version", expected=f"{min(_FIELDS)} to {max(_FIELDS)}", got=version)
    return version


def _read_links(value: Value, *, least: int) -> tuple[Link, ...]:
    items = as_list(value, "links", max_items=MAX_LINKS, min_items=least)
    return tuple(Link.decode(as_bytes(item, "link", max_size=MAX_LINK_BYTES)) for item in items)


def _read_later(value: Value) -> tuple[Statement, ...]:
    items = as_list(value, "later statements", max_items=MAX_LATER)
    return tuple(Statement.decode(as_bytes(item, "statement"), max_bytes=MAX_LATER_BYTES) for item in items)


def _headers(value: Value) -> tuple[Header, ...]:
    packed = as_bytes(value, "ancestors")
    parts = split_fixed(packed, "ancestors", size=HEADER_BYTES, max_items=MEDIAN_TIME_SPAN)
    return tuple(Header.decode(part) for part in parts)
