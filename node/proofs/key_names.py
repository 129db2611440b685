"""Finds the display names that administrators gave to keys in approved role proposals.

`consensus.audit.key_names` decides which names are valid and which are confusingly similar.
"""

from collections.abc import Iterator
from dataclasses import dataclass

from facechain.consensus.audit.key_names import confusable_name, name_in
from facechain.consensus.enums_and_permissions import Kind
from facechain.consensus.payloads import RoleProposal
from facechain.consensus.state import ProposalEntry, StateView, proposal_key
from facechain.node.index.chain_index import ChainReader
from facechain.node.store.schema import Table, prefix_stop

from .related_statements import PlacedStatement


@dataclass(frozen=True, slots=True, kw_only=True)
class Naming:
    """An approved proposal that granted a role to a key and gave the key a name."""

    proposal: bytes
    key: bytes
    name: str
    since: int
    """Height of the first block at which the key had the role that this proposal granted."""


def names_of(chain: ChainReader, state: StateView) -> dict[bytes, str]:
    """Return the current display name of each key that has one.

    A name is ignored if it could be confused with one that another key got earlier.
    """
    names: dict[bytes, str] = {}
    for naming in sorted(_namings(chain, state, b""), key=lambda item: (item.since, item.proposal)):
        others = (name for key, name in names.items() if key != naming.key)
        if confusable_name(naming.name, others) is None:
            names[naming.key] = naming.name
    return names


def naming_statements(chain: ChainReader, state: StateView, key: bytes) -> tuple[PlacedStatement, ...]:
    """Return the statements that prove a key's display name, or () if the key has no name.

    They are the role proposal that gave the key its newest name, and the administrators' approvals of that
    proposal.
    """
    own = tuple(_namings(chain, state, key))
    if not own or key not in names_of(chain, state):
        return ()
    newest = max(own, key=lambda item: item.since)
    found = [chain.statement(newest.proposal)]
    found += [
        (place, statement)
        for place in chain.naming(newest.proposal, Kind.ROLE_APPROVAL)
        if (statement := chain.statement_at(place)) is not None
    ]
    return tuple(item for item in found if item is not None)


def _namings(chain: ChainReader, state: StateView, key: bytes) -> Iterator[Naming]:
    """Yield each approved role proposal that gave `key` a display name. An empty `key` stands for all keys."""
    prefix = proposal_key(b"")
    for row, value in chain.reader.scan(Table.ROLES, start=prefix, stop=prefix_stop(prefix)):
        if key not in value:
            continue
        entry = ProposalEntry.decode(value)
        proposal = RoleProposal.decode(entry.payload)
        name, since = name_in(proposal), entry.effective_height + 1
        if name is None or not entry.effective_height or key not in {b"", proposal.subject}:
            continue
        if any(start == since for start, _ in state.role(proposal.role, proposal.subject).intervals):
            yield Naming(proposal=row[len(prefix) :], key=proposal.subject, name=name, since=since)
