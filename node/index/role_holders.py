"""Lists the keys that have a role, from one snapshot of the chain."""

from typing import TYPE_CHECKING

from facechain.consensus.enums_and_permissions import SEALING_ROLE, Role
from facechain.consensus.state import RoleEntry, role_key
from facechain.node.store.schema import Table, prefix_stop

if TYPE_CHECKING:
    from .chain_index import ChainReader


def role_entries(chain: ChainReader, role: Role) -> dict[bytes, RoleEntry]:
    """Return every key that ever had a role, with the heights at which it had it."""
    start = role_key(role, b"")
    rows = chain.reader.scan(Table.ROLES, start=start, stop=prefix_stop(start))
    return {key[len(start) :]: RoleEntry.decode(value) for key, value in rows}


def producers_at(chain: ChainReader, height: int) -> set[bytes]:
    """Return the keys that may sign the block at a height."""
    return {key for key, entry in role_entries(chain, SEALING_ROLE).items() if entry.holds_at(height)}
