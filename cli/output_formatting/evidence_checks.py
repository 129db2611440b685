"""Formats the checks that were run on a proof, as a whole table or in brief."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING

from facechain.cli.common.output import columns
from facechain.media.verdict.sentence_formatting import short_hashes

if TYPE_CHECKING:
    from facechain.consensus.audit.evidence_verification import Layer, Verdict


def verdict_lines(verdict: Verdict, *, is_brief: bool = False) -> list[str]:
    """Return a table of the checks that an audit ran on the evidence, with the result of each.

    With `is_brief`, the checks that passed or were skipped are only counted.
    """
    from facechain.consensus.audit.evidence_verification import Status

    if not is_brief:
        return _table(verdict.layers, verdict)
    notable = [check for check in verdict.layers if check.status in {Status.FAILED, Status.DIFFERS}]
    passed = sum(check.status is Status.PASSED for check in verdict.layers)
    skipped = len(verdict.layers) - len(notable) - passed
    counts = f"{passed} passed" + (f", {skipped} skipped" if skipped else "")
    if not notable:
        return [f"Checks: {counts}. --verbose shows each."]
    return [*_table(notable, verdict), "", f"Other checks: {counts}. --verbose shows each."]


def other_image_lines(verdict: Verdict, *, is_brief: bool) -> list[str]:
    """Return the report for a proof file that is about other pixels than the user's image, and else no lines."""
    if verdict.failure is None or verdict.failure.name != "pixels":
        return []
    return [
        "FAILED: This is not the image that the proof is about.",
        "Its pixels differ: it is another image, or a changed copy. `facechain detect` looks for changed copies.",
        "A copy in JPEG and the preview image on a web page are such copies, so use the original file.",
        *(() if is_brief else ("", *verdict_lines(verdict))),
    ]


def _table(checks: Iterable[Layer], verdict: Verdict) -> list[str]:
    rows = [(check.name, check.status.value, _detail(check, verdict)) for check in checks]
    return columns(("CHECK", "RESULT", "DETAILS"), rows)


def _detail(check: Layer, verdict: Verdict) -> str:
    """Hashes are shortened, except in a failed check, where any digit may be the one that differs."""
    from facechain.consensus.audit.evidence_verification import Status

    if check.name == "record" and check.status is Status.PASSED:
        return f"{check.detail}, counted from 0"
    return check.detail if check == verdict.failure else short_hashes(check.detail)
