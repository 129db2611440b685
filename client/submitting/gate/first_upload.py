"""Passes the gate before `submit --upload-only` publishes files that were kept off the node."""

from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.batch.private_content import search_files
from facechain.client.submitting.batch_parts import registered_records
from facechain.client.submitting.outbox.store import Draft
from facechain.consensus.image_records import Records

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
    draft = _bare_draft(batch) if batch.saved is None else await in_thread(batch.saved.draft)
    candidate = Candidate(
        client=client,
        outboxes=[outbox],
        draft=replace(draft, path=str(path), with_objects=True, disclose=draft.disclose | request.disclose),
        records=records,
        content=await in_thread(search_files, path, set(batch.images), batch.hashes),
        describe=lambda at: f"image {at + 1} of {path}",
    )
    await pass_gate(candidate)


def _bare_draft(batch: CopiedBatch) -> Draft:
    """Describe a published batch that was submitted from another data directory."""
    return Draft(
        author=batch.author,
        network=None,
        key="",
        path="",
        width=0,
        height=0,
        public=True,
        seed=None,
        seed_commitment=None,
        micro_batch=0,
        manifest_hash=batch.group,
        stages=(),
        model=None,
        clustering=None,
        filter=None,
        wait=0,
        with_objects=True,
    )
