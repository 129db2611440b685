"""Finds out whether anyone could generate the images of a private batch from its seed.

The chain shows a hash of the seed, against which anyone can test guesses. A selection, or a private batch that is
published later, reveals the seed itself, and with it the other batches of that seed.
"""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Final

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.errors import CheckFailedError, ClientError
from facechain.client.base.low_level_client import NodeApi
from facechain.client.batch.batch_reader import read_produced_file
from facechain.client.batch.parallel_hashing import IMAGES_MAX
from facechain.client.submitting.outbox.batch_index import BatchFact, BatchIndex, generation_of, in_hex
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
from facechain.consensus.withhold_or_erase_requests import Publication
from facechain.media.dataset.layout import RECORDS_FILE
from facechain.media.dataset.seed_store import SeedStore, SeedUse, private_batches
from facechain.media.dataset.seed_text import seed_of_text
from facechain.media.dataset.selections import selected_from
from facechain.media.files.file_origin import RANDOM_SEED_FIELD
from facechain.media.privacy.rules import Facts, Finding
from facechain.system.data_dir import DataDir
from facechain.system.errors import FileRejected

from .candidate import Candidate

NUMBERS_TRIED: Final = range(20_000)


async def in_seed(batch: Candidate) -> Facts:
    if (draft := batch.draft) is not None and draft.publication is Publication.PRIVATE:
        for commitment in in_hex(generation_of(draft).get("seed_commitment")):
            is_typed = await in_thread(_has_typed_seed, batch, commitment)
            if what := await seed_finding(batch.client, batch.indexes, commitment, is_typed=is_typed):
                return Facts(found={what: [draft.source]})
    elif draft is not None and draft.seed is not None and await in_thread(is_seed_judged_by_gate, draft):
        return Facts(found={Finding.SHARED_SEED: await _sharing(batch, draft, draft.seed)})
    return Facts()


async def seed_finding(
    client: NodeApi | None, indexes: Sequence[BatchIndex], commitment: bytes, *, is_typed: bool
) -> Finding | None:
    """Return why others could know a seed, if they could. The node gets only its commitment."""
    if is_typed:
        return Finding.TYPED_SEED
    if await in_thread(any, (index.values([commitment], BatchFact.PUBLIC_SEED) for index in indexes)):
        return Finding.PUBLIC_SEED
    uses = [] if client is None else await uses_at_node(client, commitment)
    return Finding.PUBLIC_SEED if any(use.public for use in uses) else None


def _has_typed_seed(batch: Candidate, commitment: bytes) -> bool:
    """Return whether a batch's seed is not random. If its folder does not record that, small numbers are tried."""
    if RANDOM_SEED_FIELD in batch.record:
        return not batch.record[RANDOM_SEED_FIELD]
    return any(seed_commitment(seed_of_text(str(number))) == commitment for number in NUMBERS_TRIED)


async def _sharing(batch: Candidate, draft: Draft, seed: bytes) -> list[str]:
    """Name the private batches that `seed` would reveal. If the data directory knows one, the node need not answer."""
    commitment, at_node, dropped = seed_commitment(seed), list[SeedUse](), list[SeedUse]()
    try:
        at_node = [] if batch.client is None else await uses_at_node(batch.client, commitment)
        # A selection's range of people includes those that it dropped.
        if batch.client is not None and at_node and is_generated_selection(draft):
            dropped = await uses_at_node(batch.client, commitment, unless_in=batch.records)
    except ClientError:
        if not await in_thread(_revealed, batch, draft, seed, at_node, dropped):
            raise
    return await in_thread(_revealed, batch, draft, seed, at_node, dropped)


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
            records = Records(read_produced_file(beside, RECORDS_FILE, RECORD_BYTES * IMAGES_MAX))
            if not pixels.issuperset(records.pixel_hashes()):
                names.add(str(beside))
    return sorted(
        names or {f"the one with the people {use.first_person} to {use.next_person - 1}" for use in uses}
    )
