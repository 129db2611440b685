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

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Any, Final

from facechain.cli.common.output import columns, emit_report, facts, say
from facechain.cli.terminal_text import next_lines
from facechain.client.auditing.trust.untrusted_chain import confirm_network_step
from facechain.consensus.audit.combine_registrations import Result
from facechain.consensus.audit.revocation import Cause, Reason
from facechain.consensus.base.display import date_text
from facechain.consensus.base.exit_codes import ExitCode
from facechain.consensus.base.steps import Step
from facechain.media.files.image_finder import SHOWN_MAX, join_names

if TYPE_CHECKING:
    from facechain.consensus.audit.evidence_verification import Layer, Verdict
    from facechain.consensus.audit.judgement import OtherNetwork

type Row = tuple[str, object]

ONLY_A_CLAIM: Final = (
    "The ledger proves who made this claim and when. It does not prove that the claim is true."
)
FROM_LINK: Final = "The network was taken from the link, so the author's identity is unconfirmed."
USUAL_STEPS: Final[Mapping[str, Step]] = {
    Result.ALTERED: Step("ask for the original file, and check that instead"),
    Result.WITHDRAWN: Step("do not rely on this registration, and ask its author for a replacement"),
    Result.DISPUTED: Step(
        "do not rely on this registration, and ask its author to register again with a valid key"
    ),
    Result.FAILED: Step("do not rely on this registration, and get the evidence from another node"),
    Result.CANNOT_TELL: Step("ask another node"),
}
"""The next step after a result whose reasons have no remedy of their own."""
NOT_EXACT: Final = "not-exact"
EXACT_RULE: Final = "--exact accepts only a folder that contains what `fetch` writes and nothing else"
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


def cut_off_lines(warning: str | None) -> list[str]:
    """Format the warning that the node may lack the newest blocks. Return no lines if it is None."""
    return [] if warning is None else [f"Caution: {warning}."]


def offline_line(as_of_ms: int) -> str:
    """Return the line that says what a proof file cannot know."""
    return f"The proof is as of {date_text(as_of_ms)}. It does not cover later withdrawals."


def explain_other_network(answer: Answer, networks: OtherNetwork | None) -> Answer:
    """Add the cause and the advice to the answer about a proof that failed only for being from another network."""
    if networks is None:
        return answer
    note = f"The proof is not damaged. It {networks.text}."
    return replace(answer, notes=[note, *answer.notes], step=confirm_network_step())


def remedy(reasons: Sequence[Reason], *, is_trusted: bool) -> Step | None:
    """Return what to do about the most serious of `reasons` that has a remedy."""
    for reason in reasons:
        if reason.remedy:
            needs_option = reason.cause is Cause.UNVOUCHED and not is_trusted
            return Step(reason.remedy, ", with --trust-network" if needs_option else "")
    return None


def verdict_lines(verdict: Verdict) -> list[str]:
    """Return a table of the checks that an audit ran on the evidence, with the result of each."""
    rows = [(check.name, check.status.value, _check_detail(check)) for check in verdict.layers]
    return columns(("CHECK", "RESULT", "DETAILS"), rows)


def _check_detail(check: Layer) -> str:
    from facechain.consensus.audit.evidence_verification import Status

    is_position = check.name == "record" and check.status is Status.PASSED
    return f"{check.detail}, counted from 0" if is_position else check.detail
