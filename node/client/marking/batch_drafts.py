"""Turns images that are queued for registration into an unsigned batch, and saves it for signing and sending."""

from __future__ import annotations

from typing import TYPE_CHECKING

from facechain.consensus.base.hashing import sha256
from facechain.consensus.withhold_or_erase_requests import Publication
from facechain.node.client.batch.provenance_stages import (
    MODEL_LABEL,
    StageDraft,
    mark_composite,
    mark_unpublished,
    model_stage,
)
from facechain.node.client.submitting.outbox.store import Draft, Outbox, OutboxBatch

if TYPE_CHECKING:
    from facechain.consensus.image_records import Record, Records

    from .queue import ImageQueue, PendingBatch


def draft_of(
    batch: PendingBatch, images: list[tuple[Record, bytes]], author: bytes
) -> tuple[Draft, Records, tuple[bytes, ...]]:
    """Build an unsigned batch from queued images. Return its description, its records and its perceptual hashes.

    `images` has each image's record (its exact hashes) and perceptual hash. `author` is the public key that
    will sign.
    """
    from facechain.consensus.image_records import Records
    from facechain.consensus.statement import seed_commitment

    records = Records.of(record for record, _ in images)
    publication = batch.kind.publication
    public = publication is not Publication.PRIVATE
    stages: tuple[StageDraft, ...] = (model_stage(batch.kind.model),)
    if batch.kind.is_composite:
        stages, _ = mark_composite(stages, MODEL_LABEL)
    if publication is Publication.UNPUBLISHED:
        stages, _ = mark_unpublished(stages, MODEL_LABEL)
    draft = Draft(
        author=author,
        network=None,
        key="",
        path="",
        width=batch.size[0],
        height=batch.size[1],
        public=public,
        seed=batch.seed if public else None,
        seed_commitment=seed_commitment(batch.seed),
        micro_batch=0,
        manifest_hash=sha256(records.packed),
        stages=stages,
        model=MODEL_LABEL,
        clustering=None,
        filter=None,
        wait=0,
        with_objects=False,
    )
    return draft, records, tuple(look for _, look in images)


def keep_in_outbox(queue: ImageQueue, batch: PendingBatch, author: bytes) -> OutboxBatch:
    """Save a batch of queued images in the folder from which it is signed and sent, unless it is already there."""
    return Outbox(queue.folder).keep(*draft_of(batch, queue.images_of(batch), author))
