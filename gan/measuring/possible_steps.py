"""Works out which of the steps after training a data set has enough faces for, so that no advised command fails."""

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final, Self

import numpy as np
from numpy.typing import NDArray

from facechain.gan.base.errors import CheckpointError
from facechain.gan.measuring.metrics.evaluate import LEAST_IMAGES
from facechain.gan.measuring.portraits.labels import read_labels
from facechain.gan.measuring.privacy.attack_metrics import MIN_PEOPLE
from facechain.gan.producing.filtering.release_filter import (
    DEFAULT_FALSE_MATCH_RATE,
    MAX_FALSE_MATCH_RATE,
)
from facechain.gan.real_faces.datasets import FaceSet, people_of, split_by_identity
from facechain.gan.real_faces.identities import PeopleRule

EVALUATED_MAX: Final = 5_000


@dataclass(frozen=True, slots=True, kw_only=True)
class PossibleSteps:
    """What a run's data set allows."""

    evaluated_count: int | None
    """The number of generated faces that the training faces can match in an evaluation. None if there are too few."""
    has_privacy_report: bool
    report_options: tuple[str, ...] = ()
    """The options with which a privacy report can also calibrate a release filter."""

    @classmethod
    def of(cls, faces: FaceSet, *, people: PeopleRule, holdout_share: float, run: Path | None = None) -> Self:
        """Judge the data set `faces` of a run with these settings. `run` is its folder, if it has one."""
        sides = split_by_identity(faces.named_by(people), holdout_share=holdout_share)
        attacked = [people_of(side)[_is_chosen(side, run)] for side in sides]
        has_evaluation = min(map(len, sides)) >= LEAST_IMAGES
        return cls(
            evaluated_count=min(EVALUATED_MAX, len(sides[0])) if has_evaluation else None,
            has_privacy_report=min(len(set(side.tolist())) for side in attacked) >= MIN_PEOPLE,
            report_options=_report_options(len(sides[0]) * len(sides[1])),
        )


def _is_chosen(faces: FaceSet, run: Path | None) -> NDArray[np.bool_]:
    """Return which of `faces` a privacy report uses: all, or the suitable photographs that a portrait run chose."""
    with suppress(CheckpointError, OSError):
        if run is not None and (labels := read_labels(run)) is not None:
            return np.isin(faces.names, labels.names)
    return np.ones(len(faces), np.bool_)


def estimated_steps(dataset: Mapping[str, Any]) -> PossibleSteps:
    """Estimate what a run allows from its `dataset.json`, where the faces are not at hand. Without one, all is allowed."""
    if "heldout_images" not in dataset:
        return PossibleSteps(evaluated_count=EVALUATED_MAX, has_privacy_report=True)
    training, images = dataset["training_images"], dataset["images"]
    fewer, people = min(training, dataset["heldout_images"]), dataset.get("identities") or images
    return PossibleSteps(
        evaluated_count=min(EVALUATED_MAX, training) if fewer >= LEAST_IMAGES else None,
        has_privacy_report=fewer * people >= MIN_PEOPLE * images,
        report_options=_report_options(training * dataset["heldout_images"]),
    )


def _report_options(pairs: int) -> tuple[str, ...]:
    """Raise the false-match rate if only that makes this many pairs of faces enough."""
    is_needed = pairs * DEFAULT_FALSE_MATCH_RATE < 1 <= pairs * MAX_FALSE_MATCH_RATE
    return ("--false-match-rate", f"{MAX_FALSE_MATCH_RATE:g}") if is_needed else ()
