"""Formats the results of `facechain detect` as JSON and as text."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Any, Final

from facechain.cli.common.output import columns
from facechain.cli.terminal_text import next_lines
from facechain.consensus.audit.combine_registrations import Result, author_label
from facechain.consensus.audit.model_terms import registered_terms
from facechain.consensus.audit.revocation import Cause, Reason
from facechain.consensus.base.exit_codes import ExitCode
from facechain.consensus.base.steps import Step, StepKind
from facechain.media.verdict.results import Detection, Finding
from facechain.media.verdict.sentence_formatting import sentence
from facechain.node.client.auditing.data_set.results import most_severe_code

from .answer import (
    USUAL_STEPS,
    Answer,
    Registered,
    Row,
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
from .bulk_audit_lines import UNREADABLE, counts_text, printable_name
from .short_texts import images_text, remark_lines

if TYPE_CHECKING:
    from facechain.consensus.audit.extract_provenance import Provenance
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
    provenance = _provenance(item)
    return {
        **content,
        **item.found.as_json(),
        **reproduction_json(item.reproduction),
        "terms": None if provenance is None else registered_terms(provenance),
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


def _provenance(item: Detected) -> Provenance | None:
    return None if item.found is None or item.found.lookup is None else item.found.lookup.provenance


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
    provenances = list(filter(None, [_provenance(item)]))
    search = None if verdict.lookup is None else verdict.lookup.judgement.search
    signals = [
        (signal.layer.label, signal.sure or "", printable_name(signal.text)) for signal in verdict.layers
    ]
    return Answer(
        result=_result(item),
        headline=_without_key(verdict.headline, provenances),
        notes=[*_notes(item, verdict), *privacy_cautions(provenances)],
        rows=_rows(provenances, is_trusted=is_trusted) or search_rows(search),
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
    yield from cut_off_lines(item.cut_off)
    yield from verdict.not_checked


class DetectedSet:
    """Collects the verdicts on many images, and gives one answer about them."""

    def __init__(self, *, is_trusted: bool = True) -> None:
        self._is_trusted = is_trusted
        self._names: dict[tuple[str, str], list[str]] = {}
        self._results: Counter[str] = Counter()
        self._provenances: dict[bytes, Provenance] = {}
        """The provenance of one image of each batch."""
        self._remarks: Counter[str] = Counter()
        self._not_checked: Counter[str] = Counter()
        """Counted apart, so that frequent remarks cannot hide these."""
        self._steps: dict[int, tuple[str, Step | None]] = {}
        """For each exit code, the result and the next step of the first image that has it."""

    def add(self, item: Detected) -> None:
        """Take the verdict on one image."""
        result = _result(item)
        self._results[result] += 1
        self._names.setdefault((result, _text(item)), []).append(printable_name(item.name))
        self._steps.setdefault(item.exit_code, (result, _step(item, is_trusted=self._is_trusted)))
        if item.found is not None:
            self._remarks.update(item.found.notes)
            self._not_checked.update(item.found.not_checked)
        if (provenance := _provenance(item)) is not None:
            self._provenances.setdefault(provenance.batch, provenance)

    @property
    def headline(self) -> str:
        """The number of images with each result."""
        return f"{images_text(self._results.total())}: {counts_text(dict(self._results.most_common()))}"

    @property
    def exit_code(self) -> int:
        """The most severe exit code of all images."""
        return int(most_severe_code(set(self._steps)))

    def answer(self, notes: Sequence[str]) -> Answer:
        """Return the answer, which begins with the most serious result."""
        result, step = self._steps.get(self.exit_code, (Finding.NOT_FOUND, None))
        provenances = list(self._provenances.values())
        groups = sorted(self._names.items(), key=lambda group: group[0][0] != result)
        return Answer(
            result=result,
            headline=self.headline,
            notes=[
                *notes,
                *privacy_cautions(provenances),
                *remark_lines(self._not_checked),
                *remark_lines(self._remarks),
            ],
            problems={(label, _without_key(text, provenances)): names for (label, text), names in groups},
            rows=_rows(provenances, is_trusted=self._is_trusted),
            step=step,
        )


def _rows(provenances: Sequence[Provenance], *, is_trusted: bool) -> list[Row]:
    rows = registration_rows([Registered.of(provenance) for provenance in provenances])
    return [*rows, *unconfirmed_network(provenances, is_trusted=is_trusted)]


def _without_key(text: str, provenances: Sequence[Provenance]) -> str:
    """Refer to the row `author` in place of a key's 64 digits, if the answer has only one such row."""
    authors = {provenance.author for provenance in provenances}
    return text.replace(author_label(authors.pop(), None), "the author below") if len(authors) == 1 else text


def detection_row(item: Detected, *, as_json: bool) -> str:
    """Return one image's detection result as a single line, for output about many images."""
    return json.dumps(detection_json(item)) if as_json else _line(item)


def detection_summary(items: Sequence[Detected]) -> tuple[str, int]:
    """Return a line with the number of images for each result, and the most severe exit code."""
    found = DetectedSet()
    for item in items:
        found.add(item)
    return found.headline, found.exit_code


def _line(item: Detected) -> str:
    return f"{first_word(_result(item))}  {printable_name(item.name)}  {_text(item)}"


def _text(item: Detected) -> str:
    text = item.error if item.found is None else item.found.headline + reproduction_note(item.reproduction)
    text += "".join(f" {sentence(reason.text)}" for reason in _cautions(item) if reason.text not in text)
    return printable_name(text)


def _result(item: Detected) -> str:
    """Return the result for people. It tells a disputed key from a withdrawal, which the JSON output does not."""
    if item.found is None:
        return UNREADABLE
    lookup = item.found.lookup
    is_disputed = lookup is not None and lookup.judgement.result is Result.DISPUTED
    return Result.DISPUTED if is_disputed and item.found.finding is Finding.WITHDRAWN else item.found.finding
