"""Reads CSV and JSON Lines as people and spreadsheets write them, for every command that takes a table.

This module alone decides on a table's delimiter, its header row, and what counts as a number. The callers decide
what the columns mean, and what to do about a table that is rejected.
"""

import csv
import io
import json
import math
import re
import unicodedata
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import AbstractContextManager, suppress
from dataclasses import dataclass
from types import NoneType
from typing import IO, Any, Final, NamedTuple

from facechain.consensus.base.bounded_json import check_depth
from facechain.system.errors import FileRejected

from .text_decoding import UndecodableText, decode_text

SAMPLE_BYTES: Final = 2**16
"""Number of bytes at the start of a table that are searched for its header."""
TITLE_ROWS: Final = 20
"""Maximum number of rows that may precede a table's header row."""
DELIMITERS: Final = (",", ";", "\t", "|")
CELL_CHARACTERS_MAX: Final = 2**20
"""Size limit of a cell. Python's own limit is an eighth of this, too little for the pixels of a large face."""

_ODD_WHITESPACE: Final = re.compile(r"[\0\t\r\n\u00a0\ufeff]+")
"""Matches control characters and special spaces that spreadsheets leave in cells. They are read as one space."""
_MISSING: Final = frozenset({"", "na", "n/a", "#n/a", "nan", "null", "-"})
_NUMBER: Final = re.compile(r"[-+]?[0-9]{1,40}([.,][0-9]{0,40})?(e[-+]?[0-9]{1,3})?")
_PLAIN_NUMBER: Final = re.compile(r"-?(0|[1-9][0-9]{0,17})([.,][0-9]{1,40})?(e[-+]?[0-9]{1,2})?")
"""Matches a number that cannot be an identifier, as one with leading zeros or too long for 64 bits can."""
_THOUSANDS: Final = re.compile(r"-?[1-9]\d{0,2}[,.]\d{3}")

IsHeader = Callable[[frozenset[str]], bool]
"""Recognises a header row by its headings, which are plain and in lower case."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Dialect:
    """How a CSV file is written."""

    delimiter: str
    titles: int
    """The number of rows before the header row."""
    headings: tuple[str, ...]
    """The header row's cells, plain and in lower case."""
    written: tuple[str, ...]
    """The same cells as they are written."""
    is_quoted: bool
    """Whether the header row begins with a quotation mark."""


class CsvLine(NamedTuple):
    """One row of a CSV file, with the number of its last line, from 1."""

    number: int
    cells: list[str]


@dataclass(frozen=True, slots=True, kw_only=True)
class CsvTable:
    """A CSV file's dialect, and the rows below its header that are not blank. Those are read when they are taken."""

    dialect: Dialect
    rows: Iterator[CsvLine]

    @property
    def headings(self) -> tuple[str, ...]:
        return self.dialect.headings


def read_csv(
    name: str,
    open_file: Callable[[], AbstractContextManager[IO[bytes]]],
    is_header: IsHeader,
    *,
    strict: bool,
    errors: str = "strict",
) -> CsvTable | None:
    """Return the table that starts at the first row which `is_header` accepts, or None if there is no such row.

    With `strict`, a stray or missing quotation mark is an error, and so is a line longer than a cell may be. `errors`
    is that of `bytes.decode`. Taking the rows raises FileRejected, which is UndecodableText for another encoding.
    """
    with open_file() as file:
        sample = file.read(SAMPLE_BYTES)
    if (dialect := detect_dialect(decode_text(sample, "replace"), is_header)) is None:
        return None

    def rows() -> Iterator[CsvLine]:
        with open_file() as file, io.TextIOWrapper(file, json.detect_encoding(sample), errors) as text:
            yield from _rows(name, text, dialect, strict=strict)

    return CsvTable(dialect=dialect, rows=rows())


def detect_dialect(text: str, is_header: IsHeader) -> Dialect | None:
    """Find the first row that `is_header` accepts at the start of a text. Return None if there is none."""
    lines = list(io.StringIO(text, newline=None))
    for delimiter in DELIMITERS:
        reader = csv.reader(lines, delimiter=delimiter, skipinitialspace=True)
        with suppress(csv.Error):
            for titles, cells in zip(range(TITLE_ROWS + 1), reader, strict=False):
                headings = tuple(plain_cell(cell).lower() for cell in cells)
                if is_header(frozenset(headings)):
                    return Dialect(
                        delimiter=delimiter,
                        titles=titles,
                        headings=headings,
                        written=tuple(cells),
                        is_quoted=lines[reader.line_num - 1].startswith('"'),
                    )
    return None


def _rows(name: str, text: IO[str], dialect: Dialect, *, strict: bool) -> Iterator[CsvLine]:
    def lines() -> Iterator[str]:
        while line := text.readline(CELL_CHARACTERS_MAX + 1):
            if len(line) > CELL_CHARACTERS_MAX:
                raise FileRejected(
                    f"{name} line {reader.line_num + 1} is too long; the limit is {CELL_CHARACTERS_MAX} characters"
                )
            yield line

    # The limit belongs to the whole process, so a higher one that the program has set is kept.
    csv.field_size_limit(max(csv.field_size_limit(), CELL_CHARACTERS_MAX))
    reader = csv.reader(
        lines() if strict else text, delimiter=dialect.delimiter, skipinitialspace=True, strict=strict
    )
    done = 0
    try:
        for place, cells in enumerate(reader):
            done = reader.line_num
            if place > dialect.titles and any(map(plain_cell, cells)):
                yield CsvLine(done, cells)
    except UnicodeDecodeError as error:
        raise UndecodableText.of(name, error, form="CSV", lines_before=reader.line_num) from error
    except csv.Error as error:
        # An open quotation mark takes in the following lines, until the file or the room in a cell ends.
        if reader.line_num == done + 1 and "field limit" in str(error):
            raise FileRejected(f"{name} line {done + 1} cannot be read as CSV: {error}") from error
        raise FileRejected(
            f"{name} line {done + 1} has a quotation mark that is not closed at the end of its cell",
            advice="close it, and double any quotation mark inside the cell",
        ) from error


def plain_cell(cell: str) -> str:
    """Normalise a cell: replace special whitespace with spaces, strip it, and apply Unicode NFC."""
    return unicodedata.normalize("NFC", _ODD_WHITESPACE.sub(" ", cell).strip())


def column_key(heading: str) -> str:
    """Return the name by which a column is recognised: `File Name` is `file_name`."""
    return "_".join(heading.lower().split())


def is_missing(cell: str) -> bool:
    """Return whether a cell is empty, or has a word such as `NA` that programs write for a missing number."""
    return folded_cell(cell) in _MISSING


def read_number(cell: str) -> int | float | None:
    """Return the number in a cell, which may have a decimal comma, or None if the cell has none."""
    if (found := _NUMBER.fullmatch(folded_cell(cell))) is None:
        return None
    return float(found[0].replace(",", ".")) if found[1] or found[2] else int(found[0])


def typed_column(cells: Sequence[str], *, has_decimal_commas: bool = False) -> list[object]:
    """Return the cells of a column as numbers or truth values if all are such, and otherwise as text.

    An empty cell is None. A column stays text if all its commas could separate thousands, as in `1,234`. So it does
    if all its points could, and the table `has_decimal_commas`.
    """
    texts = list(map(folded_cell, cells))
    filled = set(texts) - _MISSING
    if filled and filled <= {"true", "false"}:
        return [text == "true" if text in filled else None for text in texts]
    marked = ([text for text in filled if mark in text] for mark in (",." if has_decimal_commas else ","))
    is_ambiguous = any(some and all(map(_THOUSANDS.fullmatch, some)) for some in marked)
    if filled and not is_ambiguous and all(map(_PLAIN_NUMBER.fullmatch, filled)):
        return list(map(read_number, texts))
    return [cell or None for cell in cells]


def shows_decimal_commas(cells: Iterable[str]) -> bool:
    """Return whether any cell of a table is a number whose comma can only be a decimal one."""
    return any(
        "," in cell and _PLAIN_NUMBER.fullmatch(cell) and not _THOUSANDS.fullmatch(cell) for cell in cells
    )


def of_one_type(values: list[object]) -> list[object]:
    """Return values in one type that holds them all exactly, which is text if no other does. A gap is None.

    Lists and objects stay as they are if the column has nothing else.
    """
    kinds = set(map(type, values)) - {NoneType}
    if kinds <= {str}:
        return values
    values = [None if value == "" or _is_nan(value) else value for value in values]
    kinds = set(map(type, values)) - {NoneType}
    largest = max((abs(value) for value in values if isinstance(value, int)), default=0)
    if kinds == {int, float} and largest <= 2**53:
        return [float(value) if isinstance(value, int) else value for value in values]
    if len(kinds) == 1 and kinds <= {bool, int, float, list, dict} and largest < 2**63:
        return values
    return list(map(as_text, values))


def as_text(value: object) -> str | None:
    """Return a value of JSON as JSON, and any other, such as a date, as Python writes it. None stays None."""
    if isinstance(value, int | float | list | dict):
        return json.dumps(value, default=str)
    return None if value is None else str(value)


def _is_nan(value: object) -> bool:
    return isinstance(value, float) and math.isnan(value)


def folded_cell(cell: str) -> str:
    """Return a cell in lower case, without surrounding space, and with plain digits, spaces and minus signs."""
    return unicodedata.normalize("NFKC", cell).strip().lower().replace("\N{MINUS SIGN}", "-")


def json_rows(text: str, **options: Any) -> Iterator[tuple[int, str, dict[str, Any] | None]]:
    """Yield the number and the text of each line that is not blank, with its object or None if it has none.

    `options` are those of `json.JSONDecoder`.
    """
    decode = json.JSONDecoder(**options).decode
    for number, line in enumerate(re.split(r"\r\n?|\n", text), 1):
        if content := line.strip().strip("\ufeff\x1a \t"):
            try:
                check_depth(content)
                row = decode(content)
            except ValueError, RecursionError:
                row = None
            yield number, content, row if isinstance(row, dict) else None
