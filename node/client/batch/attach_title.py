"""Adds the title that the user gives with `--title` to a batch's provenance. `media.dataset.title` reads it back."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import TYPE_CHECKING

from facechain.consensus.enums_and_permissions import StageType
from facechain.consensus.payloads import MAX_STAGE_DETAILS
from facechain.media.dataset.title import TITLE_DETAIL, TITLE_STAGE_NAME, checked_title
from facechain.node.client.base.errors import UsageError

from .batch_rejection import BatchRejected
from .provenance_stages import STAGES_MAX, StageDraft

if TYPE_CHECKING:
    from .batch_reader import BatchFolder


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
    if own is not None:
        details = dict(own.details) | dict(added)
        stages[own.label] = replace(own, details=tuple(sorted(details.items())))
        if len(details) <= MAX_STAGE_DETAILS and len(stages) <= STAGES_MAX:
            return replace(folder, stages=tuple(stages.values()), clustering=own.label)
    raise BatchRejected(
        f"the stages of {folder.path} cannot take {'a title' if option == '--title' else option}",
        advice=f"leave out {option}",
    )


def _empty_stage(folder: BatchFolder) -> StageDraft:
    """Return a stage for a batch without clusters. The manifest's hash keeps other batches from sharing it."""
    label = TITLE_DETAIL
    while any(stage.label == label for stage in folder.stages):
        label = f"batch-{label}"
    return StageDraft(
        label=label,
        stage_type=StageType.CLUSTERING,
        artifact=folder.manifest_hash,
        inputs=(),
        name=TITLE_STAGE_NAME,
        details=(),
    )
