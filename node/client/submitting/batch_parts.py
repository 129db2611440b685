"""Finds the statements behind the id on a receipt, which for a batch of several parts is the id of their group."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from typing import TYPE_CHECKING, Any, Literal

from facechain.consensus.audit.batch_versions import version_key
from facechain.node.client.base.asyncio_bridge import in_thread
from facechain.node.client.base.errors import NotFoundError, RefusedError
from facechain.node.client.base.responses import Fields
from facechain.node.client.base.versions import versions_of
from facechain.node.client.submitting.removals.withdrawal_targets import WithdrawalTarget

if TYPE_CHECKING:
    from facechain.node.client.base.low_level_client import NodeApi
    from facechain.node.client.submitting.outbox.store import Outbox


async def all_parts(client: NodeApi, batch: bytes) -> tuple[bytes, ...]:
    """Return the parts of the batch that the id of a group or of a part names, or none for any other id."""
    try:
        return Fields.of("parts", await client.get(f"/v1/batches/{batch.hex()}/parts")).hashes("parts")
    except NotFoundError:
        return ()


async def registered_parts(client: NodeApi, group: bytes) -> tuple[bytes, ...]:
    """Return the parts of the oldest registration of a group. Return none for any other id, also that of a part."""
    parts = await all_parts(client, group)
    return () if group in parts else parts


async def whole_batch_parts(client: NodeApi, batch: bytes) -> tuple[bytes, ...]:
    """Return the parts of the batch that a link or a list names, by its group or its first part. Otherwise none."""
    parts = await all_parts(client, batch)
    return () if batch in parts[1:] else parts


async def group_parts(client: NodeApi, outbox: Outbox, group: bytes) -> tuple[bytes, ...]:
    """Return the parts of the user's own registration of a group, or else those that the node knows."""
    return await in_thread(outbox.parts_of, group) or await registered_parts(client, group)


async def target_parts(
    client: NodeApi, outbox: Outbox, target: WithdrawalTarget, *, allows_part: bool
) -> tuple[bytes, ...]:
    """Return the ids of all parts if the target of a withdrawal or an erasure is a whole batch.

    For any other target, return an empty tuple.

    Raises:
        RefusedError: the target is a version whose parts are not all mined, and `allows_part` is False.
    """
    if target.is_file:
        return ()
    if parts := await group_parts(client, outbox, target.digest):
        return parts
    is_version = await is_split_version(client, target.digest)
    if target.is_whole_batch or is_version:
        parts = await whole_batch_parts(client, target.digest)
    if is_version and not parts and not allows_part:
        raise RefusedError(
            f"not all parts of batch {target.digest.hex()} are in a block yet",
            advice="try again when they are, or add --force to take only its first part",
        )
    return parts


async def is_split_version(client: NodeApi, batch: bytes) -> bool:
    """Return whether `batch` is the id of a version that is split into several parts.

    Such a version is identified by the id of its first part, and not by that of its group.
    """
    with suppress(NotFoundError):
        content = (await client.statement(batch)).content
        header = content.get("batch")
        if isinstance(header, dict) and header.get("part_count") != 1 and header.get("part_index") == 0:
            return bool(version_key(await stage_details(client, header, "clustering")))
        if "author" not in content and len(await all_parts(client, batch)) > 1:  # it was pruned
            # A second registration of the same images also goes by its first part, and is no version.
            versions = await versions_of(client, batch)
            return versions.hash("id") == batch and bool(list(versions.objects("earlier")))
    return False


async def author_of_pruned(client: NodeApi, batch: bytes) -> str | None:
    """Return the key, in hex, that signed a part that the node has pruned. Nodes up to release 0.10.0 do not tell."""
    with suppress(NotFoundError):
        answer = await client.get(f"/v1/statements/{batch.hex()}/withdrawals")
        return Fields.of("withdrawals", answer).optional_text("author")
    return None


async def stage_details(
    client: NodeApi, header: Mapping[str, Any], stage: Literal["model", "clustering"]
) -> tuple[tuple[str, str], ...]:
    """Return the details of a stage that a batch's header names, as a node gives both in JSON.

    The result is empty if the header names no such stage, or if the node has pruned it.
    """
    named = Fields.of("batch", header).optional_hash(stage)
    payload = None if named is None else (await client.statement(named)).content.get("payload")
    details = payload.get("details") if isinstance(payload, dict) else None
    return tuple((name, str(value)) for name, value in details.items()) if isinstance(details, dict) else ()
