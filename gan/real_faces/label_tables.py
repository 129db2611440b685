"""Reads all columns of the label tables in a folder of images, and matches their rows to the images.

A table is named `metadata` or `labels`, and is CSV or JSON Lines. Each column gets one type, because Hugging Face's
`datasets` cannot load mixed ones.
"""

import io
import math
import re
from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import chain
from pathlib import PurePosixPath
from typing import Final

from facechain.gan.base.errors import DatasetError
from facechain.media.files.file_columns import LABEL_TABLE_NAME, file_column, is_metadata_table
from facechain.media.files.label_csv import (
    check_row_lengths,
    is_image_name,
    under_headings,
    without_row_names,
)
from facechain.system.errors import FileRejected
from facechain.system.files.text_decoding import decode_text
from facechain.system.files.text_tables import (
    SAMPLE_BYTES,
    json_rows,
    of_one_type,
    read_csv,
    shows_decimal_commas,
    typed_column,
)

from .csv_tables import MAX_TABLE_BYTES, first_line, open_table, read_text
from .ingest_statistics import IngestStatistics
from .label_path_matching import PERSON_COLUMNS, TableValues, match_tables, names_any
from .list_files import File

MAX_COLUMNS: Final = 256
_OTHER_TABLE: Final = re.compile(r".*\.(jsonl|csv|tsv|xlsx?|ods|parquet)|(metadata|labels|dataset)\.json")
_NO_HEADING: Final = re.compile(r"|unnamed: \d+")
"""Matches the heading of the row numbers that pandas adds."""
_NAMING_ADVICE: Final = "save it as CSV UTF-8 under the name labels.csv"
_COLUMN_ADVICE: Final = "give the table a `file_name` column with each image's path"

Cells = dict[str, object]


@dataclass(frozen=True, slots=True, kw_only=True)
class _Row:
    line: int
    file: str
    cells: Cells


class LabelTables:
    """Collects a folder's tables. Whatever cannot be used is noted in `statistics`."""

    def __init__(self, statistics: IngestStatistics) -> None:
        self._statistics = statistics
        self._tables: dict[str, list[_Row]] = {}
        self._names: dict[str, None] = {}
        self._problems: defaultdict[str, list[str]] = defaultdict(list)
        self._unusable: list[DatasetError] = []
        self._passed_over: list[tuple[DatasetError, set[str] | None]] = []
        """The error for each file that may or may not be meant as a label table, and the files that it lists."""

    def unusable(self, paths: Sequence[str], *, has_labels: bool, has_people: bool) -> DatasetError | None:
        """Return why a label table of the images `paths` was not used, or None if all were. Call `columns` first.

        A table with another name counts only if no table has given any labels. If the subfolders name the people,
        those may be all the labels that the author has, so a table that is plainly about other things does not count.
        """
        doubtful = (
            error
            for error, listed in (() if has_labels else self._passed_over)
            if not has_people or listed is None or _names_any(listed, paths)
        )
        return next(chain(self._unusable, doubtful), None)

    def take(self, file: File) -> bool:
        """Read `file` if it is a label table, and return whether it is used. Nothing of a malformed one is used."""
        try:
            return self._read(file)
        except DatasetError as error:
            self._statistics.remarks.append(f"warning: ignoring a label table: {error}")
            self._unusable.append(error)
            return False

    def _read(self, file: File) -> bool:
        name = PurePosixPath(file.path).name.lower()
        if not LABEL_TABLE_NAME.fullmatch(name):
            if _OTHER_TABLE.fullmatch(name):
                self._problems[
                    "tables ignored because they are not named like labels.csv or metadata.jsonl"
                ].append(file.path)
                error = DatasetError(f"{file.path} is not read as a label table", advice=_NAMING_ADVICE)
                self._passed_over.append((error, _listed_files(file)))
            return False
        rows = [_row(*item) for item in (_json_rows if ".jsonl" in name else _csv_rows)(file)]
        if not any(row.file for row in rows):
            place = f"{file.path}, which starts with {first_line(file)[:80]!r}"
            self._problems["tables with no labels or no `file_name` column"].append(place)
            error = DatasetError(f"{place}, has no labels or no `file_name` column", advice=_COLUMN_ADVICE)
            if name == "labels.txt":  # some programs keep a list of classes there
                self._passed_over.append((error, _listed_files(file)))
            else:
                self._unusable.append(error)
            return False
        names = self._names | dict.fromkeys(name for row in rows for name in row.cells)
        if len(names) > MAX_COLUMNS:
            raise DatasetError(
                f"{file.path} brings the total number of columns to {len(names):,}; the limit is "
                f"{MAX_COLUMNS}",
                advice="remove some columns",
            )
        self._tables[file.path], self._names = rows, names
        self._statistics.tables += 1
        return True

    def columns(self, paths: Sequence[str]) -> dict[str, list[object]]:
        """Return each column by its name in lower case, with a value or None for each of the images `paths`."""
        columns: dict[str, list[object]] = {name: [None] * len(paths) for name in self._names}
        unlisted = set(range(len(paths)) if self._tables else ())
        unmatched = dict(self._tables)
        origins = {name: [""] * len(paths) for name in self._names}
        disputes: dict[tuple[str, str], DatasetError] = {}
        for table, row, index in self._matches(paths):
            unlisted.discard(index)
            unmatched.pop(table, None)
            for name, value in row.cells.items():
                if value is not None:
                    if (earlier := columns[name][index]) not in (None, value) and str(earlier) != str(value):
                        self._problems["labels that override an earlier label for the same image"].append(
                            f"{name!r} in {table} line {row.line}"
                        )
                        other = origins[name][index]
                        if other != table and is_metadata_table(other) == is_metadata_table(table):
                            disputes.setdefault(
                                (other, table),
                                DatasetError(
                                    f"{other} and {table} line {row.line} disagree about {name!r} of {paths[index]}",
                                    advice="correct or remove one of the tables",
                                ),
                            )
                    columns[name][index], origins[name][index] = value, table
        self._unusable += disputes.values()
        self._unusable += (
            DatasetError(
                f"{table} does not match any image: it lists {rows[0].file[:80]!r}, but the images have names such as {paths[0]!r}",
                advice=_COLUMN_ADVICE,
            )
            for table, rows in unmatched.items()
        )
        self._problems["images not listed in any table"] = [paths[index] for index in sorted(unlisted)]
        self._statistics.remarks += (
            f"{kind}: {len(places):,}, starting with {places[0]}"
            for kind, places in self._problems.items()
            if places
        )
        return {
            name: of_one_type(values) for name, values in columns.items() if values.count(None) < len(values)
        }

    def _matches(self, paths: Sequence[str]) -> Iterator[tuple[str, _Row, int]]:
        """Yield each row with its table and its image's index. A table is about its own folder, if that has images."""
        below: defaultdict[PurePosixPath, dict[str, int]] = defaultdict(dict)
        folders = {PurePosixPath(), *(PurePosixPath(table).parent for table in self._tables)}
        for index, path in enumerate(map(PurePosixPath, paths if self._tables else ())):
            for folder in folders.intersection(path.parents):
                below[folder][str(path.relative_to(folder))] = index
        # Later rows override earlier ones, and a metadata table outranks the others.
        for table, rows in sorted(self._tables.items(), key=lambda item: is_metadata_table(item[0])):
            images = below[PurePosixPath(table).parent] or below[PurePosixPath()]
            files = TableValues(folder="", values={row.file: row.file for row in rows})
            found = match_tables([files], list(images))
            counts = Counter(found)
            single = {
                file: index for file, index in zip(found, images.values(), strict=True) if counts[file] == 1
            }
            for row in rows:
                if (match := images.get(row.file, single.get(row.file))) is not None:
                    yield table, row, match
                else:
                    kind = (
                        "rows that match several images" if counts[row.file] else "rows that match no image"
                    )
                    self._problems[kind].append(f"{table} line {row.line}")


def _listed_files(file: File) -> set[str] | None:
    """Return the cells at the start of a table that may name images, or None if the table cannot be read as text."""
    if not file.path.lower().endswith((".csv", ".tsv", ".jsonl", ".txt")):
        return None
    try:
        with file.open() as opened:
            text = decode_text(opened.read(SAMPLE_BYTES), "replace")
        if file.path.lower().endswith(".jsonl"):
            rows = [cells for _, _, cells in json_rows(text) if cells]
        else:
            data = text.encode()
            table = read_csv(
                file.path, lambda: io.BytesIO(data), lambda names: bool(file_column(names)), strict=False
            )
            rows = (
                [dict(zip(table.headings, cells, strict=False)) for _, cells in table.rows] if table else []
            )
    except FileRejected:
        return None
    named = {str(row[column]) for row in rows if (column := file_column(row))}
    cells = {cell.strip() for cell in re.split(r'[,;|"\t\n]', text)}
    return {name for name in named if "." not in name} | {
        cell for cell in named | cells if is_image_name(cell)
    }


def _names_any(listed: set[str], paths: Sequence[str]) -> bool:
    return bool(listed) and names_any(TableValues(folder="", values=dict.fromkeys(listed, "listed")), paths)


def _row(line: int, cells: Cells) -> _Row:
    column = file_column(cells)
    file = None if column is None else cells.pop(column)
    labels = {name: value for name, value in cells.items() if not _NO_HEADING.fullmatch(name)}
    return _Row(line=line, file="" if file is None else str(file), cells=labels)


def _json_rows(file: File) -> Iterator[tuple[int, Cells]]:
    text = read_text(file, MAX_TABLE_BYTES)
    for number, _, cells in json_rows(text, parse_constant=_finite, parse_float=_finite):
        if cells is None:
            raise DatasetError(
                f"{file.path} line {number} is not a JSON object", advice="write one JSON object per line"
            )
        yield number, {name.strip().lower(): value for name, value in cells.items()}


def _finite(text: str) -> float | None:
    return number if math.isfinite(number := float(text)) else None


def _csv_rows(file: File) -> Iterator[tuple[int, Cells]]:
    table = open_table(file, lambda names: file_column(names) is not None and len(names - {""}) > 1)
    if table is None:
        return
    headings = Counter(filter(None, table.headings))
    if len(headings) > MAX_COLUMNS + 1:
        raise DatasetError(
            f"{file.path} has {len(headings):,} columns; the limit is {MAX_COLUMNS}",
            advice="remove some columns",
        )
    if twice := [name for name, count in headings.items() if count > 1]:
        raise DatasetError(f"{file.path} has two columns named {twice[0]!r}", advice="rename one of them")
    try:
        lines = without_row_names(table)
        check_row_lengths(file.path, table.headings, lines, PERSON_COLUMNS)
    except FileRejected as error:
        raise DatasetError(error.message, advice=error.advice) from error
    named = file_column(headings) or ""
    # Joined tables repeat their header.
    rows = [row for row in under_headings(table.headings, lines) if row.cells.get(named, "").lower() != named]
    has_commas = shows_decimal_commas(cell for row in rows for cell in row.cells.values())
    columns = {
        name: typed_column([row.cells.get(name, "") for row in rows], has_decimal_commas=has_commas)
        for name in headings
    }
    for place, row in enumerate(rows):
        cells = {name: values[place] for name, values in columns.items()}
        yield row.line, cells | {named: row.cells.get(named)}
