"""Finds out whether the cells of a label table's rows stand under their headings.

A row that is longer than the header has usually been shifted, by a comma that is not in quotes or by the row names
that R writes without a heading. Read as it stands, it would give an image the wrong labels.
"""

import operator
import posixpath
import re
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import takewhile
from typing import Final

from facechain.media.formats.identification import IMAGE_SUFFIXES
from facechain.system.errors import FileRejected
from facechain.system.files.text_tables import CsvLine, CsvTable, plain_cell

from .file_columns import file_column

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

    def file(self, column_among: Callable[[Collection[str]], str | None]) -> str:
        """Return the cell in the file column, or "" if the row has none."""
        column = column_among(self.cells)
        return "" if column is None else self.cells[column]

    def value(self, names: Sequence[str]) -> str:
        """Return the cell in the first of these columns that exists, or "" if none does."""
        return next((self.cells[name] for name in names if name in self.cells), "")


def under_headings(headings: tuple[str, ...], lines: Iterable[CsvLine]) -> Iterator[CsvRow]:
    """Put the cells of each line under the table's headings."""
    named = _named(headings)
    for number, cells in lines:
        values = tuple(map(plain_cell, cells))
        by_column = dict(zip(headings, values, strict=False))
        yield CsvRow(line=number, cells=by_column, surplus=values[named:], headings=headings)


def without_row_names(table: CsvTable) -> list[CsvLine]:
    """Return a table's rows, and drop the first cell of each if that is a row name from R's `write.table`."""
    lines = list(table.rows)
    if has_row_names(table, lines):
        return [line._replace(cells=line.cells[1:]) for line in lines]
    return lines


def has_row_names(table: CsvTable, rows: Iterable[CsvLine]) -> bool:
    """Return whether every row has one cell too many, and the cells after the file column name different images."""
    lines = []
    for line in rows:
        if len(line.cells) != len(table.headings) + 1:
            return False
        lines.append(line)
    if not lines or (column := file_column(table.headings)) is None:
        return False
    at = table.headings.index(column)
    names, before, files = ([line.cells[place].strip() for line in lines] for place in (0, at, at + 1))
    if len(set(names)) < len(lines) or len(set(files)) < len(lines) or not all(map(is_image_name, files)):
        return False
    if before != files and any(map(is_image_name, before)):
        return False
    # A comma in an earlier column, as in `0,25` or `Lee, Ann`, moves the file's name just as far.
    is_counted = names == [str(number + 1) for number in range(len(lines))]
    has_split_number = all(sum(map(str.isdecimal, line.cells[1 : at + 1])) > 1 for line in lines)
    may_be_split = at > 0 and table.dialect.delimiter == "," and not table.dialect.is_quoted
    return not may_be_split or (is_counted and not has_split_number)


def is_image_name(cell: str) -> bool:
    """Return whether a cell ends with the suffix of an image."""
    return posixpath.splitext(cell)[1].lower() in IMAGE_SUFFIXES


def check_row_lengths(
    name: str, headings: tuple[str, ...], lines: Sequence[CsvLine], people: Sequence[str]
) -> None:
    """Raise FileRejected if a row is longer than the header. `people` are the columns that `split_cell_lines` takes."""
    named = _named(headings)
    if all(len(line.cells) <= named for line in lines):
        return
    rows = list(under_headings(headings, lines))
    # A decimal comma shifts every row alike, so even numbers must not lie beyond the header.
    too_long = [row.line for row in rows if any(row.surplus[len(headings) - named :])]
    if shifted := too_long or split_cell_lines(rows, people):
        raise FileRejected(
            f"{name} line {shifted[0]} has more cells than the table has columns",
            advice='put quotes around values that contain a comma, as in "Lee, Ann" or "0,25", and give every '
            "column a heading",
        )


def _named(headings: Sequence[str]) -> int:
    """Return the number of columns up to the last one that has a heading."""
    return len(headings) - len(list(takewhile(operator.not_, reversed(headings))))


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
