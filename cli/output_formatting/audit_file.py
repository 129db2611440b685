"""Writes the CSV or JSON Lines file of `facechain audit --out`, with one line for each image.

An existing file is appended to, so that a repeated command audits only the images that have no line yet. A line counts
only for the bytes that it was about, so it is matched by the file's hash as well as by its name.

The earlier file is parsed even after a spreadsheet or an editor has saved it again. Its encoding, delimiter,
columns and line ending are detected, so that new results can be appended in the same format.
"""

import codecs
import csv
import io
import os
import re
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import islice
from pathlib import Path
from typing import TYPE_CHECKING, BinaryIO, Final

from facechain.cli.common.output import say
from facechain.cli.errors import ExitCode, UsageError
from facechain.client.auditing.image.evidence_json import printable_name
from facechain.client.auditing.image.image_reading import read_image_file
from facechain.client.base.hash_parsing import hash_unless_file, parse_hash
from facechain.consensus.base.bounded_json import parse_json
from facechain.media.pixels.pixel_hashing import file_hash
from facechain.system.errors import FileRejected
from facechain.system.files.locks import take_turn
from facechain.system.files.text_tables import column_key, detect_dialect

from .bulk_audit_lines import (
    COLUMNS,
    GONE,
    ResultRow,
    cell,
    csv_heading,
    csv_line,
    gone_line,
    json_line,
    row_of,
)

if TYPE_CHECKING:
    from facechain.client.auditing.image.bulk_audit import Audited

CSV_SUFFIX: Final = ".csv"
JSON_SUFFIXES: Final = frozenset({".jsonl", ".ndjson"})
JSON_START: Final = '{"subject": '
HEADING_LINES_MAX: Final = 20
"""How many lines are searched for the CSV header row, which may follow titles or Excel's `sep=` line."""

_REQUIRED_COLUMNS: Final = ("subject", "result", "exit_code")
_WHOLE_NUMBER: Final = re.compile(r"\s*(\d+)([.,]0*)?\s*")
_BYTE_ORDER_MARK: Final = "\ufeff"


class AuditFile:
    """The open CSV or JSON Lines file to which `facechain audit --out` appends one result per image.

    If an image has several lines, because its result has changed, the last one counts. That may say that it is `gone`.
    """

    def __init__(self, path: Path, file: BinaryIO, *, regenerate: bool = False) -> None:
        """Load the audit results that `file` already contains, and prepare it for appending more.

        If an earlier run was killed in the middle of a line, that line is removed. With `regenerate`, an image
        gets a new line once it is generated again. Random samples add none, or the file would grow with each run.
        """
        self.path = path
        self._file = file
        self._met: set[str] = set()
        """The subjects that this run has audited or skipped."""
        self._audited: set[str] = set()
        self._is_csv = path.suffix.lower() == CSV_SUFFIX
        self._earlier = _read_audit_file(path, file, is_csv=self._is_csv)
        self._rows = {row.subject: row for row in self._earlier.rows}
        self._adds_regenerated = regenerate and "regenerated" in (self._earlier.columns or COLUMNS)
        self._has_hashes = "file_hash" in (self._earlier.columns or COLUMNS)
        if file.tell() > self._earlier.kept_bytes:
            file.truncate(self._earlier.kept_bytes)
        if self._earlier.needs_line_end:
            self._write_line("")
        if self._is_csv and not self._earlier.columns:
            self._write_line(csv_heading())

    @property
    def rows(self) -> list[ResultRow]:
        """The result for each image in the file, including those of earlier runs."""
        return [row for row in self._rows.values() if row.result != GONE]

    @property
    def earlier_count(self) -> int:
        """How many of the `rows` are from an earlier run, and were not audited again."""
        return sum(row.subject not in self._audited for row in self.rows)

    def has(self, name: str, read: Callable[[], bytes] | None = None, *, regenerated: bool = False) -> bool:
        """Return whether the file has a result for the image `name`: with `regenerated`, one of generating it again.

        `read` gives the image's present bytes. Without it, `name` is the path of a file, or a hash.
        """
        row = self._find(name)
        if row is None or row.result == GONE:
            return False
        self._met.add(row.subject)
        if row.exit_code == ExitCode.UNVOUCHED or (regenerated and row.regenerated is None):
            return False
        if read is None and hash_unless_file(name) is not None:
            return row.file_hash is None
        return row.file_hash is not None and row.file_hash == _hash_of(read or partial(_read_file, name))

    def settle(self, prefix: str) -> None:
        """Cancel the stale lines of the files below `prefix`. Call it when this run has met all images that are there.

        A file that has passed keeps its line after it was removed, but not after something else has taken its name.
        """
        starts = (cell(prefix), printable_name(prefix))
        for subject, row in list(self._rows.items()):
            is_below = f"{subject}/".startswith(starts)
            is_stale = is_below and subject not in self._met and row.result != GONE
            if is_stale and (row.exit_code or _is_replaced(row)):
                columns = (self._earlier.columns or COLUMNS) if self._is_csv else None
                self._write_line(gone_line(subject, columns=columns, delimiter=self._earlier.delimiter))
                self._rows[subject] = ResultRow(subject=subject, result=GONE, exit_code=0)

    def _find(self, name: str) -> ResultRow | None:
        written = cell(name) if self._is_csv else printable_name(name)
        # A spreadsheet may drop the apostrophe that keeps a cell from being a formula.
        forms = (written, printable_name(name), self._encoded(written).decode(self._earlier.encoding))
        return next((self._rows[form] for form in forms if form in self._rows), None)

    def add(self, item: Audited, not_checked: Sequence[str] = ()) -> None:
        """Append a result in the file's existing format and encoding, and flush it, unless it is there already.

        A failure to reproduce the same bytes is not replaced by a result that did not try. `not_checked` is for `json_line`.
        """
        row, earlier = row_of(item), self._find(item.name)
        subject = (earlier or row).subject
        self._met.add(subject)
        self._audited.add(subject)
        if earlier is not None and not self._supersedes(row, earlier):
            return
        columns, delimiter = self._earlier.columns or COLUMNS, self._earlier.delimiter
        self._write_line(
            csv_line(item, columns=columns, delimiter=delimiter)
            if self._is_csv
            else json_line(item, not_checked)
        )
        self._rows[subject] = replace(row, subject=subject)

    def _supersedes(self, row: ResultRow, earlier: ResultRow) -> bool:
        if self._has_hashes and row.file_hash != earlier.file_hash:
            return True
        if row.regenerated is None:
            return row.result != earlier.result and earlier.regenerated is not False
        return row.result != earlier.result or (
            self._adds_regenerated and row.regenerated != earlier.regenerated
        )

    def _write_line(self, line: str) -> None:
        self._file.write(self._encoded(line + self._earlier.line_end))
        self._file.flush()

    def _encoded(self, text: str) -> bytes:
        return text.encode(self._earlier.encoding, "backslashreplace")


def _is_replaced(row: ResultRow) -> bool:
    return os.path.lexists(row.subject) and row.file_hash != _hash_of(partial(_read_file, row.subject))


def _read_file(name: str) -> bytes:
    path = Path(name)
    return read_image_file(path) if path.is_file() else b""  # reading a pipe might never end


def _hash_of(read: Callable[[], bytes]) -> bytes | None:
    """Return a file's hash, or None if the file cannot be read. Its audit will then say why."""
    try:
        return file_hash(read())
    except OSError, FileRejected, UsageError:
        return None


@contextmanager
def open_audit_file(path: Path, *, regenerate: bool = False) -> Iterator[AuditFile]:
    """Open or create an `audit --out` file, and wait until no other audit uses it.

    Raises UsageError for an unknown suffix or unrelated content.
    """
    suffix = path.suffix.lower()
    if suffix != CSV_SUFFIX and suffix not in JSON_SUFFIXES:
        raise UsageError(f"--out must be a .csv or .jsonl file, not {str(path)!r}")
    with path.open(
        "a+b"
    ) as file:  # appending overwrites nothing, even where the lock does not reach other hosts
        try:
            turn = take_turn(path, wait=False)
        except BlockingIOError:
            say(f"waiting for another audit that writes to {path}")
            turn = take_turn(path)
        with turn:
            yield AuditFile(path, file, regenerate=regenerate)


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


def _read_audit_file(path: Path, file: BinaryIO, *, is_csv: bool) -> AuditFileContents:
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
