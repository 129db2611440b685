"""Formats the results of `facechain detect` as text."""

import json
from collections import Counter
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Final

from facechain.cli.common.output import columns
from facechain.client.auditing.data_set.results import most_severe_code, severity_of
from facechain.client.auditing.image.evidence_json import (
    UNREADABLE,
    printable_name,
)
from facechain.consensus.audit.combine_registrations import Result, author_label
from facechain.consensus.audit.registration_tally import RegistrationTally
from facechain.consensus.base.display import counted
from facechain.consensus.base.exit_codes import ExitCode
from facechain.consensus.base.steps import Step, StepKind
from facechain.media.verdict.combine_signals import WATERMARK_LIMITS
from facechain.media.verdict.results import Detection, Finding, Signal
from facechain.media.verdict.sentence_formatting import sentence

from .answer import (
    USUAL_STEPS,
    Answer,
    Row,
    cut_off_lines,
    first_word,
    remedy,
)
from .audit import comparison_lines, is_routine, reproduction_line, reproduction_note, search_rows
from .bulk_audit_lines import counts_text
from .registration_rows import privacy_cautions, registration_rows, unconfirmed_network
from .short_texts import remark_lines

if TYPE_CHECKING:
    from facechain.client.detecting import Detected

_ASK_FOR_ORIGINAL: Final = Step(
    "if this is a copy, check the original file, because a copy can lose its marks"
)


def detection_answer(item: Detected, *, is_trusted: bool = True) -> Answer:
    """Return the answer about one image. Its details are a table with a row for each signal, such as the watermark."""
    verdict = item.found
    if verdict is None:
        return Answer(
            result=UNREADABLE,
            headline=item.error,
            step=Step("check the path, and that the file is a complete image"),
        )
    provenance = item.provenance
    tally = RegistrationTally() if provenance is None else RegistrationTally.of_image(provenance)
    search = None if verdict.lookup is None else verdict.lookup.judgement.search
    signals = [
        (signal.layer.label, signal.sure or "", printable_name(signal.text)) for signal in verdict.layers
    ]
    notes, routine = list(_notes(item, verdict)), list(_routine_notes(item, verdict))
    return Answer(
        result=_result(item),
        headline=_without_key(verdict.headline, tally),
        notes=[*(note for note in notes if note not in routine), *privacy_cautions(tally)],
        rows=_rows(tally, is_trusted=is_trusted) or search_rows(search),
        step=_step(item, is_trusted=is_trusted),
        details=[
            *(note for note in notes if note in routine),
            *columns(("SIGNAL", "CONFIDENCE", "RESULT"), signals),
        ],
    )


def _step(item: Detected, *, is_trusted: bool) -> Step | None:
    if item.exit_code is ExitCode.UNREACHABLE:
        return Step("to search a registry too, specify a running node with --api", kind=StepKind.CHANGES_NODE)
    usual = _ASK_FOR_ORIGINAL if _result(item) == Finding.NOT_FOUND else USUAL_STEPS.get(_result(item))
    return remedy(item.cautions, is_trusted=is_trusted) or usual


def _notes(item: Detected, verdict: Detection) -> Iterator[str]:
    """Yield what the verdict rests on, and what limits it."""
    if verdict.sure is not None:
        signals = [signal.layer.label for signal in verdict.layers if signal.finding is verdict.finding]
        yield f"Confidence: {verdict.sure} ({', '.join(signals)})."
    if (unregistered := _not_registered(verdict)) is not None:
        yield unregistered
    if (found := item.reproduction) is not None:
        is_relevant = _is_exact_match(verdict) and (
            verdict.finding is Finding.MARKED or found.regenerated is not None
        )
        if is_relevant or item.exit_code != verdict.finding.exit_code:
            yield reproduction_line(found)
    yield from verdict.notes
    comparison = None if verdict.match is None else verdict.match.comparison
    if verdict.part is not None:
        box = verdict.part.box
        yield f"The part that matches is {box.width}x{box.height} pixels at ({box.left}, {box.top})."
    elif comparison is not None and (comparison.regions or comparison.outcome == "same"):
        yield from map(sentence, comparison_lines(comparison))
    yield from (sentence(reason.text) for reason in item.cautions if reason.text not in verdict.headline)
    yield from cut_off_lines(item.cut_off)
    yield from verdict.not_checked


def _is_exact_match(verdict: Detection) -> bool:
    return verdict.registration is not None and verdict.match is None


def _routine_notes(item: Detected, verdict: Detection) -> Iterator[str]:
    """Yield the notes that matter little once the exact pixels are found to be registered. `--verbose` shows them."""
    provenance = item.provenance
    if provenance is None or not _is_exact_match(verdict) or verdict.finding is Finding.UNVOUCHED:
        return
    if not provenance.has_covered_faces:  # a watermark could still show that such a photograph is generated
        yield from WATERMARK_LIMITS
    found = item.reproduction
    if found is not None and item.exit_code == verdict.finding.exit_code and is_routine(found, provenance):
        yield reproduction_line(found)


def _not_registered(verdict: Detection) -> str | None:
    """Return the sentence for an image whose pixels a complete search did not find."""
    judgement = None if verdict.lookup is None else verdict.lookup.judgement
    if judgement is None or judgement.result in {Result.CANNOT_TELL, Result.UNVOUCHED}:
        return None
    if not any(item.layer is Signal.PIXELS and item.finding is Finding.NOT_FOUND for item in verdict.layers):
        return None
    where = "this network" if judgement.search is None else f"network {judgement.search.network_name}"
    return f"The image{'' if verdict.match is None else ' itself'} is not registered on {where}."


class DetectedSet:
    """Collects the verdicts on many images, and gives one answer about them."""

    def __init__(self, *, is_trusted: bool = True) -> None:
        self._is_trusted = is_trusted
        self._names: dict[tuple[str, str], list[str]] = {}
        self._results: Counter[str] = Counter()
        self._registrations = RegistrationTally()
        self._copies = 0
        self._remarks: Counter[str] = Counter()
        self._not_checked: Counter[str] = Counter()
        """Counted apart, so that frequent remarks cannot hide these."""
        self._outcomes: set[tuple[int, str, Step]] = set()
        """The exit codes that occur, each with its result and its next step, which may be empty."""

    def add(self, item: Detected) -> None:
        """Take the verdict on one image."""
        result, verdict = _result(item), item.found
        self._results[result] += 1
        self._names.setdefault((result, _text(item)), []).append(printable_name(item.name))
        self._outcomes.add((item.exit_code, result, _step(item, is_trusted=self._is_trusted) or Step()))
        if verdict is None:
            return
        routine = set(_routine_notes(item, verdict))
        self._remarks.update(verdict.notes)
        self._not_checked.update(note for note in verdict.not_checked if note not in routine)
        if (provenance := item.provenance) is not None:
            self._registrations.add(provenance, provenance.record.pixel_hash)
            self._copies += verdict.match is not None

    @property
    def headline(self) -> str:
        """The number of images with each result, the most serious first."""
        counts = sorted(self._results.items(), key=lambda pair: self._rank(pair[0]))
        return f"{counted(self._results.total(), 'image')}: {counts_text(dict(counts))}"

    @property
    def exit_code(self) -> int:
        """The most severe exit code of all images."""
        return int(most_severe_code(sorted(code for code, *_ in self._outcomes)))

    def _rank(self, result: str) -> tuple[int, str]:
        """Return the key that sorts the most serious result first."""
        return -max(severity_of(code) for code, other, _ in self._outcomes if other == result), result

    def answer(self, notes: Sequence[str]) -> Answer:
        """Return the answer, which begins with the most serious result."""
        worst = [(result, step) for code, result, step in self._outcomes if code == self.exit_code]
        result, step = min(worst, default=(Finding.NOT_FOUND, None))
        tally = self._registrations
        groups = sorted(self._names, key=lambda group: (group[0] != result, self._rank(group[0]), group[1]))
        return Answer(
            result=result,
            headline=self.headline,
            notes=[
                *notes,
                *privacy_cautions(tally),
                *remark_lines(self._not_checked),
                *remark_lines(self._remarks),
                *self._scope_lines(),
            ],
            problems={(label, _without_key(text, tally)): self._names[label, text] for label, text in groups},
            rows=_rows(tally, is_trusted=self._is_trusted),
            step=step or None,
        )

    def _scope_lines(self) -> Iterator[str]:
        """Say which images the rows describe, unless those are all."""
        if 0 < (count := self._registrations.images) < self._results.total():
            yield f"The details below describe only the {counted(count, 'image')} with a match in the registry."
        if self._copies:
            yield f"For {counted(self._copies, 'image')}, the details below describe the matching registered image."


def _rows(tally: RegistrationTally, *, is_trusted: bool) -> list[Row]:
    return [*registration_rows(tally), *unconfirmed_network(tally, is_trusted=is_trusted)]


def _without_key(text: str, tally: RegistrationTally) -> str:
    """Refer to the row `author` in place of a key's 64 digits, if the answer has only one such row."""
    authors = {part.provenance.author for part in tally.parts}
    return text.replace(author_label(authors.pop(), None), "the author below") if len(authors) == 1 else text


def detection_row(item: Detected, *, as_json: bool) -> str:
    """Return one image's detection result as a single line, for output about many images."""
    return json.dumps(item.to_json()) if as_json else _line(item)


def _line(item: Detected) -> str:
    return f"{first_word(_result(item))}  {printable_name(item.name)}  {_text(item)}"


def _text(item: Detected) -> str:
    text = item.error if item.found is None else item.found.headline + reproduction_note(item.reproduction)
    text += "".join(f" {sentence(reason.text)}" for reason in item.cautions if reason.text not in text)
    if item.found is not None and (unregistered := _not_registered(item.found)) is not None:
        text += f" {unregistered}"
    return printable_name(text)


def _result(item: Detected) -> str:
    """Return the result for people. It tells a disputed key from a withdrawal, which the JSON output does not."""
    if item.found is None:
        return UNREADABLE
    if item.found.finding is Finding.MARKED and item.exit_code:  # --regenerate could not check it
        return Finding.CANNOT_TELL
    lookup = item.found.lookup
    is_disputed = lookup is not None and lookup.judgement.result is Result.DISPUTED
    return Result.DISPUTED if is_disputed and item.found.finding is Finding.WITHDRAWN else item.found.finding
