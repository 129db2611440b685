"""Prepares the table of facts on a batch's page: model, review, terms, release filter and privacy.

The parts of a batch can name different stages. Each fact is therefore a list of values with the number of images
that have them, and the worst value comes first.

The page also offers the model file, if the author has published it.
"""

from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

from facechain.consensus.audit.anonymization_review_claims import (
    DeclaredReview,
    ReviewRecord,
    describe_reviews,
)
from facechain.consensus.audit.privacy_claims import stated_epsilon
from facechain.consensus.enums_and_permissions import StageType
from facechain.consensus.statement import BatchHeader
from facechain.media.dataset.attachments import AttachmentKind
from facechain.media.dataset.model_privacy import own_reports, privacy_rows
from facechain.media.dataset.published_model import PublishedModel
from facechain.node.api.base.chain_snapshot import ChainSnapshot
from facechain.node.api.base.image_file_storage import ImageFileStore
from facechain.node.api.views.blocks import JsonObject
from facechain.node.api.views.data_sets import DataSetReader
from facechain.node.api.views.image_registrations import stage_summary
from facechain.node.api.views.served_folder import is_served
from facechain.node.image_store.due.attachment_status import AttachingBatch

_NO_PRIVACY_RECORD: Final = ("Privacy", "no record")


@dataclass(frozen=True, slots=True, kw_only=True)
class ShownPart:
    """What the table needs to know about one part of a batch."""

    author: bytes
    header: BatchHeader
    reviews: Mapping[DeclaredReview | None, int]
    """How many of its anonymised photographs have each review."""


def facts_view(
    snapshot: ChainSnapshot, objects: ImageFileStore | None, parts: Sequence[ShownPart]
) -> dict[str, Any]:
    """Return the template values of the table."""
    reader, terms, privacy = (
        DataSetReader(snapshot, objects),
        Counter[str | None](),
        Counter[tuple[str, str]](),
    )
    other_reports: dict[str, None] = {}
    alike = {_stages_of(part): part for part in parts}
    counts = _count(parts, _stages_of)
    for part in sorted(
        alike.values(), key=lambda part: -stated_epsilon(_details(snapshot, part.header.model))
    ):
        images = counts[_stages_of(part)]
        terms[reader.terms(part.header)] += images
        rows, has_other_reports = privacy_view(snapshot, part.header, part.author)
        privacy.update(dict.fromkeys(rows or [_NO_PRIVACY_RECORD], images))
        if has_other_reports:
            other_reports[part.header.model.hex()] = None
    if list(privacy) == [_NO_PRIVACY_RECORD]:
        privacy.clear()
    return {
        "authors": list(_count(parts, lambda part: part.author.hex()).items()),
        "models": _stages(snapshot, _count(parts, lambda part: part.header.model)),
        "reviews": _review_lines(snapshot, parts),
        "terms": sorted(terms.items(), key=lambda pair: pair[0] is not None),
        "filters": _stages(snapshot, _count(parts, lambda part: part.header.filter)),
        "privacy": sorted(privacy.items(), key=lambda pair: pair[0] != _NO_PRIVACY_RECORD),
        "other_reports": list(other_reports),
    }


def _details(snapshot: ChainSnapshot, stage_id: bytes) -> Mapping[str, str]:
    """Return the details of a stage as this node shows them."""
    stage = stage_summary(snapshot, stage_id)
    return {} if isinstance(stage, str) else dict(stage.get("details", {}))


def _stages_of(part: ShownPart) -> tuple[bytes, ...]:
    return part.author, part.header.model, part.header.filter, part.header.clustering


def _count[KeyT](parts: Sequence[ShownPart], key: Callable[[ShownPart], KeyT]) -> Counter[KeyT]:
    counts = Counter[KeyT]()
    for part in parts:
        counts[key(part)] += part.header.record_count
    return counts


def _stages(snapshot: ChainSnapshot, counts: Counter[bytes]) -> list[tuple[JsonObject | str, int]]:
    """Return the stages with their counts: first the absent one, and then those with a warning."""
    stages = [(stage_summary(snapshot, stage), images) for stage, images in counts.items()]
    return sorted(stages, key=lambda pair: _rank(pair[0]))


def _rank(stage: JsonObject | str) -> int:
    if isinstance(stage, str):
        return 0
    return 1 if stage.get("warning") else 2


def _review_lines(snapshot: ChainSnapshot, parts: Sequence[ShownPart]) -> list[str]:
    """Describe the reviews of a batch's photographs, followed by the totals of stages that have recorded only those."""
    reviews, unrecorded = Counter[DeclaredReview | None](), set[bytes]()
    for part in (part for part in parts if part.reviews):
        is_hidden = snapshot.text.hides(part.header.model)
        reviews.update({None: part.header.record_count} if is_hidden else part.reviews)
        if None in part.reviews and not is_hidden:
            unrecorded.add(part.header.model)
    if not reviews:
        return []
    sizes, is_whole = _count(parts, lambda part: part.header.model), len(parts) == parts[0].header.part_count
    lines = [describe_reviews(reviews, is_one_image=sizes.total() == 1)]
    for model in sorted(unrecorded):
        record = ReviewRecord(_details(snapshot, model).items())
        if (totals := record.describe_totals(sizes[model] if is_whole else None)) is not None:
            lines.append(f"totals of the whole batch: {totals}")
    return lines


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
