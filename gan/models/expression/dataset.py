"""Load the expression classifier's data set into one greyscale array, from a folder, zip archive or FER2013 table.

The `labels` module interprets class names and splits.
"""

import hashlib
from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Final

import numpy as np
from numpy.typing import NDArray
from PIL import Image

from facechain.gan.base.errors import DatasetError
from facechain.gan.real_faces.decode_dataset import ImageLoader, TrainingSplit
from facechain.gan.real_faces.decode_image import Pixels
from facechain.gan.real_faces.ingest_statistics import COPY, NO_CLASS, UNDECIDED, IngestStatistics
from facechain.gan.real_faces.list_files import File, list_files, one_file
from facechain.gan.real_faces.reading_rules import LATEST_RULES, ReadingRules
from facechain.gan.real_faces.remembered_faces import RealFaces, remember_faces
from facechain.media.privacy.known_images import KnownImages

from .classes import CLASS_NUMBERS
from .csv_faces import TABLE_SUFFIX, read_faces
from .labels import (
    NUMBERED_CLASSES,
    UNKNOWN_USAGE,
    USAGES,
    ExpressionLabel,
    LabelResolver,
    read_votes,
    usage_by_folder,
)
from .labels import SELECTION as SELECTION  # noqa: PLC0414 - a value of `LabelledFaces.usages`
from .labels import TRAINING as TRAINING  # noqa: PLC0414 - same

UNLABELLED: Final = -1
SELECTION_BYTES: Final = 26
"""Picks about 10% of the training images for validation, in a data set that has no validation split.

An image is picked if the first byte of its hash is below this value.
"""

NO_USAGE: Final = "images without a known usage"
USAGES_SHOWN: Final = 5

FER_TABLES: Final = ("fer2013.csv", "icml_face_data.csv")

PREPARATION: Final = "central square, pillow-bicubic-antialias, grey by ITU-R 601 luma"


@dataclass(frozen=True, slots=True, kw_only=True)
class LabelledFaces:
    """Greyscale face images with their expression labels.

    Attributes:
        images: N square images of side R, as (N, R, R) uint8.
        labels: (N,) class numbers; `UNLABELLED` if unknown.
        usages: each image's split, such as "Training", or "" if unknown.
        names: path of each image inside the data set.
        file_hashes: SHA-256 of each file, 32 bytes.
        digest: SHA-256 over every name and file, hex.
        source: name of the data set's folder or file, without the rest of its path.
        census: counts of the files that were used and left out.
        rules: the rules by which the files were chosen.
    """

    images: Pixels
    labels: NDArray[np.int64]
    usages: tuple[str, ...]
    names: tuple[str, ...]
    file_hashes: tuple[bytes, ...]
    digest: str
    source: str
    census: IngestStatistics = field(default_factory=IngestStatistics, compare=False)
    rules: ReadingRules = field(default=LATEST_RULES, compare=False)

    def __len__(self) -> int:
        return len(self.names)

    def subset(self, chosen: NDArray[np.bool_]) -> LabelledFaces:
        """Return the images where the mask `chosen` (N,) is true. `digest` remains the hash of the whole data set."""
        keep = np.flatnonzero(chosen)
        return replace(
            self,
            images=self.images[keep],
            labels=self.labels[keep],
            usages=tuple(self.usages[i] for i in keep),
            names=tuple(self.names[i] for i in keep),
            file_hashes=tuple(self.file_hashes[i] for i in keep),
        )

    def of_usage(self, *usages: str) -> LabelledFaces:
        """Return the images that belong to one of these splits."""
        return self.subset(np.array([usage in usages for usage in self.usages], dtype=np.bool_))

    def copies_of(self, others: LabelledFaces) -> NDArray[np.bool_]:
        """Return a mask (N,) of the images whose exact pixels also occur in `others`."""
        known = {hashlib.sha256(image.tobytes()).digest() for image in others.images}
        return np.array(
            [hashlib.sha256(image.tobytes()).digest() in known for image in self.images], dtype=np.bool_
        )

    def class_counts(self) -> dict[str, int]:
        """Return the number of images of each class, in class order."""
        return {name: int((self.labels == number).sum()) for name, number in CLASS_NUMBERS.items()}

    def usage_counts(self) -> dict[str, int]:
        """Return the number of images in each split, sorted by the split's name."""
        return dict(sorted(Counter(self.usages).items()))


def open_faces(
    path: Path,
    *,
    resolution: int,
    need_labels: bool = True,
    progress: Callable[[int], object] = lambda _: None,
    rules: ReadingRules = LATEST_RULES,
    memory: KnownImages | None = None,
) -> LabelledFaces:
    """Decode a data set into grey images of one size, with their labels.

    Args:
        path: a folder, zip archive or CSV table. Classes and splits are read from folder names
            (`train/happy/…`), from FER2013's tables, or from a `labels.csv`. That file's columns give each
            image's file, class (`name` or `label`) and split (`usage`).
        resolution: side length in pixels of the returned images; other sizes are resized, see `PREPARATION`.
        need_labels: if True, an image without a class is an error. If False, labels are not read.
        progress: called with the number of images decoded so far.
        rules: how files and tables are read. For the data of an existing training run, pass that run's rules.
        memory: remembers the images as real faces.

    Raises:
        DatasetError: there are no images, an image or table cannot be read, or a class is unknown or missing.
    """
    if not path.exists():
        raise DatasetError(f"data set not found: {path}", advice="specify a folder or a zip archive")
    census, real = IngestStatistics(), None if memory is None else RealFaces(path)
    intake = ImageLoader(
        resolution=resolution,
        census=census,
        once_anywhere=False,
        rules=rules,
        finish=to_grey,
        progress=progress,
        real=real,
    )
    labels = LabelResolver(census, rules)
    rows: dict[int, ExpressionLabel] = {}
    for file in _files(path, census, rules):
        side = _side(usage_by_folder(file.path))
        if intake.take(file, side) or _take_table(file, intake, census, rows, need_labels=need_labels):
            continue
        if not need_labels or not labels.take(file):
            census.leave_file(file.path)
    if labels.votes and not census.pictures and not intake.has_problems:
        raise DatasetError(
            f"{path} contains the FERPlus votes but no faces",
            advice=f"put {FER_TABLES[0]} in the same folder as the votes, and specify that folder",
        )
    images = intake.frames(path)
    if memory is not None and real is not None:
        remember_faces(memory, *real.hashes())
    image_labels = _labels_of(intake, labels, rows) if need_labels else [_NO_LABEL] * len(images)
    if any(label.is_numbered for label in image_labels):
        census.remarks.append(NUMBERED_CLASSES)
    faces = LabelledFaces(
        images=images,
        labels=np.array(
            [UNLABELLED if label.number is None else label.number for label in image_labels], np.int64
        ),
        usages=tuple(label.usage for label in image_labels),
        names=tuple(intake.names),
        file_hashes=tuple(intake.file_hashes),
        digest=intake.digest,
        source=path.name,
        census=census,
        rules=rules,
    )
    return _without_undecided(_without_copies_of_rows(faces, rows)) if need_labels else faces


_NO_LABEL: Final = ExpressionLabel(number=None, usage=UNKNOWN_USAGE)


def _side(usage: str) -> TrainingSplit:
    return None if usage == UNKNOWN_USAGE else usage == TRAINING


def _files(path: Path, census: IngestStatistics, rules: ReadingRules) -> Iterator[File]:
    """List the files of an expression data set, which is a folder, a zip archive or a single CSV table.

    The FERPlus table has only labels; its images are in the FER2013 table. If `path` is the FERPlus table, a
    FER2013 table in the same folder is therefore listed too.
    """
    if not path.is_file() or path.suffix.lower() != TABLE_SUFFIX:
        return list_files(path, census, rules)
    table = one_file(path)
    if read_votes(table) is None:
        return iter((table,))
    beside = [one_file(other) for other in map(path.with_name, FER_TABLES) if other.is_file()]
    return iter((table, *beside[:1]))


def _take_table(
    file: File,
    intake: ImageLoader,
    census: IngestStatistics,
    labels: dict[int, ExpressionLabel],
    *,
    need_labels: bool,
) -> bool:
    """Load the images of a CSV file that stores one image's pixels in each row, as the FER2013 data set does.

    The images are added to the image loader `intake`, and their labels to `labels` under each image's number.
    Returns whether `file` is such a table.
    """
    rows = read_faces(file)
    if rows is None:
        return False
    census.tables += 1
    for number, row in enumerate(rows):
        if need_labels and row.label is None:
            census.leave(NO_CLASS)
            continue
        side = _side((row.label or _NO_LABEL).usage)
        if intake.take_row(file, number, row.frame, side) and row.label is not None:
            labels[len(intake.names) - 1] = row.label
    return True


def _labels_of(
    intake: ImageLoader, labels: LabelResolver, rows: Mapping[int, ExpressionLabel]
) -> list[ExpressionLabel]:
    """Return the expression label of each image that the image loader `intake` has read.

    An image comes either from its own file or from a row of the FER2013 data set's CSV table. A file's label
    is looked up in `labels` by path. A row's label is in `rows`, by image number. FERPlus is a newer set of
    labels for FER2013; if it is present, it overrides `rows`.
    """
    if rows and labels.votes:
        if len(rows) != len(labels.votes):
            raise DatasetError(
                f"the FERPlus votes do not match these faces: there are {len(labels.votes)} votes for "
                f"{len(rows)} rows"
            )
        rows = dict(zip(rows, labels.votes, strict=True))
    others = [number for number in range(len(intake.paths)) if number not in rows]
    by_path = dict(zip(others, labels.find([intake.paths[number] for number in others]), strict=True))
    return [rows[number] if number in rows else by_path[number] for number in range(len(intake.paths))]


def _without_undecided(faces: LabelledFaces) -> LabelledFaces:
    """Drop the faces that have no expression label, for example because the annotators disagreed.

    They are counted as skipped in the data set's statistics.
    """
    return _without(faces, faces.labels == UNLABELLED, UNDECIDED)


def _without_copies_of_rows(faces: LabelledFaces, rows: Mapping[int, ExpressionLabel]) -> LabelledFaces:
    """Drop image files whose pixels were also loaded from a row of a CSV table.

    This happens if a data set has both the FER2013 table and the PNG files that were exported from it.
    """
    if len(rows) in {0, len(faces)}:
        return faces
    keys = [(image.tobytes(), _side(usage)) for image, usage in zip(faces.images, faces.usages, strict=True)]
    in_rows = {keys[number] for number in rows}
    copies = [number not in rows and key in in_rows for number, key in enumerate(keys)]
    return _without(faces, np.array(copies, dtype=np.bool_), COPY)


def _without(faces: LabelledFaces, leaving: NDArray[np.bool_], kind: str) -> LabelledFaces:
    for _ in range(int(leaving.sum())):
        faces.census.pictures -= 1
        faces.census.leave(kind)
    return faces.subset(~leaving) if leaving.any() else faces


def with_selection(faces: LabelledFaces) -> LabelledFaces:
    """Return a data set with the two splits that training needs, and note in its statistics what was decided.

    If no image is marked for training, those without a usage are. If there is no validation split, as in the copies of
    FER2013 from Kaggle, about a tenth of the training images are moved there. They are chosen by a hash of their
    pixels, so identical images stay in the same split.
    """
    if TRAINING not in faces.usages:
        faces = replace(faces, usages=tuple(usage or TRAINING for usage in faces.usages))
    _note_unknown_usages(faces)
    if SELECTION in faces.usages or TRAINING not in faces.usages:
        return faces
    hashes = {
        number: hashlib.sha256(faces.images[number].tobytes()).digest()[0]
        for number, usage in enumerate(faces.usages)
        if usage == TRAINING
    }
    highest = max(
        SELECTION_BYTES - 1, min(hashes.values())
    )  # a small set may have no hash that is low enough
    chosen = {number for number, value in hashes.items() if value <= highest}
    faces.census.remarks.append(
        f"the data set has no validation images, so {len(chosen):,} training images are used to select the "
        "checkpoint"
    )
    usages = (SELECTION if number in chosen else usage for number, usage in enumerate(faces.usages))
    return replace(faces, usages=tuple(usages))


def _note_unknown_usages(faces: LabelledFaces) -> None:
    """Count the images that belong to no known split as left out, and name their usages."""
    unknown = Counter(usage for usage in faces.usages if usage not in USAGES.values())
    if not unknown:
        return
    faces.census.pictures -= unknown.total()
    faces.census.left_out[NO_USAGE] += unknown.total()
    usages = ", ".join(
        f"{repr(usage[:40]) if usage else 'empty'} ({count:,})"
        for usage, count in unknown.most_common(USAGES_SHOWN)
    )
    faces.census.remarks.append(
        f"warning: {unknown.total():,} images are left out, because their usage is not known: {usages}. Give each "
        "image the usage train, val or test"
    )


def to_grey(pixels: Pixels) -> Pixels:
    """Convert RGB (H, W, 3) to greyscale (H, W) with ITU-R 601 luma. Grey pixels keep their value."""
    return np.asarray(Image.fromarray(pixels).convert("L"), dtype=np.uint8)
