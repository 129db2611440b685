"""Submits several proposals or approvals of one administrator, and reports how each decision stands."""

from collections.abc import Container, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from facechain.client.base.admin_approval_counts import Approvals, approvals_of
from facechain.client.base.errors import CheckFailedError, RefusedError
from facechain.client.base.node_requests import NodeRefused
from facechain.consensus.enums_and_permissions import Kind
from facechain.consensus.payloads import RoleApproval, RoleProposal

from .role_checks import equal_open_proposal

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi
    from facechain.client.base.responses import Proposal, StatementStatus
    from facechain.client.submitting.outbox.statement_signing import Author


@dataclass(frozen=True, slots=True, kw_only=True)
class Decision:
    """What became of one proposal or approval."""

    proposal: bytes | None = None
    """The id that other administrators approve; None if the node refused the statement."""
    approvals: Approvals | None = None
    failure: str = ""
    statement: bytes | None = None
    """The id of the proposal or approval that was waited for; None after a failure."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Sent:
    """A proposal or approval that the node has accepted."""

    payload: RoleProposal | RoleApproval
    status: StatementStatus


async def submit_decisions(
    client: NodeApi,
    author: Author,
    payloads: Sequence[RoleProposal | RoleApproval],
    *,
    wait: int,
    timeout_seconds: float,
) -> list[Decision]:
    """Submit all payloads, then wait for `wait` confirmations, and return a result for each."""
    sent = await send_decisions(client, author, payloads)
    return [
        await await_decision(client, author, item, wait=wait, timeout_seconds=timeout_seconds)
        for item in sent
    ]


async def send_decisions(
    client: NodeApi,
    author: Author,
    payloads: Sequence[RoleProposal | RoleApproval],
    *,
    stolen: Container[bytes | None] = (),
) -> list[Sent | Decision]:
    """Submit all payloads without waiting. The result for a refused one is a `Decision` with the failure.

    A refusal does not stop the others, because every revocation that passes takes something from a thief. What
    is proposed already is approved instead, so that no spare proposals arise. That excludes the unconfirmed
    proposals of `stolen` keys: the thief could keep one out of the blocks, and so hold up its approvers.
    """
    listed = await client.proposals()
    proposals = [*listed.entries, *(item for item in listed.pending if item.proposer not in stolen)]
    sent: list[Sent | Decision] = []
    for payload in payloads:
        equal = equal_open_proposal(proposals, payload) if isinstance(payload, RoleProposal) else None
        try:
            sent.append(
                await (_say(client, author, payload) if equal is None else _join(client, author, equal))
            )
        except RefusedError as error:
            sent.append(Decision(failure=error.diagnostics()))
    return sent


async def await_decision(
    client: NodeApi, author: Author, sent: Sent | Decision, *, wait: int, timeout_seconds: float
) -> Decision:
    """Wait for `wait` confirmations of one result of `send_decisions`, and return how its decision stands."""
    if isinstance(sent, Decision):
        return sent
    proposal = sent.payload.proposal if isinstance(sent.payload, RoleApproval) else sent.status.id
    try:
        status = await client.wait(sent.status.id, confirmations=wait, timeout_seconds=timeout_seconds)
    except (RefusedError, CheckFailedError) as error:
        return Decision(proposal=proposal, failure=error.diagnostics())
    return Decision(
        proposal=proposal,
        statement=status.id,
        approvals=await approvals_of(client, author.key.public, sent.payload, status),
    )


async def _say(client: NodeApi, author: Author, payload: RoleProposal | RoleApproval) -> Sent:
    kind = Kind.ROLE_PROPOSAL if isinstance(payload, RoleProposal) else Kind.ROLE_APPROVAL
    return Sent(payload=payload, status=await author.say(client, kind, payload, wait=0, timeout=0))


async def _join(client: NodeApi, author: Author, proposal: Proposal) -> Sent:
    """Approve a proposal, unless the author has done so, or the approvals in the mempool already decide it."""
    payload = RoleApproval(proposal=proposal.id)
    if author.key.public not in proposal.approvals:
        try:
            return await _say(client, author, payload)
        except NodeRefused as error:
            if error.code not in {"duplicate-approval", "unknown-proposal"}:
                raise
    return Sent(payload=payload, status=await client.statement(proposal.id))
