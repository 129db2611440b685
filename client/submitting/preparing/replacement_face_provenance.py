"""Records where the synthetic portraits ("stand-ins") that replaced the faces in photographs came from.

The folder of anonymised photographs lists the portraits' file hashes. This module looks for the registered
batches that contain those hashes, and fetches each batch's signed statement to confirm that it does. The
batches are then listed as inputs in the statement that describes how the photographs were made. Every node
therefore checks that those batches are on the chain.
"""

from dataclasses import replace
from typing import TYPE_CHECKING

from facechain.client.base.errors import ClientError, NotFoundError
from facechain.consensus.audit.declared_image_kind import STAND_INS_SOURCE
from facechain.consensus.base.errors import DecodeError
from facechain.consensus.payloads import MAX_STAGE_INPUTS, MAX_VALUE_BYTES, ImageBatch, Stage
from facechain.consensus.statement import Statement
from facechain.media.marks.generator_model import name_in

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi
    from facechain.client.batch.batch_reader import BatchFolder


async def with_stand_in_source(client: NodeApi, folder: BatchFolder) -> BatchFolder:
    """Return the batch of anonymised photographs with a record of where its replacement faces came from.

    The record names the registered batches that contain those synthetic portraits ("stand-ins"). If any
    portrait is not registered, `folder` is returned unchanged. If the lookup fails, only a warning is added.
    """
    try:
        batches = await _find_batches(client, set(folder.stand_in_files))
        sources = [await _describe(client, batch) for batch in batches]
    except (ClientError, DecodeError) as error:
        warning = f"the stand-ins could not be looked up, so the stage says that you declared them synthetic: {error}"
        return replace(folder, warnings=(*folder.warnings, warning))
    if not batches:
        return folder
    stage, *others = folder.stages
    source = "; ".join(dict.fromkeys(sources)).encode()[:MAX_VALUE_BYTES].decode(errors="ignore")
    details = tuple((key, source if key == STAND_INS_SOURCE else text) for key, text in stage.details)
    return replace(
        folder,
        stages=(replace(stage, inputs=tuple(batch.id.hex() for batch in batches), details=details), *others),
    )


async def _find_batches(client: NodeApi, missing: set[bytes]) -> list[Statement]:
    """Return the statements of registered batches that together contain all the file hashes in `missing`.

    The list is empty unless every hash is found. Withdrawn and disputed batches do not count.
    """
    batches: list[Statement] = []
    while missing and len(batches) < MAX_STAGE_INPUTS:
        wanted = min(missing)
        found = await client.file_registrations(wanted)
        batch = next(
            (item.batch for item in found if item.batch and not item.is_retracted and not item.is_disputed),
            None,
        )
        if batch is None:
            return []
        statement = Statement.decode(await client.statement_bytes(batch))
        payload = statement.decode_payload()
        if statement.id != batch or not isinstance(payload, ImageBatch):
            return []
        missing -= set(payload.records.file_hashes())
        if wanted in missing:
            return []
        batches.append(statement)
    return [] if missing else batches


async def _describe(client: NodeApi, batch: Statement) -> str:
    """Return a phrase that says who registered a batch and, if the node knows it, which model made the images."""
    text, header = f"registered by {batch.author.hex()}", batch.header.batch
    try:
        model = Statement.decode(await client.statement_bytes(header.model)) if header else None
    except NotFoundError:
        return text
    stage = model.decode_payload() if model and header and model.id == header.model else None
    return f"{text}, model {name_in(stage)}" if isinstance(stage, Stage) else text
