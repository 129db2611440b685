"""Build the release filter, which rejects generated images that resemble a training face.

The same data set always gives the same filter, so that all worker processes make the same decisions.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any, Self

import numpy as np
from threadpoolctl import threadpool_limits

from ..data.datasets import FaceSet, open_dataset, split_by_identity
from ..data.face_framing import SquareCrop
from ..data.identities import PeopleRule, PeopleSource
from ..faces.training_framing import portrait_views
from .release_filter import ReferenceFilter, compared_side

FACE_SIDE_MAX = 256
"""The largest size at which real faces are kept for the face recogniser, which sees 150 pixels of each."""
CALIBRATION_SHARE = 0.125
"""The share of the people on whom the threshold is measured, if the model held none out."""
UNKNOWN_FRAMING = (
    "the framing of the reference faces is not known, so copies of them may pass. Give the generator's run folder "
    "and its training set, or align the faces with `facechain crop`"
)


def _face_filter(training: FaceSet, held_out: FaceSet, *, false_match_rate: float) -> ReferenceFilter:
    from .face_recognition_filter import FaceFilter  # the other filter works without torch

    return FaceFilter(training, held_out, false_match_rate=false_match_rate)


FILTERS: dict[str, Callable[..., ReferenceFilter]] = {"pixels": ReferenceFilter, "face": _face_filter}


def reference_resolution(side: int, kind: str = "pixels") -> int:
    """Return the size at which to load the real faces, for a filter that checks images of `side` pixels."""
    return compared_side(side) if kind == "pixels" else min(side, FACE_SIDE_MAX)


@dataclass(frozen=True, slots=True, kw_only=True)
class ReferenceFaces:
    """Describes a release filter: where the real faces are, how the model saw them, and how they are compared."""

    path: Path
    kind: str
    false_match_rate: float
    holdout_share: float
    resolution: int
    """The side of the generated images."""
    people: PeopleRule
    is_for_portraits: bool
    crop: SquareCrop | None
    """What the training run of a portrait generator cut out of its images, if that is recorded."""
    training_digest: str | None
    """The digest of the data set to which `crop` belongs, if that is recorded."""

    def open_filter(self, on_image: Callable[[int], object] | None = None) -> ReferenceFilter:
        """Read the faces and build the filter. `on_image` is called with the number of images read so far."""
        faces = open_dataset(
            self.path, resolution=reference_resolution(self.resolution, self.kind), progress=on_image
        )
        views = (
            portrait_views(self.path, faces, self.crop, self.training_digest) if self.is_for_portraits else []
        )
        release_filter = calibrate_filter(
            views[0] if views else faces,
            holdout_share=self.holdout_share,
            false_match_rate=self.false_match_rate,
            kind=self.kind,
            people=self.people,
        )
        if views and views[-1] is not views[0]:
            with threadpool_limits(limits=1):
                release_filter.add_views(views[-1].images)
        if self.is_for_portraits and not views:
            release_filter.warnings.append(UNKNOWN_FRAMING)
        return release_filter

    def to_json(self) -> dict[str, Any]:
        return asdict(self) | {"path": str(self.path), "crop": self.crop and str(self.crop)}

    @classmethod
    def from_json(cls, saved: Mapping[str, Any]) -> Self:
        values = dict(saved, path=Path(saved["path"]), people=PeopleRule(saved["people"]))
        values["crop"] = saved["crop"] and SquareCrop.parse(saved["crop"])
        return cls(**values)


def open_reference_filter(
    path: Path,
    *,
    resolution: int,
    holdout_share: float,
    false_match_rate: float,
    kind: str = "pixels",
    people: PeopleRule = PeopleRule.TABLES_OR_GUESS,
    is_for_portraits: bool = False,
    crop: SquareCrop | None = None,
) -> ReferenceFilter:
    """Read the real faces at `path`, and build a filter that rejects generated images resembling any of them.

    `ReferenceFaces` explains the arguments.
    """
    return ReferenceFaces(
        path=path,
        kind=kind,
        false_match_rate=false_match_rate,
        holdout_share=holdout_share,
        resolution=resolution,
        people=people,
        is_for_portraits=is_for_portraits,
        crop=crop,
        training_digest=None,
    ).open_filter()


def calibrate_filter(
    faces: FaceSet,
    *,
    holdout_share: float,
    false_match_rate: float,
    kind: str = "pixels",
    people: PeopleRule = PeopleRule.TABLES_OR_GUESS,
) -> ReferenceFilter:
    """Build and calibrate a release filter, which rejects generated images that resemble any of `faces`.

    `kind` says what the filter compares: "pixels", or "face" for face recognition features. `people` is the
    rule by which the generator's training run decided who is in each image. The faces are split only to measure
    the threshold, because any of them may have been trained on. One thread is used, because parallel sums would
    differ in the last bits.
    """
    training, held_out = calibration_split(faces, holdout_share=holdout_share, people=people)
    with threadpool_limits(limits=1):
        release_filter = FILTERS[kind](training, held_out, false_match_rate=false_match_rate)
        release_filter.add_references(held_out)
        unnamed = ~np.isin(faces.names, (*training.names, *held_out.names))  # a rule may leave these out
        if unnamed.any():
            release_filter.add_references(faces.subset(unnamed))
    return release_filter


def calibration_split(faces: FaceSet, *, holdout_share: float, people: PeopleRule) -> tuple[FaceSet, FaceSet]:
    """Split a data set into two groups of people, to calibrate the filter that rejects lookalikes of training faces.

    The filter's threshold is set from the similarity of faces from different groups, so no person may be in
    both. The groups are normally the generator's training faces and its held-out faces. A differentially
    private run, however, holds out single images even if the folder names suggest who is who. In that case
    the folders are used to split the people again.
    """
    named = faces if _has_ignored_guess(faces, people) else faces.named_by(people)
    return split_by_identity(named, holdout_share=holdout_share or CALIBRATION_SHARE)


def _has_ignored_guess(faces: FaceSet, people: PeopleRule) -> bool:
    return people is PeopleRule.TABLES and faces.people_source is PeopleSource.GUESS and any(faces.identities)
