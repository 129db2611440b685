"""Finds the statements behind the id on a receipt, which for a batch of several parts is the id of their group."""

from __future__ import annotations

from typing import TYPE_CHECKING

from ..base.asyncio_bridge import in_thread
from ..base.errors import NotFoundError
from ..base.responses import Fields

if TYPE_CHECKING:
    from ..base.low_level_client import NodeApi
    from .outbox import Outbox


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
