"""Asks a node for its newest blocks, as `facechain node status --verbose` lists them."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from .low_level_client import NodeApi


async def newest_blocks(client: NodeApi, count: int) -> list[dict[str, Any]]:
    """Return the JSON summaries of up to `count` blocks, newest first, each with its nonce."""
    blocks: list[dict[str, Any]] = (await client.get("/v1/blocks", {"limit": str(count)}))["blocks"]
    for block in blocks:
        if "nonce" not in block:  # a node of release 0.9.0 or an earlier one
            block["nonce"] = (await client.get(f"/v1/blocks/{block['hash']}"))["nonce"]
    return blocks
