"""Formats a checked proof that an image is not registered, as JSON and as text."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from facechain.media.verdict.sentence_formatting import sentence
from facechain.node.client.auditing.image.audit import Result

from .audit import checks_json, reasons_json, remedy_lines
from .evidence_checks import verdict_lines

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


def absence_lines(found: JudgedAbsence, *, is_brief: bool = False) -> list[str]:
    """Return the text lines that report on a proof that an image is not registered, after it was checked."""
    from facechain.consensus.audit.not_found_reliability import format_iso_time

    word = Result(found.result.value).value.upper().replace("-", " ")
    as_of = f"The proof is as of {format_iso_time(found.time_ms)}. It does not cover later registrations."
    notes = [
        *(sentence(reason.text) for reason in found.reasons),
        *remedy_lines(found.reasons, is_trusted=True),
    ]
    return [f"{word}: {found.headline}", as_of, *notes, "", *verdict_lines(found.verdict, is_brief=is_brief)]
