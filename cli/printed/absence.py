"""What a proof of absence says, as JSON and as lines for people.

Owns words and layout. It decides nothing.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from ...node.client.auditing.audit import Result
from .audit import verdict_lines

if TYPE_CHECKING:
    from ...consensus.audit.judged_absence import JudgedAbsence


def absence_json(found: JudgedAbsence) -> dict[str, Any]:
    """Return the answer for --json."""
    failure = found.verdict.failure
    return {
        "result": found.result.value,
        "headline": found.headline,
        "pixel_hash": found.pixel_hash.hex(),
        "height": found.height,
        "block": found.block_hash.hex(),
        "as_of_ms": found.time_ms,
        "vouched_by": None if found.voucher is None else found.voucher.value,
        "failed_layer": None if failure is None else failure.name,
        "layers": [
            {"name": layer.name, "status": layer.status.value, "detail": layer.detail}
            for layer in found.verdict.layers
        ],
    }


def absence_lines(found: JudgedAbsence) -> list[str]:
    """Return the answer for people."""
    from ...consensus.audit.search import moment

    word = Result(found.result.value).value.upper().replace("-", " ")
    as_of = f"The proof is as of {moment(found.time_ms)}. It does not cover later registrations."
    return [f"{word}: {found.headline}", as_of, "", *verdict_lines(found.verdict)]
