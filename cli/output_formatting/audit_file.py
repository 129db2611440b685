"""Writes the CSV or JSON Lines file of `facechain audit --out`, with one line for each image.

An existing file is appended to, so that a repeated command audits only the images that have no line yet. A line counts
only for the bytes that it was about, so it is matched by the file's hash as well as by its name.
"""

import os
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, BinaryIO, Final

from facechain.cli.common.output import say
from facechain.cli.errors import ExitCode, UsageError
from facechain.client.auditing.image.evidence_json import printable_name
from facechain.client.auditing.image.image_reading import read_image_file
from facechain.client.base.hash_parsing import hash_unless_file
from facechain.media.pixels.pixel_hashing import file_hash
from facechain.system.errors import FileRejected
from facechain.system.files.locks import take_turn

from .audit_file_reader import read_audit_file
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
        self._earlier = read_audit_file(path, file, is_csv=self._is_csv)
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
