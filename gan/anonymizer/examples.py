"""What the anonymizer learns from: aligned faces with their pose and attributes, split by person."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path, PurePosixPath
from typing import Final

import cv2
import numpy as np
from numpy.typing import NDArray

from ...media.anonymization.face_crop import (
    ATTRIBUTES,
    POSE,
    SIDE,
    SKIN,
    TEMPLATE,
    TONE,
    VALUES,
    Crops,
    Floats,
    measure_tone,
    mirrored,
)
from ..data.census import Census
from ..data.datasets import LABELS_NAME, FaceSet, Pixels, open_dataset, split_by_identity
from ..data.files import list_files
from ..data.rows import FILE_COLUMNS
from ..data.tables import read_table
from ..errors import DatasetError
from .augment import vary

HOLDOUT_SHARE: Final = 1 / 8
"""The people that the embedded generator never saw either."""
VALIDATION_SHARE: Final = 1 / 16
COLUMNS: Final = {"smiling": 1, "male": 1, "eyeglasses": 1, "young": 0}
"""CelebA's name for each attribute, and the label that means that the attribute is present."""
_LABELS: Final = {"1": 1, "0": 0, "-1": 0}
_YAW, _GLASSES, _OLDER = map(VALUES.index, ("yaw", "glasses", "older"))

DETECTOR_SIDE: Final = 96
DETECTOR_MARGIN: Final = 16
"""The detector sees each crop enlarged to that side, with this margin."""

Network = Callable[[Pixels], Floats]
"""A face detector: one row for each face of an RGB image, best first, with five landmarks in columns 4 to 13."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Split:
    """A data set divided by person."""

    training: FaceSet
    validation: FaceSet
    held_out: FaceSet


@dataclass(frozen=True, slots=True, kw_only=True)
class Examples:
    """Crops, their steering values (N, 10) with NaN where unknown, and the chance (N,) that each is drawn."""

    crops: Crops
    values: Floats
    chances: NDArray[np.float64]

    def draw(self, count: int, rng: np.random.Generator, *, misalignment: float) -> tuple[Crops, Floats]:
        """A batch of mirrored, moved and relit crops, with the values that they have afterwards."""
        chosen = rng.choice(len(self.crops), count, p=self.chances)
        crops, values = self.crops[chosen], self.values[chosen]
        flipped = rng.random(count) < 0.5
        crops[flipped], values[flipped] = crops[flipped, :, ::-1], mirrored(values[flipped])
        crops = np.stack([vary(crop, rng, misalignment=misalignment) for crop in crops])
        values[:, TONE] = measure_tone(crops)
        return crops, values


def open_split(data: Path) -> Split:
    """Read a folder or zip of aligned faces and divide its people."""
    rest, held_out = split_by_identity(open_dataset(data, resolution=SIDE), holdout_share=HOLDOUT_SHARE)
    training, validation = split_by_identity(rest, holdout_share=HOLDOUT_SHARE + VALIDATION_SHARE)
    return Split(training=training, validation=validation, held_out=held_out)


def read_attributes(data: Path, faces: FaceSet) -> Floats:
    """The attributes (N, 4) of `faces` by the data set's label table: 0, 1, or NaN where it gives none.

    Raises:
        DatasetError: an attribute is given for none of the faces.
    """
    found: dict[str, list[float]] = {}
    for file in list_files(data, Census()):
        path = PurePosixPath(file.name)
        if path.name.lower() == LABELS_NAME:
            for row in read_table(file, lambda columns: columns >= COLUMNS.keys()) or ():
                labels = {name: _LABELS.get(row.value((name,))) for name in COLUMNS}
                found[str(path.parent / row.value(FILE_COLUMNS))] = [
                    np.nan if label is None else label == COLUMNS[name] for name, label in labels.items()
                ]
    unknown = [np.nan] * len(COLUMNS)
    attributes = np.array([found.get(name, unknown) for name in faces.names], dtype=np.float32)
    if np.isnan(attributes).all(axis=0).any():
        raise DatasetError(
            f"{data} does not label the attributes of its faces",
            hint=f"add a {LABELS_NAME} with the columns file, {', '.join(COLUMNS)}, and 0 or 1 for some of the faces",
        )
    return attributes


def label(crops: Crops, attributes: Floats, detector: Network) -> Floats:
    """The steering values (N, 10) of crops, with NaN for the pose of those in which no face is found.

    Raises:
        DatasetError: the detector finds a face in fewer than half of them.
    """
    values = np.full((len(crops), len(VALUES)), np.nan, dtype=np.float32)
    values[:, TONE], values[:, ATTRIBUTES] = measure_tone(crops), attributes
    for row, crop in zip(values, crops, strict=True):
        large = cv2.resize(crop, (DETECTOR_SIDE, DETECTOR_SIDE), interpolation=cv2.INTER_CUBIC)
        found = detector(np.pad(large, ((DETECTOR_MARGIN,), (DETECTOR_MARGIN,), (0,))))
        if len(found):
            offsets = found[0, 4:14].reshape(5, 2) * SIDE / DETECTOR_SIDE - TEMPLATE
            row[POSE] = offsets[2] - offsets[[0, 1, 3, 4]].mean(axis=0)
    if (missed := np.isnan(values[:, _YAW]).mean()) > 0.5:
        raise DatasetError(
            f"the detector finds no face in {missed:.0%} of the images",
            hint="train on face crops that are aligned like CelebA's",
        )
    # The detector's small bias would become noise, since mirroring changes the sign of the yaw.
    values[:, POSE] -= np.nanmean(values[:, POSE], axis=0)
    return values


def balanced(crops: Crops, values: Floats, *, unlabelled: float = 1.0) -> Examples:
    """Examples in which turned heads, glasses, older and dark faces come up more often than in CelebA.

    A face without attributes is drawn `unlabelled` times as often as it would be with them.
    """
    brightness = values[:, SKIN].mean(axis=1)
    extra = (
        2.0 * (np.abs(values[:, _YAW]) > 4)
        + 3.0 * (np.abs(values[:, _YAW]) > 6)
        + 1.5 * (values[:, _GLASSES] > 0.5)
        + 1.0 * (values[:, _OLDER] > 0.5)
        + 1.5 * (brightness < np.quantile(brightness, 0.1))
    )
    weights = (1 + extra) * np.where(np.isnan(values[:, ATTRIBUTES]).all(axis=1), unlabelled, 1)
    return Examples(crops=crops, values=values, chances=weights / weights.sum())
