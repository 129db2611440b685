"""Writes the CSV or JSON Lines file of `facechain audit --out`, with one line for each image.

An existing file is appended to, so that a repeated command audits only the images that have no line yet.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, BinaryIO, Final

from ..errors import UsageError
from .audit_file_reader import read_audit_file
from .bulk_audit_lines import COLUMNS, cell, csv_heading, csv_line, json_line, printable_name, row_of

if TYPE_CHECKING:
    from ...node.client.auditing.bulk_audit import Audited

CSV_SUFFIX: Final = ".csv"
JSON_SUFFIXES: Final = frozenset({".jsonl", ".ndjson"})


class AuditFile:
    """The open CSV or JSON Lines file to which `facechain audit --out` appends one result per image.

    `rows` holds all results in the file, including those of earlier runs.
    """

    def __init__(self, path: Path, file: BinaryIO) -> None:
        """Load the audit results that `file` already contains, and prepare it for appending more.

        If an earlier run was killed in the middle of a line, that line is removed.
        """
        self._file = file
        self._is_csv = path.suffix.lower() == CSV_SUFFIX
        self._earlier = read_audit_file(path, file, is_csv=self._is_csv)
        self.rows = self._earlier.rows
        self._names = {row.subject for row in self.rows}
        file.seek(self._earlier.kept_bytes)
        file.truncate()
        if self._earlier.needs_line_end:
            self._write_line("")
        if self._is_csv and not self._earlier.columns:
            self._write_line(csv_heading())

    def has(self, name: str) -> bool:
        """Return whether the file already has a result for the image `name`."""
        written = cell(name) if self._is_csv else printable_name(name)
        # A spreadsheet may drop the apostrophe that keeps a cell from being a formula.
        forms = {written, printable_name(name), self._encoded(written).decode(self._earlier.encoding)}
        return not self._names.isdisjoint(forms)

    def add(self, item: Audited) -> None:
        """Append a result in the file's existing format and encoding, and flush it."""
        columns, delimiter = self._earlier.columns or COLUMNS, self._earlier.delimiter
        self._write_line(
            csv_line(item, columns=columns, delimiter=delimiter) if self._is_csv else json_line(item)
        )
        self.rows.append(row_of(item))

    def _write_line(self, line: str) -> None:
        self._file.write(self._encoded(line + self._earlier.line_end))
        self._file.flush()

    def _encoded(self, text: str) -> bytes:
        return text.encode(self._earlier.encoding, "backslashreplace")


@contextmanager
def open_audit_file(path: Path) -> Iterator[AuditFile]:
    """Open or create an `audit --out` file. Raises UsageError for an unknown suffix or unrelated content."""
    suffix = path.suffix.lower()
    if suffix != CSV_SUFFIX and suffix not in JSON_SUFFIXES:
        raise UsageError(f"--out must name a .csv or .jsonl file, not {str(path)!r}")
    path.touch()
    with path.open("r+b") as file:
        yield AuditFile(path, file)
