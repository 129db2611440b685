"""Adds to a batch's provenance what the author states with `--title`, `--model` and `--terms`.

The title goes into the clustering stage, from which `media.dataset.title` reads it back. The terms go into the stage
of the model. A model is rejected if the images' C2PA manifests name a different one.
"""

from collections.abc import Mapping
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from facechain.client.base.errors import UsageError
from facechain.consensus.audit.model_terms import (
    CELEBA_TERMS,
    DECLARED_ORIGIN,
    FROM_PORTRAITS_TERMS,
    TERMS,
    added_terms,
    authors_terms,
    joined_terms,
)
from facechain.consensus.base.steps import Command, Step, StepKind
from facechain.consensus.enums_and_permissions import StageType
from facechain.consensus.payloads import MAX_STAGE_DETAILS, MAX_VALUE_BYTES
from facechain.media.dataset.cards.v2 import PORTRAITS_TERMS
from facechain.media.dataset.stage_records import StageRecord
from facechain.media.dataset.title import TITLE_DETAIL, TITLE_STAGE_NAME, checked_title, title_in

from .batch_rejection import BatchRejected
from .provenance_stages import MODEL_LABEL, STAGES_MAX, mark_terms, model_stage

if TYPE_CHECKING:
    from facechain.media.marks.generator_model import Model

    from .batch_reader import BatchFolder

_RESTRICTIONS: Final = (CELEBA_TERMS, FROM_PORTRAITS_TERMS)
"""The built-in terms that grant no permission."""
_BUILT_IN_TERMS: Final = (*_RESTRICTIONS, PORTRAITS_TERMS)


def with_title(folder: BatchFolder, title: str | None) -> BatchFolder:
    """Return the batch with this title in place of the folder's own. With None, return it unchanged.

    Raises:
        UsageError: the title is empty, too long or has control characters.
        BatchRejected: the batch's clustering stage is already on the chain, or its stages have no room.
    """
    if title is None:
        return folder
    try:
        detail = {TITLE_DETAIL: checked_title(title)}
    except ValueError as error:
        raise UsageError(str(error)) from error
    return with_details(folder, detail, option="--title")


def with_details(folder: BatchFolder, added: Mapping[str, str], *, option: str) -> BatchFolder:
    """Return the batch with details added to its clustering stage, which no other batch shares.

    `option` is the command-line option that an error message names.
    """
    stages = {stage.label: stage for stage in folder.stages}
    own = _empty_stage(folder) if folder.clustering is None else stages.get(folder.clustering)
    if own is not None and len(details := dict(own.details) | dict(added)) <= MAX_STAGE_DETAILS:
        stages[own.label] = replace(own, details=tuple(sorted(details.items())))
        if len(stages) <= STAGES_MAX:
            return replace(folder, stages=tuple(stages.values()), clustering=own.label)
    raise BatchRejected(
        f"cannot add {'a title' if option == '--title' else option} to the stages of {folder.path}",
        advice=f"leave out {option}",
    )


def _empty_stage(folder: BatchFolder) -> StageRecord:
    """Return a stage for a batch without clusters. The manifest's hash keeps other batches from sharing it."""
    label = TITLE_DETAIL
    while any(stage.label == label for stage in folder.stages):
        label = f"batch-{label}"
    return StageRecord(
        label=label,
        stage_type=StageType.CLUSTERING,
        artifact=folder.manifest_hash,
        inputs=(),
        name=TITLE_STAGE_NAME,
        details=(),
    )


def with_model(folder: BatchFolder, model: Model | None) -> BatchFolder:
    """Return the batch with an added provenance record, which says that `model` generated the images.

    If `model` lacks a version or a weights hash, the missing value is taken from the images' C2PA manifests.
    If `model` is None, the batch is returned unchanged.

    Raises:
        BatchRejected: the manifests name another model, or the batch has provenance records of its own.
    """
    if model is None:
        return folder
    marked = folder.marked_model
    if marked is not None:
        model = _completed(model, marked)
        if model != _completed(marked, model):
            raise BatchRejected(
                f"the manifests in {folder.path} specify a different model, version or weights ({marked.label})",
                advice="leave out --model, or mark the images again",
            )
    elif folder.stages:
        raise BatchRejected(
            f"{folder.path} has its own stage records",
            advice="specify the model in those records and leave out --model",
        )
    return replace(folder, stages=(model_stage(model),), model=MODEL_LABEL)


def _completed(model: Model, other: Model) -> Model:
    return replace(model, version=model.version or other.version, weights=model.weights or other.weights)


def has_fixed_terms(folder: BatchFolder) -> bool:
    """Return whether the batch is from `facechain produce`, so that no terms can be added to it."""
    return any(stage.stage_type is StageType.CLUSTERING for stage in folder.stages)


def with_terms(folder: BatchFolder, terms: str | None) -> BatchFolder:
    """Return the batch with `terms` appended to its model's terms of use, or unchanged if `terms` is None.

    Raises:
        UsageError: the terms are empty, too long or not one line.
        BatchRejected: the batch is from `facechain produce`, which has also written its terms into its card.
    """
    if terms is None:
        return folder
    if has_fixed_terms(folder):
        raise BatchRejected(
            f"{folder.path} is a produced batch, whose terms are fixed",
            advice=Step("pass --terms to ", Command("facechain produce"), kind=StepKind.REPEATS),
        )
    return _with_terms(folder, terms)


def with_inherited(
    folder: BatchFolder, *, title: str | None, terms: str | None, stated: str | None
) -> BatchFolder:
    """Return the batch with the title and the terms of its earlier version, unless its own records state others.

    The terms that are `stated` now, even empty ones, replace those that the author stated before. The earlier
    generator's terms stay with bare images, whereas a batch with a generator of its own has that one's.
    The images of `produce --images` may be the earlier generator's, so they keep its restrictions unless they have terms.
    """
    details = {stage.label: stage.details for stage in folder.stages}
    own = dict(details.get(folder.model or "", ())).get(TERMS)
    if (
        own
        or has_fixed_terms(folder)
        or any(item.stage_type is StageType.GENERATION for item in folder.stages)
    ):
        folder = with_terms(folder, stated or None)
        is_unknown = not own and any(DECLARED_ORIGIN in stage.details for stage in folder.stages)
        kept = next(filter((terms or "").startswith, _RESTRICTIONS), None) if is_unknown else None
        inherited = _stated_by_author(terms) if stated is None and not _stated_by_author(own) else None
        terms = joined_terms(kept, inherited)
    elif stated is not None:
        terms = joined_terms(next(filter((terms or "").startswith, _BUILT_IN_TERMS), None), stated.strip())
    if terms is not None and folder.model in {None, *details}:  # a model that is on the chain cannot get any
        folder = _with_terms(folder, terms)
    has_title = title_in(details.get(folder.clustering or "", ())) is not None
    return folder if has_title else with_title(folder, title)


def _stated_by_author(terms: str | None) -> str | None:
    return added_terms(terms) if terms and terms.startswith(PORTRAITS_TERMS) else authors_terms(terms)


def _with_terms(folder: BatchFolder, terms: str) -> BatchFolder:
    stages, model = folder.stages, folder.model
    for label in dict.fromkeys((folder.model, *(label for _, label in folder.models))):
        own = next((dict(stage.details).get(TERMS) for stage in stages if stage.label == label), None)
        text = joined_terms(own, terms.strip()) or ""
        if not (terms.strip() and terms.isprintable() and len(text.encode()) <= MAX_VALUE_BYTES):
            raise UsageError(
                f"the terms must be a single line of text, at most {MAX_VALUE_BYTES} bytes long",
                advice="state them with --terms, and leave room for those of the generator",
            )
        stages, marked = mark_terms(stages, label, text)
        model = model or marked
    return replace(folder, stages=stages, model=model)
