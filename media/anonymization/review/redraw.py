"""Changes some areas of an anonymised image, and leaves the rest of its pixels as they are.

The changed areas and their neighbours are drawn again on the original photograph. Only the regions of the
changed areas are then copied into the earlier result. A neighbour that reaches into such a region gets the
same face again from its seed, so no real pixel of it comes back and no seam appears.

A lossy result would lose quality with every correction, so `before_encoding` first rebuilds it from the original.
"""

from collections.abc import Callable, Collection, Sequence
from dataclasses import replace
from typing import Any, Final

import cv2
import numpy as np

from facechain.media.anonymization.face_covers import SOFT_RIM
from facechain.media.anonymization.match_result_to_original import FACE_MARGIN
from facechain.media.anonymization.replacement import CoveredFace, Treatment
from facechain.media.anonymization.strip_metadata import BareImage
from facechain.media.faces.alignment import Array, Box, clipped, within
from facechain.media.pixels.full_depth_frame import OPAQUE

from .apply_decisions import Area

CONTEXT: Final = 0.5
"""How far around a face the pixels influence what is drawn for it, as a fraction of its longer side."""

Draw = Callable[[Array, Sequence[Treatment]], tuple[Sequence[CoveredFace | None], Array]]
"""The type of a function that replaces or covers faces in an RGB image, in place.

It returns what it drew for each face, and a mask that is 0 where the original pixels were erased.
"""


def redraw(
    original: BareImage,
    result: BareImage,
    areas: Sequence[Area],
    *,
    changed: Collection[int],
    refreshed: Collection[int],
    draw: Draw,
    trusts_seeds: bool = True,
) -> tuple[BareImage, list[Area]]:
    """Draw some faces or covers of the anonymised image `result` again, after a reviewer's corrections.

    Return the new image, and `areas` updated with what was drawn. On entry, `areas` have the new decisions,
    but still describe what `result` shows.

    `changed` and `refreshed` are indices of the areas to draw again. For those only in `refreshed`, the
    pixels around the bounding box stay, since a person may have painted over something there.

    A stored seed may give another face than its result shows. Without `trusts_seeds`, a neighbouring new face is
    therefore refreshed whole, so that parts of two faces are never joined.
    """
    tight, changed = set(refreshed) - set(changed), {*changed, *refreshed}
    while True:
        nearby = _with_neighbours(areas, changed)
        treatments = {
            at: item for at in sorted(_with_neighbours(areas, nearby)) if (item := areas[at].treatment)
        }
        rgb = original.rgb.copy()
        drawn, kept = draw(rgb, list(treatments.values()))
        outcomes = dict(zip(treatments, drawn, strict=True))
        regions = [
            face.box if at in tight else _widened(face.box, FACE_MARGIN)
            for at in changed
            for face in filter(None, (areas[at].outcome, outcomes.get(at)))
        ]
        touched = _touching([_widened(area.frame, FACE_MARGIN) for area in areas], regions)
        disturbed = {
            at
            for at in touched - changed
            if areas[at].outcome and not (areas[at].is_repeatable and outcomes.get(at) == areas[at].outcome)
        }
        others = () if trusts_seeds else touched - changed - disturbed
        unsure = {at for at in others if (outcome := areas[at].outcome) and outcome.is_replaced}
        if not (disturbed or unsure):
            break
        changed |= disturbed | unsure
        tight |= unsure
    new_areas = [
        replace(area, outcome=outcomes.get(at), is_repeatable=True) if at in changed else area
        for at, area in enumerate(areas)
    ]
    return _pasted(replace(original, rgb=rgb), kept, result, regions), new_areas


def before_encoding(
    original: BareImage, result: BareImage, areas: Sequence[Area], draw: Draw | None
) -> BareImage:
    """Return a lossy `result`, which shows `areas` and no other change, without the losses of its encoding.

    An area that `draw` cannot repeat keeps the pixels of `result`, and so do all areas if `draw` is None.
    """
    image, kept = original, np.full(original.rgb.shape[:2], OPAQUE, np.uint8)
    regions = {at: _widened(area.frame, FACE_MARGIN) for at, area in enumerate(areas) if area.outcome}
    if draw and any(areas[at].is_repeatable for at in regions):
        treatments = {at: item for at, area in enumerate(areas) if (item := area.treatment)}
        drawn = replace(original, rgb=original.rgb.copy())
        outcomes, kept = draw(drawn.rgb, list(treatments.values()))
        repeated = [
            regions.pop(at)
            for at, outcome in zip(treatments, outcomes, strict=True)
            if outcome and areas[at].is_repeatable and outcome == areas[at].outcome
        ]
        image = _pasted(drawn, kept, original, repeated)
    rgb = _without_tint(result.rgb, image.rgb, [areas[at].frame for at in regions])
    return _pasted(replace(original, rgb=rgb, alpha=result.alpha), kept, image, list(regions.values()))


def _without_tint(encoded: Array, exact: Array, boxes: Sequence[Box]) -> Array:
    """Undo the tint that an encoder's rounding has built up in `boxes`. It is measured in a band around them."""
    mask = np.zeros(exact.shape[:2], np.uint8)
    for margin, value in ((FACE_MARGIN, 1), (SOFT_RIM / 2, 0)):
        for box in boxes:
            within(mask, clipped(_widened(box, margin), mask))[:] = value
    return cv2.add(encoded, np.rint(np.subtract(cv2.mean(exact, mask), cv2.mean(encoded, mask))))


def _pasted(drawn: BareImage, kept: Array, result: BareImage, regions: Sequence[Box]) -> BareImage:
    """Return `result` with `regions` taken from `drawn`. Pixels at which `kept` is 0 become opaque."""
    rgb, alpha = result.rgb.copy(), None
    if drawn.alpha is not None:
        alpha = np.full_like(drawn.alpha, OPAQUE) if result.alpha is None else result.alpha.copy()
    for box in (clipped(region, rgb) for region in regions):
        within(rgb, box)[:] = within(drawn.rgb, box)
        if alpha is not None and drawn.alpha is not None:
            within(alpha, box)[:] = np.where(within(kept, box) == 0, OPAQUE, within(drawn.alpha, box))
    return replace(drawn, rgb=rgb, alpha=alpha)


def _with_neighbours(areas: Sequence[Area], chosen: set[int]) -> set[int]:
    surroundings = [_widened(areas[at].frame, CONTEXT) for at in chosen]
    frames = [_widened(area.frame, FACE_MARGIN) for area in areas]
    return chosen | {at for at in _touching(frames, surroundings) if areas[at].action}


def _touching(boxes: Sequence[Box], others: Sequence[Box]) -> set[int]:
    """Return the positions of those `boxes` that overlap any of `others`."""
    one, two = np.array(boxes).reshape(-1, 1, 4), np.array(others).reshape(1, -1, 4)
    overlap: Any = ((one[..., :2] < two[..., 2:]) & (two[..., :2] < one[..., 2:])).all(axis=2)
    return set(np.flatnonzero(overlap.any(axis=1)).tolist())


def _widened(box: Box, fraction: float) -> Box:
    left, top, right, bottom = box
    margin = round(fraction * max(right - left, bottom - top)) + 1
    return left - margin, top - margin, right + margin, bottom + margin
