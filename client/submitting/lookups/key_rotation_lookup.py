"""Asks a node which signing keys have replaced which others through a key rotation (`facechain key rotate`).

A rotation ends the old key's roles and starts those of the new key at the same block height. The statement
that links the two keys is therefore in the block before that height. The node's answers are not verified,
because they only decide which of the user's own keys signs the user's own queued images.
"""

from typing import TYPE_CHECKING, Final

from facechain.client.base.responses import Fields, RoleHolding
from facechain.consensus.base.steps import Command, Step
from facechain.consensus.enums_and_permissions import PERMISSIONS, Kind
from facechain.node.base.role_advice import grant_advice

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi

NO_ROLE: Final = "unauthorized-author"
"""The error code with which a node refuses a statement because its signing key lacks the required role."""
ROTATIONS_MAX: Final = 256
"""Maximum number of successive key rotations that are followed when searching for a key's older or newer keys."""


async def predecessors(client: NodeApi, key: bytes) -> tuple[bytes, ...]:
    """Return the older public keys that `key` has replaced through one or more key rotations, newest first."""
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
    """Return the newer public keys that have replaced `key` through one or more key rotations, newest last."""
    found = [key]
    while len(found) <= ROTATIONS_MAX:
        ends = [end for _, end in await _role_intervals(client, found[-1]) if end is not None]
        rotations = await _rotations(client, max(ends, default=0))
        later = next((new for old, new in rotations if old == found[-1] and new not in found), None)
        if later is None:
            break
        found.append(later)
    return tuple(found[1:])


async def advice_without_role(client: NodeApi, key: bytes, role: str = "submitter") -> str:
    """Return advice for a user whose statement was refused because the signing key `key` lacks the required role."""
    later = await successors(client, key)
    if later:
        return f"key {key.hex()} was rotated, so sign with its successor {later[-1].hex()}"
    if await stolen_since(client, key) is not None:
        return Step(
            f"key {key.hex()} was revoked as stolen, so create a new key with ",
            Command("facechain key new NAME"),
        )
    if role == "admin":
        return Step("specify an administrator's key with --key; alternatively, ", grant_advice(role, key))
    return grant_advice(role, key)


async def advice_for_kind(client: NodeApi, key: bytes, kind: Kind) -> str | None:
    """Return `advice_without_role`, or None if `key` may sign this kind of statement and was refused for its target."""
    allowed = {role.label for role in PERMISSIONS[kind]}
    if any(entry.held and entry.role in allowed for entry in await roles_of(client, key)):
        return None
    return await advice_without_role(client, key, "submitter" if "submitter" in allowed else "admin")


async def is_administrator(client: NodeApi, key: bytes) -> bool:
    roles = await client.roles(None)
    return any((entry.role, entry.key, entry.held) == ("admin", key, True) for entry in roles.entries)


async def stolen_since(client: NodeApi, key: bytes) -> int | None:
    """Return the block height from which a key's statements are disputed, or None if it was not revoked as stolen."""
    heights = (role.suspect_since for role in await roles_of(client, key))
    return min((height for height in heights if height is not None), default=None)


async def _role_intervals(client: NodeApi, key: bytes) -> list[tuple[int, int | None]]:
    """Return the ranges of heights in which a key has held any role. A range that has not ended ends with None."""
    return [span for role in await roles_of(client, key) for span in role.intervals]


async def roles_of(client: NodeApi, key: bytes) -> list[RoleHolding]:
    """Return every role that a key has or once had."""
    account = Fields.of("account", await client.get(f"/v1/accounts/{key.hex()}"))
    return [RoleHolding.of(entry) for entry in account.objects("entries")]


async def _rotations(client: NodeApi, height: int) -> list[tuple[bytes, bytes]]:
    """Return (old public key, new public key) for each key rotation that took effect at the block height `height`."""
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
    """Infer which key replaced which at a block height, when the node has pruned the block that says so.

    A rotation is assumed if, at `height`, exactly one key lost its roles and exactly one other key gained the
    same roles. Return [(old key, new key)] in that case, and otherwise an empty list.
    """
    changes = [(entry, span) for entry in (await client.roles()).entries for span in entry.intervals]
    lost = {(entry.key, entry.role) for entry, (_, end) in changes if end == height}
    got = {(entry.key, entry.role) for entry, (start, _) in changes if start == height}
    old, new = {key for key, _ in lost}, {key for key, _ in got}
    if len(old) == len(new) == 1 and {role for _, role in lost} == {role for _, role in got}:
        return [(old.pop(), new.pop())]
    return []
