"""Builds the attestation that an auditor has reproduced a registered image.

The caller generates the image again (`gan.faces.reproduction`); this module checks that its registration is
valid.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from ....consensus.base.errors import DecodeError
from ....consensus.payloads import Attestation
from ..base.errors import CheckFailedError, NotFoundError, UsageError
from .audit import Audit, Result

if TYPE_CHECKING:
    from ....consensus.audit.provenance import Story

_MISSING: Final = {
    Result.NOT_FOUND: (NotFoundError, "an image that is not registered"),
    Result.CANNOT_TELL: (CheckFailedError, "one that the node cannot tell about; ask another node"),
    Result.ALTERED: (CheckFailedError, "an altered copy of a registered image"),
    Result.FAILED: (CheckFailedError, "a registration whose evidence is not valid"),
    Result.WITHDRAWN: (CheckFailedError, "one that was withdrawn"),
    Result.DISPUTED: (CheckFailedError, "one that a disputed key signed"),
    Result.UNVOUCHED: (CheckFailedError, "one on a chain for which you have no trust anchor"),
}


def draft_attestation(found: Audit, *, claim: int, note: str) -> tuple[Story, Attestation]:
    """Return the provenance of registration number `claim` of a verified image, and the payload that attests it."""
    story = _story(found, claim)
    payload = Attestation(
        batch=story.batch, record=story.record_index, pixel_hash=story.record.pixel_hash, note=note
    )
    try:
        Attestation.decode(payload.encode())
    except DecodeError as error:
        raise UsageError("option --note", expected=error.expected, got=error.got) from error
    return story, payload


def _story(found: Audit, number: int) -> Story:
    """Return the provenance of registration `number`. Raise a ClientError if it is not verified."""
    if found.result is not Result.VERIFIED:
        kind, got = _MISSING[found.result]
        raise kind("image", expected="the pixels of a registered image", got=got)
    if number >= len(found.claims):
        raise UsageError("option --claim", expected=f"0 to {len(found.claims) - 1}", got=str(number))
    story = found.claims[number].story
    if story is None:
        raise CheckFailedError(
            f"claim {number}", expected="valid evidence", got="evidence that fails a check"
        )
    return story
