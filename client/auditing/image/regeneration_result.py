"""The result of regenerating an audited image, and what it means for an audit and for a detection.

There are three outcomes: the image matches, it differs, or it could not be checked. `outcome_of` decides
between them once an image was generated. Only a difference fails an audit. However, a forger can cause the
third outcome. If the caller required regeneration, an image that could not be checked therefore does not pass
either.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Final

from facechain.consensus.audit.combine_registrations import Result
from facechain.consensus.audit.revocation import Cause, Reason, Severity
from facechain.consensus.base.short_repr import short_repr

if TYPE_CHECKING:
    from facechain.client.base.errors import ClientError
    from facechain.consensus.audit.judgement import Judgement
    from facechain.media.verdict.results import Detection

PROVEN: Final = "this machine generated the same pixels from the registered seed; this is not a photograph"
REFUTED: Final = "the registered model does not give this image"
"""The `headline` of a refuted image in JSON and CSV. Programs read it, so its wording is fixed."""


@short_repr("regenerated", "is_proven", "text")
@dataclass(frozen=True, slots=True, kw_only=True)
class Reproduction:
    """The result of regenerating an image on this machine."""

    regenerated: bool | None
    """Whether the registered model and seed produce the audited pixels. None if that could not be checked."""
    text: str
    """A message for the user that says what was found, or why regeneration was not tried."""
    is_proven: bool = False
    """Whether the pixels are proven to be synthetic.

    Only the built-in `portraits` generator can prove that, because a third party's generator could simply
    store photographs.
    """
    difference_levels: int | None = None
    """The largest difference between corresponding pixel values, on a scale of 0 to 255, if known."""
    error: ClientError | None = None
    """Why the image could not be checked. Set only if the caller required regeneration."""
    refuted_authors: tuple[str, ...] = ()
    """The authors who also registered the image, but with a model that does not produce it."""
    further_data: str | None = None
    """Any extra data in the file besides the matching image and its metadata. Such a file is not proven."""

    def of_file_with(self, further_data: str | None) -> Reproduction:
        """Return the result for a file that contains the compared pixels and, unless it is None, `further_data`."""
        if further_data is None or not self.is_proven:
            return self
        text = f"the registered seed produces these pixels, but the file also contains {further_data}"
        return replace(self, is_proven=False, text=text, further_data=further_data)

    def apply(self, judgement: Judgement) -> Judgement:
        """Return an audit's judgement, adjusted for this result. A match never lifts a withdrawal or adds trust."""
        if self.regenerated is False:
            return overruled(judgement, Result.FAILED, Cause.NOT_REPRODUCED, REFUTED)
        if not self.refuted_authors:
            return judgement
        reason = Reason(cause=Cause.OTHER_REGISTRATION, severity=Severity.CAUTION, text=self._caution())
        return replace(
            judgement,
            severity=max(judgement.severity, reason.severity),
            headline=f"{judgement.headline}; {reason.text}",
            reasons=(*judgement.reasons, reason),
        )

    def apply_to_detection(self, found: Detection) -> Detection:
        """Return the verdict of `detect`, adjusted for this result."""
        from facechain.media.verdict.results import Finding, Signal

        if found.lookup is None or found.registration is None:
            return found
        found = replace(found, lookup=replace(found.lookup, judgement=self.apply(found.lookup.judgement)))
        if self.regenerated is not False:
            return (
                replace(found, notes=(*found.notes, f"Caution: {self._caution()}."))
                if self.refuted_authors
                else found
            )
        layers = (
            replace(item, finding=Finding.ALTERED, text=REFUTED) if item.layer is Signal.PIXELS else item
            for item in found.layers
        )
        return replace(
            found,
            finding=Finding.ALTERED,
            headline=f"This image is registered as AI-generated, but {REFUTED}.",
            layers=tuple(layers),
            registration=found.registration and replace(found.registration, result=Result.FAILED),
        )

    def _caution(self) -> str:
        return f"{', '.join(self.refuted_authors)} registered it with a model and seed that do not give it"


def outcome_of(*, difference_levels: int | None, tolerance_levels: int, is_comparable: bool) -> bool | None:
    """Return True if a regenerated image matches, False if it differs, and None if that cannot be decided.

    Args:
        difference_levels: the pixel difference, which is 0 if the image has the registered hash. None if the
            hash differs and no difference could be measured.
        tolerance_levels: the largest difference that rounding on another machine can cause with this
            generator.
        is_comparable: whether the registered pixels were available, and everything needed to generate them.
    """
    if difference_levels is not None and difference_levels <= tolerance_levels:
        return True
    if tolerance_levels and not is_comparable:
        return None
    return False


def not_tried(why: str) -> Reproduction:
    """Return the result for an image that was not generated again."""
    return Reproduction(regenerated=None, text=why)


def overruled(judgement: Judgement, result: Result, cause: Cause, text: str) -> Judgement:
    """Return a judgement with a worse result, which the auditor found by looking at the image itself."""
    reasons = (Reason(cause=cause, severity=Severity.BAD, text=text), *judgement.reasons)
    return replace(judgement, result=result, severity=Severity.BAD, headline=text, reasons=reasons)
