"""Asks a node about a registered batch: its parts, their records, its seed, and the details of its stages."""

from collections.abc import Mapping
from contextlib import suppress
from typing import TYPE_CHECKING, Any, Final, Literal

from facechain.client.base.errors import NotFoundError
from facechain.client.base.responses import Fields
from facechain.consensus.audit.privacy_claims import DescribedStage
from facechain.consensus.enums_and_permissions import StageType
from facechain.consensus.image_records import Records
from facechain.consensus.payloads import ImageBatch
from facechain.consensus.statement import Statement

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi

_STAGES_TO_GENERATION: Final = 4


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


async def published_seed(client: NodeApi, batch: bytes) -> bytes | None:
    """Return the random seed from which a batch's images were generated, or None if it was not published.

    The node's answer is not verified here. The caller must compare it with the hash of the seed that the
    batch's author signed.
    """
    payload = Statement.decode(await client.statement_bytes(batch)).decode_payload()
    return payload.seed if isinstance(payload, ImageBatch) else None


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


async def stage_at(client: NodeApi, stage_id: str | None) -> DescribedStage | None:
    """Return the stage with this id in hex, or None if there is no id or the node has pruned the stage."""
    with suppress(KeyError, TypeError, ValueError):
        if stage_id is not None:
            return DescribedStage.of((await client.statement(bytes.fromhex(stage_id))).content["payload"])
    return None


async def generation_at(client: NodeApi, stage_id: object) -> dict[str, str]:
    """Follow a clustering stage back to its generation stage. Return those details, or none if the node shows none."""
    with suppress(NotFoundError, LookupError, TypeError, ValueError):
        for _ in range(_STAGES_TO_GENERATION):
            stage: Any = (await client.statement(bytes.fromhex(str(stage_id)))).content["payload"]
            if stage["stage_type"] == StageType.GENERATION.label:
                return {name: str(value) for name, value in dict(stage["details"]).items()}
            stage_id = stage["inputs"][0]
    return {}
