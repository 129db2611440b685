"""Passes the gate before `submit --upload-only` publishes files that were kept off the node."""

from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.batch.private_content import search_files
from facechain.client.submitting.batch_parts import registered_records
from facechain.consensus.image_records import Records
from facechain.consensus.withhold_or_erase_requests import Publication

from .candidate import Candidate
from .checks import pass_gate

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi
    from facechain.client.submitting.outbox.store import Outbox
    from facechain.client.submitting.request import SubmitRequest
    from facechain.client.submitting.uploads.copied_batches import CopiedBatch


async def check_first_upload(
    client: NodeApi, outbox: Outbox, path: Path, request: SubmitRequest, batch: CopiedBatch
) -> None:
    """Raise DisclosureRefusedError if the files of `batch` at `path` must not become public."""
    records = Records(b"".join([(await registered_records(client, part)).packed for part in batch.parts]))
    draft = None if batch.saved is None else replace(await in_thread(batch.saved.draft), path=str(path))
    candidate = Candidate(
        client=client,
        outboxes=[outbox],
        author=batch.author,
        network=draft.network if draft else None,
        publication=Publication.PUBLISHED,
        uploads=True,
        disclose=request.disclose.union(draft.disclose if draft else ()),
        images=list(zip(records.pixel_hashes(), records.file_hashes(), strict=True)),
        describe=lambda at: f"image {at + 1} of {path}",
        content=await in_thread(search_files, path, set(batch.images), batch.hashes),
        draft=draft,
    )
    await pass_gate(candidate)
