"""Finds the names in a model's records that were taken from a local path, so that neutral ones can replace them.

Two kinds of record have such a name. A stored record of a generator's file may be named after that file. And a
training record names its data after the folder or archive, unless it says that the name is neutral or was chosen.
"""

from collections.abc import Sequence
from enum import StrEnum
from typing import Final

from facechain.consensus.audit.model_terms import BUILT_IN_NAMES
from facechain.consensus.enums_and_permissions import StageType
from facechain.media.files.generator_verdict import FILE_FORMAT
from facechain.media.marks.generator_model import AnyStage

NAME_KIND: Final = "name_kind"
"""The key under which a run stores the `NameKind` of its data's name."""
NEUTRAL_NAME: Final = "unnamed data set"
NEUTRAL_MODEL_NAME: Final = "unnamed model"
_OF_A_RUN: Final = frozenset({"heldout_share", "resizer"})
"""Details by which the record that `facechain train` wrote about its data differs from a handwritten one."""


class NameKind(StrEnum):
    """How a training run's data got its name."""

    NEUTRAL = "neutral"
    CHOSEN = "chosen"


def neutral_names(stages: Sequence[AnyStage], *, is_model_chosen: bool) -> list[str | None]:
    """Return for each stage the neutral name that it is to have, or None if its name is not from a local path.

    `is_model_chosen` says that the user may have named the model, which its record does not show.
    """
    is_built_in = any(stage.artifact.hex() in BUILT_IN_NAMES for stage in stages)

    def name_for(stage: AnyStage) -> str | None:
        if _is_named_after_data(stage):
            return NEUTRAL_NAME
        if _is_named_after_file(stage) and (stage.name == NEUTRAL_MODEL_NAME or not is_model_chosen):
            return NEUTRAL_MODEL_NAME
        return None

    return [None if is_built_in else name_for(stage) for stage in stages]


def _is_named_after_data(stage: AnyStage) -> bool:
    if stage.stage_type is not StageType.DATASET or stage.name == NEUTRAL_NAME:
        return False
    details = dict(stage.details)
    return details.keys() >= _OF_A_RUN and NAME_KIND not in details


def _is_named_after_file(stage: AnyStage) -> bool:
    return stage.stage_type is StageType.TRAINING and FILE_FORMAT in dict(stage.details)
