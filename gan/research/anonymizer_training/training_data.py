"""Prepares the faces that the anonymizer learns from: aligned, labelled, and split into training and validation.

Two kinds of data set are supported. The photographs of the FairFace data set are aligned here, using a face
detector. Face crops that are already aligned like those of the CelebA data set are used as they are.
"""

import re
from collections.abc import Callable
from dataclasses import dataclass, replace
from pathlib import Path, PurePosixPath
from typing import Final

import cv2
import numpy as np
from numpy.typing import NDArray

from facechain.gan.base.errors import DatasetError
from facechain.gan.real_faces.aligned_crops import open_aligned_crops
from facechain.gan.real_faces.csv_tables import read_table
from facechain.gan.real_faces.datasets import LABELS_NAME, FaceSet, Pixels, split_by_identity
from facechain.gan.real_faces.fairface import (
    LabelledImage,
    Network,
    digest_of,
    fills_image,
    find_landmarks,
    read_fairface,
)
from facechain.gan.real_faces.identities import OTHER_LABELS
from facechain.gan.real_faces.ingest_statistics import IngestStatistics
from facechain.gan.real_faces.label_path_matching import TableValues, match_tables
from facechain.gan.real_faces.list_files import list_files
from facechain.gan.real_faces.reading_rules import LATEST_RULES, ReadingRules
from facechain.media.anonymization.skin_tone import measure_tone
from facechain.media.faces.alignment import LANDMARKS, Array, Placement
from facechain.media.faces.crop_geometry_and_attributes import (
    AGE,
    ATTRIBUTES,
    CROP,
    DETAIL,
    DETAILED_CONTEXT,
    FACE,
    GLASSES,
    MALE,
    MARGIN,
    PADDED_MASK,
    PADDED_SIDE,
    POSE,
    SMILE,
    TONE,
    VALUES,
    YAW,
    Crops,
    Floats,
)
from facechain.media.files.label_csv import CsvRow

from .smile_and_glasses_labels import CHUNK, spread_labels

HOLDOUT_SHARE: Final = 1 / 8
"""Share of the people in a set of aligned crops that is held out. The built-in generator holds out the same people."""
VALIDATION_SHARE: Final = 1 / 16
COLUMNS: Final = {"smiling": 1, "male": 1, "eyeglasses": 1, "young": 0}
"""The columns that are read from a CelebA-style label table, each with the label that counts as "yes".

For "young" that label is 0, because the anonymizer's attribute is the opposite one, "older".
"""
_LABELS: Final = {"1": 1, "0": 0, "-1": 0, "true": 1, "false": 0}
_Labels = tuple[bool | None, ...]
_POINTS: Final = np.arange(PADDED_SIDE) + 1j * np.arange(PADDED_SIDE)[:, None]


@dataclass(frozen=True, slots=True, kw_only=True)
class Split:
    """Face crops divided into training, validation and held-out sets. No person is in more than one set."""

    training: FaceSet
    validation: FaceSet
    held_out: FaceSet


@dataclass(frozen=True, slots=True, kw_only=True)
class Examples:
    """Aligned faces with their labels."""

    crops: Crops
    """The RGB image of each face: an aligned crop of 64x64 pixels, plus a margin of 6 pixels on each side."""
    visible: NDArray[np.bool_]
    """Which pixels of each face region (N, 48, 40) lie inside the source photograph.

    The other pixels were filled in by repeating the photograph's edge.
    """
    values: Floats
    """Ten numbers that describe each face (N, 10), such as its pose, skin tone and smile. NaN means unknown."""
    sharpness: Floats
    """Rank of each face by its fine detail, from -1 for the most blurred to 1."""
    confidence: Floats
    """The face detector's confidence in each face. It is lower for faces that are covered, dark or turned away."""
    detailed: Callable[[int], Pixels]
    """A function that takes an example's index, and returns its face with the surroundings, at three times the crop's resolution."""
    extent: Callable[[int], tuple[NDArray[np.bool_], NDArray[np.bool_]]]
    """A function that takes an example's index, and returns `photograph_extent` for its crop."""


@dataclass(frozen=True, slots=True, kw_only=True)
class TrainingData:
    """The faces for training and validating the anonymizer. Of the held-out faces, only their number is kept."""

    training: Examples
    validation: Examples
    held_out_faces: int
    digest: str


def open_training_data(data: Path, detector: Network, rules: ReadingRules = LATEST_RULES) -> TrainingData:
    """Load the anonymizer's training and validation faces from `data`.

    `data` is the FairFace data set, or a folder or zip of aligned face crops. FairFace's folder `val` is
    never read.

    Raises:
        DatasetError: the data cannot be read, has too few people, or lacks attribute labels such as
            "smiling".
    """
    images = read_fairface(data, rules=rules) if data.is_dir() or data.suffix.lower() == ".zip" else None
    if images is not None:
        examples, step = align_fairface(images, detector), round(1 / VALIDATION_SHARE)
        is_validation = np.arange(len(examples.crops)) % step == step - 1
        _check_enough(data, int(is_validation.sum()))
        training, validation = (subset(examples, chosen) for chosen in (~is_validation, is_validation))
        return TrainingData(
            training=training, validation=validation, held_out_faces=0, digest=digest_of(images)
        )
    split = open_split(data, rules)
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


def open_split(data: Path, rules: ReadingRules = LATEST_RULES) -> Split:
    """Read a folder or zip of aligned face crops, and split it by person into training, validation and held-out sets."""
    return split_faces(open_aligned_crops(data, rules))


def split_faces(faces: FaceSet) -> Split:
    rest, held_out = split_by_identity(faces, holdout_share=HOLDOUT_SHARE)
    training, validation = split_by_identity(rest, holdout_share=HOLDOUT_SHARE + VALIDATION_SHARE)
    return Split(training=training, validation=validation, held_out=held_out)


def read_attributes(data: Path, faces: FaceSet) -> Floats:
    """Read from the data set's label table whether each face is smiling, male, wearing glasses and older.

    The result (N, 4) holds 1 for yes, 0 for no, and NaN where the table does not say.

    Raises:
        DatasetError: one of the four attributes is given for none of the faces.
    """
    tables: list[TableValues[_Labels]] = []
    paths: dict[str, str] = {}
    for file in list_files(data, IngestStatistics(), faces.rules):
        name = PurePosixPath(file.path).name
        if name.lower() in {LABELS_NAME, *OTHER_LABELS}:
            rows = read_table(file, lambda columns: columns >= COLUMNS.keys()) or ()
            values = {row.file(faces.rules.file_column): _read_labels(row) for row in rows}
            rank = 0 if name.lower() in OTHER_LABELS else len(tables)  # later tables decide
            tables.insert(rank, TableValues(folder=file.path[: -len(name)], values=values))
        else:
            paths[file.name] = file.path
    labels = match_tables(tables, list(paths.values()))
    by_name = dict(zip(paths, labels, strict=True))
    unknown = (None,) * len(COLUMNS)
    attributes = np.array([by_name.get(name) or unknown for name in faces.names], dtype=np.float32)
    if np.isnan(attributes).all(axis=0).any():
        raise DatasetError(
            f"{data} is missing attribute labels for its faces",
            advice=f"add a {LABELS_NAME} with the columns file, {', '.join(COLUMNS)}, then fill in 0 or 1 for "
            "some of the faces",
        )
    return attributes


def _read_labels(row: CsvRow) -> _Labels:
    """Return whether a table's row says yes to each attribute, or None where it says neither yes nor no."""
    # Drop a trailing ".0", because pandas writes 1 as 1.0.
    cells = {name: re.sub(r"[.,]0+$", "", row.value((name,)).lower()) for name in COLUMNS}
    return tuple(_LABELS[cell] == COLUMNS[name] if cell in _LABELS else None for name, cell in cells.items())


def label(crops: Crops, attributes: Floats, detector: Network) -> Examples:
    """Turn face crops that are aligned like CelebA's into training examples with these `attributes`.

    Each head's pose is measured with the face detector, and is NaN where that finds no face.

    Raises:
        DatasetError: the detector finds a face in fewer than half of the crops.
    """
    detections = [find_landmarks(crop, detector) for crop in crops]
    _check_detected(detections)
    placements = [Placement(origin=0, step=1)] * len(crops)
    examples = _examples(lambda index: crops[index], placements, detections)
    examples.values[:, ATTRIBUTES] = attributes
    return examples


def align_fairface(images: list[LabelledImage], detector: Network) -> Examples:
    """Align and crop photographs of the FairFace data set, and return them as labelled training examples.

    A photograph is skipped if the face detector does not find its face.

    Raises:
        DatasetError: more than half of the photographs are skipped.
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
    return replace(
        examples,
        **parts,
        detailed=lambda index: examples.detailed(int(indices[index])),
        extent=lambda index: examples.extent(int(indices[index])),
    )


def photograph_extent(
    placement: Placement, shape: tuple[int, ...]
) -> tuple[NDArray[np.bool_], NDArray[np.bool_]]:
    """Return two masks of a padded crop, for a face at `placement` in a photograph of the given `shape`.

    The first marks the pixels inside the photograph; the others repeat its edge. The second marks those that
    are left when the face is erased, so it also excludes pixels that repeat a part of the face.
    """
    frame = placement.padded(MARGIN)
    points = frame.to_image(_POINTS)
    nearest = points.real.clip(0, shape[1] - 1) + 1j * points.imag.clip(0, shape[0] - 1)
    source = frame.to_crop(nearest)
    rows, columns = (
        np.rint(part).astype(int).clip(0, PADDED_SIDE - 1) for part in (source.imag, source.real)
    )
    return np.abs(nearest - points) <= 0.5, ~PADDED_MASK[rows, columns]


def _examples(
    source: Callable[[int], Pixels], placements: list[Placement], detections: list[tuple[Array, float] | None]
) -> Examples:
    """Crop each face from its photograph, and measure its head pose, skin tone and sharpness.

    `source` returns a photograph by index. The attributes, such as smile and age, are NaN for the caller to
    fill in.
    """
    count = len(placements)
    crops = np.empty((count, PADDED_SIDE, PADDED_SIDE, 3), np.uint8)
    visible, shapes = np.empty((count, *PADDED_MASK[FACE].shape), bool), []
    values = np.full((count, len(VALUES)), np.nan, np.float32)
    detail, confidence = np.zeros((2, count), np.float32)
    for index, (placement, detection) in enumerate(zip(placements, detections, strict=True)):
        image, frame = source(index), placement.padded(MARGIN)
        crops[index] = frame.cut(image, PADDED_SIDE)
        visible[index] = photograph_extent(placement, image.shape)[0][FACE]
        shapes.append(image.shape)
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
        return frame.cut(source(index), PADDED_SIDE * DETAIL, interpolation=cv2.INTER_CUBIC)[DETAILED_CONTEXT]

    sharpness = np.linspace(-1, 1, count, dtype=np.float32)[detail.argsort().argsort()]
    return Examples(
        crops=crops,
        visible=visible,
        values=values,
        sharpness=sharpness,
        confidence=confidence,
        detailed=detailed,
        extent=lambda index: photograph_extent(placements[index], shapes[index]),
    )


def _pose(landmarks: Array) -> tuple[float, float]:
    """Estimate a head's (yaw, pitch) from the positions of its eyes, nose and mouth corners in an aligned crop.

    The estimate uses the fact that, as a head turns, the nose moves aside and the eyes appear closer
    together.
    """
    offsets = landmarks - LANDMARKS
    nose = offsets[2] - offsets[[0, 1, 3, 4]].mean()
    return 8 * float(np.arctan2(nose.real, abs(landmarks[1] - landmarks[0]) / 2)), float(nose.imag)


def _fine_detail(image: Pixels) -> float:
    """Return a sharpness score: the strength of the strongest fine edges in the middle of an image.

    The image's noise level is subtracted, so that a noisy image does not count as sharp.
    """
    grey = cv2.resize(cv2.cvtColor(image, cv2.COLOR_RGB2GRAY), (128, 128), interpolation=cv2.INTER_AREA)
    middle = grey[32:108, 28:100]
    edges = np.sort(np.abs(cv2.Laplacian(middle, cv2.CV_32F)).ravel())
    return float((edges[-len(edges) // 25] - 3 * edges[len(edges) // 2]) / (middle.std() + 20))


def _check_detected(detections: list[tuple[Array, float] | None]) -> None:
    if (missed := sum(item is None for item in detections) / len(detections)) > 0.5:
        raise DatasetError(
            f"no face was detected in {missed:.0%} of the images",
            advice="train on FairFace with padding 0.25, or on face crops that are aligned like CelebA's",
        )


def _check_enough(data: Path, count: int) -> None:
    if not count:
        raise DatasetError(
            f"{data} has too few people to set some aside for validation",
            advice="use a data set with at least 100 people",
        )
