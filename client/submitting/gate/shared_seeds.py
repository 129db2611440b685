"""Finds the private batches whose images anyone could generate once a selection or a private batch reveals its seed."""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.errors import CheckFailedError, ClientError
from facechain.client.batch.batch_reader import read_produced_file
from facechain.client.batch.parallel_hashing import IMAGES_MAX
from facechain.client.submitting.outbox.batch_index import generation_of
from facechain.client.submitting.outbox.seed_uses import (
    is_generated_selection,
    is_seed_judged_by_gate,
    last_index,
    uses_at_node,
    uses_in_outbox,
)
from facechain.client.submitting.outbox.store import Draft
from facechain.consensus.base.errors import DecodeError
from facechain.consensus.image_records import RECORD_BYTES, Records
from facechain.consensus.statement import seed_commitment
from facechain.media.dataset.layout import RECORDS_FILE
from facechain.media.dataset.seed_store import SeedStore, SeedUse, private_batches
from facechain.media.dataset.selections import selected_from
from facechain.media.privacy.rules import Facts, Finding
from facechain.system.data_dir import DataDir
from facechain.system.errors import FileRejected

from .candidate import Candidate


async def in_shared_seed(batch: Candidate) -> Facts:
    draft = batch.draft
    if draft is None or draft.seed is None or not await in_thread(is_seed_judged_by_gate, draft):
        return Facts()
    commitment, at_node, dropped = seed_commitment(draft.seed), list[SeedUse](), list[SeedUse]()
    try:
        if batch.client is not None:
            at_node = await uses_at_node(batch.client, commitment)
            if at_node and is_generated_selection(
                draft
            ):  # its range of people includes those that it dropped
                dropped = await uses_at_node(batch.client, commitment, unless_in=batch.records)
    except ClientError:
        if not await in_thread(_revealed, batch, draft, draft.seed, at_node, dropped):
            raise
    names = await in_thread(_revealed, batch, draft, draft.seed, at_node, dropped)
    return Facts(found={Finding.SHARED_SEED: names})


def _revealed(
    batch: Candidate, draft: Draft, seed: bytes, at_node: Sequence[SeedUse], dropped: Sequence[SeedUse]
) -> list[str]:
    """Name the submitted batches that have other images, or else any batches that have other people.

    `dropped` are the batches at the node that have images which a selection lacks.
    """
    commitment, outbox, folder = seed_commitment(seed), batch.outboxes[-1], Path(draft.path)
    submitted = [*at_node, *uses_in_outbox(outbox, commitment, draft.network)]
    if any(use.public for use in submitted):
        return []
    pixels, names = {digest for digest, _ in batch.images}, set[str]()
    for saved, other in batch.indexes[-1].with_any([commitment]):
        with suppress(CheckFailedError, OSError):
            if not other.public and not pixels.issuperset(saved.records().pixel_hashes()):
                names.add(other.source)
    own = SeedUse.of(generation_of(draft), last_index(batch.records), public=True)
    seeds = SeedStore(folder=DataDir(root=outbox.data_dir).seeds)
    if selected_from(draft.batch_details):  # a source that was never submitted is only a working copy
        sources = (use.next_person for use in seeds.uses(seed) if use.includes(own) and use not in submitted)
        own = replace(own, next_person=min(sources, default=own.next_person))
    uses = [*seeds.revealed_by(own, seed, submitted), *dropped]
    for beside in private_batches(folder.parent, commitment) if uses else ():
        with suppress(ClientError, DecodeError, FileRejected):
            if not pixels.issuperset(_records_in(beside).pixel_hashes()):
                names.add(str(beside))
    return sorted(
        names or {f"the one with the people {use.first_person} to {use.next_person - 1}" for use in uses}
    )


def _records_in(folder: Path) -> Records:
    return Records(read_produced_file(folder, RECORDS_FILE, RECORD_BYTES * IMAGES_MAX))
