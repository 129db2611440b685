"""Formats the line of an audit's output that describes the privacy of the image's generator model.

The line summarises what the model's author published on the chain: the differential privacy guarantee, and
which attacks on the model succeeded. These are unverified claims. Details that are not in the format of
`facechain privacy-report` are counted but not shown.
"""

from typing import TYPE_CHECKING

from facechain.consensus.base.display import counted
from facechain.media.dataset.model_privacy import report_summary

if TYPE_CHECKING:
    from facechain.consensus.payloads import Stage


def privacy_line(stage: Stage) -> str:
    """Summarise a model's published privacy report in one line."""
    parts, more = report_summary(stage)
    if more:
        parts.append(f"--json shows {counted(more, 'more detail')}")
    return "; ".join(parts)
