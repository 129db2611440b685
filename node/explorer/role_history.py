"""Says when and how a key got and lost its roles, for the pages of the network, the producers and the key."""

from collections.abc import Mapping
from typing import Any

from facechain.consensus.base.hashing import HASH_BYTES
from facechain.consensus.enums_and_permissions import Kind, Role, RoleAction
from facechain.consensus.payloads import KeyRotate
from facechain.consensus.state import OPEN_END
from facechain.node.api.base.chain_snapshot import ChainSnapshot
from facechain.node.api.views.accounts import proposals_view


def role_periods(snapshot: ChainSnapshot, key: bytes) -> dict[str, list[dict[str, Any]]]:
    """Return the periods in which a key had each role, oldest first.

    A period has its first block `since`, the `predecessor` whose rotation began it, if any, and its `end`, if any.
    """
    return {
        role.label: [
            {
                "since": start,
                "predecessor": _predecessor(snapshot, role, key, start),
                # A decision or a rotation takes effect after its own block.
                "end": None if until == OPEN_END else _end(snapshot, role, key, until - 1),
            }
            for start, until in snapshot.state.role(role, key).intervals
        ]
        for role in Role
    }


def _predecessor(snapshot: ChainSnapshot, role: Role, key: bytes, start: int) -> str | None:
    """Return the key that passed a role on. A thief's key is nobody's successor."""
    for old, new in _rotations(snapshot, start - 1).items():
        if new == key and snapshot.state.role(role, old).suspect_since is None:
            return old.hex()
    return None


def _end(snapshot: ChainSnapshot, role: Role, key: bytes, height: int) -> dict[str, Any]:
    successor = _rotations(snapshot, height).get(key)
    wanted = {
        "key": key.hex(),
        "role": role.label,
        "action": RoleAction.REVOKE.label,
        "effective_height": height,
    }
    proposals = proposals_view(snapshot)["proposals"]
    return {
        "height": height,
        "time_ms": snapshot.header_at(height).header.time_ms,
        "successor": None if successor is None else successor.hex(),
        "proposal": next((item for item in proposals if wanted.items() <= item.items()), None),
    }


def _rotations(snapshot: ChainSnapshot, height: int) -> Mapping[bytes, bytes]:
    """Return the new key of each key that was rotated in a block."""
    chain = snapshot.chain

    def read() -> dict[bytes, bytes]:
        statements = filter(None, chain.statements_at(height))
        return {
            item.author: KeyRotate.decode(item.payload).new_key
            for item in statements
            if item.kind is Kind.KEY_ROTATE
        }

    if height <= 0:
        return {}
    return chain.cached(
        ("rotations", chain.block_hash(height)), read, lambda found: 8 * HASH_BYTES * len(found)
    )
