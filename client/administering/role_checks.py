"""Checks a decision before it is signed, for consequences that the consensus rules allow but nobody intends.

The functions return warnings with their advice, and raise RefusedError where the harm would be hard to undo.
"""

from typing import TYPE_CHECKING, Final, NamedTuple

from facechain.client.base.errors import RefusedError
from facechain.client.base.responses import Proposal, Proposals
from facechain.client.submitting.lookups.key_rotation_lookup import roles_of, successors
from facechain.consensus.base.display import counted
from facechain.consensus.base.steps import Command, Plan, Step, StepKind
from facechain.consensus.enums_and_permissions import Role, RoleAction
from facechain.consensus.reinstatement import hash_targets, split_targets
from facechain.consensus.upgrade import SUPPORTED_VERSIONS, has_v3_rules
from facechain.node.settings.quorum_advice import (
    ADD_ADMINISTRATOR,
    Concern,
    approve_command,
    lacks_spare_key,
    minority_concern,
    quorum_command,
    quorum_concern,
    revoke_stolen_command,
)

from .proof_reach import LIMIT_ADVICE, RotationNames, limit_warning, replacement_advice
from .stolen_key import roles_since

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Sequence

    from facechain.client.base.checkpoint_status import Checkpoints
    from facechain.client.base.low_level_client import NodeApi
    from facechain.consensus.payloads import RoleProposal

_CANCEL_UPGRADE: Final = Command("facechain network upgrade cancel --key ADMIN --wait 1")


class _Change(NamedTuple):
    """A grant or revocation of the role admin, or a new quorum."""

    action: str
    key: bytes
    quorum: int | None

    @classmethod
    def of(cls, proposal: Proposal) -> _Change:
        return cls(proposal.action, proposal.subject, proposal.quorum)


class _Board(NamedTuple):
    """The administrators' keys, and how many of them must agree."""

    keys: frozenset[bytes]
    quorum: int

    def after(self, change: _Change) -> _Board:
        if change.action == RoleAction.GRANT.label:
            return _Board(self.keys | {change.key}, self.quorum)
        if change.action == RoleAction.REVOKE.label:
            return _Board(self.keys - {change.key}, self.quorum)
        if change.quorum is not None and 2 * change.quorum > len(self.keys):  # the chain refuses a minority
            return _Board(self.keys, change.quorum)
        return self


def equal_open_proposal(proposals: Iterable[Proposal], payload: RoleProposal) -> Proposal | None:
    """Return an open proposal that would have the same effect as `payload`, unless it is a disputed key's.

    Of several, all administrators choose the same one, so that their approvals add up.
    """
    if payload.targets is not None:
        digest = hash_targets(split_targets(payload.targets))
        equal = [item for item in proposals if item.targets_hash == digest]
    else:
        same = [
            item for item in proposals if (item.role, item.subject) == (payload.role.label, payload.subject)
        ]
        wanted = payload.action.label, payload.suspect_since
        equal = [
            item for item in same if payload.changes_role and (item.action, item.suspect_since) == wanted
        ]
        equal = [item for item in equal if not _later_decision(same, item)]
    return min(
        (item for item in equal if item.is_open and not item.is_disputed),
        key=lambda item: (-item.counted, item.height, item.id),
        default=None,
    )


async def check_proposer(client: NodeApi, proposal: bytes, *, force: bool) -> list[Concern]:
    """Return the warning that a thief may have signed a proposal.

    Raises:
        RefusedError: in place of that warning, without `force`.
    """
    found = Proposals.of(await client.get("/v1/proposals", {"id": proposal.hex()}))
    asked = next((item for item in (*found.entries, *found.pending) if item.id == proposal), None)
    if asked is None or not asked.is_open or asked.proposer is None:
        return []
    text = (
        f"proposal {proposal.hex()} may have been made with a stolen key: its proposer "
        f"{asked.proposer.hex()}, or a key that was rotated to it, is "
    )
    if asked.is_disputed:
        text, advice = f"{text}revoked as stolen", "if you still want the change, propose it again"
    elif asked.reported_stolen_in:
        text += f"reported as stolen in proposal {asked.reported_stolen_in[0].hex()}"
        advice = Step(
            "ask the keys' owners which key was stolen, and run ",
            revoke_stolen_command("STOLEN_KEY", "HEIGHT"),
            " for that key",
        )
    else:
        return []
    if not force:
        raise RefusedError(text, advice=Plan(advice, "to approve the proposal anyway, add --force"))
    return [Concern(text)]


async def check_proposal(client: NodeApi, payload: RoleProposal) -> list[Concern]:
    """Return the warnings about a grant or revocation that is about to be proposed."""
    warnings = await _consequences(
        client, payload.action.label, payload.role.label, payload.subject, payload.suspect_since
    )
    equal = equal_open_proposal((await client.proposals()).entries, payload)
    if equal is not None and not equal.reported_stolen_in:
        warnings.append(
            Concern(
                f"proposal {equal.id.hex()} is already open for the same change, and approvals are counted "
                "separately for each proposal",
                Step("approve the existing proposal with ", approve_command([equal.id.hex()])),
            )
        )
    return warnings + await check_quorum(client, proposed=[payload])


async def check_approval(client: NodeApi, proposal: bytes) -> list[Concern]:
    """Return the warnings about approving a proposal. Raise RefusedError if that would undo a later decision."""
    proposals = (await client.proposals()).entries
    asked = next((item for item in proposals if item.id == proposal and item.is_open), None)
    if asked is None or asked.action not in {RoleAction.GRANT.label, RoleAction.REVOKE.label}:
        return []
    warnings = await _consequences(client, asked.action, asked.role, asked.subject, asked.suspect_since)
    if later := _later_decision(proposals, asked):
        overtaken = (
            f"this proposal from block {asked.height} is older than the decision in block "
            f"{later.effective_height} to {later.action} the {later.role} role of key {later.subject.hex()}"
        )
        if later.action == asked.action:
            warnings.append(Concern(overtaken))
        elif later.effective_height != asked.height or not await _has_v3_rules(
            client
        ):  # then the node decides
            raise RefusedError(
                f"{overtaken}, and would undo that decision",
                advice="if that is intended, propose the change again",
            )
    return warnings


async def check_quorum(
    client: NodeApi, *, proposed: Collection[RoleProposal] = (), approved: Sequence[bytes] = ()
) -> list[Concern]:
    """Return a warning if changes of the administrators or the quorum would break the rule in `quorum_advice`.

    The changes are the `proposed` ones, and the open proposals with the ids `approved`, in that order. Decisions
    that are only waiting for a block come before them.
    """
    own, board = await _changes_and_board(client, proposed, approved)
    if board is None:
        return []
    before = board
    for change in own:
        previous, board = board, board.after(change)
        count = len(board.keys)
        if board.quorum > count:
            text = (
                f"the chain will reject this change, because a quorum of {board.quorum} is larger than the "
                f"number of administrators ({count})"
            )
            return [Concern(text, Step("first ", ADD_ADMINISTRATOR))]
        if board.quorum > previous.quorum and lacks_spare_key(board.quorum, count):
            text = (
                f"a quorum of {board.quorum} of {count} leaves no key to spare. If a key is lost, now or "
                "later, the network will permanently lose the ability to grant roles and make checkpoints"
            )
            return [Concern(text, Step("before this change is approved, ", ADD_ADMINISTRATOR))]
    found = quorum_concern(board.quorum, len(board.keys), (await client.upgrades()).block_version)
    if found is None or board == before:
        return []
    return [Concern(f"once this change is in force, a quorum of {found.text}", found.advice)]


async def _changes_and_board(
    client: NodeApi, proposed: Collection[RoleProposal], approved: Sequence[bytes]
) -> tuple[list[_Change], _Board | None]:
    """Return the changes that concern the administrators and, if there are any, the board to which they will apply."""
    proposals = await client.proposals()
    listed = {
        item.id: item
        for item in (*proposals.entries, *proposals.pending)
        if item.is_open and item.role == Role.ADMIN.label
    }
    own = [
        _Change(item.action.label, item.subject, item.quorum) for item in proposed if item.role is Role.ADMIN
    ]
    own += [_Change.of(listed[item]) for item in approved if item in listed]
    if not own:
        return own, None
    checkpoints = await client.checkpoints()
    board = _Board(checkpoints.administrators, checkpoints.quorum)
    for item in listed.values():
        if item.counted >= proposals.quorum and item.id not in approved:
            board = board.after(_Change.of(item))
    return own, board


async def lost_majority(client: NodeApi, payload: RoleProposal) -> Concern | None:
    """Describe the danger if a proposed grant or quorum leaves the quorum at half of the administrators or fewer.

    Other open grants count as approved, because approving them asks no question.
    """
    if payload.action not in {RoleAction.GRANT, RoleAction.QUORUM}:
        return None
    changes, board = await _changes_and_board(client, [payload], ())
    if board is None or payload.subject in board.keys:
        return None
    quorum, count = payload.quorum or board.quorum, len(board.after(changes[0]).keys)
    if payload.quorum is not None and 2 * quorum <= count:
        text = f"a quorum of {quorum} of {count} is not a majority, so the chain will reject it"
        return Concern(text, Step("propose a majority with ", quorum_command(count // 2 + 1)))
    proposals = await client.proposals()
    others = {
        item.subject
        for item in (*proposals.entries, *proposals.pending)
        if item.is_open
        and not item.is_disputed
        and (item.action, item.role) == (RoleAction.GRANT.label, Role.ADMIN.label)
    } - {*board.keys, payload.subject}
    if 2 * quorum > count + len(others):
        return None
    found = minority_concern(quorum, count + len(others), (await client.upgrades()).block_version)
    what = f"this change and {counted(len(others), 'open grant')} are" if others else "this change is"
    return Concern(f"once {what} in force, a quorum of {found.text}", found.advice)


async def check_stolen_roles(client: NodeApi, revocations: Iterable[RoleProposal]) -> list[Concern]:
    """Return the warnings about revoking all roles of a stolen key and its successors."""
    proposed = list(revocations)
    warnings = await check_quorum(client, proposed=proposed)
    for item in proposed:
        warnings += await _spare_grants(client, item.role.label, item.subject)
        warnings += await _effect_on_proofs(client, item.role.label, item.subject, is_revocation=True)
    return warnings


async def check_rotation(
    client: NodeApi, key: bytes, *, force: bool, names: RotationNames | None = None
) -> list[Concern]:
    """Return the warnings about rotating `key`. `names` are used in the commands that the advice prints.

    Raises:
        RefusedError: without `force`, if auditors could no longer follow the administrators afterwards.
    """
    names, warnings = names or RotationNames(), []
    roles = [entry.role for entry in await roles_of(client, key) if entry.held]
    if Role.PRODUCER.label in roles:
        warnings.append(
            Concern(
                "this key has the producer role, so any node that mines with it will stop mining until it is given "
                "the new key",
                f'once the rotation is in a block, set mining_key = "{names.new}" on each such node and restart it',
            )
        )
    checkpoints = await client.checkpoints()
    if key not in checkpoints.administrators:
        return warnings
    concern, is_harmful = _departure(checkpoints, key)
    if is_harmful and not force:
        raise RefusedError(
            concern.text, advice=await replacement_advice(client, checkpoints, key, roles, names)
        )
    return [*warnings, concern, *_link_limit(checkpoints)]


def check_version(version: int, height: int) -> list[Concern]:
    """Return a warning if this release does not know the protocol version that is to begin at `height`."""
    newest = max(SUPPORTED_VERSIONS)
    if version <= newest:
        return []
    text = (
        f"this release supports protocol versions up to {newest}, not {version}. Once that upgrade is "
        f"scheduled, every node running this release will stop before block {height}. If all miners stop, "
        "the upgrade can no longer be cancelled"
    )
    return [
        Concern(
            text,
            Plan(
                f"if version {version} is correct, install a release that supports it on every node before that block",
                Step(
                    "otherwise, make sure that no other administrator proposes the upgrade. If it is already "
                    "scheduled, have a quorum run ",
                    _CANCEL_UPGRADE,
                ),
            ),
        )
    ]


async def check_scheduled_upgrade(client: NodeApi) -> list[Concern]:
    """Return a warning if an upgrade is scheduled, which proposing the current version does not cancel."""
    if (scheduled := (await client.upgrades()).scheduled) is None:
        return []
    text = f"the upgrade to version {scheduled[0]} at block {scheduled[1]} is still scheduled"
    return [Concern(text, Step("to cancel it, have a quorum run ", _CANCEL_UPGRADE))]


def _later_decision(proposals: Iterable[Proposal], asked: Proposal) -> Proposal | None:
    later = (
        item
        for item in proposals
        if (item.role, item.subject) == (asked.role, asked.subject)
        and (item.effective_height or 0) >= asked.height
    )
    return max(later, key=lambda item: item.effective_height or 0, default=None)


async def _has_v3_rules(client: NodeApi) -> bool:
    return has_v3_rules((await client.upgrades()).block_version)


async def _consequences(
    client: NodeApi, action: str, role: str, key: bytes, since: int | None
) -> list[Concern]:
    is_revocation = action == RoleAction.REVOKE.label
    suspect = {
        item.role: item.suspect_since
        for item in await roles_of(client, key)
        if item.suspect_since is not None
    }
    warnings = []
    if is_revocation:
        warnings += await _lifted_dispute(client, suspect.get(role), since)
        warnings += await _roles_left(client, role, key, since)
        warnings += await _spare_grants(client, role, key)
    elif suspect:
        warnings.append(
            Concern(
                f"this key is disputed from height {min(suspect.values())} onwards, and granting it a role will not change that",
                Step("grant the role to a new key", kind=StepKind.GRANTS_ROLE),
            )
        )
    return warnings + await _effect_on_proofs(client, role, key, is_revocation=is_revocation)


async def _effect_on_proofs(client: NodeApi, role: str, key: bytes, *, is_revocation: bool) -> list[Concern]:
    if role != Role.ADMIN.label:
        return []
    checkpoints = await client.checkpoints()
    concern, is_harmful = _departure(checkpoints, key)
    is_leaving = is_revocation and key in checkpoints.administrators
    return [*([concern] if is_leaving and is_harmful else []), *_link_limit(checkpoints)]


async def _lifted_dispute(client: NodeApi, before: int | None, since: int | None) -> list[Concern]:
    if before is None or (await _has_v3_rules(client) if since is None else since <= before):
        return []
    images = "all its images" if since is None else f"its images below height {since}"
    text = f"this key is disputed from height {before} onwards, and this revocation lifts the dispute on {images}"
    return [Concern(text, f"to keep the dispute, propose the revocation with --suspect-since {before}")]


async def _spare_grants(client: NodeApi, role: str, key: bytes) -> list[Concern]:
    if await _has_v3_rules(client):
        return []
    return [
        Concern(
            f"proposal {item.id.hex()} to grant this role stays open, and approving it would undo the revocation. "
            "Protocol version 3 voids such proposals"
        )
        for item in (await client.proposals()).entries
        if item.is_open and (item.action, item.role, item.subject) == (RoleAction.GRANT.label, role, key)
    ]


async def _roles_left(client: NodeApi, role: str, key: bytes, since: int | None) -> list[Concern]:
    """Warn of the roles that a revocation does not reach, unless other proposals are about to revoke them."""
    entries = [
        entry for item in (key, *await successors(client, key)) for entry in await roles_of(client, item)
    ]
    if since is None:
        entries = [entry for entry in entries if entry.held and entry.role == role]
    else:
        entries = [
            entry for entry in roles_since(entries, since) if entry.held or entry.suspect_since is None
        ]
    proposals = (await client.proposals()).entries
    covered = {
        (item.role, item.subject)
        for item in proposals
        if item.is_open and not item.is_disputed and item.action == RoleAction.REVOKE.label
    }
    left = [
        f"{entry.role} role of "
        + ("the same key" if entry.key == key else f"its successor {entry.key.hex()}")
        for entry in entries
        if (entry.role, entry.key) not in {(role, key), *covered}
    ]
    command = revoke_stolen_command(key.hex(), "HEIGHT" if since is None else since)
    text = f"this revocation does not cover the {', or '.join(left)}"
    return [Concern(text, Step("if the key was stolen, run ", command))] if left else []


def _departure(checkpoints: Checkpoints, key: bytes) -> tuple[Concern, bool]:
    """Describe what auditors need once the administrator `key` is gone, and return whether they cannot get it."""
    known = checkpoints.links or checkpoints
    remaining = (known.administrators & checkpoints.administrators) - {key}
    if len(remaining) < known.quorum:
        return Concern(
            f"without this key, no new proof file would verify on other machines: {known.quorum} of the "
            f"administrators known to auditors must vote for a checkpoint, but only {len(remaining)} would "
            "be left"
        ), True
    keys = ", ".join(sorted(item.hex() for item in remaining))
    return Concern(
        f"new proof files will verify on other machines only after {known.quorum} of the administrators "
        f"{keys} have voted for the next checkpoint. The new key's vote does not count",
        Step("to check that they have voted, run ", Command("facechain doctor")),
    ), False


def _link_limit(checkpoints: Checkpoints) -> list[Concern]:
    text = limit_warning(checkpoints)
    return [Concern(text, LIMIT_ADVICE)] if text else []
