"""Words the result of auditing an image, after :mod:`.judgement` has decided it.

Programs read these sentences as the `headline` of the JSON output, and signed results contain them.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from .combine_registrations import Result, objections, registration_headline
from .evidence_verification import Layer
from .extract_provenance import Provenance
from .not_found_reliability import Search
from .revocation import Cause, Reason

UNVOUCHED_TEXT: Final = "you have no trust anchor for this chain"


@dataclass(frozen=True, slots=True, kw_only=True)
class Resemblance:
    """How an unregistered image matches a registered one. `judgement.judge_copy` explains the fields."""

    how: str
    is_confirmed: bool
    is_similar: bool
    may_be_source: bool
    is_part: bool

    @property
    def relation(self) -> str:
        """The words that stand before "registered image" in a headline."""
        if self.is_part:
            return "contains" if self.is_confirmed else "in one part resembles"
        if self.is_confirmed:
            return "altered copy of"
        return "resembles" if self.is_similar else "carries the watermark of"


def match_text(distance: int, change: str) -> str:
    """Describe a match of perceptual hashes, such as `distance 12, mirrored`."""
    return f"distance {distance}, {change}" if change else f"distance {distance}"


def failed_check_text(failure: Layer) -> str:
    """Say which check of a proof failed, and why."""
    return f"the {failure.name} check failed: {failure.detail}"


def invalid_headline(reason: Reason) -> str:
    """Return the headline for an image whose proofs are all invalid."""
    return f"the evidence is not valid: {reason.text}"


def untrusted_headline(reasons: Sequence[Reason], *, has_checkpoint: bool) -> str:
    """Return the headline for a valid proof from a chain that the auditor cannot confirm.

    `has_checkpoint` says whether the auditor already trusts a checkpoint of this network.
    """
    why = UNVOUCHED_TEXT
    if has_checkpoint:
        why = next((reason.text for reason in reasons if reason.cause is Cause.UNVOUCHED), why)
    against = objections([reason for reason in reasons if reason.cause is not Cause.NODE_BEHIND])
    return f"{why}; according to the proof, {against}" if against else why


def trusted_headline(
    result: Result, reasons: Sequence[Reason], provenance: Provenance, *, is_recoded: bool
) -> str:
    """Return the headline for a valid proof from a trusted chain."""
    return registration_headline(
        result,
        reasons,
        is_reproduced=bool(provenance.attestations),
        is_recoded=is_recoded,
        has_replaced_faces=provenance.has_replaced_faces,
        is_composite=provenance.is_composite,
        has_covered_faces=provenance.has_covered_faces,
    )


def copy_headline(
    resemblance: Resemblance, original: Provenance, reasons: Sequence[Reason], *, is_valid: bool
) -> str:
    """Return the headline for an unregistered image that matches the registered image `original`.

    `reasons` are the problems of that registration, and `is_valid` says whether it is verified.
    """
    pixel_hash = original.record.pixel_hash.hex()
    headline = f"{resemblance.relation} registered image {pixel_hash}, {resemblance.how}"
    if is_valid and original.is_composite:
        headline += "; that image is partly AI-generated"
        if resemblance.may_be_source:
            headline += ", and this may be its source"
    against = objections(reasons)
    if not against:
        return headline
    if is_valid:
        return f"{headline}; {against}"
    return f"{headline}; that one was registered as {original.claimed_as}, but {against}"


def uncertain_copy_headline(resemblance: Resemblance, headline: str, gap: Reason) -> str:
    """Extend a `copy_headline` for a node that may have missed a registration of the image itself."""
    subject = "it may be an" if resemblance.is_confirmed and not resemblance.is_part else "it"
    return f"cannot tell whether it is registered itself: {gap.text}; {subject} {headline}"


def not_found_headline(search: Search | None, gaps: Sequence[Reason], cautions: Sequence[Reason]) -> str:
    """Return the headline for an image that a node did not find."""
    where = "this network" if search is None else search.where
    headline = f"not registered on {where}"
    if gaps:
        headline = f"cannot tell whether it is registered: {gaps[0].text}; searched on {where}"
    return "; ".join((headline, *(reason.text for reason in cautions)))
