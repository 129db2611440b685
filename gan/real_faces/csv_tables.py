"""Reads the CSV tables of a data set strictly, with each row's cells by their column.

The header is recognised by the columns that the caller needs, so title rows may precede it.
"""

import operator
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import takewhile
from typing import Final

from facechain.gan.base.errors import DatasetError
from facechain.system.errors import FileRejected
from facechain.system.files.text_decoding import decode_file, decode_text
from facechain.system.files.text_tables import SAMPLE_BYTES, CsvTable, IsHeader, plain_cell, read_csv

from .list_files import File
from .reading_rules import ReadingRules

MAX_TABLE_BYTES: Final = 2**30

Columns = frozenset[str]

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

    @property
    def beyond_header(self) -> tuple[str, ...]:
        """The cells for which the header row has no cell, not even an empty one."""
        unnamed = len(list(takewhile(operator.not_, reversed(self.headings))))
        return self.surplus[unnamed:]

    def value(self, names: Sequence[str]) -> str:
        """Return the cell in the first of these columns that exists, or "" if none does."""
        return next((self.cells[name] for name in names if name in self.cells), "")

    def file(self, rules: ReadingRules) -> str:
        """Return the file that the row names, or "" if it names none."""
        column = rules.file_column(self.cells)
        return "" if column is None else self.cells[column]


def read_table(file: File, is_header: IsHeader) -> Iterator[CsvRow] | None:
    """Return the rows below the first line that `is_header` accepts, or None if there is no such line.

    Raises:
        DatasetError: the table is too large, or its text is malformed or in an unknown encoding.
    """
    if file.size_bytes > MAX_TABLE_BYTES:
        raise DatasetError(f"{file.path} is too large; the limit is {MAX_TABLE_BYTES} bytes")
    table = read_csv(file.path, file.open, is_header, strict=True)
    return None if table is None else _rows(table)


def read_file_table(file: File, columns: Sequence[str], rules: ReadingRules) -> Iterator[CsvRow] | None:
    """Like `read_table`, for a table with a column that names the files, and at least one of `columns`."""
    return read_table(
        file, lambda names: rules.file_column(names) is not None and not names.isdisjoint(columns)
    )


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
    try:
        return decode_file(file.path, file.read(max_bytes))
    except FileRejected as error:
        raise DatasetError(error.message, advice=error.advice) from error


def first_line(file: File) -> str:
    """Return a file's first line, for the error message when a table lacks the expected columns."""
    with file.open() as opened:
        sample = opened.read(SAMPLE_BYTES)
    return decode_text(sample, "replace").partition("\n")[0].strip()


def _rows(table: CsvTable) -> Iterator[CsvRow]:
    named = max((number for number, name in enumerate(table.headings, 1) if name), default=0)
    try:
        for line, cells in table.rows:
            values = tuple(map(plain_cell, cells))
            by_column = dict(zip(table.headings, values, strict=False))
            yield CsvRow(line=line, cells=by_column, surplus=values[named:], headings=table.headings)
    except FileRejected as error:
        raise DatasetError(error.message, advice=error.advice) from error
