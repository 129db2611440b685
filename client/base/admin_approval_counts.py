"""Finds out how many administrators have approved a decision, such as granting a role, and whether it is in force.

A decision takes effect only once enough administrators (a quorum) have approved it. The receipt for one
administrator's approval does not show that: it only says that the approval is in a block.
"""

from collections.abc import Collection
from dataclasses import dataclass
from typing import TYPE_CHECKING

from facechain.consensus.payloads import AnyPayload, ProtocolUpgrade, RoleApproval, RoleProposal

if TYPE_CHECKING:
    from .low_level_client import NodeApi
    from .responses import StatementStatus, Upgrades


@dataclass(frozen=True, slots=True, kw_only=True)
class Approvals:
    """How many administrators have approved a decision, such as granting a role, and how many must (`quorum`)."""

    count: int
    """How many administrators have approved. This includes the user's own approval, even if it is in no block yet."""
    quorum: int
    in_force: bool

    def __str__(self) -> str:
        if self.in_force:
            return "approved, in force"
        state = "not yet in force" if self.count < self.quorum else "in force once this is in a block"
        return f"{self.count} of {self.quorum} approvals, {state}"


async def approvals_of(
    client: NodeApi, author: bytes, payload: AnyPayload, status: StatementStatus
) -> Approvals | None:
    """Return how many administrators have approved a role change or a protocol upgrade, and whether it is in force.

    `payload` is the proposal or approval that the key `author` has just submitted. Return None if it is about
    anything else, or if the node does not list the decision.
    """
    if isinstance(payload, ProtocolUpgrade):
        return await _of_upgrade(client, author, payload, status)
    if not isinstance(payload, RoleProposal | RoleApproval):
        return None
    wanted = payload.proposal if isinstance(payload, RoleApproval) else status.id
    proposals = await client.proposals()
    proposal = next((item for item in (*proposals.entries, *proposals.pending) if item.id == wanted), None)
    if proposal is None:
        is_new = status.height is None and isinstance(payload, RoleProposal)
        return _counted({author}, proposals.quorum) if is_new else None
    if proposal.effective_height is not None:
        return _counted(proposal.approvals, proposals.quorum, in_force=True)
    administrators = {
        item.key for item in (await client.roles()).entries if item.held and item.role == "admin"
    }
    return _counted({author, *proposal.approvals} & administrators, proposals.quorum)


async def votes_for_checkpoint(client: NodeApi, author: bytes, height: int) -> Approvals:
    """Return how many administrators have voted to make the block at `height` final, and whether it is final.

    The vote that the key `author` has just submitted is counted, even if it is in no block yet.
    """
    checkpoints = await client.checkpoints()
    is_final = checkpoints.in_force is not None and height <= checkpoints.final_height
    return _counted({author, *checkpoints.approvals(height)}, checkpoints.quorum, in_force=is_final)


async def approvals_of_current_version(client: NodeApi, version: int) -> Approvals | None:
    """Return a completed decision if this protocol version is in force, and otherwise None."""
    return _if_current(await client.upgrades(), version)


def _if_current(upgrades: Upgrades, version: int) -> Approvals | None:
    if upgrades.block_version == version:
        return Approvals(count=upgrades.quorum, quorum=upgrades.quorum, in_force=True)
    return None


async def _of_upgrade(
    client: NodeApi, author: bytes, payload: ProtocolUpgrade, status: StatementStatus
) -> Approvals | None:
    upgrades, wanted = await client.upgrades(), (payload.version, payload.activation_height)
    request = next((item for item in upgrades.requests if (item.version, item.height) == wanted), None)
    if request is not None or status.height is None:
        return _counted({author.hex(), *(request.approvals if request else ())}, upgrades.quorum)
    if upgrades.scheduled == wanted:
        return Approvals(count=upgrades.quorum, quorum=upgrades.quorum, in_force=True)
    if upgrades.scheduled is not None:
        return None
    return _if_current(upgrades, payload.version)  # the upgrade was cancelled, or has begun


def _counted(keys: Collection[object], quorum: int, *, in_force: bool = False) -> Approvals:
    return Approvals(count=len(keys), quorum=quorum, in_force=in_force)
