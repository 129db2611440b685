"""Finds out from a node which key replaced which, through `facechain key rotate`.

A rotation ends the old key's roles and starts those of the new key at the same height, so the statement that
links the two keys is in the block before that height. The node's answers are not verified. They only decide
which of the user's own keys signs the user's own waiting images.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from ..base.responses import Fields, RoleHolding

if TYPE_CHECKING:
    from ..base.low_level_client import NodeApi

NO_ROLE: Final = "unauthorized-author"
"""The code with which a node refuses a statement whose key has no role that allows it."""
ROTATIONS_MAX: Final = 256
"""The longest chain of key rotations that is followed."""


async def predecessors(client: NodeApi, key: bytes) -> tuple[bytes, ...]:
    """Return the public keys that were rotated to `key`, directly or in several steps, newest first."""
    found = [key]
    while len(found) <= ROTATIONS_MAX:
        starts = [start for start, _ in await _role_intervals(client, found[-1])]
        rotations = await _rotations(client, min(starts, default=0))
        earlier = next((old for old, new in rotations if new == found[-1] and old not in found), None)
        if earlier is None:
            break
        found.append(earlier)
    return tuple(found[1:])


async def successors(client: NodeApi, key: bytes) -> tuple[bytes, ...]:
    """Return the public keys to which `key` was rotated, directly or in several steps, newest last."""
    found = [key]
    while len(found) <= ROTATIONS_MAX:
        ends = [end for _, end in await _role_intervals(client, found[-1]) if end is not None]
        rotations = await _rotations(client, max(ends, default=0))
        later = next((new for old, new in rotations if old == found[-1] and new not in found), None)
        if later is None:
            break
        found.append(later)
    return tuple(found[1:])


async def advice_without_role(client: NodeApi, key: bytes) -> str:
    """Return advice for a user whose public key `key` a node has refused because it has no role."""
    later = await successors(client, key)
    if later:
        return f"key {key.hex()} was rotated, so sign with its successor {later[-1].hex()}"
    return f"ask an administrator to grant key {key.hex()} the role submitter"


async def _role_intervals(client: NodeApi, key: bytes) -> list[tuple[int, int | None]]:
    """Return the ranges of heights in which a key has held any role. A range that has not ended ends with None."""
    account = Fields.of("account", await client.get(f"/v1/accounts/{key.hex()}"))
    return [span for entry in account.objects("entries") for span in RoleHolding.of(entry).intervals]


async def _rotations(client: NodeApi, height: int) -> list[tuple[bytes, bytes]]:
    """Return (old key, new key) for each rotation that took effect at `height`."""
    if height <= 1:
        return []
    block = Fields.of("block", (await client.block(height - 1)).content)
    if block.content.get("pruned"):
        return await _rotation_from_roles(client, height)
    found = []
    for item in block.objects("statements"):
        if item.text("kind") == "key-rotate":
            statement = await client.statement(item.hash("id"))
            payload = Fields.of("rotation", statement.content.get("payload"))
            found.append((item.hash("author"), payload.hash("new_key")))
    return found


async def _rotation_from_roles(client: NodeApi, height: int) -> list[tuple[bytes, bytes]]:
    """Infer a key rotation in a pruned block: at `height`, exactly one key lost the roles that one other key got."""
    changes = [(entry, span) for entry in (await client.roles()).entries for span in entry.intervals]
    lost = {(entry.key, entry.role) for entry, (_, end) in changes if end == height}
    got = {(entry.key, entry.role) for entry, (start, _) in changes if start == height}
    old, new = {key for key, _ in lost}, {key for key, _ in got}
    if len(old) == len(new) == 1 and {role for _, role in lost} == {role for _, role in got}:
        return [(old.pop(), new.pop())]
    return []
