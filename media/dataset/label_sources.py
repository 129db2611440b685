"""Reads the files from which a data set's images may get their labels, and finds the images that each row is about.

An audit compares whatever it can read of a table. A loader must instead know whether a table is wholly right, so the
first fault of each is kept, and `set_labels` decides whether it matters.
"""

import io
import posixpath
import re
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final, NamedTuple

from facechain.media.files.file_columns import LABEL_TABLE_NAME, file_column
from facechain.media.files.label_csv import check_row_lengths, is_image_name, without_row_names
from facechain.system.errors import ExplainedError, FileRejected, MissingPackageError
from facechain.system.files.text_decoding import UndecodableText, decode_file, decode_text
from facechain.system.files.text_tables import SAMPLE_BYTES, CsvTable, json_rows, read_csv
from facechain.system.files.zip_bomb_limits import NestingBudget

from .columnar_files import describe_columnar, read_rows
from .label_tables import (
    FILE_KEY,
    SIDECARS,
    LabelTable,
    LabelTables,
    column_names,
    is_json_lines,
    is_text_table,
    read_sidecar,
    sidecar_names,
)
from .people import PERSON_HEADINGS
from .table import FILE_NAME

REPEATED_CHARACTERS_MAX: Final = 2**26
"""Size limit of the labels that are repeated because one row is about several images. A small table could ask for terabytes."""

_OTHER_FORM: Final = re.compile(r"(metadata|labels)\.(xlsx?|ods|json)")
"""Matches the name of a table that looks as if it had the labels, in a form that is not read."""
_BETWEEN_CELLS: Final = re.compile(r'[,;|"\t]')
_COLUMN_ADVICE: Final = f"give the table a `{FILE_NAME}` column with each image's path"


class SourceRow(NamedTuple):
    """One row of a table, or the JSON file beside an image."""

    file: str
    number: int
    """Its line or row in the file, from 1. It is 0 for a JSON file."""
    paths: Sequence[str]
    values: dict[str, object]

    def __str__(self) -> str:
        unit = "row" if _is_parquet(self.file) else "line"
        return f"{self.file} {unit} {self.number}" if self.number else self.file


@dataclass(slots=True, kw_only=True, eq=False)
class LabelSource:
    """A table, or all JSON files beside the images."""

    table: LabelTable
    rows: list[tuple[str, SourceRow]] = field(default_factory=list)
    """Each row with the image that it is about."""
    classes: Mapping[str, Sequence[object]] = field(default_factory=dict)
    """The names of the classes of each column that a Parquet file stores as numbers."""
    fault: ExplainedError | None = None
    is_doubtful: bool = False
    """Whether a file with a fault may be no label table at all."""


def may_be_table(path: str) -> bool:
    """Return whether a file's name is that of a table."""
    name = posixpath.basename(path).lower()
    return is_text_table(name) or _is_parquet(name) or _OTHER_FORM.fullmatch(name) is not None


class SourceReader:
    """Reads the sources of labels among a data set's files. The arguments are those of `read_set_labels`."""

    def __init__(
        self, images: Sequence[str], files: Collection[str], read: Callable[[str], bytes], folder: Path | None
    ) -> None:
        self._images, self._files, self._read = images, files, read
        self._tables = LabelTables(images, files, folder)
        self._repeated = 0

    def table(self, name: str, *, is_chosen: bool = False) -> LabelSource:
        """Read a table. One that is about other things has neither rows nor a fault."""
        source = LabelSource(
            table=LabelTable(name=name, is_text=not (is_json_lines(name) or _is_parquet(name)))
        )
        is_meant = is_chosen or _is_named_for_labels(name)
        rows: list[SourceRow] = []
        try:
            data = self._read(name)
            source.fault = self._parse(source, data, rows, is_meant=is_meant)
            for row in rows:
                self._count_repeats(row)
        except FileNotFoundError:
            source.fault = _missing(name) if is_meant else None
            return source
        except (FileRejected, MissingPackageError) as error:
            source.fault, source.is_doubtful = error, not is_meant
            return source
        is_about_files, ambiguity = self._tie(source, rows)
        source.fault = source.fault or ambiguity
        if source.rows:
            return source
        is_undecodable = isinstance(source.fault, UndecodableText)
        if is_about_files and not is_chosen:
            source.fault = source.fault if is_meant and not is_undecodable else None
        elif is_meant or ambiguity or self._looks_like_labels(source.table, data):
            is_empty = not (rows or source.fault)
            source.is_doubtful = is_empty or not (is_meant or is_undecodable)
            source.fault = source.fault or self._unmatched(name, rows)
        else:
            source.fault = None
        return source

    def sidecars(self) -> LabelSource:
        """Read the JSON files beside the images, as one table."""
        source = LabelSource(table=LabelTable(name=SIDECARS, is_sidecar=True))
        owners: defaultdict[str, list[str]] = defaultdict(list)
        for image in self._images if any(name.endswith(".json") for name in self._files) else ():
            for name in filter(self._files.__contains__, sidecar_names(image)):
                owners[name].append(image)
        missing = None
        for name, images in owners.items():
            try:
                data = self._read(name)
            except FileNotFoundError:
                missing = missing or name
                continue
            except FileRejected as error:
                return LabelSource(table=source.table, fault=error, is_doubtful=True)
            try:
                sidecar = read_sidecar(name, data)
                row = SourceRow(name, 0, images, sidecar.values())
                self._count_repeats(row)
                source.rows += ((image, row) for image in images)
            except FileRejected as error:
                source.fault = source.fault or error
        if missing and not (source.rows or source.fault):
            source.fault, source.is_doubtful = _missing(missing), True
        return source

    def _parse(
        self, source: LabelSource, data: bytes, rows: list[SourceRow], *, is_meant: bool
    ) -> FileRejected | None:
        """Add the legible rows of a table to `rows`, and return its first fault."""
        name = source.table.name
        if _is_parquet(name):
            source.classes = describe_columnar(io.BytesIO(data), name).classes
        try:
            rows += _rows(name, data, "strict", is_meant=is_meant)
        except UndecodableText as error:
            with suppress(FileRejected):
                rows += _rows(name, data, "replace", is_meant=False)
            return error
        except FileRejected as error:
            return error
        return None

    def _tie(self, source: LabelSource, rows: Sequence[SourceRow]) -> tuple[bool, FileRejected | None]:
        """Give a source the rows that name images.

        Return whether any row names another file of the set, and an error if one fits several images.
        """
        named = [(path, row) for row in rows for path in row.paths]
        files = self._tables.files_named(source.table, [path for path, _ in named])
        is_about_files, ambiguous = False, None
        for file, (path, row) in zip(files, named, strict=True):
            if file is None:
                if ambiguous is None and self._tables.is_ambiguous(source.table, path):
                    ambiguous = FileRejected(
                        f"{row} names {path!r:.80}, which fits several images",
                        advice="write each image's path with its folder",
                    )
            elif self._tables.is_image(file):
                source.rows.append((file, row))
            else:
                is_about_files = True
        return is_about_files, ambiguous

    def _count_repeats(self, row: SourceRow) -> None:
        if len(row.paths) > 1:
            self._repeated += len(repr(row.values)) * (len(row.paths) - 1)
            if self._repeated > REPEATED_CHARACTERS_MAX:
                raise FileRejected(
                    f"{row} is about several images, and such labels take more than {REPEATED_CHARACTERS_MAX:,} characters in all"
                )

    def _looks_like_labels(self, table: LabelTable, data: bytes) -> bool:
        """Return whether a file is a workbook named for labels, or has a line with one image's name and more."""
        if table.name.lower().endswith((".xls", ".xlsx", ".ods")):
            return True
        for line in decode_text(data[:SAMPLE_BYTES], "replace").split("\n"):
            for cells in (list(filter(None, map(str.strip, _BETWEEN_CELLS.split(line)))), line.split()):
                names = [cell for cell in cells if is_image_name(cell)]
                is_row = len(names) == 1 < len(cells) or table.name.lower().endswith(".json")
                if is_row and any(self._tables.may_name_image(table, name) for name in names):
                    return True
        return False

    def _unmatched(self, name: str, rows: Sequence[SourceRow]) -> FileRejected:
        if not (rows and self._images):
            return FileRejected(f"{name} has no row for any image")
        return FileRejected(
            f"{name} does not match any image: {rows[0]} names {rows[0].paths[0]!r:.80}, but the images have "
            f"names such as {self._images[0]!r}",
            advice=_COLUMN_ADVICE,
        )


def _is_parquet(name: str) -> bool:
    return name.lower().endswith(".parquet")


def _is_named_for_labels(path: str) -> bool:
    name = posixpath.basename(path).lower()
    if name == "labels.txt":  # some programs keep a list of classes there
        return False
    return name in {"metadata.parquet", "labels.parquet"} or LABEL_TABLE_NAME.fullmatch(name) is not None


def _missing(name: str) -> FileRejected:
    return FileRejected(f"the label file {name} is missing", advice="fetch it, if the node still has it")


def _rows(name: str, data: bytes, errors: str, *, is_meant: bool) -> Iterator[SourceRow]:
    """Yield the rows that name files. Unless a table `is_meant` for labels, it may have other rows too."""
    if not (_is_parquet(name) or is_json_lines(name)):
        yield from _csv_rows(name, data, errors)
        return
    for number, values in _parquet_rows(name, data) if _is_parquet(name) else _json_rows(name, data, errors):
        columns = _file_columns(values)
        row = SourceRow(
            name, number, [path for column in columns for path in _paths(values.pop(column))], values
        )
        if row.paths:
            yield row
        elif is_meant:
            raise FileRejected(f"{row} has no {FILE_NAME}", advice=_COLUMN_ADVICE)
        elif _is_parquet(name) and not columns:
            return


def _file_columns(headings: Collection[str]) -> list[str]:
    """Return the columns that name a row's images. Without `file_name`, `datasets` takes those like `left_file_name`."""
    if FILE_NAME in headings:
        return [FILE_NAME]
    usual = file_column(headings)
    if usual is not None and usual.lower().replace(" ", "_") == FILE_NAME:
        return [usual]
    return list(filter(FILE_KEY.fullmatch, headings)) or ([] if usual is None else [usual])


def _paths(cell: object) -> Iterable[str]:
    items = cell if isinstance(cell, list) else [cell]
    return (str(item) for item in items if isinstance(item, str | int) and item != "")


def _json_rows(name: str, data: bytes, errors: str) -> Iterator[tuple[int, dict[str, object]]]:
    text = decode_file(name, data) if errors == "strict" else decode_text(data, errors)
    malformed = None
    for number, _, values in json_rows(text):
        if values is None:
            malformed = malformed or number
        else:
            yield number, values
    if malformed:
        raise FileRejected(
            f"{name} line {malformed} is not a JSON object", advice="write one object per line"
        )


def _parquet_rows(name: str, data: bytes) -> Iterator[tuple[int, dict[str, object]]]:
    budget = NestingBudget()
    budget.add_outer(len(data))
    return enumerate((row.labels for row in read_rows(io.BytesIO(data), name, budget)), 1)


def _csv_rows(name: str, data: bytes, errors: str) -> Iterator[SourceRow]:
    def table(*, strict: bool) -> CsvTable:
        found = read_csv(
            name,
            lambda: io.BytesIO(data),
            lambda names: bool(_file_columns(names)),
            strict=strict,
            errors=errors,
        )
        if found is None:
            first = decode_text(data[:SAMPLE_BYTES], "replace").partition("\n")[0]
            raise FileRejected(
                f"{name} has no header row with a `{FILE_NAME}` column; line 1 is {first!r:.80}",
                advice=_COLUMN_ADVICE,
            )
        return found

    if _OTHER_FORM.fullmatch(posixpath.basename(name).lower()):
        raise FileRejected(f"{name} is not in a form that facechain reads", advice="save it as CSV UTF-8")
    whole, fault = table(strict=True), None
    names = _names_in(name, whole)
    try:
        lines = without_row_names(whole)
        check_row_lengths(name, whole.headings, lines, PERSON_HEADINGS)
    except FileRejected as error:  # the rows still show whether the table is about the images
        lines, fault = list(table(strict=False).rows), error
    columns = set(_file_columns(names))
    for number, cells in lines:
        values: dict[str, object] = {
            key: cell.strip() for key, cell in zip(names, cells, strict=False) if key
        }
        if paths := [
            path for column in sorted(columns.intersection(values)) for path in _paths(values.pop(column))
        ]:
            yield SourceRow(name, number, paths, values)
    if fault is not None:
        raise fault


def _names_in(name: str, table: CsvTable) -> list[str]:
    """Return the names of a CSV table's columns. In a table that is meant for `datasets`, they are the same as there."""
    dialect = table.dialect
    is_loaded = LabelTable(name=name).is_loaded
    try:
        keys = column_names(table.headings)
    except FileRejected as error:
        raise FileRejected(
            f"{name} line {dialect.titles + 1} has more than one {FILE_NAME} column"
        ) from error
    written = [heading.strip() for heading in dialect.written]
    is_plain = len(set(filter(None, written))) == len(list(filter(None, written)))
    return written if is_loaded and is_plain and any(map(FILE_KEY.fullmatch, written)) else keys
