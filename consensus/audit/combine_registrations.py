"""Combines all registrations of an image into one result, with its reasons and a headline sentence.

Auditors use this after verifying evidence, and a node uses it to describe its own chain, so both give the
same answer.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from enum import StrEnum
from typing import Final, Protocol

from facechain.consensus.base.exit_codes import ExitCode

from .declared_image_kind import COVERED_FACES, REPLACED_FACES, claimed_as
from .revocation import Cause, Reason, Severity


class Result(StrEnum):
    """The outcome of an audit."""

    VERIFIED = "verified"
    ALTERED = "altered"
    """The image is not registered, but is an altered copy of a registered image that has not been withdrawn."""
    WITHDRAWN = "withdrawn"
    """The image is registered, but the image itself, its batch, its model or its training data was withdrawn."""
    DISPUTED = "disputed"
    """The image is registered, but by a key that the administrators have revoked as compromised."""
    UNVOUCHED = "unvouched"
    """The proof is valid, but the auditor cannot confirm that it comes from the real chain.

    The image therefore does not count as verified.
    """
    NOT_FOUND = "not-found"
    CANNOT_TELL = "cannot-tell"
    """The image was not found, but the node may not know about every registration."""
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


class AuthoredRegistration(Protocol):
    """The interface of an image's registration, as far as an audit's result depends on it: its author and problems."""

    @property
    def reasons(self) -> tuple[Reason, ...]:
        """Problems with this registration, for example that it was withdrawn or its author's key was compromised."""
        ...

    @property
    def author(self) -> str:
        """The name that administrators gave the author's key or, if there is none, the key."""
        ...


@dataclass(frozen=True, slots=True, kw_only=True)
class LocalRegistration:
    """An image's registration as a node finds it on its own chain. It needs no proof, as the node validated it."""

    reasons: tuple[Reason, ...]
    is_reproduced: bool = False
    """Whether a key other than the author's attests that it generated the same pixels again."""
    author: str = ""
    """The name that administrators gave the author's key or, if there is none, the key."""
    has_replaced_faces: bool = False
    is_composite: bool = False
    """Whether the image is registered as only partly AI-generated."""
    has_covered_faces: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class Outcome:
    """A node's verdict on a registration, such as verified, withdrawn or disputed, based on the node's own chain.

    The registration can be of an image, a batch of images, or a step in making them. It is disputed if the
    key that signed it was compromised.
    """

    result: Result
    severity: Severity
    headline: str
    reasons: tuple[Reason, ...]
    """Problems with the registration, such as a withdrawal or a compromised signing key, most severe first."""


def outcome_of(registrations: Sequence[LocalRegistration]) -> Outcome:
    """Decide whether an image counts as verified, withdrawn or disputed on a node's own chain.

    `registrations` has each time that the image was registered, oldest first. It must not be empty.
    """
    primary = deciding_registration(registrations)
    result, reasons = result_of(primary.reasons), combined_reasons(registrations, primary)
    return Outcome(
        result=result,
        severity=highest_severity(reasons),
        headline=registration_headline(
            result,
            reasons,
            is_reproduced=primary.is_reproduced,
            has_replaced_faces=primary.has_replaced_faces,
            is_composite=primary.is_composite,
            has_covered_faces=primary.has_covered_faces,
        ),
        reasons=reasons,
    )


def result_of(reasons: Sequence[Reason]) -> Result:
    """Decide the result for an image's registration, given the problems (`reasons`) that were found with it.

    Only serious problems count. With none, the result is VERIFIED. If the only one is a compromised signing
    key, it is DISPUTED. Otherwise it is WITHDRAWN. The caller must already trust the chain.
    """
    grave = {reason.cause for reason in reasons if reason.severity is Severity.BAD}
    if grave - {Cause.KEY_DISPUTED}:
        return Result.WITHDRAWN
    return Result.DISPUTED if grave else Result.VERIFIED


def deciding_registration[AnyClaim: AuthoredRegistration](registrations: Sequence[AnyClaim]) -> AnyClaim:
    """Choose which of an image's registrations, given oldest first, decides its audit result.

    The oldest decides. Any submitter can register the same pixels again, so a later registration must not be
    able to withdraw an image or undo its withdrawal.

    Registrations by a key that was reported as compromised are skipped, because a thief may have made them.
    If there are no others, the oldest of those decides.
    """
    return oldest_undisputed(registrations, _is_disputed)


def oldest_undisputed[T](registrations: Sequence[T], is_disputed: Callable[[T], bool]) -> T:
    """Apply the rule of `deciding_registration` to registrations in any form, as serving and `retract` do."""
    return next((item for item in registrations if not is_disputed(item)), registrations[0])


def combined_reasons(
    registrations: Sequence[AuthoredRegistration], primary: AuthoredRegistration
) -> tuple[Reason, ...]:
    """Return all problems to report for an image that may have been registered more than once.

    `primary` is the one of `registrations` that decides the audit result. Its problems come first, most
    severe first. They are followed by a note on each other registration that has a serious problem. If
    `primary` has one itself, the registrations of all other keys are noted.
    """
    own = sorted(primary.reasons, key=lambda reason: -reason.severity)
    is_valid = result_of(primary.reasons) is Result.VERIFIED
    others = []
    for item in registrations:
        grave = [reason.text for reason in item.reasons if reason.severity is Severity.BAD]
        disagrees = not is_valid and not (item.author and item.author == primary.author)
        if item is not primary and (grave or disagrees):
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
    """Summarise an image's problems for the one-sentence result of an audit.

    The text gives the first of `reasons`, which is the most severe. It then gives any notes about other
    registrations of the same image, and says if the node is behind.
    """
    others = [
        reason for reason in reasons[1:] if reason.cause in {Cause.OTHER_REGISTRATION, Cause.NODE_BEHIND}
    ]
    shown = (*reasons[:1], *others)
    return "; ".join(reason.text for reason in shown if reason.cause is not Cause.UNVOUCHED)


def author_label(key: bytes, name: str | None) -> str:
    """Return the name that administrators gave an author's key or, without one, the key."""
    return name or f"key {key.hex()}"


def highest_severity(reasons: Sequence[Reason]) -> Severity:
    """Return the highest severity among these reasons, or GOOD if there are none."""
    return max((reason.severity for reason in reasons), default=Severity.GOOD)


def registration_headline(
    result: Result,
    reasons: Sequence[Reason],
    *,
    is_reproduced: bool,
    is_recoded: bool = False,
    has_replaced_faces: bool = False,
    is_composite: bool = False,
    has_covered_faces: bool = False,
) -> str:
    """Return the one-sentence audit headline for an image that is registered on a trusted chain."""
    against = objections(reasons)
    if result is not Result.VERIFIED:
        claim = claimed_as(
            has_replaced_faces=has_replaced_faces,
            is_composite=is_composite,
            has_covered_faces=has_covered_faces,
        )
        return f"registered as {claim}, but {against}"
    reproduced = " and reproduced by an attesting auditor" if is_reproduced else ""
    recoded = "; same pixels, but the file was re-encoded" if is_recoded else ""
    claim = REPLACED_FACES if has_replaced_faces else f"claimed {'partly ' if is_composite else ''}synthetic"
    what = f"{COVERED_FACES if has_covered_faces else claim}{reproduced}: registered, verified{recoded}"
    return f"{what}; {against}" if against else what


def _is_disputed(registration: AuthoredRegistration) -> bool:
    return any(reason.cause is Cause.KEY_DISPUTED for reason in registration.reasons)
