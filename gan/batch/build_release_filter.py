"""Build the release filter, which rejects generated images that resemble a training face.

The same data set always gives the same filter, so that all worker processes make the same decisions.
"""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

from threadpoolctl import threadpool_limits

from ..data.datasets import FaceSet, open_dataset, split_by_identity
from ..data.face_framing import framed_like_portraits
from ..data.identities import PeopleRule, PeopleSource
from .release_filter import ReferenceFilter, compared_side

FACE_SIDE_MAX = 256
"""The largest size at which real faces are kept for the face recogniser, which sees 150 pixels of each."""


def _face_filter(training: FaceSet, held_out: FaceSet, *, false_match_rate: float) -> ReferenceFilter:
    from .face_recognition_filter import FaceFilter  # the other filter works without torch

    return FaceFilter(training, held_out, false_match_rate=false_match_rate)


FILTERS: dict[str, Callable[..., ReferenceFilter]] = {"pixels": ReferenceFilter, "face": _face_filter}


def reference_resolution(side: int, kind: str = "pixels") -> int:
    """Return the size at which to load the real faces, for a filter that checks images of `side` pixels."""
    return compared_side(side) if kind == "pixels" else min(side, FACE_SIDE_MAX)


def open_reference_filter(
    path: Path,
    *,
    resolution: int,
    holdout_share: float,
    false_match_rate: float,
    kind: str = "pixels",
    people: PeopleRule = PeopleRule.TABLES_OR_GUESS,
    is_for_portraits: bool = False,
) -> ReferenceFilter:
    """Read the real faces at `path`, and build a filter that rejects generated images resembling the training ones.

    `resolution` is the side of the generated images.
    """
    faces = open_dataset(path, resolution=reference_resolution(resolution, kind))
    if is_for_portraits:
        faces = framed_like_portraits(path, faces)
    return calibrate_filter(
        faces, holdout_share=holdout_share, false_match_rate=false_match_rate, kind=kind, people=people
    )


def calibrate_filter(
    faces: FaceSet,
    *,
    holdout_share: float,
    false_match_rate: float,
    kind: str = "pixels",
    people: PeopleRule = PeopleRule.TABLES_OR_GUESS,
) -> ReferenceFilter:
    """Build and calibrate a release filter, which rejects generated images that resemble a training face.

    `kind` says what the filter compares: "pixels", or "face" for face recognition features. `people` is the
    rule by which the generator's training run decided who is in each image. It is needed to split `faces`
    into training and held-out faces as that run did. One thread is used, because parallel sums would differ
    in the last bits.
    """
    training, held_out = calibration_split(faces, holdout_share=holdout_share, people=people)
    with threadpool_limits(limits=1):
        release_filter = FILTERS[kind](training, held_out, false_match_rate=false_match_rate)
        # Any of the faces may have been trained on. Up to 0.4.0, a placeholder in a table counted as a person.
        if _has_ignored_guess(faces, people) or faces.census.ignored_names:
            release_filter.add_references(held_out)
    return release_filter


def calibration_split(faces: FaceSet, *, holdout_share: float, people: PeopleRule) -> tuple[FaceSet, FaceSet]:
    """Split a data set into two groups of people, to calibrate the filter that rejects lookalikes of training faces.

    The filter's threshold is set from the similarity of faces from different groups, so no person may be in
    both. The groups are normally the generator's training faces and its held-out faces. A differentially
    private run, however, holds out single images even if the folder names suggest who is who. In that case
    the folders are used to split the people again.
    """
    named = faces if _has_ignored_guess(faces, people) else faces.named_by(people)
    return split_by_identity(named, holdout_share=holdout_share)


def _has_ignored_guess(faces: FaceSet, people: PeopleRule) -> bool:
    return people is PeopleRule.TABLES and faces.people_source is PeopleSource.GUESS and any(faces.identities)
