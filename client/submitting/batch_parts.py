"""Asks a node about a registered batch: its parts, their records, and the details of its stages."""

from collections.abc import Mapping
from contextlib import suppress
from typing import TYPE_CHECKING, Any, Literal

from facechain.client.base.errors import NotFoundError
from facechain.client.base.responses import Fields
from facechain.consensus.image_records import Records
from facechain.consensus.payloads import ImageBatch
from facechain.consensus.statement import Statement

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi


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


async def author_of_pruned(client: NodeApi, batch: bytes) -> str | None:
    """Return the key, in hex, that signed a part that the node has pruned."""
    with suppress(NotFoundError):
        answer = await client.get(f"/v1/statements/{batch.hex()}/withdrawals")
        return Fields.of("withdrawals", answer).optional_text("author")
    return None


async def registered_records(client: NodeApi, part: bytes) -> Records:
    """Download the records of a part. A statement that is no batch has none."""
    payload = Statement.decode(await client.statement_bytes(part)).decode_payload()
    return payload.records if isinstance(payload, ImageBatch) else Records(b"")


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
