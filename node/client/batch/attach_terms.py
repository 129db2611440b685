"""Records the terms of use that the user gives with `--terms`, in the stage of the batch's model."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from facechain.consensus.audit.model_terms import TERMS, joined_terms
from facechain.consensus.base.steps import Command, Step, StepKind
from facechain.consensus.enums_and_permissions import StageType
from facechain.consensus.payloads import MAX_VALUE_BYTES
from facechain.node.client.base.errors import UsageError

from .batch_rejection import BatchRejected
from .provenance_stages import mark_terms

if TYPE_CHECKING:
    from .batch_reader import BatchFolder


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
            advice=Step("give --terms to ", Command("facechain produce"), kind=StepKind.REPEATS),
        )
    stages, model = folder.stages, folder.model
    for label in dict.fromkeys((folder.model, *(label for _, label in folder.models))):
        own = next((dict(stage.details).get(TERMS) for stage in stages if stage.label == label), None)
        text = joined_terms(own, terms.strip()) or ""
        if not (terms.strip() and terms.isprintable() and len(text.encode()) <= MAX_VALUE_BYTES):
            raise UsageError(f"the terms must be one line of text with at most {MAX_VALUE_BYTES} bytes")
        stages, marked = mark_terms(stages, label, text)
        model = model or marked
    return replace(folder, stages=stages, model=model)
