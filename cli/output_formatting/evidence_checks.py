"""Formats the checks that were run on a proof, for `--verbose`."""

from typing import TYPE_CHECKING

from facechain.cli.common.output import columns

if TYPE_CHECKING:
    from facechain.consensus.audit.evidence_verification import Layer, Verdict


def verdict_lines(verdict: Verdict) -> list[str]:
    """Return a table of the checks that an audit ran on the evidence, with the result of each."""
    rows = [(check.name, check.status.value, _detail(check)) for check in verdict.layers]
    return columns(("CHECK", "RESULT", "DETAILS"), rows)


def _detail(check: Layer) -> str:
    from facechain.consensus.audit.evidence_verification import Status

    is_position = check.name == "record" and check.status is Status.PASSED
    return f"{check.detail}, counted from 0" if is_position else check.detail
