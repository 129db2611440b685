"""Merkle proofs against a block's state root: the value under a state key, or the hash of an ancestor.

A valid proof shows only what the block's producer committed to. Whether that block is on the real chain must
be established separately, for example by the light client in :mod:`.light_client`.

Source: ``docs/protocol.md``, section "State proofs".
"""

from dataclasses import dataclass
from typing import Final, Self

from facechain.consensus.base import merkle, sparse_merkle
from facechain.consensus.base.encoding import (
    U8,
    Value,
    as_array,
    as_bytes,
    as_uint,
    pack,
    split_fixed,
    unpack,
)
from facechain.consensus.base.errors import DecodeError, ProofError
from facechain.consensus.base.hashing import HASH_BYTES
from facechain.consensus.base.kv import Bucket, StateReader
from facechain.consensus.base.sparse_merkle import MAX_PROOF_BYTES, SparseProof
from facechain.consensus.block import HEADER_BYTES, SEALED_HEADER_BYTES, Header, SealedHeader
from facechain.consensus.enums_and_permissions import Role
from facechain.consensus.reinstatement import COUNT_BYTES
from facechain.consensus.state import (
    MAX_ENTRY_BYTES,
    SUB_ROOTS,
    TREES,
    RoleEntry,
    prove_entry,
    prove_history,
    role_key,
    state_root,
    sub_roots,
    tree_key,
)

MAX_PATH_HASHES: Final = 64
"""Maximum number of hashes in an RFC 6962 inclusion proof, enough for 2**64 leaves."""

SUB_ROOTS_BYTES: Final = HASH_BYTES * len(SUB_ROOTS)

MAX_ROLE_PROOF_BYTES: Final = 81_920
"""Size limit of an encoded proof of a key's role. The longest role history and Merkle path fit in it together."""

MAX_HEADER_PROOF_BYTES: Final = 4_096

_SUB_ROOT_OF: Final = {bucket: SUB_ROOTS.index(bucket.value) for bucket in TREES}
_HISTORY: Final = SUB_ROOTS.index("history")
ROLES_ROOT: Final = _SUB_ROOT_OF[Bucket.ROLES]
"""Position of the roles' Merkle root among the six roots that are hashed into a block's state root.

The chain state has six parts, each with its own root. This part records which keys have which roles.
"""
INDEX_ROOT: Final = SUB_ROOTS.index("index")
"""Position of the images' Merkle root among the six roots that are hashed into a block's state root.

The chain state has six parts, each with its own root. This part lists all registered pixel hashes.
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class EntryProof:
    """A proof of the value under one key of the chain state, or that the key is absent."""

    value: bytes | None
    """The stored value, or None in a proof of absence."""
    proof: SparseProof

    def values(self) -> list[object]:
        """Return the fields as a list, in the order in which a proof file encodes them."""
        return [self.value, self.proof.encode()]

    @classmethod
    def of(cls, value: Value) -> EntryProof:
        """Build the proof from its decoded MessagePack array. Raises DecodeError if it is malformed."""
        entry, proof = as_array(value, "entry proof", 2)
        return cls(
            value=None if entry is None else as_bytes(entry, "entry", max_size=MAX_ENTRY_BYTES),
            proof=SparseProof.decode(as_bytes(proof, "sparse proof", max_size=MAX_PROOF_BYTES)),
        )


def prove_role_entry(reader: StateReader, role: Role, key: bytes) -> EntryProof:
    """Return a Merkle proof of the heights at which `key` had `role`, or that it never had it."""
    at = role_key(role, key)
    return EntryProof(value=reader.get(Bucket.ROLES, at), proof=prove_entry(reader, Bucket.ROLES, at))


def check_sub_roots(root: bytes, roots: tuple[bytes, ...], what: str = "the anchor") -> None:
    """Raise ProofError unless the Merkle roots in ``roots`` hash to a block's state root ``root``.

    The chain state has six parts, and ``roots`` has one root for each. ``what`` names the block in the error.
    """
    if state_root(roots) != root:
        raise ProofError(f"state root of {what}", expected=root.hex(), got="another")


def check_entry(roots: tuple[bytes, ...], bucket: Bucket, key: bytes, proof: EntryProof) -> bytes | None:
    """Verify a Merkle proof about the chain state, and return the value that it proves.

    This is the value under `key` in the table `bucket`, or None if the proof shows that the key is absent.
    `roots` are the six Merkle roots that make up a block's state root. Raises ProofError if the proof is
    invalid.
    """
    root = roots[_SUB_ROOT_OF[bucket]]
    if proof.value is None:
        sparse_merkle.check_absence(root, tree_key(key), proof.proof)
    else:
        sparse_merkle.check_membership(root, tree_key(key), proof.value, proof.proof)
    return proof.value


def check_count(roots: tuple[bytes, ...], key: bytes, proof: EntryProof) -> int:
    """Verify a Merkle proof of a counter in the chain state, and return the counter's value.

    Such a counter says how many keys withdrew an image, or how many claim to have reproduced it. `key` is the
    counter's key in the state. `roots` are the Merkle roots of the state's six parts. Raises ProofError if
    the proof is invalid.
    """
    return int.from_bytes((check_entry(roots, Bucket.STAGES, key, proof) or b"")[:COUNT_BYTES], "big")


def check_role_entry(roots: tuple[bytes, ...], role: Role, key: bytes, proof: EntryProof) -> RoleEntry:
    """Verify a Merkle proof of the block heights at which `key` had `role`, and return those heights.

    `roots` are the six Merkle roots that make up a block's state root. Raises ProofError or DecodeError if
    the proof is invalid.
    """
    value = check_entry(roots, Bucket.ROLES, role_key(role, key), proof)
    return RoleEntry(intervals=()) if value is None else RoleEntry.decode(value)


def check_ancestor(
    roots: tuple[bytes, ...], *, below: int, height: int, block_hash: bytes, path: tuple[bytes, ...]
) -> None:
    """Raise ProofError unless the block ``block_hash`` at ``height`` is an ancestor of a later block.

    ``below`` is the later block's height, and ``roots`` are the six Merkle roots that make up its state root.
    ``path`` is the Merkle proof.
    """
    merkle.check_inclusion(
        leaf=merkle.leaf_hash(block_hash), index=height, size=below, proof=path, root=roots[_HISTORY]
    )


def read_path(value: Value, name: str) -> tuple[bytes, ...]:
    """Split a decoded byte string into the hashes of a Merkle path. Raises DecodeError if it is malformed."""
    return split_fixed(as_bytes(value, name), name, size=HASH_BYTES, max_items=MAX_PATH_HASHES)


def read_sub_roots(value: Value) -> tuple[bytes, ...]:
    """Split a proof's byte string into the six Merkle roots that make up a block's state root.

    Raises DecodeError if `value` is not a byte string of the right length.
    """
    packed = as_bytes(value, "sub-roots", size=SUB_ROOTS_BYTES)
    return split_fixed(packed, "sub-roots", size=HASH_BYTES, max_items=len(SUB_ROOTS))


def read_role(value: Value) -> Role:
    """Convert a decoded number to a role. Raises DecodeError if it is unknown."""
    number = as_uint(value, "role", U8)
    if number not in Role.__members__.values():
        raise DecodeError("role", expected=f"1 to {max(Role)}", got=str(number))
    return Role(number)


def _read_sealed(value: Value) -> SealedHeader:
    return SealedHeader.decode(as_bytes(value, "sealed header", size=SEALED_HEADER_BYTES))


@dataclass(frozen=True, slots=True, kw_only=True)
class RoleProof:
    """A proof of the block heights at which a key had a role, such as producer.

    The proof refers to the chain state after one block, `anchor`. Role changes take effect one block later,
    so the proof covers all heights up to and including the block after `anchor`.
    """

    anchor: SealedHeader
    """Header of the block whose state root the proof refers to."""
    sub_roots: tuple[bytes, ...]
    role: Role
    key: bytes
    entry: EntryProof

    @classmethod
    def make(cls, reader: StateReader, anchor: SealedHeader, role: Role, key: bytes) -> Self:
        """Build the proof of the heights at which ``key`` had ``role``.

        ``reader`` must read the chain state as it is after the block ``anchor``.
        """
        return cls(
            anchor=anchor,
            sub_roots=sub_roots(reader),
            role=role,
            key=key,
            entry=prove_role_entry(reader, role, key),
        )

    def check(self) -> RoleEntry:
        """Verify the proof and return the history of the key's role. Raises ProofError or DecodeError."""
        check_sub_roots(self.anchor.header.state_root, self.sub_roots)
        return check_role_entry(self.sub_roots, self.role, self.key, self.entry)

    def held_at(self, height: int) -> bool:
        """Verify the proof and return whether the key had the role at block ``height``.

        A proof made from the state after block N covers the heights 0 to N + 1.

        Raises:
            ProofError, DecodeError: the proof is invalid, or does not cover ``height``.
        """
        known = self.anchor.height + 1
        if not 0 <= height <= known:
            raise ProofError("height", expected=f"0 to {known}, as far as the proof reaches", got=height)
        return self.check().holds_at(height)

    def encode(self) -> bytes:
        """Encode this proof of a key's role as canonical MessagePack."""
        values = [self.anchor.encode(), b"".join(self.sub_roots), self.role, self.key, self.entry.values()]
        return pack(values)

    @classmethod
    def decode(cls, data: bytes) -> Self:
        """Decode a role proof without verifying it. Raises DecodeError if it is malformed."""
        fields = as_array(unpack(data, max_bytes=MAX_ROLE_PROOF_BYTES), "role proof", 5)
        return cls(
            anchor=_read_sealed(fields[0]),
            sub_roots=read_sub_roots(fields[1]),
            role=read_role(fields[2]),
            key=as_bytes(fields[3], "key", size=HASH_BYTES),
            entry=EntryProof.of(fields[4]),
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class HeaderProof:
    """A proof, of O(log n) hashes, that one header is an ancestor of another."""

    anchor: SealedHeader
    """The header of the descendant block. Its state root commits to the hashes of its ancestors."""
    sub_roots: tuple[bytes, ...]
    header: Header
    """The older header, which is proven to be an ancestor of `anchor`."""
    path: tuple[bytes, ...]

    @classmethod
    def make(cls, reader: StateReader, anchor: SealedHeader, header: Header) -> Self:
        """Build the proof that ``header`` is an ancestor of ``anchor``.

        ``reader`` must be the chain state after ``anchor``. Raises DecodeError unless ``header`` has a lower
        height.
        """
        path = prove_history(reader, header.height)
        return cls(anchor=anchor, sub_roots=sub_roots(reader), header=header, path=path)

    def check(self) -> None:
        """Raise ProofError unless this proof shows that `header` is an ancestor of the `anchor` block."""
        check_sub_roots(self.anchor.header.state_root, self.sub_roots)
        check_ancestor(
            self.sub_roots,
            below=self.anchor.height,
            height=self.header.height,
            block_hash=self.header.hash,
            path=self.path,
        )

    def encode(self) -> bytes:
        """Encode this proof that one header descends from another as canonical MessagePack."""
        roots, path = b"".join(self.sub_roots), b"".join(self.path)
        return pack([self.anchor.encode(), roots, self.header.encode(), path])

    @classmethod
    def decode(cls, data: bytes) -> Self:
        """Decode an ancestor proof without verifying it. Raises DecodeError if it is malformed."""
        fields = as_array(unpack(data, max_bytes=MAX_HEADER_PROOF_BYTES), "header proof", 4)
        return cls(
            anchor=_read_sealed(fields[0]),
            sub_roots=read_sub_roots(fields[1]),
            header=Header.decode(as_bytes(fields[2], "header", size=HEADER_BYTES)),
            path=read_path(fields[3], "history path"),
        )
