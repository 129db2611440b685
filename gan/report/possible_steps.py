"""Works out which of the steps after training a data set has enough faces for, so that no advised command fails."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final, Self

import numpy as np
from numpy.typing import NDArray

from facechain.gan.data.datasets import FaceSet, people_of, split_by_identity
from facechain.gan.data.identities import PeopleRule
from facechain.gan.errors import CheckpointError, FilterError
from facechain.gan.filtering.build_release_filter import CALIBRATION_SHARE, calibration_split
from facechain.gan.filtering.release_filter import (
    DEFAULT_FALSE_MATCH_RATE,
    MAX_FALSE_MATCH_RATE,
    MIN_IDENTITIES,
    check_calibration_faces,
)
from facechain.gan.metrics.evaluate import LEAST_IMAGES
from facechain.gan.portrait_training.labels import read_labels
from facechain.gan.privacy.attack_metrics import MIN_PEOPLE

EVALUATED_MAX: Final = 5_000
RATES: Final = (DEFAULT_FALSE_MATCH_RATE, MAX_FALSE_MATCH_RATE)
LARGER_SHARES: Final = (0.25, 0.5)
"""The shares of the people on which a small data set may still calibrate a release filter."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PossibleSteps:
    """What a run's data set allows."""

    evaluated_count: int | None
    """The number of generated faces that the training faces can match in an evaluation. None if there are too few."""
    has_privacy_report: bool
    filter_options: tuple[str, ...] | None
    """The options with which `produce --reference` accepts the data set, or None if there are none."""

    @classmethod
    def of(cls, faces: FaceSet, *, people: PeopleRule, holdout_share: float, run: Path | None = None) -> Self:
        """Judge the data set `faces` of a run with these settings. `run` is its folder, if it has one."""
        sides = split_by_identity(faces.named_by(people), holdout_share=holdout_share)
        attacked = [people_of(side)[_is_chosen(side, run)] for side in sides]
        has_evaluation = min(map(len, sides)) >= LEAST_IMAGES
        return cls(
            evaluated_count=min(EVALUATED_MAX, len(sides[0])) if has_evaluation else None,
            has_privacy_report=min(len(set(side.tolist())) for side in attacked) >= MIN_PEOPLE,
            filter_options=_filter_options(faces, people, holdout_share),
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
        return PossibleSteps(evaluated_count=EVALUATED_MAX, has_privacy_report=True, filter_options=())
    training, images = dataset["training_images"], dataset["images"]
    fewer, people = min(training, dataset["heldout_images"]), dataset.get("identities") or images
    return PossibleSteps(
        evaluated_count=min(EVALUATED_MAX, training) if fewer >= LEAST_IMAGES else None,
        has_privacy_report=fewer * people >= MIN_PEOPLE * images,
        filter_options=_estimated_filter_options(dataset, people),
    )


def _estimated_filter_options(dataset: Mapping[str, Any], people: int) -> tuple[str, ...] | None:
    share = dataset["heldout_share"] or CALIBRATION_SHARE
    held_out = dataset["heldout_images"] if dataset["heldout_share"] else dataset["images"] * share
    if min(held_out, people * share) < MIN_IDENTITIES:
        return None
    pairs = held_out * (dataset["images"] - held_out)
    return next((_changed_options(share, rate) for rate in RATES if pairs * rate >= 1), None)


def _changed_options(share: float, rate: float) -> tuple[str, ...]:
    return (
        *(() if share == CALIBRATION_SHARE else ("--holdout-share", f"{share:g}")),
        *(() if rate == DEFAULT_FALSE_MATCH_RATE else ("--false-match-rate", f"{rate:g}")),
    )


def _filter_options(faces: FaceSet, people: PeopleRule, holdout_share: float) -> tuple[str, ...] | None:
    """Find the smallest change to the filter's defaults that works. A higher false-match rate rejects more faces."""
    for share in dict.fromkeys((CALIBRATION_SHARE, holdout_share or CALIBRATION_SHARE, *LARGER_SHARES)):
        sides = calibration_split(faces, holdout_share=share, people=people)
        for rate in RATES:
            with suppress(FilterError):
                check_calibration_faces(*sides, rate)
                return _changed_options(share, rate)
    return None
