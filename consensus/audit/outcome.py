"""What all registrations of an image come to: the result, what speaks against it, and in which words.

Owns how registrations count together. It is one judgement for auditors, who hold evidence, and for a node that speaks of
its own chain.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from enum import StrEnum
from typing import Protocol

from .revocation import PICTURE_WITHDRAWN, Cause, Reason, Severity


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


class Heard(Protocol):
    """A registration on a chain that counts."""

    @property
    def reasons(self) -> tuple[Reason, ...]:
        """What speaks against it."""
        ...


@dataclass(frozen=True, slots=True, kw_only=True)
class Registration:
    """A registration on one's own chain, which needs no evidence."""

    reasons: tuple[Reason, ...]
    is_reproduced: bool = False
    """Another key than its author's attests it."""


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
    result = common_result(registrations)
    primary = next((item for item in registrations if result_of(item.reasons) is result), registrations[0])
    reasons = gathered(registrations, primary)
    return Outcome(
        result=result,
        severity=gravest(reasons),
        headline=registered(result, reasons, is_reproduced=primary.is_reproduced),
        reasons=reasons,
    )


def result_of(reasons: Sequence[Reason]) -> Result:
    """Return the result of one registration on a chain that counts."""
    grave = {reason.cause for reason in reasons if reason.severity is Severity.BAD}
    if grave - {Cause.KEY_DISPUTED}:
        return Result.WITHDRAWN
    return Result.DISPUTED if grave else Result.VERIFIED


def common_result(registrations: Sequence[Heard]) -> Result:
    """Return the result of all registrations on a chain that counts, the oldest first.

    Who withdrew the picture is heard, whoever registered it before. A disputed key, or a withdrawn model, speaks
    against its own registration only.
    """
    if any(_withdrawals(item) for item in registrations):
        return Result.WITHDRAWN
    results = [result_of(item.reasons) for item in registrations]
    return Result.VERIFIED if Result.VERIFIED in results else results[0]


def gathered(registrations: Sequence[Heard], primary: Heard) -> tuple[Reason, ...]:
    """Return what speaks against the image, the gravest first: against the registration told about, then by others."""
    found = list(primary.reasons)
    for item in registrations:
        for reason in () if item is primary else _withdrawals(item):
            text = f"{reason.text} (in another registration of the same pixels)"
            found.append(Reason(cause=reason.cause, severity=reason.severity, text=text))
    return tuple(sorted(found, key=lambda reason: -reason.severity))


def gravest(reasons: Sequence[Reason]) -> Severity:
    """Return how an answer with these reasons is to be taken."""
    return max((reason.severity for reason in reasons), default=Severity.GOOD)


def registered(
    result: Result, reasons: Sequence[Reason], *, is_reproduced: bool, is_recoded: bool = False
) -> str:
    """Return the sentence that matters about a registered image on a chain that counts."""
    against = reasons[0].text if reasons else ""
    if result is not Result.VERIFIED:
        return f"registered, but {against}"
    reproduced = " and reproduced by an attesting auditor" if is_reproduced else ""
    recoded = "; same pixels, file re-coded" if is_recoded else ""
    what = f"claimed synthetic{reproduced}: registered, verified{recoded}"
    return f"{what}; {against}" if against else what


def _withdrawals(registration: Heard) -> tuple[Reason, ...]:
    """Return what a registration says against the picture itself; the word of a disputed key is not heard."""
    if any(reason.cause is Cause.KEY_DISPUTED for reason in registration.reasons):
        return ()
    return tuple(reason for reason in registration.reasons if reason.cause in PICTURE_WITHDRAWN)
