"""The proof file (``.fcproof``): all the evidence needed to verify one registered image offline.

This module defines only the structure and its encoding. A node builds the evidence from one snapshot of its
store, and :mod:`.evidence_verification` verifies it.

Everything is proven relative to one block, the *anchor*. Its state root commits to the keys' roles at every
height, to the provenance stages and image batches, and to the hashes of all earlier blocks. Merkle paths
therefore connect everything older to the anchor.

A checkpoint is a block that the administrators have declared final. If the image's batch is in or below a
checkpoint, that checkpoint is the anchor, and a checkpoint chain (:mod:`.checkpoint_chain`) leads to it from
the genesis. Otherwise the anchor is the node's tip.

Source: ``docs/formats.md``.
"""

from dataclasses import dataclass
from typing import Final

from facechain.consensus.base.encoding import (
    U32,
    U64,
    Value,
    as_array,
    as_bytes,
    as_list,
    as_uint,
    pack,
    split_fixed,
    unpack,
)
from facechain.consensus.base.errors import DecodeError
from facechain.consensus.base.hashing import HASH_BYTES
from facechain.consensus.block import HEADER_BYTES, SEALED_HEADER_BYTES, Header, SealedHeader
from facechain.consensus.enums_and_permissions import Role
from facechain.consensus.image_records import RECORD_BYTES
from facechain.consensus.params import MAX_GENESIS_BYTES, MEDIAN_TIME_SPAN
from facechain.consensus.statement import MAX_HEADER_BYTES, SIGNATURE_BYTES, Statement

from .checkpoint_chain import MAX_LINK_BYTES, MAX_LINKS, CheckpointLink
from .state_proof import EntryProof, read_path, read_sub_roots

MAGIC: Final = b"FCPROOF\x00"
VERSION_WITH_ENTRIES: Final = 4
"""Format version of proof files under protocol version 3. It adds `RelatedEntries`."""

VERSION: Final = 3
"""Format version (big-endian u16) of proof files under protocol version 2.

It adds proofs of how many keys withdrew the image, and how many claim to have reproduced it.
"""

VERSION_WITHOUT_COUNTS: Final = 2
"""Format version of proof files for chains that still run protocol version 1.

Such chains do not count the keys that withdrew an image or claim to have reproduced it, so these files have
no such counts.
"""

VERSION_WITHOUT_LINKS: Final = 1
"""Oldest version of the proof file format.

It is written whenever a proof needs neither of the later additions: the administrators' checkpoints, and the
counts of keys that withdrew or reproduced the image.
"""


MAX_STATEMENTS: Final = 32
"""Maximum number of related statements (provenance stages, withdrawals, attestations) in one proof file.

The statement that registers the image's batch does not count.
"""

MAX_BLOCKS: Final = MAX_STATEMENTS + 1
MAX_STATEMENT_PAYLOAD_BYTES: Final = 131_072
"""Size limit of a statement's payload in a proof file.

The largest payload that describes a step in making images, such as training, has about 73,000 bytes.
"""

MAX_AUTHOR_ROLES: Final = 4
MAX_LATER: Final = 16
MAX_LATER_BYTES: Final = 2_048
"""Size limit of a recent withdrawal that is attached to a proof file without the block that contains it.

A withdrawal is a signed statement that takes back a registration. The longest allowed reason text fits.
"""

MAX_EVIDENCE_BYTES: Final = 8 * 2**20
"""Size limit of a proof file. The largest valid proof fits within it."""

_PREFIX_BYTES: Final = len(MAGIC) + 2
_FIELDS: Final = {
    VERSION_WITHOUT_LINKS: 14,
    VERSION_WITHOUT_COUNTS: 16,
    VERSION: 17,
    VERSION_WITH_ENTRIES: 18,
}


@dataclass(frozen=True, slots=True, kw_only=True)
class BlockProof:
    """A signed block header in a proof file, with the proof that the file's newest block descends from it."""

    sealed: SealedHeader
    path: tuple[bytes, ...]
    """Merkle proof that this block is an ancestor of the evidence's newest block. Empty for the newest block itself."""

    def values(self) -> list[object]:
        """Return the fields as a list, in the order in which a proof file encodes them."""
        return [self.sealed.encode(), b"".join(self.path)]

    @classmethod
    def of(cls, value: Value) -> BlockProof:
        """Build the proof from its decoded MessagePack array. Raises DecodeError if it is malformed."""
        sealed, path = as_array(value, "block proof", 2)
        return cls(
            sealed=SealedHeader.decode(as_bytes(sealed, "sealed header", size=SEALED_HEADER_BYTES)),
            path=read_path(path, "history path"),
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class StatementProof:
    """A signed statement in a proof file, with the Merkle proof that a block contains it."""

    block: int
    """Index in :attr:`Evidence.blocks` of the block that contains the statement."""
    statement: Statement
    """The signed statement that this proof shows to be in a block.

    For the statement that registers a batch of images, the payload (the list of all its images) is left out.
    A separate Merkle proof shows that the audited image is in that list.
    """
    index: int
    """Position of the statement in the block's body."""
    count: int
    """Number of statements in the block's body."""
    byte_count: int
    """Total size in bytes of all statements in the block. It is needed to recompute the block's body root."""
    tree_root: bytes
    """Merkle root (RFC 6962) over the hashes of all statements in the block."""
    path: tuple[bytes, ...]

    def values(self) -> list[object]:
        """Return the fields as a list, in the order in which a proof file encodes them."""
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
        """Build the proof from its decoded MessagePack array. Raises DecodeError if it is malformed."""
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
    """One image's entry in a registered batch, with the Merkle proof that the batch contains it."""

    record: bytes
    """The image's entry in its batch (70 bytes): pixel hash, file hash, generator index and cluster."""
    index: int
    path: tuple[bytes, ...]

    def values(self) -> list[object]:
        """Return the fields as a list, in the order in which a proof file encodes them."""
        return [self.record, self.index, b"".join(self.path)]

    @classmethod
    def of(cls, value: Value) -> RecordProof:
        """Build the proof from its decoded MessagePack array. Raises DecodeError if it is malformed."""
        record, index, path = as_array(value, "record proof", 3)
        return cls(
            record=as_bytes(record, "record", size=RECORD_BYTES),
            index=as_uint(index, "record index", U32),
            path=read_path(path, "record path"),
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class CheckpointProof:
    """Proof of which block the administrators had most recently declared final, or that they had declared none.

    It describes the chain as of the newest block in the proof file.
    """

    entry: EntryProof
    path: tuple[bytes, ...]
    """Merkle proof that the proof file's newest block descends from the last block declared final.

    Empty if the administrators have not declared any block final.
    """

    def values(self) -> list[object]:
        """Return the fields as a list, in the order in which a proof file encodes them."""
        return [self.entry.values(), b"".join(self.path)]

    @classmethod
    def of(cls, value: Value) -> CheckpointProof:
        """Build the proof from its decoded MessagePack array. Raises DecodeError if it is malformed."""
        entry, path = as_array(value, "checkpoint proof", 2)
        return cls(entry=EntryProof.of(entry), path=read_path(path, "checkpoint path"))


@dataclass(frozen=True, slots=True, kw_only=True)
class Counts:
    """Proofs of how many keys withdrew an image's registration, and how many claim to have reproduced the image.

    With these numbers, an auditor notices if a node leaves withdrawals out of a proof file. The chain keeps
    them since protocol version 2.
    """

    withdrawn: EntryProof
    """Proof of the number of keys that withdrew the image."""
    attested: EntryProof
    """Proof of the number of keys that attested the image, that is, claimed to have generated the same pixels."""

    def values(self) -> list[object]:
        """Return the fields as a list, in the order in which a proof file encodes them."""
        return [self.withdrawn.values(), self.attested.values()]

    @classmethod
    def of(cls, value: Value) -> Counts:
        """Build the proofs from their decoded MessagePack array. Raises DecodeError if it is malformed."""
        withdrawn, attested = as_array(value, "counts", 2)
        return cls(withdrawn=EntryProof.of(withdrawn), attested=EntryProof.of(attested))


@dataclass(frozen=True, slots=True, kw_only=True)
class RelatedEntries:
    """Proofs of the state entries that decide which of a proof file's related statements still count.

    The keys of the entries follow from those statements (see :mod:`.counting_statements`).
    """

    stages: tuple[EntryProof, ...]
    """The entry of each of the image's stages, by ascending id. It shows withdrawals and reinstatements."""
    attesters: tuple[tuple[EntryProof, ...], ...]
    """All four role entries of each attesting key, by ascending key. They show whether the key is disputed."""

    def values(self) -> list[object]:
        """Return the fields as a list, in the order in which a proof file encodes them."""
        attesters = [[entry.values() for entry in roles] for roles in self.attesters]
        return [[entry.values() for entry in self.stages], attesters]

    @classmethod
    def of(cls, value: Value) -> RelatedEntries:
        """Build the proofs from their decoded MessagePack array. Raises DecodeError if it is malformed."""
        stages, attesters = as_array(value, "related entries", 2)
        return cls(
            stages=tuple(map(EntryProof.of, as_list(stages, "stage entries", max_items=2 * MAX_STATEMENTS))),
            attesters=tuple(
                tuple(map(EntryProof.of, as_array(roles, "attester's roles", len(Role))))
                for roles in as_list(attesters, "attesters", max_items=MAX_STATEMENTS)
            ),
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class Evidence:
    """The contents of a proof file: the evidence that one image is registered.

    ``anchor`` is the newest block of the evidence, and all state proofs refer to its state root.
    ``blocks[0]`` is the block that contains the image's batch.
    """

    genesis: bytes
    """The encoded genesis, which defines the network. It includes the founding administrators' signatures."""
    anchor: SealedHeader
    sub_roots: tuple[bytes, ...]
    """The six Merkle roots (of roles, block hashes and so on) that make up the newest block's state root."""
    genesis_path: tuple[bytes, ...]
    """Merkle proof that block 0 is an ancestor of the evidence's newest block (`anchor`)."""
    anchor_role: EntryProof
    """Proof that the key that signed `anchor`, the proof's newest block, was allowed to mine blocks."""
    blocks: tuple[BlockProof, ...]
    ancestors: tuple[Header, ...]
    """The headers of up to 11 blocks before the one that registered the image, oldest first.

    The median of their timestamps gives the earliest time that the registering block can have.
    """
    sealer_role: EntryProof
    """Proof that the signer of the block that registered the image was allowed to mine blocks."""
    author_roles: tuple[EntryProof, ...]
    """Proofs that show whether the image's author was allowed to register images.

    There is one for each role that allows it, sorted by role number. Each lists the block heights at which
    the author had that role.
    """
    batch: StatementProof
    batch_entry: EntryProof
    """Proof of what the chain state says about the image's batch: its block, its author and any withdrawal."""
    record: RecordProof
    statements: tuple[StatementProof, ...]
    """Statements related to the image, with inclusion proofs: provenance stages, withdrawals and attestations."""
    checkpoint: CheckpointProof
    links: tuple[CheckpointLink, ...] = ()
    """Checkpoints signed by administrators, which show that `anchor`, the proof's newest block, is final.

    They form a chain that an auditor verifies step by step, from the genesis to `anchor`. Empty if the
    administrators have not signed `anchor`.
    """
    later: tuple[Statement, ...] = ()
    """Statements that withdraw the image, but are too recent to be in any block that this proof covers.

    They may also withdraw the image's whole batch, or a step in making it, such as the model's training. Only
    a proof that ends at a checkpoint (see `links`) may have them.
    """
    counts: Counts | None = None
    """Proofs of how many keys withdrew the image, and how many claim to have reproduced it.

    None on a chain that runs protocol version 1, which does not keep these numbers.
    """
    entries: RelatedEntries | None = None
    """Proofs of the status of the image's stages and attesting keys. None before protocol version 3."""

    def encode(self) -> bytes:
        """Return the proof file: magic, version, canonical MessagePack."""
        before, after = self.around_record()
        counts = b"" if self.counts is None else pack(self.counts.values())
        return before + pack(self.record.values()) + after + counts

    def around_record(self) -> tuple[bytes, bytes]:
        """Encode the parts of the proof file that can be reused for other images of the same batch.

        Return the bytes that come before the image's own record, and those that come after it. The counts of
        withdrawals and attestations, which end the file, are left out.

        The two parts fit every image of the batch that has not been withdrawn or attested individually.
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
        if self.entries is not None:
            version = VERSION_WITH_ENTRIES
            after.append(self.entries.values())
        size = _FIELDS[version]
        head = pack([None] * size)[:-size]  # keep only the array prefix: each None is one byte
        prefix = MAGIC + version.to_bytes(2, "big") + head
        return prefix + b"".join(map(pack, before)), b"".join(map(pack, after))

    @classmethod
    def decode(cls, data: bytes) -> Evidence:
        """Decode a proof file without verifying it.

        Raises:
            DecodeError: it is not a proof file, has an unknown version, is malformed or exceeds a limit.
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
            links=read_links(fields[14], least=int(size == _FIELDS[VERSION_WITHOUT_COUNTS]))
            if size > _FIELDS[VERSION_WITHOUT_LINKS]
            else (),
            later=_read_later(fields[15]) if size > _FIELDS[VERSION_WITHOUT_LINKS] else (),
            counts=Counts.of(fields[-1]) if size >= _FIELDS[VERSION] else None,
            entries=RelatedEntries.of(fields[16]) if size == _FIELDS[VERSION_WITH_ENTRIES] else None,
        )


def read_version(data: bytes) -> int:
    """Return the format version of a proof file. Raises DecodeError if it is not one or the version is unknown."""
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


def read_links(value: Value, *, least: int) -> tuple[CheckpointLink, ...]:
    """Decode a list of at least `least` links. Raises DecodeError if it is malformed."""
    items = as_list(value, "links", max_items=MAX_LINKS, min_items=least)
    return tuple(CheckpointLink.decode(as_bytes(item, "link", max_size=MAX_LINK_BYTES)) for item in items)


def _read_later(value: Value) -> tuple[Statement, ...]:
    items = as_list(value, "later statements", max_items=MAX_LATER)
    return tuple(Statement.decode(as_bytes(item, "statement"), max_bytes=MAX_LATER_BYTES) for item in items)


def _headers(value: Value) -> tuple[Header, ...]:
    packed = as_bytes(value, "ancestors")
    parts = split_fixed(packed, "ancestors", size=HEADER_BYTES, max_items=MEDIAN_TIME_SPAN)
    return tuple(Header.decode(part) for part in parts)
