"""Prepares what a batch's page says about its generator.

The page shows the generator's privacy, and offers the model file if the author has published it.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from facechain.consensus.enums_and_permissions import StageType
from facechain.consensus.statement import BatchHeader
from facechain.media.dataset.attachments import AttachmentKind
from facechain.media.dataset.model_privacy import own_reports, privacy_rows
from facechain.media.dataset.published_model import PublishedModel
from facechain.node.api.base.chain_snapshot import ChainSnapshot
from facechain.node.api.base.image_file_storage import ImageFileStore
from facechain.node.api.views.served_folder import is_served
from facechain.node.image_store.due.attachment_status import AttachingBatch


def generator_view(
    snapshot: ChainSnapshot,
    objects: ImageFileStore | None,
    parts: Sequence[bytes],
    header: BatchHeader,
    author: bytes,
) -> dict[str, Any]:
    """Return the template values for the batch with these parts."""
    facts = snapshot.revocations().sources_of(header, measurements=True)
    stages, own = (
        {fact.id: fact.stage for fact in facts},
        own_reports(facts, model=header.model, author=author),
    )
    model, clustering = stages.get(header.model), stages.get(header.clustering)
    file = (
        None
        if model is None or clustering is None
        else PublishedModel.in_stage(clustering.details, model.artifact)
    )
    reports = sum(fact.stage.stage_type is StageType.PRIVACY for fact in facts)
    return {
        "privacy": list(
            privacy_rows(model, [fact.stage for fact in own if not snapshot.text.hides(fact.id)])
        ),
        "has_other_reports": reports > len(own),
        "file": file,
        "is_offered": file is not None and _is_offered(snapshot, objects, parts, file),
    }


def _is_offered(
    snapshot: ChainSnapshot, objects: ImageFileStore | None, parts: Sequence[bytes], file: PublishedModel
) -> bool:
    batch = AttachingBatch.read(snapshot.chain, parts)
    if objects is None or batch is None or not is_served(snapshot, objects, batch, AttachmentKind.MODEL):
        return False
    stored, digest = objects.files.attached, file.content.digest
    return stored.has(batch.id, digest) and stored.size_of(batch.id, digest) == file.content.size_bytes
