"""Formats a checked proof that an image is not registered, as JSON and as text."""

from typing import TYPE_CHECKING, Any

from facechain.client.auditing.image.evidence_json import checks_json, reasons_json
from facechain.consensus.audit.combine_registrations import Result
from facechain.consensus.audit.revocation import Cause
from facechain.consensus.base.display import date_text
from facechain.media.verdict.sentence_formatting import sentence

from .answer import USUAL_STEPS, Answer, explain_other_network, remedy, verdict_lines

if TYPE_CHECKING:
    from facechain.consensus.audit.verify_absence import JudgedAbsence


def absence_json(found: JudgedAbsence) -> dict[str, Any]:
    """Return the result of checking a proof that an image is not registered, as the object that --json prints."""
    return {
        "result": found.result.value,
        "headline": found.headline,
        "reasons": reasons_json(found.reasons),
        "pixel_hash": found.pixel_hash.hex(),
        "height": found.height,
        "block": found.block_hash.hex(),
        "as_of_ms": found.time_ms,
        "vouched_by": None if found.voucher is None else found.voucher.value,
        **checks_json(found.verdict),
    }


def absence_text(absence: JudgedAbsence) -> str:
    """Say for people what a proof of absence shows. The JSON keeps the released wording of `headline`."""
    is_bare_hash = any(reason.cause is Cause.PIXEL_HASH_ONLY for reason in absence.reasons)
    if absence.result is not Result.NOT_FOUND or is_bare_hash:
        return absence.headline
    return f"the proof shows that these pixels are not registered up to block {absence.height}"


def absence_answer(found: JudgedAbsence, *, is_trusted: bool) -> Answer:
    """Return the answer about a checked proof that an image is not registered."""
    as_of = f"The proof is as of {date_text(found.time_ms)}. It does not cover later registrations."
    answer = Answer(
        result=found.result,
        headline=absence_text(found),
        notes=[*(sentence(reason.text) for reason in found.reasons), as_of],
        step=remedy(found.reasons, is_trusted=is_trusted) or USUAL_STEPS.get(found.result),
        details=verdict_lines(found.verdict),
    )
    return explain_other_network(answer, found.other_network)
