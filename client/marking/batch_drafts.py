"""Turns images that are queued for registration into an unsigned batch, and saves it for signing and sending."""

from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

from facechain.client.batch.batch_reader import BatchFolder
from facechain.client.batch.provenance_stages import MODEL_LABEL, model_stage
from facechain.client.submitting.outbox.store import Draft, Outbox, OutboxBatch
from facechain.client.submitting.preparing import planning
from facechain.client.submitting.request import SubmitRequest
from facechain.consensus.base.hashing import sha256
from facechain.consensus.image_records import Record, Records
from facechain.consensus.withhold_or_erase_requests import Publication

if TYPE_CHECKING:
    from .queue import ImageQueue, PendingBatch


def draft_of(
    batch: PendingBatch, images: list[tuple[Record, bytes]], author: bytes
) -> tuple[Draft, Records, tuple[bytes, ...]]:
    """Build an unsigned batch from queued images. Return its description, its records and its perceptual hashes.

    `images` has each image's record (its exact hashes) and perceptual hash. `author` is the public key that
    will sign.
    """
    kind, size, seed = batch.kind, batch.size, batch.seed
    records = Records.of(record for record, _ in images)
    folder = BatchFolder(
        path=Path(),
        names=(),
        width=size[0],
        height=size[1],
        records=records,
        phashes=tuple(phash for _, phash in images),
        public=kind.publication is not Publication.PRIVATE,
        seed=seed,
        seed_commitment=None,
        micro_batch=0,
        manifest_hash=sha256(records.packed),
        stages=(model_stage(kind.model),),
        model=MODEL_LABEL,
        clustering=None,
        filter=None,
        composites=((len(records), kind.is_composite),),
    )
    # The queue uploads the files itself, and has no folder from which they could be read again.
    request = SubmitRequest(
        author=author, unpublished=kind.publication is Publication.UNPUBLISHED, upload=False
    )
    return replace(planning.draft_of(folder, request), path=""), records, folder.phashes


def keep_in_outbox(queue: ImageQueue, batch: PendingBatch, author: bytes) -> OutboxBatch:
    """Save a batch of queued images in the folder from which it is signed and sent, unless it is already there."""
    return Outbox(queue.folder).keep(*draft_of(batch, queue.images_of(batch), author))
