"""Formats the audits of many images with one line each, as text, JSON or CSV.

CSV cells are escaped, so that a spreadsheet never evaluates a file name as a formula.
"""

import csv
import io
import json
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final

from facechain.client.auditing.image.evidence_json import printable_name
from facechain.consensus.audit.model_terms import registered_terms
from facechain.consensus.base.display import counted
from facechain.media.files.image_finder import SHOWN_MAX
from facechain.system.files.spreadsheet_cells import without_formula

from .answer import first_word
from .audit import reproduction_note, terminal_headline

if TYPE_CHECKING:
    from facechain.client.auditing.image.bulk_audit import Audited
    from facechain.client.auditing.image.regeneration_result import Reproduction
    from facechain.consensus.audit.extract_provenance import Provenance

GONE: Final = "gone"
"""The result of a line which says that the earlier lines on its subject no longer count."""
GONE_HEADLINE: Final = "this file is no longer there, or is no longer a fault"

FOLDER_EXACT: Final = "folder_exact"
"""The JSON key, in an image's output line, that says whether the image's folder is exact.

The key `exact` refers to the pixels of the image itself.
"""

COLUMNS: Final = (
    *("subject", "result", "exit_code", "headline", "pixel_hash", "file_hash", "network", "author", "batch"),
    *("record_index", "block", "not_before_ms", "not_after_ms", "match_distance"),
    *("terms", "regenerated", "problem"),
)

_REASONS_SHOWN_MAX: Final = 5


@dataclass(frozen=True, slots=True, kw_only=True)
class ResultRow:
    """One image's name, result and exit code, from which the summary of a bulk command is computed."""

    subject: str
    result: str
    exit_code: int
    regenerated: bool | None = None
    file_hash: bytes | None = None
    """The hash of the bytes that the result is about. None if no file was read, or a saved line does not have it."""


def row_of(item: Audited) -> ResultRow:
    """Reduce an image's audit to its name, result and exit code."""
    return ResultRow(
        subject=printable_name(item.name),
        result=item.result,
        exit_code=int(item.exit_code),
        regenerated=None if item.audit is None else item.audit.regenerated,
        file_hash=None if item.audit is None or item.audit.image is None else item.audit.image.file_hash,
    )


def text_line(item: Audited) -> str:
    """Return one image's audit as a line of text."""
    row, note = row_of(item), reproduction_note(None if item.audit is None else item.audit.reproduction)
    text = item.headline if item.audit is None else terminal_headline(item.audit)
    return f"{first_word(row.result)}  {row.subject}{_listed_as(item)}  {text}{note}"


def _listed_as(item: Audited) -> str:
    return f" (hash only, listed as {printable_name(', '.join(item.listed_as))})" if item.listed_as else ""


def json_line(item: Audited, not_checked: Sequence[str] = (), *, exact: bool | None = None) -> str:
    """Return one image's audit as a line of JSON, with all the fields of `facechain audit --json`.

    `not_checked` has the files beside the image that no audit covers. The line names the first few. `exact` says
    whether the image's data set is exact, if that is known.
    """
    content = item.to_json()
    if not_checked:
        content["not_checked"] = list(not_checked[:SHOWN_MAX])
    if exact is not None:
        content[FOLDER_EXACT] = exact
    return json.dumps(content)


def csv_heading() -> str:
    """Return the header row of the CSV output."""
    return _csv(COLUMNS)


def csv_line(item: Audited, *, columns: Iterable[str] = COLUMNS, delimiter: str = ",") -> str:
    """Return one image's audit as a CSV row, with a cell for each name in `columns`.

    A column that facechain does not know, such as one that the user added to the CSV file, is left empty.
    """
    row, audit = row_of(item), item.audit
    cells: dict[str, object] = {
        "subject": row.subject,
        "result": row.result,
        "exit_code": row.exit_code,
        "headline": item.headline + _listed_as(item),
        "regenerated": "" if row.regenerated is None else json.dumps(row.regenerated),
        "problem": item.problem or "",
    }
    if audit is not None and audit.image is not None:
        cells["file_hash"] = audit.image.file_hash.hex()
        cells["pixel_hash"] = "" if audit.image.pixel_hash is None else audit.image.pixel_hash.hex()
    if audit is not None and audit.likeness is not None:
        cells["match_distance"] = audit.likeness.distance
    provenance = None if audit is None or audit.primary is None else audit.primary.provenance
    if provenance is not None:
        cells |= {
            "network": provenance.network_id.hex(),
            "author": provenance.author.hex(),
            "batch": provenance.batch.hex(),
            "record_index": provenance.record_index,
            "block": provenance.height,
            "not_before_ms": provenance.not_before_ms,
            "not_after_ms": provenance.not_after_ms,
            "terms": registered_terms(provenance) or "",
        }
    return _csv([cells.get(name, "") for name in columns], delimiter)


def gone_line(subject: str, *, columns: Iterable[str] | None, delimiter: str) -> str:
    """Return the line that cancels the earlier ones on a subject: in CSV with `columns`, and otherwise in JSON."""
    cells = {"subject": subject, "exit_code": 0, "result": GONE, "headline": GONE_HEADLINE}
    return (
        json.dumps(cells) if columns is None else _csv([cells.get(name, "") for name in columns], delimiter)
    )


def cell(value: object) -> str:
    """Format a value for a CSV cell, with an apostrophe before anything that could start a formula."""
    return without_formula(printable_name(str(value)))


def summary(rows: Iterable[ResultRow]) -> dict[str, Any]:
    """Return the number of images with each result, and the most severe exit code."""
    from facechain.client.auditing.data_set.results import most_severe_code

    results: Counter[str] = Counter()
    codes: set[int] = set()
    for row in rows:
        results[row.result] += 1
        codes.add(row.exit_code)
    most_severe = most_severe_code(codes)
    return {"audited": results.total(), "results": dict(results.most_common()), "exit_code": most_severe}


class RegenerationCounts:
    """Counts the images of a bulk command that were generated again, and the reasons why others were not."""

    def __init__(self) -> None:
        self.tried = self.reproduced = 0
        self._not_tried: Counter[str] = Counter()

    def add(self, found: Reproduction | None, provenance: Provenance | None) -> None:
        """Count the result for one image. One that claims no seed needs no explanation."""
        if found is not None and found.regenerated is not None:
            self.tried += 1
            self.reproduced += found.regenerated
        elif (
            found is not None
            and provenance is not None
            and provenance.model
            and provenance.header.micro_batch
        ):
            self._not_tried[found.text] += 1

    def lines(self) -> Iterator[str]:
        """Yield a line on the images that were generated again, and one for each reason against."""
        if self.tried:
            yield f"Regenerated on this machine: {self.tried:,}, of which {self.reproduced:,} matched."
        for why, count in self._not_tried.most_common(_REASONS_SHOWN_MAX):
            yield f"Not proven for {counted(count, 'image')}: {why.removesuffix('.')}."


def summary_line(content: dict[str, Any]) -> str:
    """Format the counts of audit results as one line, such as "3 audited: 2 verified, 1 not found"."""
    return f"{content['audited']} audited: {counts_text(content['results'])}"


def counts_text(results: Mapping[str, int]) -> str:
    """Format the number of images with each result, such as "2 verified, 1 not found"."""
    return ", ".join(f"{count} {result.replace('-', ' ')}" for result, count in results.items()) or "none"


def _csv(cells: Iterable[object], delimiter: str = ",") -> str:
    line = io.StringIO()
    csv.writer(line, delimiter=delimiter, lineterminator="").writerow([cell(value) for value in cells])
    return line.getvalue()
