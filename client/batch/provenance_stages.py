"""Reads a batch's provenance stages, and adds the author's choices to the one that describes the model."""

from dataclasses import replace
from typing import TYPE_CHECKING, Final

from facechain.consensus.audit.declared_image_kind import COMPOSITE_DETAIL
from facechain.consensus.audit.model_terms import TERMS
from facechain.consensus.base.errors import DecodeError
from facechain.consensus.enums_and_permissions import StageType
from facechain.consensus.payloads import MAX_STAGE_DETAILS, Stage
from facechain.consensus.withhold_or_erase_requests import UNPUBLISHED_DETAIL
from facechain.media.dataset.stage_records import StageError, StageRecord, extend

from .batch_rejection import BatchRejected

if TYPE_CHECKING:
    from facechain.media.marks.generator_model import Model

MODEL_LABEL: Final = "model"
"""The temporary label of the statement that describes a batch's generator model, used until it is signed."""
STAGES_MAX: Final = 64
"""Maximum number of provenance stages (such as training or filtering) in one batch."""

UNNAMED_MODEL: Final = "unnamed"


def model_stage(model: Model) -> StageRecord:
    """Return an unsigned provenance statement saying that `model` generated a batch's images."""
    stage = model.stage()
    return StageRecord(
        label=MODEL_LABEL,
        stage_type=stage.stage_type,
        artifact=stage.artifact,
        inputs=(),
        name=stage.name,
        details=stage.details,
    )


def mark_unpublished(
    stages: tuple[StageRecord, ...], model: str | None
) -> tuple[tuple[StageRecord, ...], str]:
    """Record in a batch's provenance that nodes must not store or serve its image files.

    The flag is added to the stage (provenance statement) that describes the generator model. `model` is that
    stage's label; if it is None, a stage for an unnamed model is created. Return all stages and the label.

    Raises:
        BatchRejected: the model's stage is already on the chain, or has no room for the flag.
    """
    label = model or "unpublished-files"
    flagged = _with_detail(stages, model, UNPUBLISHED_DETAIL, label)
    if flagged is None:
        raise BatchRejected(
            f"The stage of model {model} cannot be extended to say that the files are unpublished",
            advice="submit the batch with --private",
        )
    return _put(stages, flagged), label


def mark_composite(
    stages: tuple[StageRecord, ...], model: str | None, *, keep_original: bool = False
) -> tuple[tuple[StageRecord, ...], str]:
    """Record in a batch's provenance that its images are only partly AI-generated.

    The flag is added to the stage (provenance statement) with the label `model`, or to a new stage for an
    unnamed model if that is None. With `keep_original` it is added to a copy of that stage, for a batch that
    also has wholly generated images. Return all stages and the label of the flagged one.

    Raises:
        BatchRejected: the model's stage is already on the chain, or has no room for the flag.
    """
    label = f"{model or MODEL_LABEL}-composite" if keep_original or model is None else model
    flagged = _with_detail(stages, model, COMPOSITE_DETAIL, label)
    if flagged is None:
        raise BatchRejected(
            f"The stage of model {model} cannot be extended to say that images are only partly AI-generated",
            advice=f"describe the model in stage.json with fewer than {MAX_STAGE_DETAILS} details",
        )
    return _put(stages, flagged), label


def mark_terms(
    stages: tuple[StageRecord, ...], model: str | None, terms: str
) -> tuple[tuple[StageRecord, ...], str]:
    """Add terms of use to the stage (provenance statement) that describes the generator model.

    `model` is that stage's label. If it is None, a stage for an unnamed model is created. Return all stages
    and the label.
    """
    label = model or MODEL_LABEL
    if (stated := _with_detail(stages, model, (TERMS, terms), label)) is None:
        raise BatchRejected(f"Cannot add terms to the stage of model {model}", advice="leave out --terms")
    return _put(stages, stated), label


def _with_detail(
    stages: tuple[StageRecord, ...], model: str | None, detail: tuple[str, str], label: str
) -> StageRecord | None:
    """Return a copy, called `label`, of the provenance stage labelled `model`, with one more (key, value) pair.

    If `model` is None, a new stage for an unnamed model is made. Return None if `stages` has no stage with
    that label, or if the stage already has the most details allowed.
    """
    unnamed = StageRecord(
        label=label,
        stage_type=StageType.TRAINING,
        artifact=bytes(32),
        inputs=(),
        name=UNNAMED_MODEL,
        details=(),
    )
    own = unnamed if model is None else next((stage for stage in stages if stage.label == model), None)
    if own is None or len(details := dict((*own.details, detail))) > MAX_STAGE_DETAILS:
        return None
    return replace(own, label=label, details=tuple(sorted(details.items())))


def _put(stages: tuple[StageRecord, ...], stage: StageRecord) -> tuple[StageRecord, ...]:
    """Replace the provenance stage that has the same label as `stage`, or append `stage` if there is none."""
    return tuple(({item.label: item for item in stages} | {stage.label: stage}).values())


def read_stage_list(value: object, what: str) -> tuple[StageRecord, ...]:
    """Parse a JSON list of the steps (stages) that made a batch's images, such as training the model.

    Raises BatchRejected if the list is invalid. `what` names the file in that error.
    """
    if not isinstance(value, list) or len(value) > STAGES_MAX:
        raise BatchRejected(f"{what}: stages must be a list of at most {STAGES_MAX}, not {repr(value)[:80]}")
    found = []
    try:
        for item in value:
            stage = StageRecord.from_json(item)
            # Nodes also refuse texts with control characters.
            Stage.decode(stage.payload(dict.fromkeys(stage.inputs, bytes(32))).encode())
            found.append(stage)
        return extend(found)
    except DecodeError as error:
        raise BatchRejected(
            f"{what}: stage {len(found)}: {error.what}", expected=str(error.expected), got=str(error.got)
        ) from error
    except StageError as error:
        where = what if len(found) == len(value) else f"{what}: stage {len(found)}"
        raise BatchRejected(f"{where}: {error.message}", advice=error.advice) from error
