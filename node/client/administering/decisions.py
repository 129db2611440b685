"""Submits several proposals or approvals of one administrator, and reports how each decision stands."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from ....consensus.enums_and_permissions import Kind
from ....consensus.payloads import RoleApproval, RoleProposal
from ..base.admin_approval_counts import Approvals, approvals_of
from ..base.errors import CheckFailedError, RefusedError
from .role_checks import equal_open_proposal

if TYPE_CHECKING:
    from ..base.low_level_client import NodeApi
    from ..base.responses import Proposals, StatementStatus
    from ..submitting.statement_signing import Author


@dataclass(frozen=True, slots=True, kw_only=True)
class Decision:
    """What became of one proposal or approval."""

    proposal: bytes | None = None
    """The id that other administrators approve; None if the node refused the statement."""
    approvals: Approvals | None = None
    failure: str = ""


async def submit_decisions(
    client: NodeApi,
    author: Author,
    payloads: Sequence[RoleProposal | RoleApproval],
    *,
    wait: int,
    timeout_seconds: float,
) -> list[Decision]:
    """Submit all payloads, then wait for `wait` confirmations, and return a result for each.

    A refusal does not stop the others, because every revocation that passes takes something from a thief. A
    change of a role that is proposed already is approved instead, so that no spare proposals arise.
    """
    proposals = await client.proposals()
    sent: list[Decision | tuple[RoleProposal | RoleApproval, StatementStatus]] = []
    for payload in payloads:
        try:
            sent.append(await _submit(client, author, payload, proposals))
        except RefusedError as error:
            sent.append(Decision(failure=error.diagnostics()))
    return [
        item
        if isinstance(item, Decision)
        else await _outcome(client, author, *item, wait=wait, timeout_seconds=timeout_seconds)
        for item in sent
    ]


async def _submit(
    client: NodeApi, author: Author, payload: RoleProposal | RoleApproval, proposals: Proposals
) -> tuple[RoleProposal | RoleApproval, StatementStatus]:
    if isinstance(payload, RoleProposal) and (equal := equal_open_proposal(proposals.entries, payload)):
        payload = RoleApproval(proposal=equal.id)
        if author.key.public in equal.approvals:
            return payload, await client.statement(equal.id)
    kind = Kind.ROLE_PROPOSAL if isinstance(payload, RoleProposal) else Kind.ROLE_APPROVAL
    return payload, await author.say(client, kind, payload, wait=0, timeout=0)


async def _outcome(
    client: NodeApi,
    author: Author,
    payload: RoleProposal | RoleApproval,
    status: StatementStatus,
    *,
    wait: int,
    timeout_seconds: float,
) -> Decision:
    proposal = payload.proposal if isinstance(payload, RoleApproval) else status.id
    try:
        status = await client.wait(status.id, confirmations=wait, timeout_seconds=timeout_seconds)
    except (RefusedError, CheckFailedError) as error:
        return Decision(proposal=proposal, failure=error.diagnostics())
    return Decision(
        proposal=proposal, approvals=await approvals_of(client, author.key.public, payload, status)
    )
