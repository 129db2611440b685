"""Parses the JSON responses of a node's HTTP API (/v1) into typed values.

Missing or mistyped fields raise `AnswerError`, because the server at the address may not be a node. Unknown
fields are ignored.
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass
from enum import StrEnum
from typing import Any, Final, Self

from facechain.consensus.base.exit_codes import truncate
from facechain.consensus.base.short_repr import short_repr
from facechain.consensus.base.steps import Step, StepKind

from .errors import CheckFailedError

HASH_BYTES: Final = 32
SHOWN_CHARACTERS: Final = 60

_HASH: Final = re.compile(f"[0-9a-fA-F]{{{2 * HASH_BYTES}}}")


class AnswerError(CheckFailedError):
    """A response does not have the form that a node of this version sends."""

    def __init__(self, what: str, *, expected: str, got: object) -> None:
        """`what` names the response, or the field in it, that is malformed."""
        super().__init__(
            what,
            expected=expected,
            got=truncate(repr(got), SHOWN_CHARACTERS),
            advice=Step(
                "check that the address belongs to a facechain node running this version",
                kind=StepKind.CHANGES_NODE,
            ),
        )


class NoProgressError(AnswerError):
    """A node answers a request for the next page with one that does not follow, so that asking on might never end."""

    def __init__(self, api: str, what: str, *, expected: str, got: str) -> None:
        """`what` names the listing that the node at `api` was asked for."""
        CheckFailedError.__init__(
            self,
            f"the node at {api} is not making progress through its list of {what}",
            expected=expected,
            got=got,
            advice="ask another node",
        )


class Receipt(StrEnum):
    """The progress of a submitted statement: queued at the node, relayed to peers, in a block, or confirmed.

    `SEALED` is the state of a statement that is in a block.
    """

    QUEUED = "queued"
    RELAYED = "relayed"
    SEALED = "sealed"
    CONFIRMED = "confirmed"
    REFUSED = "refused"
    """The node dropped the statement, and will not include it in a block."""


@dataclass(frozen=True, slots=True)
class Fields:
    """Reads the fields of a JSON object in a node's response, and raises AnswerError if one has the wrong type.

    `what` is the name of the response in error messages.
    """

    what: str
    content: Mapping[str, Any]

    @classmethod
    def of(cls, what: str, value: object) -> Self:
        """Wrap a parsed JSON value, or raise AnswerError if it is not an object. `what` names it in errors."""
        if not isinstance(value, dict):
            raise AnswerError(what, expected="a JSON object", got=value)
        return cls(what, value)

    def _get[Value](self, name: str, expected: str, kind: type[Value]) -> Value:
        value = self.content.get(name)
        if not isinstance(value, kind) or (kind is int and isinstance(value, bool)):
            raise AnswerError(f"{self.what}: {name}", expected=expected, got=value)
        return value

    def is_null(self, name: str) -> bool:
        """Return whether the JSON field `name` is null or missing."""
        return self.content.get(name) is None

    def text(self, name: str) -> str:
        return self._get(name, "a string", str)

    def optional_text(self, name: str) -> str | None:
        return None if self.is_null(name) else self.text(name)

    def flag(self, name: str) -> bool:
        return self._get(name, "true or false", bool)

    def number(self, name: str) -> int:
        """Return the field as a non-negative integer."""
        value = self._get(name, "a whole number", int)
        if value < 0:
            raise AnswerError(f"{self.what}: {name}", expected="a whole number", got=value)
        return value

    def optional_number(self, name: str) -> int | None:
        return None if self.is_null(name) else self.number(name)

    def hash(self, name: str) -> bytes:
        """Return the field, which must be 64 hex digits, as 32 bytes."""
        return _hash(self.content.get(name), f"{self.what}: {name}")

    def optional_hash(self, name: str) -> bytes | None:
        return None if self.is_null(name) else self.hash(name)

    def receipt(self, name: str) -> Receipt:
        value = self.text(name)
        if value not in Receipt.__members__.values():
            raise AnswerError(f"{self.what}: {name}", expected=" or ".join(Receipt), got=value)
        return Receipt(value)

    def numbers(self, name: str) -> tuple[int, ...]:
        found = tuple(self.items(name))
        if not all(type(item) is int for item in found):
            raise AnswerError(f"{self.what}: {name}", expected="whole numbers", got=found)
        return found

    def items(self, name: str) -> list[Any]:
        return self._get(name, "a list", list)

    def objects(self, name: str) -> list[Fields]:
        return [Fields.of(f"{self.what}: {name}", item) for item in self.items(name)]

    def hashes(self, name: str) -> tuple[bytes, ...]:
        return tuple(_hash(item, f"{self.what}: {name}") for item in self.items(name))


def _hash(value: object, what: str) -> bytes:
    if isinstance(value, str) and _HASH.fullmatch(value):
        return bytes.fromhex(value)
    raise AnswerError(what, expected=f"{2 * HASH_BYTES} hex digits", got=value)


@short_repr("name", "height", "syncing", "network_id")
@dataclass(frozen=True, slots=True, kw_only=True)
class NodeStatus:
    """A node's network, tip and synchronisation state, from `GET /v1/status`."""

    network_id: bytes
    name: str
    height: int
    tip: bytes
    syncing: bool
    content: Mapping[str, Any]
    """The complete JSON response."""

    @classmethod
    def of(cls, value: object) -> Self:
        """Parse the JSON response of `GET /v1/status`."""
        fields = Fields.of("status", value)
        return cls(
            network_id=fields.hash("network_id"),
            name=fields.text("name"),
            height=fields.number("height"),
            tip=fields.hash("tip"),
            syncing=fields.flag("syncing"),
            content=fields.content,
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class DailyQuota:
    """How many bytes a key may still add to the chain today, and how many blocks remain until its quota resets."""

    left_bytes: int
    blocks_to_reset: int

    @classmethod
    def of(cls, value: object) -> Self:
        fields = Fields.of("quota", value)
        return cls(left_bytes=fields.number("left_bytes"), blocks_to_reset=fields.number("blocks_to_reset"))


@dataclass(frozen=True, slots=True, kw_only=True)
class Account:
    """A key's roles and next sequence number, from `GET /v1/accounts/{public key}`."""

    key: bytes
    roles: tuple[str, ...]
    """The roles that the key holds at the next block's height."""
    next_sequence: int
    """The number that the key's next statement must carry. Each key numbers its statements consecutively.

    Statements that are still waiting in the node's mempool are taken into account.
    """
    quota: DailyQuota | None = None
    """The key's remaining daily quota. None if the network has none."""

    @classmethod
    def of(cls, value: object) -> Self:
        fields = Fields.of("account", value)
        return cls(
            key=fields.hash("key"),
            roles=tuple(str(role) for role in fields.items("roles")),
            next_sequence=fields.number("next_sequence_with_mempool"),
            quota=None if (quota := fields.content.get("quota")) is None else DailyQuota.of(quota),
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class RoleHolding:
    """The block heights at which one public key had one role, such as producer, from `GET /v1/roles`."""

    role: str
    key: bytes
    held: bool
    """Whether the key has the role at the block height that the client asked about."""
    intervals: tuple[tuple[int, int | None], ...]
    """The ranges of block heights in which the key had the role, as (first height, height at which it ended).

    The second value is None if the role has not been revoked.
    """
    suspect_since: int | None
    name: str | None = None
    """The name that administrators gave the key."""

    @classmethod
    def of(cls, fields: Fields) -> Self:
        return cls(
            role=fields.text("role"),
            key=fields.hash("key"),
            held=fields.flag("held"),
            intervals=tuple(
                (item.number("from"), item.optional_number("until")) for item in fields.objects("intervals")
            ),
            suspect_since=fields.optional_number("suspect_since"),
            name=fields.optional_text("name"),
        )


@short_repr("height", "entries")
@dataclass(frozen=True, slots=True, kw_only=True)
class Roles:
    """The roles of all keys at one height, from `GET /v1/roles`."""

    height: int
    entries: tuple[RoleHolding, ...]
    content: Mapping[str, Any]

    @classmethod
    def of(cls, value: object) -> Self:
        fields = Fields.of("roles", value)
        entries = tuple(RoleHolding.of(item) for item in fields.objects("entries"))
        return cls(height=fields.number("at_height"), entries=entries, content=fields.content)


@dataclass(frozen=True, slots=True, kw_only=True)
class Proposal:
    """An administrators' proposal, such as granting a role, from `GET /v1/proposals`."""

    id: bytes
    action: str
    role: str
    subject: bytes
    note: str
    height: int
    approvals: tuple[bytes, ...]
    effective_height: int | None
    """The block height at which enough administrators had approved the proposal; None while it is still open."""
    name: str | None = None
    """For a proposal that gives a public key a display name, that name."""
    quorum: int | None = None
    """For a proposal to change how many administrators must agree, the new number; otherwise None."""
    suspect_since: int | None = None
    """For a revocation that disputes the key's statements, the height from which it does."""
    target_count: int | None = None
    """For a proposal to undo withdrawals, the number of its images, batches and stages; otherwise None."""
    is_void: bool = False
    """Whether a later decision on the same role of the key has voided the proposal. Needs protocol version 3."""
    proposer: bytes | None = None
    """The key that signed the proposal."""
    counted: int = 0
    """How many of the approvals count. Those of former administrators do not."""
    is_disputed: bool = False
    """Whether the proposer's key, or one from which it was rotated, is revoked as stolen."""
    reported_stolen_in: tuple[bytes, ...] = ()
    """The open proposals that ask to revoke such a key as stolen."""
    targets_hash: bytes | None = None
    """Identifies the withdrawals that a reinstatement would still undo; None if there are none."""

    @property
    def is_open(self) -> bool:
        """Whether the proposal can still be approved."""
        return self.effective_height is None and not self.is_void

    @classmethod
    def of(cls, fields: Fields) -> Self:
        return cls(
            id=fields.hash("id"),
            action=fields.text("action"),
            role=fields.text("role"),
            subject=fields.hash("key"),
            note=fields.text("note"),
            height=fields.number("height"),
            approvals=fields.hashes("approvals"),
            effective_height=fields.optional_number("effective_height"),
            name=fields.optional_text("name"),
            quorum=fields.optional_number("quorum"),
            suspect_since=fields.optional_number("suspect_since"),
            target_count=fields.optional_number("target_count"),
            is_void=fields.content.get("void") is True,
            proposer=fields.optional_hash("proposer"),
            counted=len(fields.items("approvals"))
            if fields.is_null("approvals_counted")
            else fields.number("approvals_counted"),
            is_disputed=fields.content.get("disputed") is True,
            reported_stolen_in=()
            if fields.is_null("reported_stolen_in")
            else fields.hashes("reported_stolen_in"),
            targets_hash=fields.optional_hash("targets_hash"),
        )


@short_repr("quorum", "entries", "pending")
@dataclass(frozen=True, slots=True, kw_only=True)
class Proposals:
    """The administrators' open and accepted proposals, from `GET /v1/proposals`."""

    quorum: int
    """The number of administrators who must approve a proposal for it to take effect."""
    entries: tuple[Proposal, ...]
    content: Mapping[str, Any]
    pending: tuple[Proposal, ...] = ()
    """The proposals in the node's mempool."""

    @classmethod
    def of(cls, value: object) -> Self:
        fields = Fields.of("proposals", value)
        entries = tuple(Proposal.of(item) for item in fields.objects("proposals"))
        pending = () if fields.is_null("pending") else tuple(map(Proposal.of, fields.objects("pending")))
        return cls(quorum=fields.number("quorum"), entries=entries, content=fields.content, pending=pending)


@dataclass(frozen=True, slots=True, kw_only=True)
class UpgradeRequest:
    """A protocol upgrade that some administrators have voted for, with its activation height."""

    version: int
    height: int
    approvals: tuple[str, ...]

    @classmethod
    def of(cls, fields: Fields) -> Self:
        return cls(
            version=fields.number("version"),
            height=fields.number("activation_height"),
            approvals=tuple(str(key) for key in fields.items("approvals")),
        )


@short_repr("block_version", "scheduled", "quorum", "requests")
@dataclass(frozen=True, slots=True, kw_only=True)
class Upgrades:
    """The current, scheduled and requested protocol versions, from `GET /v1/upgrade`."""

    block_version: int
    """The protocol version of the next block."""
    supported: tuple[int, ...]
    """The protocol versions that the node implements."""
    scheduled: tuple[int, int] | None
    """The version and activation height of the scheduled upgrade, if there is one."""
    quorum: int
    requests: tuple[UpgradeRequest, ...]
    content: Mapping[str, Any]

    @classmethod
    def of(cls, value: object) -> Self:
        fields = Fields.of("upgrade", value)
        scheduled = None
        if not fields.is_null("scheduled"):
            inner = Fields.of("scheduled", fields.content["scheduled"])
            scheduled = inner.number("version"), inner.number("activation_height")
        return cls(
            block_version=fields.number("block_version"),
            supported=fields.numbers("supported"),
            scheduled=scheduled,
            quorum=fields.number("quorum"),
            requests=tuple(UpgradeRequest.of(item) for item in fields.objects("requests")),
            content=fields.content,
        )


@short_repr("height", "hash")
@dataclass(frozen=True, slots=True, kw_only=True)
class BlockName:
    """A block's height and hash, from `GET /v1/blocks/{reference}` or `GET /v1/checkpoint`."""

    height: int
    hash: bytes
    content: Mapping[str, Any]

    @classmethod
    def of(cls, value: object) -> Self:
        fields = Fields.of("block", value)
        return cls(height=fields.number("height"), hash=fields.hash("hash"), content=fields.content)


@short_repr("receipt", "id", "height", "confirmations", "refusal")
@dataclass(frozen=True, slots=True, kw_only=True)
class StatementStatus:
    """Whether a submitted statement is still waiting, is in a block, or was dropped.

    This is the response of `POST /v1/statements` and `GET /v1/statements/{id}`.
    """

    id: bytes
    receipt: Receipt
    height: int | None
    """The height of the block that contains the statement; None if it is not in a block yet."""
    confirmations: int
    refusal: str | None
    """Why the node dropped the statement; None if it was not dropped."""
    content: Mapping[str, Any]

    @classmethod
    def of(cls, value: object) -> Self:
        """Parse the JSON response. Height and confirmations may be missing if the statement is not in a block."""
        fields = Fields.of("statement", value)
        refused = (
            None if fields.is_null("refused") else Fields.of("statement: refused", fields.content["refused"])
        )
        return cls(
            id=fields.hash("id"),
            receipt=fields.receipt("receipt"),
            height=fields.optional_number("height"),
            confirmations=fields.optional_number("confirmations") or 0,
            refusal=None if refused is None else f"{refused.text('code')}: {refused.text('message')}",
            content=fields.content,
        )
