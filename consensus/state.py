"""The chain state: roles, sequence numbers, checkpoints, image batches, and stages (steps such as training).

This module defines the keys and values in each table (bucket) of the state, and computes the state root.
Every entry in the parameters, roles, sequences and stages tables is also a leaf of that table's sparse Merkle
tree, which :meth:`State.root` updates. A role entry keeps every height interval in which the role was held,
so a proof against the current root shows who was authorised at any earlier height.

Keeping the intervals spares a node from storing old versions of the tree. It also means that a revoked role
stays visible for ever.

Source: ``docs/protocol.md``, section "State".
"""

from dataclasses import dataclass, replace
from functools import lru_cache
from types import MappingProxyType
from typing import TYPE_CHECKING

from facechain.consensus.base.encoding import (
    U8,
    U64,
    Value,
    as_array,
    as_bytes,
    as_list,
    as_uint,
    pack,
    unpack,
)
from facechain.consensus.base.errors import DecodeError
from facechain.consensus.base.hashing import sha256
from facechain.consensus.base.kv import Bucket, Overlay

from . import pixel_hash_index
from .base import history_tree, merkle, sparse_merkle
from .enums_and_permissions import Kind, Role
from .quota import AuthorDay
from .reinstatement import NO_HEIGHTS, ImageWithdrawals, WithdrawalHeights
from .upgrade import Schedule

if TYPE_CHECKING:
    from collections.abc import Mapping

    from facechain.consensus.base.kv import StateReader

HASH_BYTES = 32
OPEN_END = 2**64 - 1
"""The end height that is stored for a role that a key still has, meaning "not revoked"."""

MAX_ENTRY_BYTES = 65_536
MAX_INTERVALS = 1_024

TREES: Mapping[Bucket, Bucket] = MappingProxyType(
    {
        Bucket.PARAMETERS: Bucket.PARAMETERS_TREE,
        Bucket.ROLES: Bucket.ROLES_TREE,
        Bucket.SEQUENCES: Bucket.SEQUENCES_TREE,
        Bucket.STAGES: Bucket.STAGES_TREE,
    }
)
"""Maps each key-value table (bucket) of the chain state to the table that stores its sparse Merkle tree."""

SUB_ROOTS = ("parameters", "roles", "sequences", "stages", "history", "index")
"""Names of the six parts of the chain state, in the order in which their Merkle roots form the state root."""


_ROLE, _ADMINS, _PROPOSAL, _REVOCATION, _DECISIONS = b"r", b"a", b"p", b"s", b"d"
_ENDORSEMENT, _CHECKPOINT, _PARAMS, _UPGRADE, _SCHEDULE = b"e", b"c", b"n", b"u", b"v"
_HISTORY_SIZE = b"size"
_SEQUENCE_BYTES = 8
_WITHDRAWN, _ATTESTED = b"w", b"t"

CHECKPOINT_KEY = _CHECKPOINT
"""Key under which the chain state stores the newest final block: its height (big-endian u64), then its hash."""

ADMINISTRATORS_KEY = _ADMINS
"""Key under which the chain state stores the administrators' sorted public keys.

If the number of administrators who must agree has ever been changed, one more byte gives that number.
"""

ENDORSEMENTS_PREFIX = _ENDORSEMENT
"""Common prefix of the keys under which the chain state stores administrators' votes to make a block final."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RoleEntry:
    """The chain state's record of when one key had one role, such as producer."""

    intervals: tuple[tuple[int, int], ...]
    """Half-open height intervals [from, until) in which the role was held, ascending."""
    encryption_key: bytes | None = None
    """The X25519 public key used to give this user access to private images. None unless the role is "viewer"."""
    suspect_since: int | None = None
    """Height from which the key counts as compromised and its statements as disputed. None if it is not disputed."""

    def holds_at(self, height: int) -> bool:
        """Return whether the key has this role at block ``height``."""
        return any(start <= height < until for start, until in self.intervals)

    @property
    def is_open(self) -> bool:
        """Whether the role has been granted and not revoked since."""
        return bool(self.intervals) and self.intervals[-1][1] == OPEN_END

    def encode(self) -> bytes:
        return pack([self.intervals, self.encryption_key, self.suspect_since])

    @classmethod
    def decode(cls, data: bytes) -> RoleEntry:
        """Decode a stored role entry. Raises DecodeError if it is malformed."""
        parts = as_array(unpack(data, max_bytes=MAX_ENTRY_BYTES, max_items=MAX_INTERVALS), "role entry", 3)
        return cls(
            intervals=tuple(
                (as_uint(pair[0], "from", U64), as_uint(pair[1], "until", U64))
                for pair in (
                    as_array(item, "interval", 2)
                    for item in as_list(parts[0], "intervals", max_items=MAX_INTERVALS)
                )
            ),
            encryption_key=None
            if parts[1] is None
            else as_bytes(parts[1], "encryption key", size=HASH_BYTES),
            suspect_since=None if parts[2] is None else as_uint(parts[2], "suspect since", U64),
        )


_role_entry = lru_cache(maxsize=256)(RoleEntry.decode)
"""Decodes the record of when a key had a role. It is cached, because every block reads the same few records."""


def _entry_fields(data: bytes, name: str, size: int) -> list[Value]:
    """Decode an entry of `size` fields and the one that protocol version 3 may add, which is None if absent."""
    value = unpack(data, max_bytes=MAX_ENTRY_BYTES)
    if isinstance(value, list) and len(value) == size + 1 and value[-1] not in (None, b""):
        return value
    return [*as_array(value, name, size), None]


@dataclass(frozen=True, slots=True, kw_only=True)
class ProposalEntry:
    """An administrator's proposal to grant or revoke a key's role, with its approvals, as the chain state stores it."""

    payload: bytes
    height: int
    approvals: tuple[bytes, ...]
    """Keys of the administrators who approved, in order, starting with the proposer."""
    effective_height: int
    """Height of the block in which enough administrators had approved the proposal, or 0 if too few have so far."""
    decisions: int | None = None
    """Number of decisions on the key's role before this proposal. Only grants and revocations of version 3 have it."""

    def encode(self) -> bytes:
        added = [] if self.decisions is None else [self.decisions]
        return pack([self.payload, self.height, self.approvals, self.effective_height, *added])

    @classmethod
    def decode(cls, data: bytes) -> ProposalEntry:
        """Decode a stored proposal to grant or revoke a role. Raises DecodeError if it is malformed."""
        payload, height, approvals, effective, decisions = _entry_fields(data, "proposal entry", 4)
        return cls(
            payload=as_bytes(payload, "payload"),
            height=as_uint(height, "height", U64),
            approvals=tuple(
                as_bytes(item, "approval", size=HASH_BYTES)
                for item in as_list(approvals, "approvals", max_items=64)
            ),
            effective_height=as_uint(effective, "effective height", U64),
            decisions=None if decisions is None else as_uint(decisions, "decisions", U64),
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class StageEntry:
    """What the chain state records about a batch of images or a step in making them (a stage, such as training)."""

    kind: Kind
    stage_type: int
    """The kind of step in making images (such as training), as a `StageType` number; 0 for a batch of images."""
    height: int
    author: bytes
    retracted_height: int = 0
    """Height of the block that withdrew the whole stage or batch, or 0 if it is not withdrawn."""
    heights: WithdrawalHeights = NO_HEIGHTS

    def encode(self) -> bytes:
        added = [] if self.heights == NO_HEIGHTS else [self.heights.encode()]
        return pack([self.kind, self.stage_type, self.height, self.author, self.retracted_height, *added])

    @classmethod
    def decode(cls, data: bytes) -> StageEntry:
        """Decode the entry for an image batch or a step such as training. Raises DecodeError if it is malformed."""
        parts = _entry_fields(data, "stage entry", 5)
        kind = as_uint(parts[0], "kind", U8)
        if kind not in Kind.__members__.values():
            raise DecodeError("kind", expected=f"1 to {max(Kind)}", got=str(kind))
        return cls(
            kind=Kind(kind),
            stage_type=as_uint(parts[1], "stage type", U8),
            height=as_uint(parts[2], "height", U64),
            author=as_bytes(parts[3], "author", size=HASH_BYTES),
            retracted_height=as_uint(parts[4], "retracted height", U64),
            heights=NO_HEIGHTS
            if parts[5] is None
            else WithdrawalHeights.decode(as_bytes(parts[5], "heights")),
        )


def role_key(role: Role, key: bytes) -> bytes:
    """Return the key under which the chain state records when the public key `key` had `role`."""
    return _ROLE + bytes([role]) + key


def proposal_key(proposal: bytes) -> bytes:
    """Return the key under which the chain state stores a proposed role change, given the proposal's statement id."""
    return _PROPOSAL + proposal


def read_administrators(value: bytes) -> tuple[bytes, int | None]:
    """Split the stored list of administrators into their public keys and the number who must agree.

    The keys are returned concatenated. The number is None if the one in the genesis still applies.
    """
    return (value[:-1], value[-1]) if len(value) % HASH_BYTES == 1 else (value, None)


def endorsement_key(height: int, block_hash: bytes) -> bytes:
    """Return the key under which the chain state lists the administrators who voted to make a block final."""
    return _ENDORSEMENT + height.to_bytes(8, "big") + block_hash


def withdrawn_key(batch: bytes, record: int) -> bytes:
    """Return the key under which the chain state stores the `ImageWithdrawals` of image `record` of `batch`."""
    return _WITHDRAWN + batch + record.to_bytes(4, "big")


def attested_key(batch: bytes, record: int, pixel_hash: bytes) -> bytes:
    """Return the key under which the chain state counts (as a u32) the authors who claim to have reproduced an image."""
    return _ATTESTED + batch + record.to_bytes(4, "big") + pixel_hash


def tree_key(key: bytes) -> bytes:
    """Return the SHA-256 of `key`, which is where a sparse Merkle tree of the chain state keeps that key's entry."""
    return sha256(key)


class StateView:
    """Typed, read-only access to the chain state."""

    def __init__(self, reader: StateReader) -> None:
        """Wrap ``reader``. Nothing is cached, so later changes to it are visible."""
        self._reader = reader

    @property
    def reader(self) -> StateReader:
        """The raw key-value access to this chain state. A caller can wrap it in an `Overlay` to try out changes."""
        return self._reader

    def role(self, role: Role, key: bytes) -> RoleEntry:
        """Return the history of a key's role. It has no intervals if the role was never granted."""
        value = self._reader.get(Bucket.ROLES, role_key(role, key))
        return RoleEntry(intervals=()) if value is None else _role_entry(value)

    def roles_at(self, key: bytes, height: int) -> frozenset[Role]:
        """Return the roles that ``key`` has at block ``height``."""
        return frozenset(role for role in Role if self.role(role, key).holds_at(height))

    def administrators(self) -> tuple[bytes, ...]:
        """Return the public keys of the current administrators, in ascending order."""
        value, _ = read_administrators(self._reader.get(Bucket.ROLES, _ADMINS) or b"")
        return tuple(value[start : start + HASH_BYTES] for start in range(0, len(value), HASH_BYTES))

    def quorum(self) -> int | None:
        """Return how many administrators must agree, or None if the quorum of the genesis still applies."""
        return read_administrators(self._reader.get(Bucket.ROLES, _ADMINS) or b"")[1]

    def proposal(self, proposal: bytes) -> ProposalEntry | None:
        """Look up a proposal to grant or revoke a role by its statement id. Return None if there is none."""
        value = self._reader.get(Bucket.ROLES, proposal_key(proposal))
        return None if value is None else ProposalEntry.decode(value)

    def revocation(self, key: bytes) -> int:
        """Return the last height at which an administrator asked to revoke a role of ``key``, or 0 if none did."""
        value = self._reader.get(Bucket.ROLES, _REVOCATION + key)
        return 0 if value is None else int.from_bytes(value, "big")

    def decisions(self, role: Role, key: bytes) -> int:
        """Return how many grants and revocations of a key's role have taken effect since protocol version 3."""
        return int.from_bytes(self._reader.get(Bucket.ROLES, _DECISIONS + bytes([role]) + key) or b"", "big")

    def next_sequence(self, author: bytes) -> int:
        """Return the sequence number that the author's next statement must carry."""
        value = self._reader.get(Bucket.SEQUENCES, author)
        return 0 if value is None else int.from_bytes(value[:_SEQUENCE_BYTES], "big")

    def author_day(self, author: bytes) -> AuthorDay | None:
        """Return how much of its daily byte quota the author had used at its last statement, or None if unrecorded."""
        value = (self._reader.get(Bucket.SEQUENCES, author) or b"")[_SEQUENCE_BYTES:]
        return AuthorDay.decode(value) if value else None

    def stage(self, statement: bytes) -> StageEntry | None:
        """Look up an image batch, or a step in making images (such as training), by statement id; None if unknown."""
        value = self._reader.get(Bucket.STAGES, statement)
        return None if value is None else StageEntry.decode(value)

    def image_withdrawals(self, batch: bytes, record: int) -> ImageWithdrawals:
        """Return what the state records about the withdrawals of one image, apart from those of its whole batch."""
        return ImageWithdrawals.decode(self._reader.get(Bucket.STAGES, withdrawn_key(batch, record)))

    def reinstated_height(self, statement: bytes, record: int | None = None) -> int:
        """Return the height at which a stage, a batch or its image `record` was last reinstated, or 0 if never."""
        entry = self.stage(statement) if record is None else self.image_withdrawals(statement, record)
        return 0 if entry is None else entry.heights.reinstated

    def checkpoint(self) -> tuple[int, bytes] | None:
        """Return (height, block hash) of the highest block that the administrators made final, or None if none is."""
        value = self._reader.get(Bucket.PARAMETERS, _CHECKPOINT)
        return None if value is None else (int.from_bytes(value[:8], "big"), value[8:])

    def endorsers(self, height: int, block_hash: bytes) -> tuple[bytes, ...]:
        """Return the administrators who voted to checkpoint a block, in the order of their votes."""
        value = self._reader.get(Bucket.PARAMETERS, endorsement_key(height, block_hash)) or b""
        return tuple(value[start : start + HASH_BYTES] for start in range(0, len(value), HASH_BYTES))

    def schedule(self) -> Schedule:
        """Return the upgrade schedule: the protocol version in force and any that is scheduled to follow."""
        value = self._reader.get(Bucket.PARAMETERS, _SCHEDULE)
        return Schedule() if value is None else Schedule.decode(value)

    def upgrade_endorsers(self, decisions: int, version: int, height: int) -> tuple[bytes, ...]:
        """Return the administrators who voted to switch to protocol ``version`` at block ``height``.

        ``decisions`` numbers the voting round. A new round starts whenever an upgrade is decided or
        cancelled.
        """
        value = self._reader.get(Bucket.PARAMETERS, upgrade_key(decisions, version, height)) or b""
        return tuple(value[start : start + HASH_BYTES] for start in range(0, len(value), HASH_BYTES))

    def history_size(self) -> int:
        """Return the number of block hashes in the history tree, the Merkle tree over all earlier blocks."""
        value = self._reader.get(Bucket.META_STATE, _HISTORY_SIZE)
        return 0 if value is None else int.from_bytes(value, "big")


class FixedView(StateView):
    """A view of a state that does not change while in use, so roles and the upgrade schedule can be cached."""

    def __init__(self, reader: StateReader) -> None:
        super().__init__(reader)
        self._held: dict[tuple[bytes, int], frozenset[Role]] = {}
        self._schedule: Schedule | None = None

    def roles_at(self, key: bytes, height: int) -> frozenset[Role]:
        held = self._held.get((key, height))
        if held is None:
            held = self._held[key, height] = super().roles_at(key, height)
        return held

    def schedule(self) -> Schedule:
        if self._schedule is None:
            self._schedule = super().schedule()
        return self._schedule


def upgrade_prefix(decisions: int) -> bytes:
    """Return the key prefix under which the chain state stores protocol upgrade votes of voting round `decisions`."""
    return _UPGRADE + decisions.to_bytes(4, "big")


def upgrade_key(decisions: int, version: int, height: int) -> bytes:
    """Return the chain state's key for votes to switch to protocol `version` at `height`, in voting round `decisions`."""
    return upgrade_prefix(decisions) + version.to_bytes(4, "big") + height.to_bytes(8, "big")


class State(StateView):
    """A writable chain state that collects one block's changes in an overlay on the parent's state."""

    def __init__(self, reader: StateReader) -> None:
        """Start from the state in ``reader``, which is never modified."""
        self.overlay = Overlay(reader)
        super().__init__(self.overlay)

    def _put(self, bucket: Bucket, key: bytes, value: bytes) -> None:
        self.overlay.put(bucket, key, value)

    def put_role(self, role: Role, key: bytes, entry: RoleEntry) -> None:
        self._put(Bucket.ROLES, role_key(role, key), entry.encode())

    def open_role(self, role: Role, key: bytes, height: int, encryption_key: bytes | None) -> None:
        """Grant `role` to `key` from block `height` on. If already granted, only update the role's encryption key."""
        entry = replace(self.role(role, key), encryption_key=encryption_key)
        if not entry.is_open:
            entry = replace(entry, intervals=(*entry.intervals, (height, OPEN_END)))
        self.put_role(role, key, entry)
        if role is Role.ADMIN:
            self._put_administrators({*self.administrators(), key})

    def close_role(self, role: Role, key: bytes, height: int, suspect_since: int | None) -> None:
        """Revoke `role` of `key` from block `height` on.

        `suspect_since` is the height from which the key counts as stolen or misused, or None if it does not.
        """
        entry = replace(self.role(role, key), suspect_since=suspect_since)
        if entry.is_open:
            start = entry.intervals[-1][0]
            kept = entry.intervals[:-1]
            entry = replace(entry, intervals=(*kept, (start, height)) if start < height else kept)
        self.put_role(role, key, entry)
        if role is Role.ADMIN:
            self._put_administrators({*self.administrators()} - {key})

    def _put_administrators(self, keys: set[bytes]) -> None:
        quorum = self.quorum()
        self._put(
            Bucket.ROLES, _ADMINS, b"".join(sorted(keys)) + (b"" if quorum is None else bytes([quorum]))
        )

    def put_quorum(self, quorum: int) -> None:
        """Store how many administrators must agree. The number is stored with their keys, so one proof covers both."""
        self._put(Bucket.ROLES, _ADMINS, b"".join(self.administrators()) + bytes([quorum]))

    def put_proposal(self, proposal: bytes, entry: ProposalEntry) -> None:
        self._put(Bucket.ROLES, proposal_key(proposal), entry.encode())

    def put_revocation(self, key: bytes, height: int) -> None:
        """Record that an administrator asked in block ``height`` to revoke a role of ``key``."""
        self._put(Bucket.ROLES, _REVOCATION + key, height.to_bytes(8, "big"))

    def count_decision(self, role: Role, key: bytes) -> None:
        """Record one more decision on a key's role, which voids the open proposals for it."""
        count = self.decisions(role, key) + 1
        self._put(Bucket.ROLES, _DECISIONS + bytes([role]) + key, count.to_bytes(8, "big"))

    def put_sequence(self, author: bytes, following: int, day: AuthorDay | None = None) -> None:
        """Store the author's next sequence number (`following`) and, if given, its use of the daily quota (`day`)."""
        counted = b"" if day is None else day.encode()
        self._put(Bucket.SEQUENCES, author, following.to_bytes(_SEQUENCE_BYTES, "big") + counted)

    def put_stage(self, statement: bytes, entry: StageEntry) -> None:
        self._put(Bucket.STAGES, statement, entry.encode())

    def put_image_withdrawals(self, batch: bytes, record: int, entry: ImageWithdrawals) -> None:
        self._put(Bucket.STAGES, withdrawn_key(batch, record), entry.encode())

    def count_withdrawal(self, batch: bytes, record: int, author: bytes, height: int) -> None:
        """Count `author` among the keys that withdrew an image, unless it was counted since the last reinstatement."""
        entry, key = self.image_withdrawals(batch, record), withdrawn_key(batch, record) + author
        counted_at = self._reader.get(Bucket.STAGES, key)
        if counted_at is None or int.from_bytes(counted_at, "big") < entry.heights.reinstated:
            self.put_image_withdrawals(batch, record, replace(entry, count=entry.count + 1))
            self._put(Bucket.STAGES, key, height.to_bytes(8, "big"))

    def count_author(self, key: bytes, author: bytes, height: int) -> None:
        """Add one to an image's count of authors who claim to have reproduced it.

        `key` is where the chain state stores the count. Nothing changes if `author` was already counted.
        """
        if self._reader.get(Bucket.STAGES, key + author) is None:
            count = int.from_bytes(self._reader.get(Bucket.STAGES, key) or b"", "big")
            self._put(Bucket.STAGES, key, (count + 1).to_bytes(4, "big"))
            self._put(Bucket.STAGES, key + author, height.to_bytes(8, "big"))

    def put_endorsers(self, height: int, block_hash: bytes, keys: tuple[bytes, ...]) -> None:
        self._put(Bucket.PARAMETERS, endorsement_key(height, block_hash), b"".join(keys))

    def put_checkpoint(self, height: int, block_hash: bytes) -> None:
        """Store the newest block that the administrators have declared final."""
        self._put(Bucket.PARAMETERS, _CHECKPOINT, height.to_bytes(8, "big") + block_hash)

    def put_upgrade_endorsers(
        self, decisions: int, version: int, height: int, keys: tuple[bytes, ...]
    ) -> None:
        self._put(Bucket.PARAMETERS, upgrade_key(decisions, version, height), b"".join(keys))

    def put_schedule(self, schedule: Schedule) -> None:
        """Store which protocol version the administrators have decided on, and the height at which it takes effect."""
        self._put(Bucket.PARAMETERS, _SCHEDULE, schedule.encode())

    def put_network(self, network_id: bytes) -> None:
        """Store the network id, so that the state root commits to the network's parameters."""
        self._put(Bucket.PARAMETERS, _PARAMS, network_id)

    def append_history(self, block_hash: bytes) -> None:
        """Append `block_hash`, the hash of the parent block, to the Merkle tree over all earlier blocks."""
        size = self.history_size()
        history_tree.append(self.overlay.bucket(Bucket.HISTORY), size, merkle.leaf_hash(block_hash))
        self.overlay.put(Bucket.META_STATE, _HISTORY_SIZE, (size + 1).to_bytes(8, "big"))

    def root(self) -> bytes:
        """Update the state's Merkle trees with this block's changes, and return the state root."""
        touched: dict[Bucket, dict[bytes, bytes | None]] = {bucket: {} for bucket in TREES}
        for bucket, key, value in self.overlay.changed():
            if bucket in touched:
                touched[bucket][tree_key(key)] = value
        mapped = [sparse_merkle.update(self.overlay.bucket(TREES[name]), touched[name]) for name in TREES]
        return state_root((*mapped, *_list_roots(self.overlay)))


class _BucketReader:
    """A read-only view of one table of the chain state, through which Merkle tree functions read their nodes."""

    def __init__(self, reader: StateReader, bucket: Bucket) -> None:
        self._reader = reader
        self._bucket = bucket

    def get(self, key: bytes) -> bytes | None:
        return self._reader.get(self._bucket, key)

    def put(self, key: bytes, value: bytes) -> None:
        raise TypeError(f"{self._bucket}: a reader cannot write (key {key.hex()}, {len(value)} bytes)")

    def delete(self, key: bytes) -> None:
        raise TypeError(f"{self._bucket}: a reader cannot write (key {key.hex()})")


def record_index(reader: StateReader) -> pixel_hash_index.RunStack:
    """Return a chain state's index of registered pixel hashes. It is empty under protocol version 1."""
    return pixel_hash_index.RunStack(_BucketReader(reader, Bucket.RECORD_INDEX))


def sub_roots(reader: StateReader) -> tuple[bytes, ...]:
    """Return the Merkle roots of the chain state's six parts (such as the roles), which form the state root."""
    mapped = [sparse_merkle.root(_BucketReader(reader, tree)) for tree in TREES.values()]
    return (*mapped, *_list_roots(reader))


def _list_roots(reader: StateReader) -> tuple[bytes, bytes]:
    """Return the Merkle roots over all earlier block hashes and over all registered pixel hashes."""
    size = StateView(reader).history_size()
    return history_tree.root(_BucketReader(reader, Bucket.HISTORY), size), record_index(reader).root()


@lru_cache(maxsize=64)
def sub_root_leaf(name: str, root: bytes) -> bytes:
    """Hash the name and the Merkle root of one part of the chain state, to form a leaf of the state root's tree."""
    return merkle.leaf_hash(pack([name, root]))


def state_root(roots: tuple[bytes, ...]) -> bytes:
    """Compute the state root, which commits to the whole chain state, from the Merkle roots of the state's six parts."""
    return merkle.root([sub_root_leaf(name, root) for name, root in zip(SUB_ROOTS, roots, strict=True)])


def prove_entry(reader: StateReader, bucket: Bucket, key: bytes) -> sparse_merkle.SparseProof:
    """Return a Merkle proof of the value under ``key`` in the state table ``bucket``, or that there is none."""
    return sparse_merkle.prove(_BucketReader(reader, TREES[bucket]), tree_key(key))


def prove_history(reader: StateReader, height: int) -> tuple[bytes, ...]:
    """Return a Merkle proof that the block at ``height`` is an ancestor of the block whose state is ``reader``."""
    size = StateView(reader).history_size()
    if not 0 <= height < size:
        raise DecodeError("height", expected=f"0 to {size - 1}", got=str(height))
    return history_tree.prove(_BucketReader(reader, Bucket.HISTORY), size, height)
