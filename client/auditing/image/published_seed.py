"""Fetches the seed of a registered batch from a node."""

from typing import TYPE_CHECKING

from facechain.consensus.payloads import ImageBatch
from facechain.consensus.statement import Statement

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi


async def published_seed(client: NodeApi, batch: bytes) -> bytes | None:
    """Return the random seed from which a batch's images were generated, or None if it was not published.

    The node's answer is not verified here. The caller must compare it with the hash of the seed that the
    batch's author signed.
    """
    payload = Statement.decode(await client.statement_bytes(batch)).decode_payload()
    return payload.seed if isinstance(payload, ImageBatch) else None
