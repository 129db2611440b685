"""The one layout in which `audit`, `verify`, `fetch` and `detect` give a verdict, for one image and for a set.

    WITHDRAWN: registered as AI-generated, but the image was withdrawn by its author: shows a person
    The proof is as of 2026-05-03. It does not cover later withdrawals.
    author  Example Lab (key e4db73bd97290c5a41f8e6d2b37a90c4185fe2d6037b9ac1d84e5f60a2c7b913)
    date    2026-05-03
    model   faces-v2
    batch   9c1e04b7d2a3 "Test people"
    terms   CC BY 4.0
    next: do not rely on this registration, and ask its author for a replacement

The headline is followed by the reasons, and by every caution that limits the verdict. The rows name the files that
did not pass, and then the registration. `--verbose` adds rows and tables, and takes nothing away.

An `Answer` is complete before any of it is printed, and its `result` gives both the first word and the exit code.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Any, Final, Self, TypeAlias

from facechain.cli.common.output import emit_report, facts, say
from facechain.cli.terminal_text import next_lines
from facechain.consensus.audit.anonymization_review_claims import describe_review
from facechain.consensus.audit.combine_registrations import Result
from facechain.consensus.audit.model_terms import registered_terms
from facechain.consensus.audit.privacy_claims import stage_warning
from facechain.consensus.audit.revocation import Cause, Reason
from facechain.consensus.base.display import date_text, short_batch_id
from facechain.consensus.base.exit_codes import ExitCode
from facechain.consensus.base.steps import Step
from facechain.media.dataset.title import title_of
from facechain.media.files.image_finder import SHOWN_MAX, join_names

from .short_texts import author_text

if TYPE_CHECKING:
    from facechain.consensus.audit.extract_provenance import Provenance

Row: TypeAlias = tuple[str, object]

ONLY_A_CLAIM: Final = (
    "The ledger proves who made this claim and when. It does not prove that the claim is true."
)
FROM_LINK: Final = "The network, and so the author's name, is known only from the link."
NOT_STATED: Final = "not stated"
USUAL_STEPS: Final[Mapping[str, Step]] = {
    Result.ALTERED: Step("ask for the original file, and check that"),
    Result.WITHDRAWN: Step("do not rely on this registration, and ask its author for a replacement"),
    Result.DISPUTED: Step(
        "do not rely on this registration, and ask its author to register again with a valid key"
    ),
    Result.FAILED: Step("do not rely on this registration, and get the evidence from another node"),
    Result.CANNOT_TELL: Step("ask another node"),
}
"""The next step after a result whose reasons have no remedy of their own."""
NOT_EXACT: Final = "not-exact"
EXACT_RULE: Final = "--exact accepts only a folder that has what `fetch` writes, and nothing else"
PASSED: Final = "passed"
"""The result for a batch or a group of images without a fault, in a data set that has one elsewhere."""
_EXIT_CODES: Final[Mapping[str, ExitCode]] = {
    **{result: result.exit_code for result in Result},
    **dict.fromkeys(("fetched", "marked", "valid", PASSED), ExitCode.OK),
    **dict.fromkeys(("incomplete", "says-otherwise"), ExitCode.NOT_FOUND),
    NOT_EXACT: ExitCode.FAILED,
    "unreadable": ExitCode.USAGE,
    "signer-not-trusted": ExitCode.UNVOUCHED,
}


@dataclass(frozen=True, slots=True, kw_only=True)
class Answer:
    """A verdict, ready to be printed."""

    result: str
    """The result, such as "not-found". In capitals, it begins the headline."""
    headline: str
    notes: Sequence[str] = ()
    """The reasons and cautions, as sentences."""
    problems: Mapping[tuple[str, str], Sequence[str]] = field(default_factory=dict)
    """The names of files, by the label of their row and their common cause, which may be empty."""
    rows: Sequence[Row] = ()
    step: str | None = None
    detail_rows: Sequence[Row] = ()
    """The rows of `--verbose`. They replace the `rows` that have the same label."""
    details: Sequence[str] = ()
    """The lines of `--verbose`, such as a table of all checks."""

    @property
    def exit_code(self) -> ExitCode:
        """The exit code that goes with the first word of the headline."""
        return _EXIT_CODES[self.result]

    def as_not_exact(self) -> Answer:
        """Return the answer under `--exact`, for a subject that is not an exact folder."""
        if self.exit_code is ExitCode.FAILED:
            return self
        if self.exit_code is ExitCode.OK:
            return replace(self, result=NOT_EXACT, headline=f"{self.headline}, but {EXACT_RULE}")
        return replace(self, result=NOT_EXACT, notes=[*self.notes, f"{EXACT_RULE}."])

    def lines(self, *, verbose: bool) -> list[str]:
        """Return the answer without its next step."""
        rows, details = list(self.rows), []
        if verbose:
            details = [line for line in self.details if line not in self.notes]
            replaced = {label for label, _ in self.detail_rows}
            rows = [*(row for row in rows if row[0] not in replaced), *self.detail_rows]
        return [
            f"{first_word(self.result)}: {self.headline}",
            *dict.fromkeys(self.notes),
            *facts((*self._problem_rows(verbose=verbose), *rows)),
            *(("", *details) if details else ()),
        ]

    def _problem_rows(self, *, verbose: bool) -> Iterator[Row]:
        groups = list(self.problems.items())
        for (label, cause), names in groups if verbose else groups[:SHOWN_MAX]:
            is_cut = len(names) > SHOWN_MAX and not verbose
            listed = f"{join_names(names)} (--verbose lists all)" if is_cut else ", ".join(names)
            yield label.replace("-", " "), f"{listed}: {cause}" if cause else listed
        if not verbose and (rest := sum(len(names) for _, names in groups[SHOWN_MAX:])):
            yield "more", f"{rest:,} (--verbose lists all)"

    def emit(self, content: Any = None, *, as_json: bool = False, verbose: bool) -> None:
        """Print the answer on stdout, or with `as_json` print `content`."""
        emit_report(content, as_json=as_json, lines=self.lines(verbose=verbose), step=self.step)

    def say(self, *, verbose: bool) -> None:
        """Print the answer on stderr, because stdout has a line for each image."""
        for line in (*self.lines(verbose=verbose), *next_lines(self.step)):
            say(line)


def result_with(exit_code: int) -> str:
    """Return the most general result that has this exit code."""
    general = (Result.VERIFIED, Result.NOT_FOUND, Result.WITHDRAWN, Result.CANNOT_TELL, "unreadable")
    return next((result for result in general if _EXIT_CODES[result] == exit_code), Result.FAILED)


def first_word(result: str) -> str:
    """Return a result as it begins a line, such as "NOT FOUND"."""
    return result.upper().replace("-", " ")


@dataclass(frozen=True, slots=True, kw_only=True)
class Registered:
    """What the rows of every answer say about a registration."""

    author: str
    time_ms: int
    model: Row | None
    """The model's name or, for an anonymised photograph, who has reviewed it."""
    batch: bytes
    title: str | None
    terms: str | None

    @classmethod
    def of(cls, provenance: Provenance, batch: bytes | None = None) -> Self:
        """Describe a verified registration. `batch` is the id of the whole batch, if this is a part of one."""
        from facechain.media.marks.generator_model import model_label, name_in, version_in

        model: Row | None = None
        if provenance.model is not None and provenance.has_replaced_faces:
            model = "review", describe_review(provenance.model.stage.details, provenance.record.pixel_hash)
        elif provenance.model is not None:
            model = "model", model_label(name_in(provenance.model.stage), version_in(provenance.model.stage))
        return cls(
            author=author_text(provenance.author, provenance.author_name),
            time_ms=provenance.block_time_ms,
            model=model,
            batch=batch or provenance.batch,
            title=title_of(provenance),
            terms=registered_terms(provenance),
        )


def registration_rows(registrations: Sequence[Registered]) -> list[Row]:
    """Return the rows that every answer has. Where the registrations differ, each value gets a row."""
    if not registrations:
        return []
    days = sorted({date_text(item.time_ms) for item in registrations})
    first, others = registrations[0], len({item.batch for item in registrations}) - 1
    batch = short_batch_id(first.batch) + (f' "{first.title}"' if first.title else "")
    rows = (
        *(("author", item.author) for item in registrations),
        ("date", days[0] if len(days) == 1 else f"{days[0]} to {days[-1]}"),
        *(item.model or ("model", NOT_STATED) for item in registrations),
        ("batch", f"{batch} and {others:,} more" if others else batch),
        *(("terms", item.terms or NOT_STATED) for item in registrations),
    )
    return list(dict.fromkeys(rows))


def unconfirmed_network(provenances: Sequence[Provenance], *, is_trusted: bool) -> list[Row]:
    """Return a row that names the network of the registrations, unless the user trusts it."""
    if is_trusted or not provenances:
        return []
    return [("network", f"{provenances[0].network_name} {provenances[0].network_id.hex()} (not confirmed)")]


def privacy_cautions(provenances: Iterable[Provenance]) -> Iterator[str]:
    """Yield a sentence for each stage of the registrations whose stated privacy guarantee is misleading."""
    for provenance in provenances:
        for fact in provenance.stages:
            if warning := stage_warning(dict(fact.stage.details)):
                whose = "" if fact.author == provenance.author else f" by key {fact.author.hex()}"
                yield f"Caution about the {fact.stage.stage_type.label} stage{whose}: {warning}."


def cut_off_lines(warning: str | None) -> list[str]:
    """Format the warning that the node may lack the newest blocks. Return no lines if it is None."""
    return [] if warning is None else [f"Caution: {warning}."]


def offline_line(as_of_ms: int) -> str:
    """Return the line that says what a proof file cannot know."""
    return f"The proof is as of {date_text(as_of_ms)}. It does not cover later withdrawals."


def remedy(
    reasons: Sequence[Reason], *, is_trusted: bool, trust_option: str = "--trust-network"
) -> Step | None:
    """Return what to do about the most serious of `reasons` that has a remedy."""
    for reason in reasons:
        if reason.remedy:
            needs_option = reason.cause is Cause.UNVOUCHED and not is_trusted
            return Step(reason.remedy, f", with {trust_option}" if needs_option else "")
    return None
