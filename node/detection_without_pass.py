"""Withholds the pass of a detection whose node lacks blocks. `facechain detect` and the node both apply this rule."""

from __future__ import annotations

from dataclasses import replace

from facechain.consensus.audit.lacking_blocks import MAY_BE_WITHDRAWN, without_pass
from facechain.media.verdict.results import Detection, Finding


def detection_without_pass(found: Detection) -> Detection:
    """Turn *marked* into *cannot tell* if the missing blocks may withdraw the image. Every other result stands."""
    if found.finding is not Finding.MARKED or (lookup := found.lookup) is None:
        return found
    if (judgement := without_pass(lookup.judgement)) is lookup.judgement:
        return found
    return replace(
        found,
        finding=Finding.CANNOT_TELL,
        headline=f"{found.headline} However, {MAY_BE_WITHDRAWN}.",
        lookup=replace(lookup, judgement=judgement),
    )
