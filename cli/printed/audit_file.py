"""The file that answers are written to, a line each: made, or gone on with.

Owns what is in it already, so that a repeated command asks about the rest only.
"""

from __future__ import annotations

import csv
import json
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, BinaryIO, Final

from ..errors import UsageError
from .audit_rows import Row, cell, csv_heading, csv_line, json_line, row_of, shown

if TYPE_CHECKING:
    from ...node.client.auditing.many import Audited

CSV_SUFFIX: Final = ".csv"
JSON_START: Final = '{"subject": '
JSON_SUFFIXES: Final = frozenset({".jsonl", ".ndjson"})


class AuditFile:
    """The answers of all runs."""

    def __init__(self, path: Path, file: BinaryIO) -> None:
        """Read what an earlier run wrote, and cut off a line that it did not finish."""
        self._path = path
        self._file = file
        self._is_csv = path.suffix.lower() == CSV_SUFFIX
        self._write: Callable[[Audited], str] = csv_line if self._is_csv else json_line
        self.rows: list[Row] = []
        whole = 0
        for number, line in enumerate(file):
            if not line.endswith(b"\n"):
                self._check_unfinished(number, line)
                break
            self._read(number, line)
            whole += len(line)
        file.seek(whole)
        file.truncate()
        self._names = {row.subject for row in self.rows}
        if self._is_csv and not whole:
            self._put(csv_heading())

    def has(self, name: str) -> bool:
        """Tell whether there is an answer about a name, as it would be written."""
        return self._written(name) in self._names

    def add(self, item: Audited) -> None:
        """Write an answer; it is in the file when this returns."""
        self._put(self._write(item))
        self.rows.append(row_of(item))

    def _written(self, name: str) -> str:
        return cell(name) if self._is_csv else shown(name)

    def _put(self, line: str) -> None:
        self._file.write(line.encode() + b"\n")
        self._file.flush()

    def _check_unfinished(self, number: int, line: bytes) -> None:
        """Refuse to cut the only line of a file when it is no answer that was broken off."""
        start = csv_heading() if self._is_csv else JSON_START
        if number == 0 and not (
            start.startswith(text := line.decode("utf-8", "replace")) or text.startswith(start)
        ):
            raise self._foreign(number, line)

    def _foreign(self, number: int, line: bytes) -> UsageError:
        return UsageError(
            f"{self._path}, line {number + 1}",
            expected="an answer of an earlier audit",
            got=repr(line[:80]),
            advice="name another file",
        )

    def _read(self, number: int, line: bytes) -> None:
        try:
            text = line.decode().rstrip("\r\n")
            if not self._is_csv:
                found = json.loads(text)
                row = Row(
                    subject=str(found["subject"]),
                    result=str(found["result"]),
                    exit_code=int(found["exit_code"]),
                )
            elif number:
                subject, result, code, *_ = next(csv.reader([text]))
                row = Row(subject=subject, result=result, exit_code=int(code))
            elif text == csv_heading():
                return
            else:
                raise ValueError("another heading")
        except (ValueError, TypeError, KeyError, StopIteration, RecursionError, csv.Error) as error:
            raise self._foreign(number, line) from error
        self.rows.append(row)


@contextmanager
def open_audit_file(path: Path) -> Iterator[AuditFile]:
    """Open or make the file; UsageError when its name tells no format, or something else is in it."""
    suffix = path.suffix.lower()
    if suffix != CSV_SUFFIX and suffix not in JSON_SUFFIXES:
        raise UsageError("option --out", expected="a name that ends with .csv or .jsonl", got=repr(str(path)))
    path.touch()
    with path.open("r+b") as file:
        yield AuditFile(path, file)
