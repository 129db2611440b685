"""Reads FairFace (Kärkkäinen and Joo 2021, CC BY 4.0) as its makers publish it, and aligns its faces.

The data set is a folder or zip with the images in `train/` and `val/`, and a table of age and gender for each. The label
for race is read only so that results can be reported by group.
"""

import cmath
import hashlib
import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path, PurePosixPath
from typing import Final

import cv2
import numpy as np

from facechain.gan.base.errors import DatasetError
from facechain.media.faces.alignment import Array, Placement
from facechain.media.faces.crop_geometry_and_attributes import AGE_GROUPS
from facechain.media.files.label_csv import CsvRow

from .csv_tables import read_table
from .decode_image import Pixels, decode_image
from .ingest_statistics import IngestStatistics
from .list_files import list_files, rules_that_list
from .reading_rules import LATEST_RULES, ReadingRules

Network = Callable[[Pixels], Array]
"""A face detector. It returns a row for each face of an RGB image: box, five landmarks and confidence."""

COLUMNS: Final = frozenset({"file", "age", "gender", "race"})
DETECTOR_SIDE: Final = 96
DETECTOR_MARGIN: Final = 16
"""Width in pixels of the black border that is added to each resized image before the face detector sees it."""
_AGES_AS_DATES: Final = {"sep": 3, "mar": 3, "oct": 10, "okt": 10}
"""The first age of each age group that a spreadsheet has mistaken for a date, by the month's name.

Spreadsheets save the groups 3-9 and 10-19 as dates such as 03-Sep, 9-Mar and Oct-19.
"""
_MALE: Final = {"male": 1.0, "female": 0.0}


@dataclass(frozen=True, slots=True, kw_only=True)
class LabelledImage:
    """One image of FairFace with its published labels."""

    name: str
    """The image's path as FairFace's label file gives it, such as `train/1.jpg`."""
    data: bytes
    first_age: int
    """The lowest age, in years, of the age group with which the face is labelled."""
    male: float
    race: str

    @property
    def older(self) -> float:
        """The face's age group on the scale that the anonymiser's networks use, from -1.5 (infant) to 1.5 (70+)."""
        return AGE_GROUPS[max(age for age in AGE_GROUPS if age <= self.first_age)]

    def pixels(self) -> Pixels:
        return decode_image(self.name, self.data, None)


def read_fairface(
    data: Path, part: str = "train", rules: ReadingRules = LATEST_RULES
) -> list[LabelledImage] | None:
    """Return the labelled images in FairFace's subfolder `part`, in the order in which its label file lists them.

    Return None if the folder or archive `data` has no FairFace label file.

    Raises:
        DatasetError: a label cannot be read, or no image of that subfolder has a label.
    """
    rows = _read_rows(data, rules)
    if not rows:
        return None
    contents = {
        name: file.read()
        for file in list_files(data, IngestStatistics(), rules)
        if (name := _short_name(file.name)) in rows and name.startswith(f"{part}/")
    }
    if not contents:
        raise DatasetError(
            f"{data} contains FairFace's labels, but none of the listed images are in a '{part}' folder",
            advice="unpack the images into the folder that contains the label tables",
        )
    return [_labelled(name, contents[name], *rows[name]) for name in rows if name in contents]


def label_files(data: Path, files: Sequence[str], part: str = "train") -> list[LabelledImage | None] | None:
    """Return the labels, without image data, of the named files of `data`. Return None if it has no label file.

    A file that has no label, or lies outside FairFace's subfolder `part`, gets None.

    Raises:
        DatasetError: a label cannot be read.
    """
    rows = _read_rows(data, rules_that_list(files))
    if not rows:
        return None
    return [
        _labelled(name, b"", *rows[name]) if name in rows and name.startswith(f"{part}/") else None
        for name in map(_short_name, files)
    ]


def digest_of(images: list[LabelledImage]) -> str:
    """Return a SHA-256 over the images, their names, and the labels that training uses."""
    lines = (f"{i.name} {i.first_age} {i.male} {hashlib.sha256(i.data).hexdigest()}\n" for i in images)
    return hashlib.sha256("".join(lines).encode(errors="replace")).hexdigest()


def find_landmarks(image: Pixels, detector: Network) -> tuple[Array, float] | None:
    """Locate the eyes, nose and mouth corners of the main face in a close-up image. Return None if there is no face.

    The result is the five points as complex numbers (x + iy), and the detector's confidence.
    """
    height, width = image.shape[:2]
    method = cv2.INTER_AREA if width > DETECTOR_SIDE else cv2.INTER_CUBIC
    small = cv2.resize(image, (DETECTOR_SIDE, DETECTOR_SIDE), interpolation=method)
    rows = detector(np.pad(small, ((DETECTOR_MARGIN,), (DETECTOR_MARGIN,), (0,))))
    if not len(rows):
        return None
    row = rows[(rows[:, 3] * rows[:, 14]).argmax()]
    x, y = ((row[4:14].reshape(5, 2) - DETECTOR_MARGIN + 0.5) * (width, height) / DETECTOR_SIDE - 0.5).T
    return x + 1j * y, float(row[14])


def fills_image(placement: Placement, image: Pixels) -> bool:
    """Return whether a detection is the face that the image was cropped to, and not a part of it or a bystander."""
    return 33 < image.shape[1] / placement.scale < 110 and abs(cmath.phase(placement.step)) < 0.6


def _read_rows(data: Path, rules: ReadingRules) -> dict[str, tuple[str, CsvRow]]:
    """Return the rows of FairFace's label files by the name of their image, each with its place for messages."""
    rows = {}
    for file in list_files(data, IngestStatistics(), rules):
        if file.name.lower().endswith((".csv", ".tsv")):
            for row in read_table(file, lambda columns: columns >= COLUMNS) or ():
                rows[_short_name(row.cells["file"])] = f"{file.path}, line {row.line}", row
    return rows


def _short_name(path: str) -> str:
    return "/".join(PurePosixPath(path.replace("\\", "/").lower()).parts[-2:])


def _labelled(name: str, data: bytes, place: str, row: CsvRow) -> LabelledImage:
    age, gender = row.value(("age",)).lower(), row.value(("gender",)).lower()
    as_date = [first for month, first in _AGES_AS_DATES.items() if month in age]
    as_range = re.fullmatch(r"(?:more than )?(\d{1,2})(?: ?[-–] ?\d{1,2}|\+)?", age)
    first_age = as_date[0] if as_date else int(as_range[1]) if as_range else None
    if first_age is None or gender not in _MALE:
        raise DatasetError(
            f"{place}: cannot read the age {age!r} and gender {gender!r}",
            advice="use an age group such as 20-29, and either Male or Female",
        )
    return LabelledImage(
        name=name, data=data, first_age=first_age, male=_MALE[gender], race=row.value(("race",))
    )
