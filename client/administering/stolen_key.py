"""Finds out what a stolen key did, and which decisions of the administrators undo it.

A thief can move the key's roles to a new key, again and again, so the search follows every rotation, also one
that still waits in the mempool. The node's answers are not verified: administrators use their own nodes.
"""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any, Self

from facechain.client.base.errors import NotFoundError, UsageError
from facechain.client.base.responses import Fields, RoleHolding
from facechain.client.base.signed_statements import signed_pages
from facechain.client.submitting.lookups.key_rotation_lookup import roles_of
from facechain.consensus.base.steps import Command, Step
from facechain.consensus.enums_and_permissions import SEALING_ROLE, Kind, Role, RoleAction
from facechain.consensus.payloads import MAX_BATCH_RECORDS, Cancel, RoleProposal
from facechain.consensus.reinstatement import Target
from facechain.consensus.withhold_or_erase_requests import Erasure

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi


@dataclass(frozen=True, slots=True, kw_only=True)
class SuspectStatement:
    """A statement that the stolen key or a successor signed at or above the suspect height."""

    id: bytes
    author: bytes
    height: int
    kind: str
    payload: Fields
    target: Target | None
    """What the statement withdraws; None for other kinds."""
    withdrawn_by: Mapping[bytes, int]
    """The keys whose withdrawals of `target` still count, each with the height of its first."""
    content: Mapping[str, Any]

    @property
    def erased(self) -> Target | None:
        """The batch or image whose files the statement asks nodes to erase; None for other statements."""
        is_note = self.kind == Kind.CANCEL.label
        request = Erasure.read(Cancel(note=self.payload.text("note"))) if is_note else None
        return None if request is None else Target(statement=request.batch, record=request.record)

    @classmethod
    def of(cls, fields: Fields) -> Self:
        payload, target, withdrawn_by = Fields.of("payload", fields.content.get("payload")), None, {}
        if fields.text("kind") == Kind.RETRACT.label:
            target = Target(statement=payload.hash("target"), record=payload.optional_number("record"))
            withdrawn_by = {
                item.hash("author"): item.number("height") for item in fields.objects("withdrawn_by")
            }
        return cls(
            id=fields.hash("id"),
            author=fields.hash("author"),
            height=fields.number("height"),
            kind=fields.text("kind"),
            payload=payload,
            target=target,
            withdrawn_by=withdrawn_by,
            content=fields.content,
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class Theft:
    """What a key and its successors have held and signed from the height `since` on."""

    since: int
    keys: tuple[bytes, ...]
    """The stolen key, and then its successors."""
    roles: tuple[RoleHolding, ...]
    statements: tuple[SuspectStatement, ...]
    incoming: tuple[RoleHolding, ...] = ()
    """The roles that new keys will get by the rotations in the node's mempool."""

    def batches(self) -> list[bytes]:
        """Return the ids of the batches that the keys registered, whose files may be the thief's."""
        return [item.id for item in self.statements if item.kind == Kind.IMAGE_BATCH.label]

    def is_revoked(self, entry: RoleHolding) -> bool:
        """Return whether one of `roles` has ended, and is disputed from the suspect height or an earlier one."""
        return not entry.held and entry.suspect_since is not None and entry.suspect_since <= self.since

    def revocations(self, note: str = "") -> list[RoleProposal]:
        """Return a proposal for each role that is not yet revoked and disputed.

        The newest key comes first, because a proposal against a key stops its rotations. Producers come last, because
        such a revocation may have to wait for another producer's block, and holds up its author's later statements.
        """
        proposals = [
            RoleProposal(
                action=RoleAction.REVOKE,
                role=Role[entry.role.upper()],
                subject=entry.key,
                encryption_key=None,
                suspect_since=self.since
                if entry.suspect_since is None
                else min(self.since, entry.suspect_since),
                note=note,
            )
            for entry in reversed((*self.roles, *self.incoming))
            if not self.is_revoked(entry)
        ]
        return sorted(proposals, key=lambda item: item.role is SEALING_ROLE)

    def is_rightly_withdrawn(self, statement: SuspectStatement) -> bool:
        """Return whether the target of a withdrawal was also withdrawn by another key, or before the theft."""
        return any(
            key not in self.keys or height < self.since for key, height in statement.withdrawn_by.items()
        )

    def wrongly_withdrawn(self) -> list[Target]:
        """Return the targets that are withdrawn only because of the suspect statements."""
        targets = (
            item.target
            for item in self.statements
            if item.withdrawn_by and not self.is_rightly_withdrawn(item)
        )
        # The rules accept any record number in a withdrawal, even the one that a proposal reads as "whole batch".
        return [item for item in dict.fromkeys(targets) if item and (item.record or 0) < MAX_BATCH_RECORDS]


async def trace_theft(client: NodeApi, key: bytes, since: int) -> Theft:
    """Ask a node what `key` and its successors have held and signed from the height `since` on.

    Raises:
        UsageError: the height is above the next block's.
        NotFoundError: the key has had no role since then.
    """
    tip = (await client.status()).height
    if since > tip + 1:
        raise UsageError(f"the suspect height {since} is in the future: the newest block is {tip}")
    first_heights, keys = {key: since}, [key]
    statements: list[SuspectStatement] = []
    roles: list[RoleHolding] = []
    incoming: list[RoleHolding] = []
    for author in keys:  # grows with each rotation
        # The roles are read first: if a rotation has ended them, the statements then include it.
        own = roles_since(await roles_of(client, author), since)
        signed, waiting = await _signed(client, author, first_heights[author])
        for item in signed:
            if (
                item.kind == Kind.KEY_ROTATE.label
                and (new := item.payload.hash("new_key")) not in first_heights
            ):
                first_heights[new] = item.height
                keys.append(new)
        if waiting is not None and waiting not in first_heights:
            incoming += (
                replace(entry, key=waiting, held=False, intervals=(), suspect_since=None)
                for entry in own
                if entry.held
            )
        statements += signed
        roles += own
    if not roles:
        raise NotFoundError(
            f"key {key.hex()} has not held a role since block {since}",
            advice=Step("check the key and the height with ", Command(f"facechain role list --at {since}")),
        )
    statements.sort(key=lambda item: item.height)
    return Theft(
        since=since,
        keys=tuple(keys),
        roles=tuple(roles),
        statements=tuple(statements),
        incoming=tuple(incoming),
    )


def roles_since(roles: list[RoleHolding], since: int) -> list[RoleHolding]:
    """Return the roles that were held at the height `since` or later."""
    return [entry for entry in roles if any(end is None or end > since for _, end in entry.intervals)]


async def _signed(client: NodeApi, key: bytes, since: int) -> tuple[list[SuspectStatement], bytes | None]:
    """Return what a key has signed from the height `since` on, and the new key of its rotation in the mempool."""
    pages = [page async for page in signed_pages(client, key, since)]
    found = [SuspectStatement.of(item) for page in pages for item in page.objects("statements")]
    return found, pages[-1].optional_hash("pending_rotation")
