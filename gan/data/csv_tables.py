"""Read CSV tables as people and spreadsheets write them, detecting the encoding, delimiter and header row.

The header is recognised by the columns that the caller needs, so title rows may precede it. An ambiguous
encoding, such as a legacy code page, is rejected with the line number and a remedy.
"""

from __future__ import annotations

import csv
import io
import re
import unicodedata
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import IO, Final

from facechain.gan.errors import DatasetError
from facechain.system.files.text_tables import (
    CELL_CHARACTERS_MAX,
    SAMPLE_BYTES,
    CsvRows,
    Dialect,
    detect_dialect,
    detect_encoding,
)

from .list_files import File

MAX_TABLE_BYTES: Final = 2**30
MAX_LINE_CHARACTERS: Final = CELL_CHARACTERS_MAX

SHOWN_BYTES: Final = 40
"""Number of bytes that an error message shows on each side of an undecodable byte."""

_ODD_WHITESPACE: Final = re.compile(r"[\0\t\r\n\u00a0\ufeff]+")
"""Matches control characters and special spaces that spreadsheets leave in cells. They are read as one space."""

Columns = frozenset[str]
IsHeader = Callable[[Columns], bool]

_NUMBER: Final = re.compile(r"[-+]?[\d.,]+(e[-+]?\d+)?", re.IGNORECASE)


@dataclass(frozen=True, slots=True, kw_only=True)
class CsvRow:
    """One line of a table.

    Attributes:
        line: number of the row's last line in the file, from 1.
        cells: the stripped values, by lower-case column name.
        surplus: the cells after the last column that has a name.
        headings: the names of all columns, including repeated ones.
    """

    line: int
    cells: Mapping[str, str]
    surplus: tuple[str, ...] = ()
    headings: tuple[str, ...] = field(default=(), compare=False)

    def value(self, names: Sequence[str]) -> str:
        """Return the cell in the first of these columns that exists, or "" if none does."""
        return next((self.cells[name] for name in names if name in self.cells), "")


def read_table(file: File, is_header: IsHeader) -> Iterator[CsvRow] | None:
    """Return the rows below the first line that `is_header` accepts, or None if there is no such line.

    Raises:
        DatasetError: the table is too large, or its text is malformed or in an unknown encoding.
    """
    if file.size_bytes > MAX_TABLE_BYTES:
        raise DatasetError(f"{file.path} is too large; the limit is {MAX_TABLE_BYTES} bytes")
    with file.open() as opened:
        sample = opened.read(SAMPLE_BYTES)
    form = detect_dialect(sample, lambda cells: is_header(frozenset(map(_column, cells))))
    return None if form is None else _rows(file, form)


def split_cell_lines(rows: Sequence[CsvRow], columns: Sequence[str]) -> list[int]:
    """Return the lines in which an unquoted delimiter, as in `Lee, Ann`, may have split a cell of these `columns`.

    Such a row has a value beyond the last column. Or it is longer than other rows, and the rest of the split
    cell has moved into a later column, which other rows leave empty. Numbers that every row has beyond the last
    column are a column without a heading.
    """
    usual = min((len(row.surplus) for row in rows), default=0)
    is_column = all(all(map(_NUMBER.fullmatch, row.surplus[len(row.surplus) - usual :])) for row in rows)
    if usual and is_column:
        return [row.line for row in rows if len(row.surplus) > usual]
    optional = {
        name for row in rows if len(row.surplus) == usual for name, cell in row.cells.items() if not cell
    }

    def has_moved(row: CsvRow) -> bool:
        last = next(name for name in reversed(list(row.cells)) if name)
        return len(row.surplus) > usual and last in optional and last not in columns and bool(row.cells[last])

    return [row.line for row in rows if row.surplus and (any(row.surplus) or has_moved(row))]


def read_text(file: File, max_bytes: int) -> str:
    """Read a text file of at most `max_bytes`, detecting its encoding.

    Raises:
        DatasetError: the file is too large, or is not valid in the detected encoding.
    """
    data = file.read(max_bytes)
    encoding = detect_encoding(data)
    try:
        return data.decode(encoding)
    except UnicodeDecodeError as error:
        raise _unreadable(file, encoding, "text") from error


def first_line(file: File) -> str:
    """Return a file's first line, for the error message when a table lacks the expected columns."""
    with file.open() as opened:
        sample = opened.read(SAMPLE_BYTES)
    lines = sample.decode(detect_encoding(sample), "replace").split("\n", 1)
    return lines[0].strip()


def _column(name: str) -> str:
    return _plain(name).lower()


def _plain(cell: str) -> str:
    """Normalise a cell: replace special whitespace with spaces, strip it, and apply Unicode NFC."""
    return unicodedata.normalize("NFC", _ODD_WHITESPACE.sub(" ", cell).strip())


def _lines(file: File, opened: IO[bytes], encoding: str) -> Iterator[str]:
    with io.TextIOWrapper(opened, encoding=encoding, newline=None) as text:
        for number, line in enumerate(iter(lambda: text.readline(MAX_LINE_CHARACTERS + 1), ""), 1):
            if len(line) > MAX_LINE_CHARACTERS:
                raise DatasetError(
                    f"{file.path} line {number} is too long; the limit is {MAX_LINE_CHARACTERS} characters"
                )
            yield line


def _rows(file: File, form: Dialect) -> Iterator[CsvRow]:
    with file.open() as opened:
        text = _lines(file, opened, form.encoding)
        reader = CsvRows(text, form, strict=True)
        try:
            rows = iter(reader)
            columns = tuple(map(_column, next(rows)))
            named = max((number for number, name in enumerate(columns, 1) if name), default=0)
            for cells in rows:
                if any(values := tuple(map(_plain, cells))):
                    by_column = dict(zip(columns, values, strict=False))
                    yield CsvRow(line=reader.line, cells=by_column, surplus=values[named:], headings=columns)
        except UnicodeDecodeError as error:
            raise _unreadable(file, form.encoding) from error
        except csv.Error as error:
            raise DatasetError(f"{file.path} line {reader.line} cannot be read as CSV: {error}") from error


def _unreadable(file: File, encoding: str, form: str = "CSV") -> DatasetError:
    """Return an error that shows the file's first line that is invalid in `encoding`.

    The file's actual encoding cannot be detected, so the error asks the user to save the file as UTF-8.
    """
    number, start, line = 1, 0, b""
    with file.open() as opened:
        for number, raw in enumerate(_lines(file, opened, "latin-1"), 1):  # noqa: B007 - used after the loop
            line = raw.encode("latin-1")
            try:
                line.decode(encoding)
            except UnicodeDecodeError as error:
                start = error.start
                break
    around = line[max(0, start - SHOWN_BYTES) : start + SHOWN_BYTES]
    return DatasetError(
        f"{file.path} line {number} cannot be read as UTF-8: "
        f"{around.strip().decode('ascii', 'backslashreplace')}",
        advice=f"save it as '{form} UTF-8'",
    )
