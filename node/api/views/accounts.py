"""Builds the JSON for accounts, roles and role proposals."""

from collections.abc import Iterable, Iterator

from facechain.consensus.enums_and_permissions import Role
from facechain.consensus.params import Params
from facechain.consensus.quota import AuthorDay
from facechain.consensus.state import OPEN_END, RoleEntry, role_key
from facechain.consensus.statement import Statement
from facechain.consensus.upgrade import blocks_of_days
from facechain.node.api.base.chain_snapshot import ChainSnapshot
from facechain.node.api.base.limits import ROLE_ENTRIES_MAX
from facechain.node.proofs.key_names import names_of
from facechain.node.store.schema import Table, prefix_stop

from .blocks import JsonObject
from .proposals import scan_proposals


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


def quota_view(
    snapshot: ChainSnapshot, key: bytes, params: Params, waiting: Iterable[Statement]
) -> JsonObject | None:
    """Return what is left of a key's daily quota after its `waiting` statements, or None if the network has no quota."""
    if not params.max_author_day_bytes:
        return None
    following, blocks = snapshot.height + 1, blocks_of_days(1, params.spacing_ms)
    day, sequence = snapshot.state.author_day(key), snapshot.state.next_sequence(key)
    if day is None or following >= day.first_height + blocks:
        day = AuthorDay(following, 0)
    used_bytes = day.size_bytes + sum(item.size_bytes for item in waiting if item.sequence >= sequence)
    return {
        "left_bytes": max(0, params.max_author_day_bytes - used_bytes),
        "blocks_to_reset": day.first_height + blocks - following,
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
    """Return the JSON for the chain's proposals. It takes a scan of them all, which is made once for each block."""
    return snapshot.proposals.get(snapshot.version, lambda: scan_proposals(snapshot))
