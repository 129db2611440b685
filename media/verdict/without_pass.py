"""Withholds the pass of a detection whose node lacks blocks. `facechain detect` and the node both apply this rule."""

from dataclasses import replace
from typing import TYPE_CHECKING

from facechain.consensus.audit.lacking_blocks import MAY_BE_WITHDRAWN, without_pass

from .results import Detection, Finding

if TYPE_CHECKING:
    from facechain.media.marks.facts.fact_types import FileFacts

    from .registry_search import Watermark


def detection_without_pass(found: Detection) -> Detection:
    """Turn *marked* into *cannot tell* if the missing blocks may withdraw the image. Every other result stands."""
    if found.finding is not Finding.MARKED or (lookup := found.lookup) is None:
        return found
    if lookup.provenance is None and not _has_own_mark(found.file, lookup.watermark):
        return found
    return replace(
        found,
        finding=Finding.CANNOT_TELL,
        sure=None,
        headline=f"{found.headline} However, {MAY_BE_WITHDRAWN}.",
        lookup=replace(lookup, judgement=without_pass(lookup.judgement)),
    )


def _has_own_mark(file: FileFacts | None, watermark: Watermark | None) -> bool:
    """Return whether facechain marked the image. The node may then lack its registration as well as its withdrawal."""
    if watermark is not None and not watermark.is_trustmark:
        return True
    return file is not None and any("facechain" in step.software for step in file.manifest.steps)
