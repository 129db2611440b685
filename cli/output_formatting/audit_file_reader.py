"""Parses the file of an earlier `audit --out`, even after a spreadsheet or an editor has saved it again.

It detects the encoding, delimiter, columns and line ending, so that new results can be appended in the same
format. It never writes to the file.
"""

import codecs
import csv
import io
import re
from collections.abc import Iterator
from dataclasses import dataclass, field
from functools import partial
from itertools import islice
from pathlib import Path
from typing import BinaryIO, Final

from facechain.cli.errors import ExitCode, UsageError
from facechain.client.base.hash_parsing import parse_hash
from facechain.consensus.base.bounded_json import parse_json
from facechain.system.files.text_tables import column_key, detect_dialect

from .bulk_audit_lines import COLUMNS, ResultRow, csv_heading

JSON_START: Final = '{"subject": '
HEADING_LINES_MAX: Final = 20
"""How many lines are searched for the CSV header row, which may follow titles or Excel's `sep=` line."""

_REQUIRED_COLUMNS: Final = ("subject", "result", "exit_code")
_WHOLE_NUMBER: Final = re.compile(r"\s*(\d+)([.,]0*)?\s*")
_BYTE_ORDER_MARK: Final = "\ufeff"


@dataclass(slots=True, kw_only=True)
class AuditFileContents:
    """The results in an existing `audit --out` file, and the format in which that file is written."""

    encoding: str
    rows: list[ResultRow] = field(default_factory=list)
    line_end: str = "\n"
    delimiter: str = ","
    columns: tuple[str, ...] = ()
    """The CSV file's column names in order, including any that the user added. Empty if it has no header row."""
    kept_bytes: int = 0
    """The length in bytes of the file's complete lines. Anything after them is half a line left by a killed command."""
    needs_line_end: bool = False


def read_audit_file(path: Path, file: BinaryIO, *, is_csv: bool) -> AuditFileContents:
    """Parse an open `audit --out` file. Raises UsageError with the number of the first line that is not a result."""
    earlier = AuditFileContents(encoding=_encoding_of(file))
    file.seek(0)
    errors = "replace" if earlier.encoding.startswith("utf-16") else "surrogateescape"
    text = io.TextIOWrapper(file, earlier.encoding, errors, newline="")
    lines = _Lines(text, earlier, errors)
    try:
        (_read_csv if is_csv else _read_json)(lines, earlier)
    except (ValueError, TypeError, LookupError, RecursionError, OverflowError, csv.Error) as error:
        if not lines.is_broken_off(csv_heading() if is_csv else JSON_START):
            number, line = lines.first_not_kept
            raise UsageError(
                f"{path}, line {number} is not a result of an earlier audit: {line[:80]!r}",
                advice="remove that line, or choose a different file",
            ) from error
    finally:
        text.detach()
    return earlier


class _Lines:
    """An iterator over the lines of an `audit --out` file that tracks how far the file is valid.

    The parser calls `keep` after each valid result. That tells a later run where to append, and with which
    line ending.
    """

    def __init__(self, text: Iterator[str], earlier: AuditFileContents, errors: str) -> None:
        self._text = text
        self._earlier = earlier
        self._errors = errors
        self._kept = 0
        self._pending: list[str] = []

    def __iter__(self) -> _Lines:
        return self

    def __next__(self) -> str:
        self._pending.append(next(self._text))
        return self._pending[-1].removeprefix(_BYTE_ORDER_MARK)

    @property
    def is_ended(self) -> bool:
        """Whether the line that was read last ends with a line break."""
        return self._pending[-1].endswith(("\r", "\n"))

    @property
    def first_not_kept(self) -> tuple[int, str]:
        return self._kept + 1, self._pending[0].removeprefix(_BYTE_ORDER_MARK)

    def keep(self) -> None:
        """Mark all lines read so far as valid, so that they stay in the file when new results are appended."""
        for line in self._pending:
            self._earlier.kept_bytes += len(line.encode(self._earlier.encoding, self._errors))
            end = line[len(line.rstrip("\r\n")) :]
            self._earlier.line_end = end or self._earlier.line_end
            self._earlier.needs_line_end = not end and line != _BYTE_ORDER_MARK
        self._kept += len(self._pending)
        self._pending.clear()

    def is_broken_off(self, start: str) -> bool:
        """Return whether the file's only flaw is an unfinished last line, as a killed `audit --out` leaves it.

        Such a line is safe to delete. If nothing precedes it, the file might be an unrelated one, so the line
        must then match `start`, the text with which `audit` begins a new file.
        """
        if len(self._pending) != 1 or self.is_ended:
            return False
        line = self.first_not_kept[1]
        is_ours = start.startswith(line) or (start == JSON_START and line.startswith(start))
        return is_ours or bool(self._earlier.rows or self._earlier.columns)


def _read_json(lines: _Lines, earlier: AuditFileContents) -> None:
    for line in lines:
        if line.strip():
            content = parse_json(line)
            earlier.rows.append(
                _row(
                    *(str(content[name]) for name in _REQUIRED_COLUMNS),
                    regenerated=dict(content).get("regenerated"),
                    file_hash=dict(dict(content).get("image") or {}).get("file_hash"),
                )
            )
        lines.keep()


def _read_csv(lines: _Lines, earlier: AuditFileContents) -> None:
    _read_heading(lines, earlier)
    if not earlier.columns:
        return
    places = [earlier.columns.index(name) for name in _REQUIRED_COLUMNS]
    width = 1 + max(place for place, name in enumerate(earlier.columns) if name in COLUMNS)
    for cells in csv.reader(lines, delimiter=earlier.delimiter, strict=True):
        if len(cells) < width and not lines.is_ended:
            raise ValueError("an answer that was broken off")
        if any(cell.strip() for place, cell in enumerate(cells) if place in places):
            named = dict(zip(earlier.columns, cells, strict=False))
            earlier.rows.append(
                _row(
                    *(cells[place] for place in places),
                    regenerated=named.get("regenerated"),
                    file_hash=named.get("file_hash"),
                )
            )
        lines.keep()


def _read_heading(lines: _Lines, earlier: AuditFileContents) -> None:
    is_blank = True
    for line in islice(lines, HEADING_LINES_MAX):
        is_blank = is_blank and not line.strip()
        needed = set(_REQUIRED_COLUMNS if lines.is_ended else COLUMNS)
        if dialect := detect_dialect(line, partial(_has_columns, needed)):
            earlier.delimiter, earlier.columns = dialect.delimiter, tuple(map(column_key, dialect.headings))
            lines.keep()
            return
    if not is_blank or next(lines, None) is not None:
        raise ValueError("no heading")
    lines.keep()


def _has_columns(needed: set[str], headings: frozenset[str]) -> bool:
    return needed <= set(map(column_key, headings))


def _row(subject: str, result: str, exit_code: str, *, regenerated: object, file_hash: object) -> ResultRow:
    number = _WHOLE_NUMBER.fullmatch(exit_code)
    if number is None:
        raise ValueError("no exit code")
    return ResultRow(
        subject=subject,
        result=result.strip().lower(),
        exit_code=int(ExitCode(int(number[1]))),
        regenerated={"true": True, "false": False}.get(str(regenerated).strip().lower()),
        file_hash=parse_hash(str(file_hash)),
    )


def _encoding_of(file: BinaryIO) -> str:
    """Guess a file's encoding: UTF-16 if it has that byte-order mark, else UTF-8 if valid, else Excel's cp1252."""
    file.seek(0)
    marked = {codecs.BOM_UTF16_LE: "utf-16-le", codecs.BOM_UTF16_BE: "utf-16-be"}.get(file.read(2))
    if marked is not None:
        return marked
    file.seek(0)
    decoder = codecs.getincrementaldecoder("utf-8")()
    try:
        while piece := file.read(2**20):
            decoder.decode(piece)
    except UnicodeDecodeError:
        return "cp1252"
    return "utf-8"
