"""Works out which of the steps after training a data set has enough faces for, so that no advised command fails."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, Final, Self

from facechain.gan.data.datasets import FaceSet, people_of, split_by_identity
from facechain.gan.data.identities import PeopleRule
from facechain.gan.errors import FilterError
from facechain.gan.filtering.build_release_filter import CALIBRATION_SHARE, calibration_split
from facechain.gan.filtering.release_filter import (
    DEFAULT_FALSE_MATCH_RATE,
    MAX_FALSE_MATCH_RATE,
    MIN_IDENTITIES,
    check_calibration_faces,
)
from facechain.gan.metrics.evaluate import LEAST_IMAGES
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
    def of(cls, faces: FaceSet, *, people: PeopleRule, holdout_share: float) -> Self:
        """Judge the data set `faces` of a run with these settings."""
        sides = split_by_identity(faces.named_by(people), holdout_share=holdout_share)
        has_evaluation = min(map(len, sides)) >= LEAST_IMAGES
        return cls(
            evaluated_count=min(EVALUATED_MAX, len(sides[0])) if has_evaluation else None,
            has_privacy_report=min(len(set(people_of(side).tolist())) for side in sides) >= MIN_PEOPLE,
            filter_options=_filter_options(faces, people, holdout_share),
        )


def estimated_filter_options(dataset: Mapping[str, Any]) -> tuple[str, ...] | None:
    """Estimate `PossibleSteps.filter_options` from a run's `dataset.json`, where the faces are not at hand."""
    if not (held_out := dataset.get("heldout_images")):
        return ()
    share, pairs = dataset["heldout_share"], held_out * dataset["training_images"]
    if min(held_out, (dataset.get("identities") or dataset["images"]) * share) < MIN_IDENTITIES:
        return None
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
