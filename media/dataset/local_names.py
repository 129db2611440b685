"""Finds the names in a model's records that were taken from a local path, so that none reaches the chain unnoticed.

Two kinds of record have such a name. A generator's file without records is named after that file. And a training
record names its data after the folder or archive, unless it says that the name is neutral or was chosen.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from enum import StrEnum
from typing import Final

from facechain.consensus.audit.model_terms import BUILT_IN_NAMES
from facechain.consensus.base.steps import Command, Step
from facechain.consensus.enums_and_permissions import StageType
from facechain.media.marks.generator_model import AnyStage

NAME_KIND: Final = "name_kind"
"""The key under which a run stores the `NameKind` of its data's name."""
NEUTRAL_NAME: Final = "unnamed data set"
FILE_FORMAT: Final = "format"
"""The key of a detail that only the records which are built from a generator's file have."""
_OF_A_RUN: Final = frozenset({"heldout_share", "resizer"})
"""Details by which the record that `facechain train` wrote about its data differs from a handwritten one."""


class NameKind(StrEnum):
    """How a training run's data got its name."""

    NEUTRAL = "neutral"
    CHOSEN = "chosen"


@dataclass(frozen=True, slots=True, kw_only=True)
class LocalName:
    """A name from a local path, with the stage that has it."""

    stage_type: StageType
    name: str
    artifact: bytes

    def warning(self, renaming: str | None = None) -> str:
        """Say that the name becomes public, and how to replace it. `renaming` says how to rename this run's data."""
        if self.stage_type is StageType.TRAINING:
            what, source = "model", "the generator's file"
            advice: str = "make the batch with `facechain produce --model NAME`"
        else:
            what, source = "training data", "a local folder or archive"
            command = Command("facechain train --resume --out RUN --data FACES --data-name NAME")
            advice = Step(renaming or Step("run ", command), ", and make the batch again")
        return (
            f'the name "{self.name}" of the {what} will be permanently public once the batch is registered, even if '
            f"the batch is private. It comes from {source}. To replace it, {advice}"
        )


def local_names(stages: Sequence[AnyStage], *, is_model_chosen: bool) -> list[LocalName]:
    """Return the names in `stages` that come from a local path.

    `is_model_chosen` says that the user has named the model, which its record does not show.
    """
    if any(stage.artifact.hex() in BUILT_IN_NAMES for stage in stages):
        return []
    return [
        LocalName(stage_type=stage.stage_type, name=stage.name, artifact=stage.artifact)
        for stage in stages
        if _is_named_after_data(stage) or (_is_named_after_file(stage) and not is_model_chosen)
    ]


def _is_named_after_data(stage: AnyStage) -> bool:
    if stage.stage_type is not StageType.DATASET or stage.name == NEUTRAL_NAME:
        return False
    details = dict(stage.details)
    return details.keys() >= _OF_A_RUN and NAME_KIND not in details


def _is_named_after_file(stage: AnyStage) -> bool:
    return stage.stage_type is StageType.TRAINING and FILE_FORMAT in dict(stage.details)
