"""Reads CSV and JSON Lines as people and spreadsheets write them, for every command that takes a table.

This module alone decides on a table's delimiter, its header row, and what counts as a number. The callers decide
what the columns mean, and what to do about a table that is rejected.
"""

import csv
import io
import json
import re
import unicodedata
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, suppress
from dataclasses import dataclass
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
_THOUSANDS: Final = re.compile(r"-?[1-9]\d{0,2},\d{3}")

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


class CsvLine(NamedTuple):
    """One row of a CSV file, with the number of its last line, from 1."""

    number: int
    cells: list[str]


@dataclass(frozen=True, slots=True, kw_only=True)
class CsvTable:
    """A CSV file's headings, and the rows below them that are not blank. Those are read when they are taken."""

    headings: tuple[str, ...]
    rows: Iterator[CsvLine]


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

    return CsvTable(headings=dialect.headings, rows=rows())


def detect_dialect(text: str, is_header: IsHeader) -> Dialect | None:
    """Find the first row that `is_header` accepts at the start of a text. Return None if there is none."""
    for delimiter in DELIMITERS:
        reader = csv.reader(io.StringIO(text, newline=None), delimiter=delimiter, skipinitialspace=True)
        with suppress(csv.Error):
            for titles, cells in zip(range(TITLE_ROWS + 1), reader, strict=False):
                headings = tuple(plain_cell(cell).lower() for cell in cells)
                if is_header(frozenset(headings)):
                    return Dialect(delimiter=delimiter, titles=titles, headings=headings)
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
    try:
        for place, cells in enumerate(reader):
            if place > dialect.titles and any(map(plain_cell, cells)):
                yield CsvLine(reader.line_num, cells)
    except UnicodeDecodeError as error:
        raise UndecodableText.of(name, error, form="CSV", lines_before=reader.line_num) from error
    except csv.Error as error:
        raise FileRejected(f"{name} line {reader.line_num} cannot be read as CSV: {error}") from error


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


def typed_column(cells: Sequence[str]) -> list[object]:
    """Return the cells of a column as numbers or truth values if all are such, and otherwise as text.

    An empty cell is None. A column stays text if all its commas could separate thousands, as in `1,234`.
    """
    texts = list(map(folded_cell, cells))
    filled = set(texts) - _MISSING
    if filled and filled <= {"true", "false"}:
        return [text == "true" if text in filled else None for text in texts]
    with_comma = [text for text in filled if "," in text]
    is_ambiguous = bool(with_comma) and all(map(_THOUSANDS.fullmatch, with_comma))
    if filled and not is_ambiguous and all(map(_PLAIN_NUMBER.fullmatch, filled)):
        return list(map(read_number, texts))
    return [cell or None for cell in cells]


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
