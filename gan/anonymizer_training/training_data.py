"""Prepares the faces that the anonymizer learns from: aligned, labelled, and split into training and validation.

There are two kinds of data set. FairFace is aligned with the detector. Crops in CelebA's framing are taken as they are.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, replace
from pathlib import Path, PurePosixPath
from typing import Final

import cv2
import numpy as np
from numpy.typing import NDArray

from ...media.anonymization.alignment import LANDMARKS, Array, Placement
from ...media.anonymization.face_crop import (
    AGE,
    ATTRIBUTES,
    CROP,
    DETAIL,
    DETAILED_FACE,
    FACE,
    GLASSES,
    MALE,
    MARGIN,
    PADDED_SIDE,
    POSE,
    SIDE,
    SMILE,
    TONE,
    VALUES,
    YAW,
    Crops,
    Floats,
)
from ...media.anonymization.skin_tone import measure_tone
from ..data.csv_tables import read_table
from ..data.datasets import LABELS_NAME, FaceSet, Pixels, open_dataset, split_by_identity
from ..data.ingest_statistics import IngestStatistics
from ..data.label_path_matching import FILE_COLUMNS
from ..data.list_files import list_files
from ..errors import DatasetError
from .fairface import LabelledImage, Network, digest_of, fills_image, find_landmarks, read_fairface
from .smile_and_glasses_labels import CHUNK, spread_labels

HOLDOUT_SHARE: Final = 1 / 8
"""Share of the people in a set of aligned crops that is held out. The built-in generator holds out the same people."""
VALIDATION_SHARE: Final = 1 / 16
COLUMNS: Final = {"smiling": 1, "male": 1, "eyeglasses": 1, "young": 0}
"""CelebA's name for each attribute, and the label that means that the attribute is present."""
_LABELS: Final = {"1": 1, "0": 0, "-1": 0}
_ROWS, _COLUMNS = np.mgrid[FACE]


@dataclass(frozen=True, slots=True, kw_only=True)
class Split:
    """A set of aligned crops, divided by person."""

    training: FaceSet
    validation: FaceSet
    held_out: FaceSet


@dataclass(frozen=True, slots=True, kw_only=True)
class Examples:
    """Aligned faces with their labels."""

    crops: Crops
    """Padded crops."""
    visible: NDArray[np.bool_]
    """The pixels of `FACE` (N, 48, 40) that lie inside the source image. The others repeat its edge."""
    values: Floats
    """Steering values (N, 10), with NaN where the data set gives none."""
    sharpness: Floats
    """Rank of each face by its fine detail, from -1 for the most blurred to 1."""
    confidence: Floats
    """The detector's confidence, which is lower for faces that are covered, dark or turned away."""
    detailed: Callable[[int], Pixels]
    """Returns `FACE` of the example with the given index, at `DETAIL` times the size."""


@dataclass(frozen=True, slots=True, kw_only=True)
class TrainingData:
    """The examples of a run. Held-out faces are only counted."""

    training: Examples
    validation: Examples
    held_out_faces: int
    digest: str


def open_training_data(data: Path, detector: Network) -> TrainingData:
    """Read FairFace, or a folder or zip of aligned crops. FairFace's folder `val` is never read.

    Raises:
        DatasetError: the data cannot be read, has too few people, or lacks attributes.
    """
    images = read_fairface(data) if data.is_dir() or data.suffix.lower() == ".zip" else None
    if images is not None:
        examples, step = align_fairface(images, detector), round(1 / VALIDATION_SHARE)
        is_validation = np.arange(len(examples.crops)) % step == step - 1
        _check_enough(data, int(is_validation.sum()))
        training, validation = (subset(examples, chosen) for chosen in (~is_validation, is_validation))
        return TrainingData(
            training=training, validation=validation, held_out_faces=0, digest=digest_of(images)
        )
    split = open_split(data)
    _check_enough(data, min(len(split.training), len(split.validation)))
    training, validation = (
        label(faces.images, read_attributes(data, faces), detector)
        for faces in (split.training, split.validation)
    )
    return TrainingData(
        training=training,
        validation=validation,
        held_out_faces=len(split.held_out),
        digest=split.training.digest,
    )


def open_split(data: Path) -> Split:
    """Read a folder or zip of aligned crops and divide its people."""
    rest, held_out = split_by_identity(open_dataset(data, resolution=SIDE), holdout_share=HOLDOUT_SHARE)
    training, validation = split_by_identity(rest, holdout_share=HOLDOUT_SHARE + VALIDATION_SHARE)
    return Split(training=training, validation=validation, held_out=held_out)


def read_attributes(data: Path, faces: FaceSet) -> Floats:
    """Return the attributes (N, 4) of `faces` from the data set's label table: 0, 1, or NaN where it gives none.

    Raises:
        DatasetError: an attribute is given for none of the faces.
    """
    by_name: dict[str, list[float]] = {}
    for file in list_files(data, IngestStatistics()):
        path = PurePosixPath(file.name)
        if path.name.lower() == LABELS_NAME:
            for row in read_table(file, lambda columns: columns >= COLUMNS.keys()) or ():
                labels = {name: _LABELS.get(row.value((name,))) for name in COLUMNS}
                by_name[str(path.parent / row.value(FILE_COLUMNS))] = [
                    np.nan if label is None else label == COLUMNS[name] for name, label in labels.items()
                ]
    unknown = [np.nan] * len(COLUMNS)
    attributes = np.array([by_name.get(name, unknown) for name in faces.names], dtype=np.float32)
    if np.isnan(attributes).all(axis=0).any():
        raise DatasetError(
            f"{data} does not label the attributes of its faces",
            hint=f"add a {LABELS_NAME} with the columns file, {', '.join(COLUMNS)}, and 0 or 1 for some of the faces",
        )
    return attributes


def label(crops: Crops, attributes: Floats, detector: Network) -> Examples:
    """Make examples of crops in CelebA's framing. The pose is NaN where the detector finds no face.

    Raises:
        DatasetError: the detector finds a face in fewer than half of them.
    """
    detections = [find_landmarks(crop, detector) for crop in crops]
    _check_detected(detections)
    placements = [Placement(origin=0, step=1)] * len(crops)
    examples = _examples(lambda index: crops[index], placements, detections)
    examples.values[:, ATTRIBUTES] = attributes
    return examples


def align_fairface(images: list[LabelledImage], detector: Network) -> Examples:
    """Make examples of the images in which the detector finds the face.

    Raises:
        DatasetError: it finds fewer than half of the faces.
    """
    detections = []
    for pixels in map(LabelledImage.pixels, images):
        detection = find_landmarks(pixels, detector)
        detections.append(
            detection if detection and fills_image(Placement.fit(detection[0]), pixels) else None
        )
    _check_detected(detections)
    kept = [image for image, detection in zip(images, detections, strict=True) if detection]
    placements = [Placement.fit(detection[0]) for detection in detections if detection]
    examples = _examples(
        lambda index: kept[index].pixels(), placements, [item for item in detections if item]
    )
    examples.values[:, [MALE, AGE]] = [(image.male, image.older) for image in kept]
    for column in (SMILE, GLASSES):
        names = [image.name for image in kept]
        examples.values[:, column] = spread_labels(VALUES[column], names, examples.crops[:, *CROP])
    return examples


def subset(examples: Examples, chosen: NDArray[np.bool_]) -> Examples:
    indices = np.flatnonzero(chosen)
    arrays = ("crops", "visible", "values", "sharpness", "confidence")
    parts = {name: getattr(examples, name)[indices] for name in arrays}
    return replace(examples, **parts, detailed=lambda index: examples.detailed(int(indices[index])))


def _examples(
    source: Callable[[int], Pixels], placements: list[Placement], detections: list[tuple[Array, float] | None]
) -> Examples:
    """Cut the crops, and measure pose, tone and sharpness. The attributes are left NaN."""
    count = len(placements)
    crops = np.empty((count, PADDED_SIDE, PADDED_SIDE, 3), np.uint8)
    visible = np.empty((count, *_ROWS.shape), bool)
    values = np.full((count, len(VALUES)), np.nan, np.float32)
    detail, confidence = np.zeros((2, count), np.float32)
    for index, (placement, detection) in enumerate(zip(placements, detections, strict=True)):
        image, frame = source(index), placement.padded(MARGIN)
        crops[index] = frame.cut(image, PADDED_SIDE)
        points = frame.to_image(_COLUMNS + 1j * _ROWS) + 0.5 + 0.5j
        visible[index] = (points.real >= 0) & (points.real < image.shape[1])
        visible[index] &= (points.imag >= 0) & (points.imag < image.shape[0])
        detail[index] = _fine_detail(image)
        if detection:
            values[index, POSE], confidence[index] = _pose(placement.to_crop(detection[0])), detection[1]
    # The detector's small bias would become noise, since mirroring changes the sign of the yaw.
    values[:, POSE] -= np.nanmedian(values[:, POSE], axis=0)
    for at in range(0, count, CHUNK):
        values[at : at + CHUNK, TONE] = measure_tone(
            crops[at : at + CHUNK, *CROP], values[at : at + CHUNK, YAW]
        )

    def detailed(index: int) -> Pixels:
        frame = placements[index].padded(MARGIN).enlarged(DETAIL)
        return frame.cut(source(index), PADDED_SIDE * DETAIL, interpolation=cv2.INTER_CUBIC)[DETAILED_FACE]

    sharpness = np.linspace(-1, 1, count, dtype=np.float32)[detail.argsort().argsort()]
    return Examples(
        crops=crops,
        visible=visible,
        values=values,
        sharpness=sharpness,
        confidence=confidence,
        detailed=detailed,
    )


def _pose(landmarks: Array) -> tuple[float, float]:
    """Return yaw and pitch from landmarks in a crop. As a head turns, the nose moves aside and the eyes move together."""
    offsets = landmarks - LANDMARKS
    nose = offsets[2] - offsets[[0, 1, 3, 4]].mean()
    return 8 * float(np.arctan2(nose.real, abs(landmarks[1] - landmarks[0]) / 2)), float(nose.imag)


def _fine_detail(image: Pixels) -> float:
    """Measure the strongest fine edges in the middle of an image, less the noise that is everywhere in it."""
    grey = cv2.resize(cv2.cvtColor(image, cv2.COLOR_RGB2GRAY), (128, 128), interpolation=cv2.INTER_AREA)
    middle = grey[32:108, 28:100]
    edges = np.sort(np.abs(cv2.Laplacian(middle, cv2.CV_32F)).ravel())
    return float((edges[-len(edges) // 25] - 3 * edges[len(edges) // 2]) / (middle.std() + 20))


def _check_detected(detections: list[tuple[Array, float] | None]) -> None:
    if (missed := sum(item is None for item in detections) / len(detections)) > 0.5:
        raise DatasetError(
            f"the detector finds no face in {missed:.0%} of the images",
            hint="train on FairFace with padding 0.25, or on face crops that are aligned like CelebA's",
        )


def _check_enough(data: Path, count: int) -> None:
    if not count:
        raise DatasetError(
            f"{data} has too few people to set some aside for validation", hint="use at least a hundred"
        )
