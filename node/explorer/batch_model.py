"""Prepares what a batch's page says about its generator.

The page shows the generator's privacy, and offers the model file if the author has published it.
"""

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
    snapshot: ChainSnapshot, objects: ImageFileStore | None, parts: Sequence[bytes], header: BatchHeader
) -> dict[str, Any]:
    """Return the template values for the model's file of the batch with these parts."""
    stages = {fact.id: fact.stage for fact in snapshot.revocations().sources_of(header)}
    model, clustering = stages.get(header.model), stages.get(header.clustering)
    file = (
        None
        if model is None or clustering is None
        else PublishedModel.in_stage(clustering.details, model.artifact)
    )
    return {"file": file, "is_offered": file is not None and _is_offered(snapshot, objects, parts, file)}


def privacy_view(
    snapshot: ChainSnapshot, header: BatchHeader, author: bytes
) -> tuple[list[tuple[str, str]], bool]:
    """Return the rows on the privacy of a part's model, and whether it has reports that are withdrawn or by others."""
    facts = snapshot.revocations().sources_of(header, measurements=True)
    model = next((fact.stage for fact in facts if fact.id == header.model), None)
    own = own_reports(facts, model=header.model, author=author)
    rows = privacy_rows(model, [fact.stage for fact in own if not snapshot.text.hides(fact.id)])
    return list(rows), sum(fact.stage.stage_type is StageType.PRIVACY for fact in facts) > len(own)


def _is_offered(
    snapshot: ChainSnapshot, objects: ImageFileStore | None, parts: Sequence[bytes], file: PublishedModel
) -> bool:
    batch = AttachingBatch.read(snapshot.chain, parts)
    if objects is None or batch is None or not is_served(snapshot, objects, batch, AttachmentKind.MODEL):
        return False
    stored, digest = objects.files.attached, file.content.digest
    return stored.has(batch.id, digest) and stored.size_of(batch.id, digest) == file.content.size_bytes
