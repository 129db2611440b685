"""Builds the JSON for accounts, roles and role proposals."""

from __future__ import annotations

from collections.abc import Iterator

from ....consensus.enums_and_permissions import Role
from ....consensus.payloads import RoleProposal
from ....consensus.role_changes import is_superseded
from ....consensus.state import OPEN_END, ProposalEntry, RoleEntry, proposal_key, role_key
from ....consensus.upgrade import has_v3_rules
from ...proofs.key_names import names_of
from ...store.schema import Table, prefix_stop
from ..base.chain_snapshot import ChainSnapshot
from ..base.limits import PROPOSALS_MAX, ROLE_ENTRIES_MAX
from .blocks import JsonObject
from .statements import proposal_payload_view


def role_entry_view(role: Role, key: bytes, entry: RoleEntry, height: int) -> JsonObject:
    """Return the JSON for one key's role, with every range of heights in which the key held it."""
    return {
        "role": role.label,
        "key": key.hex(),
        "held": entry.holds_at(height),
        "intervals": [
            {"from": start, "until": None if until == OPEN_END else until} for start, until in entry.intervals
        ],
        "encryption_key": None if entry.encryption_key is None else entry.encryption_key.hex(),
        "suspect_since": entry.suspect_since,
    }


def account_view(snapshot: ChainSnapshot, key: bytes, *, pooled_sequence: int) -> JsonObject:
    """Return the JSON that describes a public key: its name, its roles and its next statement's sequence number.

    The roles are those that apply to the next block. `pooled_sequence` is the next sequence number if the
    key's statements in the mempool are counted too.
    """
    following = snapshot.height + 1
    sequence = snapshot.state.next_sequence(key)
    entries = ((role, snapshot.state.role(role, key)) for role in Role)
    return {
        "key": key.hex(),
        "name": names_of(snapshot.chain, snapshot.state).get(key),
        "roles": sorted(role.label for role in snapshot.state.roles_at(key, following)),
        "at_height": following,
        "next_sequence": sequence,
        "next_sequence_with_mempool": max(sequence, pooled_sequence),
        "entries": [
            role_entry_view(role, key, entry, following) for role, entry in entries if entry.intervals
        ],
    }


def role_entries(snapshot: ChainSnapshot) -> Iterator[tuple[Role, bytes, RoleEntry]]:
    """Yield (role, public key, the heights at which the key held the role) for all current and former holders."""
    for role in Role:
        prefix = role_key(role, b"")
        for key, value in snapshot.chain.reader.scan(Table.ROLES, start=prefix, stop=prefix_stop(prefix)):
            yield role, key[len(prefix) :], RoleEntry.decode(value)


def roles_view(snapshot: ChainSnapshot, height: int | None) -> JsonObject:
    """Return the JSON for all current and former role holders as of block `height`, by default the next one."""
    at = snapshot.height + 1 if height is None else height
    entries: list[JsonObject] = []
    names = names_of(snapshot.chain, snapshot.state)
    for role, key, entry in role_entries(snapshot):
        if len(entries) == ROLE_ENTRIES_MAX:
            break
        entries.append({**role_entry_view(role, key, entry, at), "name": names.get(key)})
    return {
        "at_height": at,
        "quorum": snapshot.quorum,
        "administrators": [entry["key"] for entry in entries if entry["role"] == "admin" and entry["held"]],
        "entries": entries,
        "truncated": len(entries) == ROLE_ENTRIES_MAX,
    }


def proposals_view(snapshot: ChainSnapshot) -> JsonObject:
    """Return the JSON for the administrators' proposals to change a key's role.

    Proposals that still need approvals come first. Within each group, the newest comes first. Each group is
    limited by itself, so that a flood of proposals hides neither newer ones nor the decisions. That takes a scan
    of all proposals, which is made at most once for each block.
    """
    return snapshot.proposals.get(snapshot.tip.hash, lambda: _scan_proposals(snapshot))


def _scan_proposals(snapshot: ChainSnapshot) -> JsonObject:
    prefix = proposal_key(b"")
    rows = snapshot.chain.reader.scan(Table.ROLES, start=prefix, stop=prefix_stop(prefix))
    proposals = [
        _proposal_view(snapshot, key[len(prefix) :], ProposalEntry.decode(value)) for key, value in rows
    ]
    proposals.sort(key=lambda item: -item["height"])
    waiting = [item for item in proposals if item["open"]]
    closed = [item for item in proposals if not item["open"]]
    return {"proposals": waiting[:PROPOSALS_MAX] + closed[:PROPOSALS_MAX], "quorum": snapshot.quorum}


def _proposal_view(snapshot: ChainSnapshot, statement: bytes, entry: ProposalEntry) -> JsonObject:
    administrators = set(snapshot.state.administrators())
    counted = [key for key in entry.approvals if key in administrators]
    payload, version = (
        RoleProposal.decode(entry.payload),
        snapshot.state.schedule().version_at(snapshot.height + 1),
    )
    is_void = (
        not entry.effective_height and has_v3_rules(version) and is_superseded(snapshot.state, entry, payload)
    )
    is_open = not entry.effective_height and not is_void
    return {
        "id": statement.hex(),
        "height": entry.height,
        **proposal_payload_view(payload),
        "approvals": [key.hex() for key in entry.approvals],
        "approvals_needed": max(snapshot.quorum - len(counted), 1) if is_open else 0,
        "open": is_open,
        "void": is_void,
        "effective_height": entry.effective_height or None,
    }
