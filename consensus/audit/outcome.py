"""What all registrations of an image come to: the result, what speaks against it, and in which words.

Owns how registrations count together. It is one judgement for auditors, who hold evidence, and for a node that speaks of
its own chain.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from enum import StrEnum
from typing import Final, Protocol, TypeVar

from ..base.exit_codes import ExitCode
from .content import REPLACED_FACES, claimed_as
from .revocation import Cause, Reason, Severity

KEY_DIGITS: Final = 16
"""Hex digits of a key in a sentence."""


class Result(StrEnum):
    """The outcome of an audit."""

    VERIFIED = "verified"
    ALTERED = "altered"
    """Not registered itself, but an altered copy of a registered image that stands."""
    WITHDRAWN = "withdrawn"
    """Registered, but the image, its batch, its model or its training data was withdrawn."""
    DISPUTED = "disputed"
    """Registered, but by a key that administrators dispute."""
    UNVOUCHED = "unvouched"
    """Every layer holds, but nothing of one's own vouches for the chain: neither verified nor failed."""
    NOT_FOUND = "not-found"
    CANNOT_TELL = "cannot-tell"
    """Not found, or an altered copy, but whoever was asked may not know all registrations."""
    FAILED = "failed"

    @property
    def exit_code(self) -> ExitCode:
        """The exit code of an audit with this result."""
        return _EXIT_CODES.get(self, ExitCode.FAILED)


_EXIT_CODES: Final = {
    Result.VERIFIED: ExitCode.OK,
    Result.NOT_FOUND: ExitCode.NOT_FOUND,
    Result.WITHDRAWN: ExitCode.WITHDRAWN,
    Result.DISPUTED: ExitCode.WITHDRAWN,
    Result.UNVOUCHED: ExitCode.UNVOUCHED,
    Result.CANNOT_TELL: ExitCode.UNVOUCHED,
}


class Claim(Protocol):
    """A registration on a chain that counts."""

    @property
    def reasons(self) -> tuple[Reason, ...]:
        """What speaks against it."""
        ...

    @property
    def author(self) -> str:
        """Who made it, as `author_label` puts it."""
        ...


AnyClaim = TypeVar("AnyClaim", bound=Claim)


@dataclass(frozen=True, slots=True, kw_only=True)
class Registration:
    """A registration on one's own chain, which needs no evidence."""

    reasons: tuple[Reason, ...]
    is_reproduced: bool = False
    """Another key than its author's attests it."""
    author: str = ""
    """As `author_label` puts it."""
    has_replaced_faces: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class Outcome:
    """How an image, a batch or a stage stands on one's own chain."""

    result: Result
    severity: Severity
    headline: str
    reasons: tuple[Reason, ...]
    """What speaks against it, the gravest first."""


def outcome_of(registrations: Sequence[Registration]) -> Outcome:
    """Judge an image by its registrations on one's own chain, the oldest first; there is at least one."""
    primary = deciding(registrations)
    result, reasons = result_of(primary.reasons), gathered(registrations, primary)
    return Outcome(
        result=result,
        severity=gravest(reasons),
        headline=registered(
            result,
            reasons,
            is_reproduced=primary.is_reproduced,
            has_replaced_faces=primary.has_replaced_faces,
        ),
        reasons=reasons,
    )


def result_of(reasons: Sequence[Reason]) -> Result:
    """Return the result of one registration on a chain that counts."""
    grave = {reason.cause for reason in reasons if reason.severity is Severity.BAD}
    if grave - {Cause.KEY_DISPUTED}:
        return Result.WITHDRAWN
    return Result.DISPUTED if grave else Result.VERIFIED


def deciding(registrations: Sequence[AnyClaim]) -> AnyClaim:
    """Return the registration that decides the result: the oldest, passing over those of disputed keys.

    Any submitter can register the same pixels again, so a later registration can neither withdraw an image nor undo
    its withdrawal. A disputed key may have been a thief's, so its registration decides only if there is no other.
    """
    return next((item for item in registrations if not _is_disputed(item)), registrations[0])


def common_result(registrations: Sequence[Claim]) -> Result:
    """Return the result of all registrations on a chain that counts, the oldest first."""
    return result_of(deciding(registrations).reasons)


def gathered(registrations: Sequence[Claim], primary: Claim) -> tuple[Reason, ...]:
    """Return the reasons against `primary`, the gravest first, then what other registrations say differently."""
    own = sorted(primary.reasons, key=lambda reason: -reason.severity)
    is_valid = result_of(primary.reasons) is Result.VERIFIED
    others = []
    for item in registrations:
        grave = [reason.text for reason in item.reasons if reason.severity is Severity.BAD]
        if item is not primary and (grave or not is_valid):
            state = (
                f", and for that registration {', and '.join(grave)}"
                if grave
                else " and has not withdrawn it"
            )
            others.append(f"{item.author or 'another key'} also registered it{state}")
    return (
        *own,
        *(
            Reason(cause=Cause.OTHER_REGISTRATION, severity=Severity.CAUTION, text=text)
            for text in dict.fromkeys(others)
        ),
    )


def objections(reasons: Sequence[Reason]) -> str:
    """Return what a headline must say: the gravest reason, and every other registration that disagrees."""
    others = [reason for reason in reasons[1:] if reason.cause is Cause.OTHER_REGISTRATION]
    shown = (*reasons[:1], *others)
    return "; ".join(reason.text for reason in shown if reason.cause is not Cause.UNVOUCHED)


def author_label(key: bytes, name: str | None) -> str:
    """Return how a sentence names an author: by the name that administrators gave the key, else by its first digits."""
    return name or f"key {key.hex()[:KEY_DIGITS]}…"


def gravest(reasons: Sequence[Reason]) -> Severity:
    """Return how an answer with these reasons is to be taken."""
    return max((reason.severity for reason in reasons), default=Severity.GOOD)


def registered(
    result: Result,
    reasons: Sequence[Reason],
    *,
    is_reproduced: bool,
    is_recoded: bool = False,
    has_replaced_faces: bool = False,
) -> str:
    """Return the sentence that matters about a registered image on a chain that counts."""
    against = objections(reasons)
    if result is not Result.VERIFIED:
        return f"registered as {claimed_as(has_replaced_faces=has_replaced_faces)}, but {against}"
    reproduced = " and reproduced by an attesting auditor" if is_reproduced else ""
    recoded = "; same pixels, but the file was re-encoded" if is_recoded else ""
    claim = REPLACED_FACES if has_replaced_faces else "claimed synthetic"
    what = f"{claim}{reproduced}: registered, verified{recoded}"
    return f"{what}; {against}" if against else what


def _is_disputed(registration: Claim) -> bool:
    return any(reason.cause is Cause.KEY_DISPUTED for reason in registration.reasons)
