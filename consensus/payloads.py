"""The payload of each kind of statement, with its encoding.

Decoding checks only what can be decided from the payload itself. Rules that need the chain, such as whether a
referenced statement exists, are in :mod:`.state_transition`. Every class here has `encode` and `decode`.

Source: ``docs/protocol.md``, section "Payloads".
"""

from __future__ import annotations

import itertools
from dataclasses import dataclass
from enum import IntEnum
from functools import lru_cache
from types import MappingProxyType
from typing import TYPE_CHECKING, Self

from facechain.consensus.base.encoding import (
    U8,
    U32,
    U64,
    Value,
    as_array,
    as_bytes,
    as_list,
    as_text,
    as_uint,
    pack,
    split_fixed,
    unpack,
)
from facechain.consensus.base.errors import DecodeError

from .base import merkle
from .enums_and_permissions import Kind, Role, RoleAction, StageType
from .image_records import RECORD_BYTES, Records
from .reinstatement import MAX_TARGETS, TARGET_BYTES

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from .reinstatement import Target

MAX_PAYLOAD_BYTES = 16 * 2**20
"""Upper limit on a payload when decoding. A network's own ``max_statement_bytes`` is usually far lower."""

MAX_STAGE_INPUTS = 16
MAX_STAGE_DETAILS = 64
MAX_NAME_BYTES = 128
MAX_KEY_BYTES = 64
MAX_VALUE_BYTES = 1_024
MAX_NOTE_BYTES = 512
MAX_WRAPPED_KEY_BYTES = 512
MAX_BATCH_RECORDS = 2**20

HASH_BYTES = 32
PERCEPTUAL_BYTES = 32
SIGNATURE_BYTES = 64


def _fields(data: bytes, name: str, size: int) -> list[Value]:
    return as_array(unpack(data, max_bytes=MAX_PAYLOAD_BYTES), name, size)


def _fields_with_addition(data: bytes, name: str, size: int) -> tuple[list[Value], list[Value]]:
    """Decode a payload of `size` fields, to which a later protocol version may add one more.

    Return the first `size` fields, and a list with the added field, which is empty if there is none. `name`
    is used in errors.
    """
    value = unpack(data, max_bytes=MAX_PAYLOAD_BYTES)
    if isinstance(value, list) and len(value) == size + 1 and value[-1] is not None:
        return value[:-1], value[-1:]
    return as_array(value, name, size), []


def _enum[EnumT: IntEnum](kind: type[EnumT], value: Value, name: str) -> EnumT:
    number = as_uint(value, name, U8)
    try:
        return kind(number)
    except ValueError:
        known = ", ".join(f"{item.value} ({item.name.lower()})" for item in kind)
        raise DecodeError(name, expected=f"one of {known}", got=str(number)) from None


def _hash(value: Value, name: str) -> bytes:
    return as_bytes(value, name, size=HASH_BYTES)


@dataclass(frozen=True, slots=True, kw_only=True)
class ImageBatch:
    """The payload of a statement that registers images. It has one record, with the hashes, for each image.

    The statement's signed header contains the hash of this payload.
    """

    records: Records
    """One record for each image that the batch registers: at least 1 and at most ``MAX_BATCH_RECORDS``."""
    perceptual: bytes | None
    """The 32-byte perceptual hash of each image in the batch, concatenated. They are used to find edited copies.

    None if the author does not disclose them, as in a private batch.
    """
    seed: bytes | None
    """The 32-byte seed from which the batch was generated, or None if it is not disclosed."""

    def encode(self) -> bytes:
        return pack([self.records.packed, self.perceptual, self.seed])

    @classmethod
    def decode(cls, data: bytes) -> Self:
        records, perceptual, seed = _fields(data, "image-batch", 3)
        packed = as_bytes(records, "records", max_size=RECORD_BYTES * MAX_BATCH_RECORDS)
        if not packed:
            raise DecodeError("records", expected="at least one record", got="none")
        batch = cls(
            records=Records(packed),
            perceptual=None if perceptual is None else as_bytes(perceptual, "perceptual column"),
            seed=None if seed is None else _hash(seed, "seed"),
        )
        wanted = len(batch.records) * PERCEPTUAL_BYTES
        if batch.perceptual is not None and len(batch.perceptual) != wanted:
            raise DecodeError(
                "perceptual column", expected=f"{wanted} bytes", got=f"{len(batch.perceptual)} bytes"
            )
        return batch

    def perceptual_root(self) -> bytes | None:
        """Return the RFC 6962 root over the perceptual hashes, or None if the batch has none."""
        if self.perceptual is None:
            return None
        column = split_fixed(
            self.perceptual, "perceptual column", size=PERCEPTUAL_BYTES, max_items=MAX_BATCH_RECORDS
        )
        return merkle.root([merkle.leaf_hash(item) for item in column])


@dataclass(frozen=True, slots=True, kw_only=True)
class Stage:
    """Records one step in making images, such as training a model, and the earlier steps that supplied its inputs."""

    stage_type: StageType
    artifact: bytes
    """SHA-256 of what this step produced, such as model weights or a data set listing. Zeros if it has no output."""
    inputs: tuple[bytes, ...]
    """Ids of the statements that record this step's inputs: earlier steps, or batches of images."""
    name: str
    details: tuple[tuple[str, str], ...]
    """Free-form (key, value) pairs, with keys strictly ascending by their UTF-8 bytes."""

    def encode(self) -> bytes:
        return pack([self.stage_type, self.artifact, self.inputs, self.name, self.details])

    @classmethod
    def decode(cls, data: bytes) -> Self:
        stage_type, artifact, inputs, name, details = _fields(data, "stage", 5)
        stage = cls(
            stage_type=_enum(StageType, stage_type, "stage type"),
            artifact=_hash(artifact, "artifact"),
            inputs=tuple(
                _hash(item, "input") for item in as_list(inputs, "inputs", max_items=MAX_STAGE_INPUTS)
            ),
            name=as_text(name, "name", max_bytes=MAX_NAME_BYTES),
            details=tuple(_detail(item) for item in as_list(details, "details", max_items=MAX_STAGE_DETAILS)),
        )
        keys = [key.encode() for key, _ in stage.details]
        if any(left >= right for left, right in itertools.pairwise(keys)):
            raise DecodeError(
                "details", expected="keys in strictly ascending order", got="unordered or repeated keys"
            )
        return stage


def _detail(item: Value) -> tuple[str, str]:
    key, value = as_array(item, "detail", 2)
    return (
        as_text(key, "detail key", max_bytes=MAX_KEY_BYTES),
        as_text(value, "detail value", max_bytes=MAX_VALUE_BYTES),
    )


@dataclass(frozen=True, slots=True, kw_only=True)
class RoleProposal:
    """An administrator's proposal to grant or revoke a key's role, to change the quorum, or to undo withdrawals.

    It takes effect once enough administrators have approved it. Its author counts as the first of them.
    """

    action: RoleAction
    role: Role
    """The role to grant or revoke. A proposal with another action has ``admin`` here."""
    subject: bytes
    """Public key that gains or loses the role. All zeros with another action."""
    encryption_key: bytes | None
    """The X25519 public key for which the decryption keys of private images will be encrypted.

    Required when the proposal grants the viewer role, whose holder can be shown such images. None otherwise.
    """
    suspect_since: int | None
    """If a role is revoked because the key was compromised, the presumed block height of the compromise.

    Audits report everything that the key registered from that height on as disputed.
    """
    note: str
    quorum: int | None = None
    """The new number of administrators who must agree. Required in a quorum change, and None otherwise."""
    targets: bytes | None = None
    """What to reinstate, as joined `Target` encodings. Required in a reinstatement, and None otherwise."""

    @classmethod
    def reinstating(cls, targets: Iterable[Target], note: str = "") -> Self:
        """Return the proposal to undo the withdrawals of `targets`."""
        return cls(
            action=RoleAction.REINSTATE,
            role=Role.ADMIN,
            subject=bytes(HASH_BYTES),
            encryption_key=None,
            suspect_since=None,
            note=note,
            targets=b"".join(target.encode() for target in targets),
        )

    @property
    def changes_role(self) -> bool:
        """Whether this is a grant or a revocation."""
        return self.action in {RoleAction.GRANT, RoleAction.REVOKE}

    def encode(self) -> bytes:
        added = [field for field in (self.quorum, self.targets) if field is not None]
        return pack(
            [
                self.action,
                self.role,
                self.subject,
                self.encryption_key,
                self.suspect_since,
                self.note,
                *added,
            ]
        )

    @classmethod
    def decode(cls, data: bytes) -> Self:
        fields, added = _fields_with_addition(data, "role-proposal", 6)
        action, role, subject, encryption_key, suspect_since, note = fields
        reinstates = action == RoleAction.REINSTATE
        proposal = cls(
            action=_enum(RoleAction, action, "action"),
            role=_enum(Role, role, "role"),
            subject=_hash(subject, "subject"),
            encryption_key=None if encryption_key is None else _hash(encryption_key, "encryption key"),
            suspect_since=None if suspect_since is None else as_uint(suspect_since, "suspect since", U64),
            note=as_text(note, "note", max_bytes=MAX_NOTE_BYTES),
            quorum=as_uint(added[0], "quorum", U8) if added and not reinstates else None,
            targets=_targets(added[0] if added else None) if reinstates else None,
        )
        if (proposal.action is RoleAction.QUORUM) != (proposal.quorum is not None):
            raise DecodeError("quorum", expected="one with its action alone", got=proposal.action.label)
        if not proposal.changes_role and (proposal.role, proposal.subject) != (
            Role.ADMIN,
            bytes(HASH_BYTES),
        ):
            raise DecodeError(
                proposal.action.label,
                expected="role admin, and zeros for a key",
                got=f"{proposal.role.label}, {proposal.subject.hex()}",
            )
        wants_key = proposal.action is RoleAction.GRANT and proposal.role is Role.VIEWER
        if wants_key != (proposal.encryption_key is not None):
            raise DecodeError(
                "encryption key",
                expected="one with a viewer grant, none otherwise",
                got=proposal.action.label,
            )
        if proposal.suspect_since is not None and proposal.action is not RoleAction.REVOKE:
            raise DecodeError("suspect since", expected="none with a grant", got=str(proposal.suspect_since))
        return proposal


def _targets(value: Value) -> bytes:
    packed = as_bytes(value, "targets", max_size=MAX_TARGETS * TARGET_BYTES)
    if not packed or len(packed) % TARGET_BYTES:
        raise DecodeError(
            "targets", expected=f"one or more of {TARGET_BYTES} bytes", got=f"{len(packed)} bytes"
        )
    return packed


@dataclass(frozen=True, slots=True, kw_only=True)
class RoleApproval:
    """An administrator's approval of a proposal."""

    proposal: bytes
    """Statement id of the role proposal."""

    def encode(self) -> bytes:
        return pack([self.proposal])

    @classmethod
    def decode(cls, data: bytes) -> Self:
        (proposal,) = _fields(data, "role-approval", 1)
        return cls(proposal=_hash(proposal, "proposal"))


@dataclass(frozen=True, slots=True, kw_only=True)
class KeyRotate:
    """Transfers all roles of the author's key to a new key. A signature by the new key shows that it agrees."""

    new_key: bytes
    consent: bytes
    """The new key's signature over the old public key, which shows that it agrees to take over the old key's roles."""

    def encode(self) -> bytes:
        return pack([self.new_key, self.consent])

    @classmethod
    def decode(cls, data: bytes) -> Self:
        new_key, consent = _fields(data, "key-rotate", 2)
        return cls(
            new_key=_hash(new_key, "new key"), consent=as_bytes(consent, "consent", size=SIGNATURE_BYTES)
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class ViewGrant:
    """Gives one viewer access to the encrypted images of a private batch.

    It contains the batch's decryption key, encrypted for that viewer with HPKE (RFC 9180).
    """

    batch: bytes
    viewer: bytes
    wrapped_key: bytes
    until_height: int | None = None
    """Last block height at which the viewer's access is valid, or None if it never expires. Since protocol version 2."""

    def has_ended(self, height: int) -> bool:
        """Return whether the viewer's access to the encrypted images has expired at block ``height``."""
        return self.until_height is not None and height > self.until_height

    def encode(self) -> bytes:
        end = [] if self.until_height is None else [self.until_height]
        return pack([self.batch, self.viewer, self.wrapped_key, *end])

    @classmethod
    def decode(cls, data: bytes) -> Self:
        (batch, viewer, wrapped_key), end = _fields_with_addition(data, "view-grant", 3)
        return cls(
            batch=_hash(batch, "batch"),
            viewer=_hash(viewer, "viewer"),
            wrapped_key=as_bytes(wrapped_key, "wrapped key", max_size=MAX_WRAPPED_KEY_BYTES),
            until_height=as_uint(end[0], "until height", U64) if end else None,
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class Retract:
    """Withdraws a batch of images, one image, or a recorded step in making images. Nothing is removed from the chain."""

    target: bytes
    record: int | None
    reason: str

    def encode(self) -> bytes:
        return pack([self.target, self.record, self.reason])

    @classmethod
    def decode(cls, data: bytes) -> Self:
        target, record, reason = _fields(data, "retract", 3)
        return cls(
            target=_hash(target, "target"),
            record=None if record is None else as_uint(record, "record", U32),
            reason=as_text(reason, "reason", max_bytes=MAX_NOTE_BYTES),
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class Attestation:
    """An auditor's claim that it generated a registered image again and got the same pixels."""

    batch: bytes
    record: int
    pixel_hash: bytes
    note: str

    def encode(self) -> bytes:
        return pack([self.batch, self.record, self.pixel_hash, self.note])

    @classmethod
    def decode(cls, data: bytes) -> Self:
        batch, record, pixel_hash, note = _fields(data, "attestation", 4)
        return cls(
            batch=_hash(batch, "batch"),
            record=as_uint(record, "record", U32),
            pixel_hash=_hash(pixel_hash, "pixel hash"),
            note=as_text(note, "note", max_bytes=MAX_NOTE_BYTES),
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class Checkpoint:
    """An administrator's vote to make a block final. It takes effect once a quorum has voted for that block."""

    height: int
    block_hash: bytes

    def encode(self) -> bytes:
        return pack([self.height, self.block_hash])

    @classmethod
    def decode(cls, data: bytes) -> Self:
        height, block_hash = _fields(data, "checkpoint", 2)
        return cls(height=as_uint(height, "height", U64), block_hash=_hash(block_hash, "block hash"))


@dataclass(frozen=True, slots=True, kw_only=True)
class Cancel:
    """A statement payload that does nothing but use up one of its author's sequence numbers.

    Any other pending statement with the same number can then no longer be mined.
    """

    note: str

    def encode(self) -> bytes:
        return pack([self.note])

    @classmethod
    def decode(cls, data: bytes) -> Self:
        (note,) = _fields(data, "cancel", 1)
        return cls(note=as_text(note, "note", max_bytes=MAX_NOTE_BYTES))


@dataclass(frozen=True, slots=True, kw_only=True)
class ProtocolUpgrade:
    """An administrator's vote to switch to protocol ``version`` at ``activation_height``."""

    version: int
    activation_height: int

    def encode(self) -> bytes:
        return pack([self.version, self.activation_height])

    @classmethod
    def decode(cls, data: bytes) -> Self:
        version, activation_height = _fields(data, "protocol-upgrade", 2)
        return cls(
            version=as_uint(version, "version", U32),
            activation_height=as_uint(activation_height, "activation height", U64),
        )


type AnyPayload = (
    ImageBatch
    | Stage
    | RoleProposal
    | RoleApproval
    | KeyRotate
    | ViewGrant
    | Retract
    | Attestation
    | Checkpoint
    | Cancel
    | ProtocolUpgrade
)

PAYLOADS: Mapping[Kind, type[AnyPayload]] = MappingProxyType(
    {
        Kind.IMAGE_BATCH: ImageBatch,
        Kind.STAGE: Stage,
        Kind.ROLE_PROPOSAL: RoleProposal,
        Kind.ROLE_APPROVAL: RoleApproval,
        Kind.KEY_ROTATE: KeyRotate,
        Kind.VIEW_GRANT: ViewGrant,
        Kind.RETRACT: Retract,
        Kind.ATTESTATION: Attestation,
        Kind.CHECKPOINT: Checkpoint,
        Kind.CANCEL: Cancel,
        Kind.PROTOCOL_UPGRADE: ProtocolUpgrade,
    }
)
"""The payload class for each kind of statement."""


def decode_payload(kind: Kind, data: bytes) -> AnyPayload:
    """Decode the payload of a statement of ``kind``. Raises DecodeError if it is malformed."""
    return _decode_stage(bytes(data)) if kind is Kind.STAGE else PAYLOADS[kind].decode(data)


@lru_cache(maxsize=64)
def _decode_stage(data: bytes) -> Stage:
    """Decode a stage. It is cached, because checking one proof reads each of its stages about ten times."""
    return Stage.decode(data)


def first_version(payload: AnyPayload) -> int:
    """Return the lowest protocol version that allows this payload."""
    if isinstance(payload, RoleProposal) and payload.action is RoleAction.REINSTATE:
        return 3
    is_second = (isinstance(payload, ViewGrant) and payload.until_height is not None) or (
        isinstance(payload, RoleProposal) and payload.quorum is not None
    )
    return 2 if is_second else 1
