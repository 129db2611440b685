"""Formats the results of `facechain detect` as JSON and as text."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Any, Final

from facechain.cli.common.output import columns
from facechain.cli.terminal_text import next_lines
from facechain.consensus.audit.model_terms import registered_terms
from facechain.consensus.audit.revocation import Cause, Reason
from facechain.consensus.base.exit_codes import ExitCode
from facechain.consensus.base.steps import Step, StepKind
from facechain.media.files.image_finder import SHOWN_MAX
from facechain.media.verdict.results import Detection, Finding
from facechain.media.verdict.sentence_formatting import sentence

from .answer import (
    USUAL_STEPS,
    Answer,
    Registered,
    cut_off_lines,
    first_word,
    privacy_cautions,
    registration_rows,
    remedy,
    unconfirmed_network,
)
from .audit import (
    comparison_lines,
    reasons_json,
    reproduction_json,
    reproduction_line,
    reproduction_note,
    search_rows,
)
from .bulk_audit_lines import UNREADABLE, ResultRow, printable_name, summary
from .short_texts import images_text

if TYPE_CHECKING:
    from facechain.node.client.detecting import Detected

_ASK_FOR_ORIGINAL: Final = Step(
    "if this is a copy, check the original file, because a copy can lose its marks"
)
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
    """Return the whole answer about one image, as `--verbose` prints it."""
    answer = detection_answer(item)
    return [*answer.lines(verbose=True), *next_lines(answer.step)]


def detection_answer(item: Detected, *, is_trusted: bool = True) -> Answer:
    """Return the answer about one image. Its details are a table with a row for each signal, such as the watermark."""
    verdict = item.found
    if verdict is None:
        return Answer(
            result=UNREADABLE,
            headline=item.error,
            step=Step("check the path, and that the file is a whole image"),
        )
    lookup = verdict.lookup
    rows = search_rows(None if lookup is None else lookup.judgement.search)
    if lookup is not None and lookup.provenance is not None:
        rows = registration_rows([Registered.of(lookup.provenance)])
        rows += unconfirmed_network([lookup.provenance], is_trusted=is_trusted)
    signals = [
        (signal.layer.label, signal.sure or "", printable_name(signal.text)) for signal in verdict.layers
    ]
    return Answer(
        result=verdict.finding,
        headline=verdict.headline,
        notes=list(_notes(item, verdict)),
        rows=rows,
        step=_step(item, is_trusted=is_trusted),
        details=columns(("SIGNAL", "CONFIDENCE", "RESULT"), signals),
    )


def _step(item: Detected, *, is_trusted: bool) -> Step | None:
    if item.exit_code is ExitCode.UNREACHABLE:
        return Step("to search a registry too, name a running node with --api", kind=StepKind.CHANGES_NODE)
    usual = _ASK_FOR_ORIGINAL if _result(item) == Finding.NOT_FOUND else USUAL_STEPS.get(_result(item))
    return remedy(_cautions(item), is_trusted=is_trusted) or usual


def _notes(item: Detected, verdict: Detection) -> Iterator[str]:
    """Yield what the verdict rests on, and what limits it."""
    if verdict.sure is not None:
        signals = [signal.layer.label for signal in verdict.layers if signal.finding is verdict.finding]
        yield f"Confidence: {verdict.sure} ({', '.join(signals)})."
    is_exact = verdict.registration is not None and verdict.match is None
    if (found := item.reproduction) is not None:
        is_relevant = is_exact and (verdict.finding is Finding.MARKED or found.regenerated is not None)
        if is_relevant or item.exit_code != verdict.finding.exit_code:
            yield reproduction_line(found)
    yield from verdict.notes
    comparison = None if verdict.match is None else verdict.match.comparison
    if verdict.part is not None:
        box = verdict.part.box
        yield f"The part that matches is {box.width}x{box.height} pixels at ({box.left}, {box.top})."
    elif comparison is not None and (comparison.regions or comparison.outcome == "same"):
        yield from map(sentence, comparison_lines(comparison))
    yield from (sentence(reason.text) for reason in _cautions(item) if reason.text not in verdict.headline)
    if verdict.lookup is not None and verdict.lookup.provenance is not None:
        yield from privacy_cautions([verdict.lookup.provenance])
    yield from cut_off_lines(item.cut_off)
    yield from verdict.not_checked


class DetectedSet:
    """Collects the verdicts on the images of a folder or archive, and gives one answer about them."""

    def __init__(self, *, is_trusted: bool) -> None:
        self._is_trusted = is_trusted
        self._names: dict[tuple[str, str], list[str]] = {}
        self._registered: dict[bytes, Registered] = {}
        self._not_checked: Counter[str] = Counter()
        self._steps: dict[int, tuple[str, Step | None]] = {}
        """For each exit code, the result and the next step of the first image that has it."""

    def add(self, item: Detected) -> None:
        """Take the verdict on one image."""
        self._names.setdefault((_result(item), _text(item)), []).append(printable_name(item.name))
        self._steps.setdefault(item.exit_code, (_result(item), _step(item, is_trusted=self._is_trusted)))
        if item.found is not None:
            self._not_checked.update(item.found.not_checked)
            provenance = None if item.found.lookup is None else item.found.lookup.provenance
            if provenance is not None and provenance.batch not in self._registered:
                self._registered[provenance.batch] = Registered.of(provenance)

    def answer(self, items: Sequence[Detected], notes: Sequence[str]) -> Answer:
        """Return the answer, which begins with the most serious result of `items`."""
        headline, exit_code = detection_summary(items)
        result, step = self._steps.get(exit_code, (Finding.NOT_FOUND, None))
        omitted = (
            f"For {images_text(count)}: {text}" for text, count in self._not_checked.most_common(SHOWN_MAX)
        )
        return Answer(
            result=result,
            headline=headline,
            notes=[*notes, *omitted],
            problems=dict(sorted(self._names.items(), key=lambda group: group[0][0] != result)),
            rows=registration_rows(list(self._registered.values())),
            step=step,
        )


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
    return f"{images_text(len(items))}: {counts}", int(content["exit_code"])


def _line(item: Detected) -> str:
    return f"{first_word(_result(item))}  {printable_name(item.name)}  {_text(item)}"


def _text(item: Detected) -> str:
    text = item.error if item.found is None else item.found.headline + reproduction_note(item.reproduction)
    text += "".join(f" {sentence(reason.text)}" for reason in _cautions(item) if reason.text not in text)
    return printable_name(text)


def _result(item: Detected) -> str:
    return UNREADABLE if item.found is None else item.found.finding.value
