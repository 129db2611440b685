"""Audits of many images as lines: for people, as JSON and as CSV.

Owns words and columns. Cells stay text in a spreadsheet, whatever a file is called.
"""

from __future__ import annotations

import csv
import io
import json
import re
from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final

from ...node.client.base.errors import ExitCode
from .audit import audit_json, headline, plain_headline

if TYPE_CHECKING:
    from ...node.client.auditing.many import Audited

UNREADABLE: Final = "unreadable"
UNPROVEN: Final = "unproven"
"""Results of images that have no audit."""

COLUMNS: Final = (
    *("subject", "result", "exit_code", "headline", "pixel_hash", "file_hash", "network", "author", "batch"),
    *("record_index", "block", "not_before_ms", "not_after_ms", "match_distance"),
)

_FORMULA: Final = re.compile(r"(^|;)(\s*[=+\-@\uff1d\uff0b\uff0d\uff20])")
"""What a spreadsheet may calculate: at the start of a cell, or of what it takes for one where `;` separates them."""

_SEVERITY: Final = {
    ExitCode.OK: 0,
    ExitCode.NOT_FOUND: 1,
    ExitCode.USAGE: 2,
    ExitCode.WITHDRAWN: 4,
    ExitCode.FAILED: 5,
}
_NO_ANSWER: Final = 3
"""Of all other codes: the question is open."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Row:
    """What counts of one answer in the end."""

    subject: str
    result: str
    exit_code: int


def row_of(item: Audited) -> Row:
    """Return the answer in short."""
    if item.audit is not None:
        result = item.audit.result.value
    else:
        result = UNREADABLE if item.exit_code is ExitCode.USAGE else UNPROVEN
    return Row(subject=shown(item.name), result=result, exit_code=int(item.exit_code))


def shown(name: str) -> str:
    """Return a name that can be written: file names may hold bytes that are no text, and line breaks."""
    text = name.encode("utf-8", "backslashreplace").decode()
    if text.isprintable():
        return text
    return "".join(letter if letter.isprintable() else f"\\x{ord(letter):02x}" for letter in text)


def text_line(item: Audited) -> str:
    """Return an answer for people."""
    row = row_of(item)
    return f"{row.result.upper().replace('-', ' ')}  {row.subject}  {plain_headline(_headline(item))}"


def json_line(item: Audited) -> str:
    """Return an answer with all that `facechain audit --json` has."""
    row = row_of(item)
    found: dict[str, Any] = {"subject": row.subject, "exit_code": row.exit_code}
    if item.audit is None:
        found |= {"result": row.result, "headline": _headline(item)}
    else:
        found |= audit_json(item.audit)
    return json.dumps(found)


def csv_heading() -> str:
    """Return the first line of a CSV file."""
    return _csv(COLUMNS)


def csv_line(item: Audited, *, columns: Iterable[str] = COLUMNS, delimiter: str = ",") -> str:
    """Return an answer as cells; a column that is not among `COLUMNS` stays empty."""
    row, audit = row_of(item), item.audit
    cells: dict[str, object] = {
        "subject": row.subject,
        "result": row.result,
        "exit_code": row.exit_code,
        "headline": _headline(item),
    }
    if audit is not None and audit.image is not None:
        cells["file_hash"] = audit.image.file_hash.hex()
        cells["pixel_hash"] = "" if audit.image.pixel_hash is None else audit.image.pixel_hash.hex()
    if audit is not None and audit.likeness is not None:
        cells["match_distance"] = audit.likeness.distance
    story = None if audit is None or audit.primary is None else audit.primary.story
    if story is not None:
        cells |= {
            "network": story.network_id.hex(),
            "author": story.author.hex(),
            "batch": story.batch.hex(),
            "record_index": story.record_index,
            "block": story.height,
            "not_before_ms": story.not_before_ms,
            "not_after_ms": story.not_after_ms,
        }
    return _csv([cells.get(name, "") for name in columns], delimiter)


def cell(value: object) -> str:
    """Return a value as a cell that no spreadsheet takes for a formula."""
    return _FORMULA.sub(r"\1'\2", shown(str(value)))


def summary(rows: Iterable[Row]) -> dict[str, Any]:
    """Return how many there are of each result, and the gravest exit code."""
    results: Counter[str] = Counter()
    gravest = int(ExitCode.OK)
    for row in rows:
        results[row.result] += 1
        gravest = max(gravest, row.exit_code, key=_severity)
    return {"audited": results.total(), "results": dict(results.most_common()), "exit_code": gravest}


def summary_line(content: dict[str, Any]) -> str:
    """Return the summary for people."""
    counts = ", ".join(f"{count} {result}" for result, count in content["results"].items())
    return f"{content['audited']} audited: {counts or 'none'}"


def _severity(code: int) -> int:
    return _SEVERITY.get(ExitCode(code), _NO_ANSWER)


def _headline(item: Audited) -> str:
    if item.audit is not None:
        return headline(item.audit)
    return "" if item.error is None else shown(item.error.diagnostics())


def _csv(cells: Iterable[object], delimiter: str = ",") -> str:
    line = io.StringIO()
    csv.writer(line, delimiter=delimiter, lineterminator="").writerow([cell(value) for value in cells])
    return line.getvalue()
