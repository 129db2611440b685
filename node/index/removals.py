"""Recognises the statements that take something back: they end a role, dispute a key, withdraw or erase.

A longer branch without such a statement would undo it. Witnesses therefore vote for its block, and miners confirm that
block, as soon as they do for a registration.
"""

from collections.abc import Iterator
from typing import Final

from facechain.consensus.enums_and_permissions import Kind, RoleAction
from facechain.consensus.payloads import RoleApproval, RoleProposal
from facechain.consensus.state import ProposalEntry, StateView, proposal_key
from facechain.consensus.statement import Statement
from facechain.consensus.withhold_or_erase_requests import Erasure
from facechain.node.store.interface import Reader
from facechain.node.store.schema import Table, prefix_stop

DECISIONS: Final = frozenset({Kind.ROLE_PROPOSAL, Kind.ROLE_APPROVAL})
"""The kinds of statement that take something back only if they complete a quorum."""


def is_removal(statement: Statement) -> bool:
    """Return whether a statement withdraws, erases, or ends its author's roles by a rotation."""
    if statement.kind is Kind.CANCEL:
        return Erasure.read(statement.decode_payload()) is not None
    return statement.kind in {Kind.RETRACT, Kind.KEY_ROTATE}


def is_revocation_in_force(state: StateView, statement: Statement) -> bool:
    """Return whether a proposal or an approval belongs to a revocation that has its quorum."""
    payload = statement.decode_payload()
    entry = state.proposal(payload.proposal if isinstance(payload, RoleApproval) else statement.id)
    return entry is not None and _revocation(entry, above=0) is not None


def revocations_above(reader: Reader, height: int) -> Iterator[tuple[int, RoleProposal]]:
    """Yield the revocations that reached their quorum above `height`, each after the height of that block."""
    prefix = proposal_key(b"")
    for _, value in reader.scan(Table.ROLES, start=prefix, stop=prefix_stop(prefix)):
        entry = ProposalEntry.decode(value)
        if (proposal := _revocation(entry, above=height)) is not None:
            yield entry.effective_height, proposal


def _revocation(entry: ProposalEntry, *, above: int) -> RoleProposal | None:
    if entry.effective_height <= above:
        return None
    proposal = RoleProposal.decode(entry.payload)
    return proposal if proposal.action is RoleAction.REVOKE else None
