"""Reads a batch's provenance from its folder (docs/formats.md), and turns it into statement payloads.

Provenance consists of stages: steps in making the images, such as training the model. On disk, stages refer
to each other by short labels. The labels are replaced by statement ids as the stages are signed.
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any, Final

from facechain.consensus.audit.declared_image_kind import COMPOSITE_DETAIL
from facechain.consensus.audit.model_terms import TERMS
from facechain.consensus.base.errors import DecodeError
from facechain.consensus.enums_and_permissions import StageType
from facechain.consensus.payloads import MAX_STAGE_DETAILS, Stage
from facechain.consensus.withhold_or_erase_requests import UNPUBLISHED_DETAIL

from .batch_rejection import BatchRejected

if TYPE_CHECKING:
    from facechain.media.marks.generator_model import Model

MODEL_LABEL: Final = "model"
"""The temporary label of the statement that describes a batch's generator model, used until it is signed."""
STAGES_MAX: Final = 64
"""Maximum number of provenance stages (such as training or filtering) in one batch."""

UNNAMED_MODEL: Final = "unnamed"

_ID: Final = re.compile(r"[0-9a-f]{64}")


@dataclass(frozen=True, slots=True, kw_only=True)
class StageDraft:
    """A provenance stage (such as training) that is not yet signed.

    `inputs` names the stages that it builds on, by their labels or by their statement ids in hex.
    """

    label: str
    stage_type: StageType
    artifact: bytes
    inputs: tuple[str, ...]
    name: str
    details: tuple[tuple[str, str], ...]

    def payload(self, ids: Mapping[str, bytes]) -> Stage:
        """Return this provenance stage as a statement payload.

        `ids` maps the labels of its input stages to their statement ids. A missing label raises KeyError.
        """
        return Stage(
            stage_type=self.stage_type,
            artifact=self.artifact,
            inputs=tuple(resolve(reference, ids) for reference in self.inputs),
            name=self.name,
            details=self.details,
        )


def model_stage(model: Model) -> StageDraft:
    """Return an unsigned provenance statement saying that `model` generated a batch's images."""
    stage = model.stage()
    return StageDraft(
        label=MODEL_LABEL,
        stage_type=stage.stage_type,
        artifact=stage.artifact,
        inputs=(),
        name=stage.name,
        details=stage.details,
    )


def is_statement_id(reference: str) -> bool:
    """Return whether a text is the id of a statement on the chain (64 hex digits), rather than a local label."""
    return _ID.fullmatch(reference) is not None


def resolve(reference: str, ids: Mapping[str, bytes]) -> bytes:
    """Return the id of the statement that registers a provenance stage, such as a model's training.

    `reference` is either that id in hex, or the stage's label in the batch folder. A label is looked up in
    `ids`, and raises KeyError if it is missing.
    """
    return bytes.fromhex(reference) if is_statement_id(reference) else ids[reference]


def mark_unpublished(stages: tuple[StageDraft, ...], model: str | None) -> tuple[tuple[StageDraft, ...], str]:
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
    stages: tuple[StageDraft, ...], model: str | None, *, keep_original: bool = False
) -> tuple[tuple[StageDraft, ...], str]:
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
    stages: tuple[StageDraft, ...], model: str | None, terms: str
) -> tuple[tuple[StageDraft, ...], str]:
    """Add terms of use to the stage (provenance statement) that describes the generator model.

    `model` is that stage's label. If it is None, a stage for an unnamed model is created. Return all stages
    and the label.
    """
    label = model or MODEL_LABEL
    if (stated := _with_detail(stages, model, (TERMS, terms), label)) is None:
        raise BatchRejected(f"Cannot add terms to the stage of model {model}", advice="leave out --terms")
    return _put(stages, stated), label


def _with_detail(
    stages: tuple[StageDraft, ...], model: str | None, detail: tuple[str, str], label: str
) -> StageDraft | None:
    """Return a copy, called `label`, of the provenance stage labelled `model`, with one more (key, value) pair.

    If `model` is None, a new stage for an unnamed model is made. Return None if `stages` has no stage with
    that label, or if the stage already has the most details allowed.
    """
    unnamed = StageDraft(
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


def _put(stages: tuple[StageDraft, ...], stage: StageDraft) -> tuple[StageDraft, ...]:
    """Replace the provenance stage that has the same label as `stage`, or append `stage` if there is none."""
    return tuple(({item.label: item for item in stages} | {stage.label: stage}).values())


def read_stage_list(value: object, what: str) -> tuple[StageDraft, ...]:
    """Parse a JSON list of the steps (stages) that made a batch's images, such as training the model.

    Raises BatchRejected if the list is invalid. `what` names the file in that error.
    """
    if not isinstance(value, list) or len(value) > STAGES_MAX:
        raise BatchRejected(f"{what}: stages must be a list of at most {STAGES_MAX}, not {repr(value)[:80]}")
    found: dict[str, StageDraft] = {}
    for number, item in enumerate(value):
        where = f"{what}: stage {number}"
        draft = _read(item, where)
        if not draft.label or draft.label in found or is_statement_id(draft.label):
            raise BatchRejected(
                f"{where} needs a unique label that is not 64 hex digits, not {draft.label[:80]!r}"
            )
        unknown = [name for name in draft.inputs if name not in found and not is_statement_id(name)]
        if unknown:
            raise BatchRejected(f"{where} has the input {unknown[0][:80]!r}, which is not an earlier stage")
        found[draft.label] = draft
    return tuple(found.values())


def _read(item: Any, where: str) -> StageDraft:
    """Parse the JSON of one provenance stage, such as a model's training. Raise BatchRejected if it is invalid.

    The stage is encoded and decoded once, to check that it is within the limits that nodes enforce.
    """
    try:
        draft = StageDraft(
            label=_text(item["label"]),
            stage_type=StageType[_text(item["stage_type"]).upper()],
            artifact=bytes.fromhex(_text(item["artifact"])),
            inputs=tuple(_text(name) for name in item["inputs"]),
            name=_text(item["name"]),
            details=tuple((_text(key), _text(text)) for key, text in item["details"]),
        )
        Stage.decode(draft.payload(dict.fromkeys(draft.inputs, bytes(32))).encode())
    except DecodeError as error:
        raise BatchRejected(
            f"{where}: {error.what}", expected=str(error.expected), got=str(error.got)
        ) from error
    except (KeyError, TypeError, ValueError) as error:
        raise BatchRejected(
            f"{where} is not a valid stage record: {repr(error)[:120]}",
            advice="a stage needs label, stage_type, artifact (a hash in hex), inputs, name and details (pairs "
            "of strings)",
        ) from error
    return draft


def _text(value: object) -> str:
    if not isinstance(value, str):
        raise TypeError(f"expected text, got {type(value).__name__}")
    return value
