"""Read faces that are stored as rows of grey levels in a CSV file, as in `fer2013.csv` and `icml_face_data.csv`."""

import math
from collections.abc import Iterator
from dataclasses import dataclass, replace
from pathlib import PurePosixPath
from typing import Final

import numpy as np

from facechain.gan.base.errors import DatasetError
from facechain.gan.real_faces.csv_tables import read_table
from facechain.gan.real_faces.decode_image import Pixels
from facechain.gan.real_faces.list_files import File
from facechain.media.files.label_csv import CsvRow

from .labels import CLASS_COLUMNS, ExpressionLabel, row_label, usage_by_folder, usage_by_name

PIXELS: Final = "pixels"
TABLE_SUFFIX: Final = ".csv"


@dataclass(frozen=True, slots=True, kw_only=True)
class PixelRow:
    """One row of a CSV table of faces: a square greyscale uint8 image, and its label if it has one."""

    frame: Pixels
    label: ExpressionLabel | None


def read_faces(file: File) -> Iterator[PixelRow] | None:
    """Return the faces in a CSV file with a `pixels` column, or None for any other file.

    Raises:
        DatasetError: a row's pixels do not form a square greyscale image, or its expression is unknown.
    """
    if not file.path.lower().endswith(TABLE_SUFFIX):
        return None
    rows = read_table(file, lambda columns: PIXELS in columns)
    return None if rows is None else (_read(file, row) for row in rows)


def _grey_levels(file: File, row: CsvRow) -> list[str]:
    """Return a row's pixels as text. If they are its last column, the table's delimiter may separate them too."""
    words = row.cells.get(PIXELS, "").replace(",", " ").split()
    if len(words) != 1:
        return words
    if not any(row.surplus) or next(filter(None, reversed(row.headings))) != PIXELS:
        raise DatasetError(
            f"{file.path} line {row.line}: the column `{PIXELS}` has only one value, so the pixels seem to be "
            "spread over several cells",
            advice="put all the pixels of a face into one cell, with spaces between them",
        )
    return [*words, *filter(None, row.surplus)]


def _read(file: File, row: CsvRow) -> PixelRow:
    words = _grey_levels(file, row)
    try:
        levels = bytes(map(int, words))
    except ValueError as error:
        raise DatasetError(
            f"{file.path} line {row.line}: pixels must be numbers from 0 to 255 ({error})"
        ) from error
    side = math.isqrt(len(levels))
    if not levels or side * side != len(levels):
        raise DatasetError(f"{file.path} line {row.line}: {len(levels)} pixels do not form a square")
    label = None
    if any(map(row.cells.get, CLASS_COLUMNS)):
        label = row_label(file, row)
        if not label.usage:
            label = replace(label, usage=_usage_of_table(file))
    return PixelRow(frame=np.frombuffer(levels, np.uint8).reshape(side, side), label=label)


def _usage_of_table(file: File) -> str:
    """Guess from a CSV table's path whether its faces are for training, validation or testing.

    This is for tables such as Kaggle's `train.csv`, which have no column that says so.
    """
    return usage_by_name(PurePosixPath(file.path).name) or usage_by_folder(file.path)
