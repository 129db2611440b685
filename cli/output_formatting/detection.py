"""Formats the results of `facechain detect` as JSON and as text."""

from __future__ import annotations

import json
from collections.abc import Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Any, Final

from facechain.cli.common.output import columns
from facechain.consensus.audit.model_terms import registered_terms
from facechain.consensus.audit.revocation import Cause, Reason
from facechain.media.verdict.results import Detection
from facechain.media.verdict.sentence_formatting import sentence, short_hashes

from .audit import (
    comparison_lines,
    cut_off_lines,
    reasons_json,
    remedy_lines,
    reproduction_json,
    reproduction_line,
    reproduction_note,
)
from .bulk_audit_lines import UNREADABLE, ResultRow, printable_name, summary

if TYPE_CHECKING:
    from facechain.node.client.detecting import Detected

_OF_THE_NODE: Final = frozenset(
    {Cause.UNVOUCHED, Cause.SEARCH_INCOMPLETE, Cause.NODE_BEHIND, Cause.SUBMISSIONS_WAITING}
)


def detection_json(item: Detected) -> dict[str, Any]:
    """Return one image's detection result as the object that --json prints."""
    content = {"picture": printable_name(item.name), "exit_code": int(item.exit_code)}
    if item.found is None:
        return {**content, "result": UNREADABLE, "headline": item.error, "layers": []}
    return {
        **content,
        **item.found.as_json(),
        **reproduction_json(item.reproduction),
        "terms": _terms(item),
        "cut_off": item.cut_off,
        "cautions": reasons_json(_cautions(item)),
    }


def _cautions(item: Detected) -> list[Reason]:
    """Return what the search found out about the node and its chain, and not about the image."""
    lookup = None if item.found is None else item.found.lookup
    return (
        []
        if lookup is None
        else [reason for reason in lookup.judgement.reasons if reason.cause in _OF_THE_NODE]
    )


def _terms(item: Detected) -> str | None:
    lookup = None if item.found is None else item.found.lookup
    return None if lookup is None or lookup.provenance is None else registered_terms(lookup.provenance)


def detection_lines(item: Detected) -> list[str]:
    """Return one image's detection result as text lines, with a table row for each check, such as the watermark."""
    if item.found is None:
        return [_line(item)]
    verdict = item.found
    lines = [f"{verdict.finding.value.upper().replace('-', ' ')}: {verdict.headline}"]
    is_exact = verdict.registration is not None and verdict.match is None
    if item.reproduction is not None and (is_exact or item.exit_code != verdict.finding.exit_code):
        lines.append(reproduction_line(item.reproduction))
    lines += verdict.notes
    lines += [sentence(reason.text) for reason in _cautions(item) if reason.text not in verdict.headline]
    lines += remedy_lines(_cautions(item), is_trusted=True)
    lines += cut_off_lines(item.cut_off)
    if terms := _terms(item):
        lines.append(f"Terms of use: {terms}")
    comparison = None if verdict.match is None else verdict.match.comparison
    if verdict.part is not None:
        box = verdict.part.box
        lines.append(f"The part that matches is {box.width}x{box.height} pixels at ({box.left}, {box.top}).")
    elif comparison is not None and (comparison.regions or comparison.outcome == "same"):
        lines += map(sentence, comparison_lines(comparison))
    rows = [
        (signal.layer.label, signal.sure or "", short_hashes(printable_name(signal.text)))
        for signal in verdict.layers
    ]
    omitted = (
        ["", "Not checked:", *(f"  {printable_name(text)}" for text in verdict.not_checked)]
        if verdict.not_checked
        else []
    )
    return [*map(printable_name, lines), "", *columns(("SIGNAL", "CONFIDENCE", "RESULT"), rows), *omitted]


def detection_row(item: Detected, *, as_json: bool) -> str:
    """Return one image's detection result as a single line, for output about many images."""
    return json.dumps(detection_json(item)) if as_json else _line(item)


def without_details(item: Detected) -> Detected:
    """Return as much of a result as `detection_summary` needs, so that many take little memory."""
    found = item.found and Detection(finding=item.found.finding, sure=None, headline="", layers=())
    return replace(item, found=found, reproduction=None)


def detection_summary(items: Sequence[Detected]) -> tuple[str, int]:
    """Return a line with the number of images for each result, and the most severe exit code."""
    content = summary(
        ResultRow(subject=item.name, result=_result(item), exit_code=int(item.exit_code)) for item in items
    )
    counts = ", ".join(f"{count} {result}" for result, count in content["results"].items())
    return f"{len(items)} images: {counts}", int(content["exit_code"])


def _line(item: Detected) -> str:
    text = item.error if item.found is None else item.found.headline + reproduction_note(item.reproduction)
    text += "".join(f" {sentence(reason.text)}" for reason in _cautions(item) if reason.text not in text)
    return f"{_result(item).upper().replace('-', ' ')}  {printable_name(item.name)}  {printable_name(text)}"


def _result(item: Detected) -> str:
    return UNREADABLE if item.found is None else item.found.finding.value
