"""Splits CSV and JSON Lines into rows, for every command that reads a table of labels.

It detects the encoding, the delimiter and the header row, so that `produce` and `audit` read one table alike. The
callers decide what the cells mean, and what to do about a malformed row.
"""

from __future__ import annotations

import codecs
import csv
import io
import json
import re
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from typing import Any, Final

from facechain.consensus.base.bounded_json import check_depth

SAMPLE_BYTES: Final = 2**16
"""Number of bytes at the start of a table that are searched for its header."""
TITLE_ROWS: Final = 20
"""Maximum number of rows that may precede a table's header row."""
DELIMITERS: Final = (",", ";", "\t", "|")
CELL_CHARACTERS_MAX: Final = 2**20
"""Size limit of a cell. Python's own limit is an eighth of this, too little for the pixels of a large face."""

_BYTE_ORDER_MARKS: Final = (
    (codecs.BOM_UTF8, "utf-8-sig"),
    (codecs.BOM_UTF32_LE, "utf-32"),
    (codecs.BOM_UTF32_BE, "utf-32"),
    (codecs.BOM_UTF16_LE, "utf-16"),
    (codecs.BOM_UTF16_BE, "utf-16"),
)
"""Byte-order marks and their encodings. UTF-32 precedes UTF-16, because its mark starts with the same bytes."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Dialect:
    """How a CSV file is written."""

    encoding: str
    delimiter: str
    titles: int
    """The number of rows before the header row."""


def detect_encoding(sample: bytes) -> str:
    """Detect an encoding from a byte-order mark or from the zero bytes of UTF-16. The default is UTF-8."""
    for mark, encoding in _BYTE_ORDER_MARKS:
        if sample.startswith(mark):
            return encoding
    start = sample[:64]
    if start[1::2].count(0) > len(start) // 4:
        return "utf-16-le"
    return "utf-16-be" if start[::2].count(0) > len(start) // 4 else "utf-8"


def detect_dialect(sample: bytes, is_header: Callable[[list[str]], bool]) -> Dialect | None:
    """Find the first row whose cells `is_header` accepts at the start of a file. Return None if there is none."""
    encoding = detect_encoding(sample)
    text = codecs.getincrementaldecoder(encoding)("replace").decode(sample[:SAMPLE_BYTES])
    for delimiter in DELIMITERS:
        reader = csv.reader(io.StringIO(text, newline=None), delimiter=delimiter, skipinitialspace=True)
        try:
            for titles, cells in zip(range(TITLE_ROWS + 1), reader, strict=False):
                if is_header(cells):
                    return Dialect(encoding=encoding, delimiter=delimiter, titles=titles)
        except csv.Error:
            continue
    return None


class CsvRows:
    """Iterates over the rows of a CSV file, starting with its header row. Iterating raises `csv.Error`."""

    def __init__(self, lines: Iterable[str], dialect: Dialect, *, strict: bool) -> None:
        """With `strict`, a stray or missing quotation mark is an error."""
        # The limit belongs to the whole process, so a higher one that the program has set is kept.
        csv.field_size_limit(max(csv.field_size_limit(), CELL_CHARACTERS_MAX))
        self._reader = csv.reader(lines, delimiter=dialect.delimiter, skipinitialspace=True, strict=strict)
        self._titles = dialect.titles

    @property
    def line(self) -> int:
        """The number of the last line that was read, from 1."""
        return self._reader.line_num

    def __iter__(self) -> Iterator[list[str]]:
        return (cells for number, cells in enumerate(self._reader) if number >= self._titles)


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
            except (ValueError, RecursionError):
                row = None
            yield number, content, row if isinstance(row, dict) else None
