"""Fetches the pixel hashes and the seed of a registered batch from a node."""

from __future__ import annotations

from typing import TYPE_CHECKING

from facechain.consensus.base.errors import DecodeError
from facechain.consensus.payloads import ImageBatch
from facechain.consensus.statement import Statement
from facechain.node.client.base.errors import NotFoundError

if TYPE_CHECKING:
    from facechain.node.client.base.low_level_client import NodeApi
    from facechain.node.client.submitting.outbox.store import Outbox


async def pixel_hashes(client: NodeApi, outbox: Outbox, digest: bytes) -> tuple[bytes, ...]:
    """Return the pixel hashes of the images in the batch with the id `digest`.

    A large submission is split into several batches, which `outbox`, the client's record of its submissions,
    lists. `digest` may also be the id of such a submission. For any other id, the result is empty.
    """
    parts = [await _pixel_hashes(client, batch) for batch in outbox.parts_of(digest) or (digest,)]
    # A submission with a missing part must not count as verified.
    return tuple(image for part in parts for image in part) if all(parts) else ()


async def _pixel_hashes(client: NodeApi, batch: bytes) -> tuple[bytes, ...]:
    try:
        statement = Statement.decode(await client.statement_bytes(batch))
        payload = statement.decode_payload()
    except (NotFoundError, DecodeError):
        return ()
    if statement.id != batch or not isinstance(payload, ImageBatch):
        return ()
    return tuple(record.pixel_hash for record in payload.records)


async def published_seed(client: NodeApi, batch: bytes) -> bytes | None:
    """Return the random seed from which a batch's images were generated, or None if it was not published.

    The node's answer is not verified here. The caller must compare it with the hash of the seed that the
    batch's author signed.
    """
    payload = Statement.decode(await client.statement_bytes(batch)).decode_payload()
    return payload.seed if isinstance(payload, ImageBatch) else None
