"""Checks and submits the administrators' proposals and approvals, for the commands that sign several at once."""

from typing import TYPE_CHECKING, Any

from facechain.cli.common.output import advise, columns, emit, say_error
from facechain.cli.errors import ExitCode, UsageError
from facechain.consensus.base.steps import Step

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from facechain.cli.common.submit_statement import Signing
    from facechain.client.administering.decisions import Decision
    from facechain.consensus.payloads import RoleApproval, RoleProposal


def checked(payload: RoleProposal) -> RoleProposal:
    """Check a proposal before it is signed, and return it. Raises UsageError if its fields are inconsistent.

    The check encodes and decodes the proposal, because the decoder enforces the protocol's rules.
    """
    from facechain.consensus.base.errors import DecodeError

    try:
        return type(payload).decode(payload.encode())
    except DecodeError as error:
        raise UsageError(error.what, expected=error.expected, got=error.got) from error


def submit_all(signing: Signing, steps: Sequence[tuple[str, RoleProposal | RoleApproval]]) -> int:
    """Submit each (description, payload), print how the decisions stand, and return the exit code."""
    from facechain.client.administering.decisions import submit_decisions
    from facechain.node.settings.quorum_advice import approve_command

    if not steps:
        return report_decisions(signing, [])
    author, payloads = signing.author(), [payload for _, payload in steps]
    decisions = signing.ask(
        lambda client: submit_decisions(
            client, author, payloads, wait=signing.wait, timeout_seconds=signing.timeout
        )
    )
    code = report_decisions(signing, [(what, item) for (what, _), item in zip(steps, decisions, strict=True)])
    if waiting := lacking_approvals(decisions):
        advise(Step("ask the other administrators to run ", approve_command(waiting)))
    signing.await_final(item.statement for item in decisions)
    return code


def lacking_approvals(decisions: Iterable[Decision]) -> list[str]:
    """Return the ids of the proposals that other administrators must still approve."""
    return [
        item.proposal.hex()
        for item in decisions
        if item.proposal and item.approvals and item.approvals.count < item.approvals.quorum
    ]


def report_decisions(signing: Signing, results: Sequence[tuple[str, Decision]], **more: object) -> int:
    """Print how each (description, decision) stands, and return the exit code. `more` is added to the JSON."""
    rows = [
        ((item.proposal or b"").hex(), what, "failed" if item.failure else str(item.approvals or "submitted"))
        for what, item in results
    ]
    lines = columns(("PROPOSAL", "STEP", "DECISION"), rows) if rows else ["There is nothing left to do."]
    content = {"decisions": [_as_json(what, item) for what, item in results], **more}
    emit(content, as_json=signing.as_json, lines=lines)
    for what, item in results:
        if item.failure:
            say_error(f"could not {what}: {item.failure}")
    return ExitCode.REFUSED if any(item.failure for _, item in results) else ExitCode.OK


def _as_json(what: str, item: Decision) -> dict[str, Any]:
    return {
        "id": None if item.proposal is None else item.proposal.hex(),
        "step": what,
        "approvals": None if item.approvals is None else item.approvals.count,
        "quorum": None if item.approvals is None else item.approvals.quorum,
        "in_force": item.approvals is not None and item.approvals.in_force,
        "error": item.failure or None,
    }
