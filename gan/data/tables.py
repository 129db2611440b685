"""Tables as people and spreadsheets write them: any delimiter, any line ending, titles above the header.

Owns encoding, delimiter and header. A table is found by the columns that are wanted of it. What cannot be told for
certain, such as a code page, is refused with the line and the remedy.
"""

from __future__ import annotations

import codecs
import csv
import io
import re
import unicodedata
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import IO, Final

from ..errors import DatasetError
from .files import File

MAX_TABLE_BYTES: Final = 2**30
MAX_LINE_CHARACTERS: Final = 2**20
SAMPLE_BYTES: Final = 2**16
"""Of a table, to find its header in."""

TITLE_ROWS: Final = 20
"""Rows above the header, at most."""

SHOWN_BYTES: Final = 40
"""Before and after what cannot be read."""

DELIMITERS: Final = (",", ";", "\t", "|")
_MARKS: Final = (
    (codecs.BOM_UTF8, "utf-8-sig"),
    (codecs.BOM_UTF32_LE, "utf-32"),
    (codecs.BOM_UTF32_BE, "utf-32"),
    (codecs.BOM_UTF16_LE, "utf-16"),
    (codecs.BOM_UTF16_BE, "utf-16"),
)
"""Byte-order marks; the longer ones come before those that they begin with."""

_WHITE: Final = re.compile(r"[\0\t\r\n\u00a0\ufeff]+")
"""What spreadsheets and exports leave in a text where a blank or nothing is meant."""

Columns = frozenset[str]
IsHeader = Callable[[Columns], bool]


@dataclass(frozen=True, slots=True, kw_only=True)
class Row:
    """One line of a table.

    Attributes:
        line: where it ends in the file, from 1.
        cells: its values by the names of their columns in small letters, blanks around both removed.
    """

    line: int
    cells: Mapping[str, str]

    def value(self, names: Sequence[str]) -> str:
        """The cell in the first of these columns that the table has, "" without one."""
        return next((self.cells[name] for name in names if name in self.cells), "")


@dataclass(frozen=True, slots=True, kw_only=True)
class _Form:
    encoding: str
    delimiter: str
    titles: int


def read_table(file: File, is_header: IsHeader) -> Iterator[Row] | None:
    """The rows below the first line that `is_header` accepts; None when there is no such line.

    Raises:
        DatasetError: the table is too large, or its text cannot be read for certain.
    """
    if file.size_bytes > MAX_TABLE_BYTES:
        raise DatasetError(
            f"{file.path} is too large", expected=f"at most {MAX_TABLE_BYTES} bytes", got=str(file.size_bytes)
        )
    with file.open() as opened:
        sample = opened.read(SAMPLE_BYTES)
    form = _find_form(sample, is_header)
    return None if form is None else _rows(file, form)


def read_text(file: File, max_bytes: int) -> str:
    """The text of a list that is no table.

    Raises:
        DatasetError: it is larger than that, or its text cannot be read for certain.
    """
    data = file.read(max_bytes)
    encoding = _encoding(data)
    try:
        return data.decode(encoding)
    except UnicodeDecodeError as error:
        raise _unreadable(file, encoding, "text") from error


def first_line(file: File) -> str:
    """What a table begins with, for a person who is told that it is another one."""
    with file.open() as opened:
        sample = opened.read(SAMPLE_BYTES)
    lines = sample.decode(_encoding(sample), "replace").split("\n", 1)
    return lines[0].strip()


def _encoding(sample: bytes) -> str:
    """The encoding that a mark tells, or the zeros of UTF-16 without one; else UTF-8."""
    for mark, encoding in _MARKS:
        if sample.startswith(mark):
            return encoding
    start = sample[:64]
    if start[1::2].count(0) > len(start) // 4:
        return "utf-16-le"
    return "utf-16-be" if start[::2].count(0) > len(start) // 4 else "utf-8"


def _find_form(sample: bytes, is_header: IsHeader) -> _Form | None:
    encoding = _encoding(sample)
    text = codecs.getincrementaldecoder(encoding)("replace").decode(sample)
    for delimiter in DELIMITERS:
        reader = csv.reader(io.StringIO(text, newline=None), delimiter=delimiter, skipinitialspace=True)
        try:
            for titles, cells in zip(range(TITLE_ROWS + 1), reader, strict=False):
                if is_header(frozenset(map(_column, cells))):
                    return _Form(encoding=encoding, delimiter=delimiter, titles=titles)
        except csv.Error:
            continue
    return None


def _column(name: str) -> str:
    return _plain(name).lower()


def _plain(cell: str) -> str:
    """A cell as it is meant: other white space is a blank, none is around it, and letters are composed."""
    return unicodedata.normalize("NFC", _WHITE.sub(" ", cell).strip())


def _lines(file: File, opened: IO[bytes], encoding: str) -> Iterator[str]:
    with io.TextIOWrapper(opened, encoding=encoding, newline=None) as text:
        for number, line in enumerate(iter(lambda: text.readline(MAX_LINE_CHARACTERS + 1), ""), 1):
            if len(line) > MAX_LINE_CHARACTERS:
                raise DatasetError(
                    f"{file.path} line {number} is too long",
                    expected=f"at most {MAX_LINE_CHARACTERS} characters",
                )
            yield line


def _rows(file: File, form: _Form) -> Iterator[Row]:
    with file.open() as opened:
        text = _lines(file, opened, form.encoding)
        reader = csv.reader(text, delimiter=form.delimiter, skipinitialspace=True, strict=True)
        try:
            for _ in range(form.titles):
                next(reader)
            columns = [_column(name) for name in next(reader)]
            for cells in reader:
                if any(map(_plain, cells)):
                    values = map(_plain, cells)
                    yield Row(line=reader.line_num, cells=dict(zip(columns, values, strict=False)))
        except UnicodeDecodeError as error:
            raise _unreadable(file, form.encoding) from error
        except csv.Error as error:
            raise DatasetError(
                f"{file.path} line {reader.line_num} cannot be read", expected="CSV in UTF-8", got=str(error)
            ) from error


def _unreadable(file: File, encoding: str, form: str = "CSV") -> DatasetError:
    """Name the first line that is no text of this encoding; which code page it is in, its bytes cannot tell."""
    number, start, line = 1, 0, b""
    with file.open() as opened:
        for number, raw in enumerate(_lines(file, opened, "latin-1"), 1):  # noqa: B007 - it is told
            line = raw.encode("latin-1")
            try:
                line.decode(encoding)
            except UnicodeDecodeError as error:
                start = error.start
                break
    around = line[max(0, start - SHOWN_BYTES) : start + SHOWN_BYTES]
    return DatasetError(
        f"{file.path} line {number} cannot be read",
        expected=f"{form} in UTF-8",
        got=around.strip().decode("ascii", "backslashreplace"),
        hint=f"save it as '{form} UTF-8'",
    )
