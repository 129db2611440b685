"""Makes the link to a batch at a node."""

from __future__ import annotations

from typing import TYPE_CHECKING

from ....media.dataset.link import BatchLink, is_public_address

if TYPE_CHECKING:
    from .low_level_client import NodeApi


async def batch_link(client: NodeApi, batch_id: bytes) -> BatchLink:
    """Return the link to a batch. It has the node's public address, or else the one at which `client` reaches it."""
    status = await client.status()
    public = status.content.get("public_url")
    node = public.rstrip("/") if isinstance(public, str) and is_public_address(public) else client.api
    return BatchLink(node=node, batch=batch_id, network=status.network_id)
