"""Decides whether a cutout, such as a round avatar on a page, is an unedited copy of a registered image.

Most files that the search suggests for a cutout show somebody else. The cutout says where the original would lie,
so two thumbnails suffice to reject these, at about a hundredth of the cost of `comparison.compare`.
"""

from dataclasses import replace
from typing import Final

import cv2
import numpy as np

from facechain.media.pixels.pixel_hashing import Pixels
from facechain.media.pixels.query_transforms import QueryTransform

from .aligned_crops import without_repeated_edges
from .alignment import REFINING_SIDES, refined_placement
from .common_grid import WorkingCopy, blurred, resized_to
from .comparison import Comparison, describe_match, differences_of_copy
from .cutouts import MARGIN_SHARE, Cutout

CORRELATION_MIN: Final = 0.9
"""How well the edges and shapes of the two thumbnails must correlate where the cutout places the original."""
ROUGH_CORRELATION_MIN: Final = 0.75
"""The same for an aligned crop, whose placement is less exact."""
REFINED_CORRELATION_MIN: Final = 0.95
"""The same once the placement was refined at a low resolution."""

MISMATCH_SIDES: Final = (32, 128)
MISMATCHES_MAX: Final = (0.085, 0.17)
"""How much the fine detail may differ at those two sides, in pixels, and in proportion between them.

This is stricter than for a whole image: without their corners, two small portraits of one person are much alike.
"""

SHOWN_SHARE_MIN: Final = 0.5
"""The fraction of the registered image that a cutout must show."""


def compare_cutout(image: Pixels, cutout: Cutout, reference: Pixels) -> Comparison | None:
    """Return the comparison of `image` with `reference` if its cutout is an unedited copy, and otherwise None."""
    theirs = WorkingCopy.of(reference)
    correlation = _correlation(cutout, theirs)
    if correlation < (ROUGH_CORRELATION_MIN if cutout.change is QueryTransform.ALIGNED else CORRELATION_MIN):
        return None
    ours = WorkingCopy(
        rgb=cutout.rgb, luma=cv2.cvtColor(cutout.rgb, cv2.COLOR_RGB2GRAY), visible=cutout.visible
    )
    coarse, *finer = REFINING_SIDES
    placement = refined_placement(ours, theirs, cutout.placement, [coarse])
    if (
        placement is None
        or _correlation(replace(cutout, placement=placement), theirs) < REFINED_CORRELATION_MIN
    ):
        return None
    placement = refined_placement(ours, theirs, placement, finer)
    if placement is None or np.abs(placement - cutout.placement).max() > MARGIN_SHARE:
        return None
    differences = differences_of_copy(ours, theirs, placement)
    if differences is None or differences.changed_share:
        return None
    if differences.mismatch > np.interp(min(differences.changed.shape), MISMATCH_SIDES, MISMATCHES_MAX):
        return None
    sizes = (image.width, image.height), (reference.width, reference.height)
    whole = WorkingCopy.of(image)
    if cutout.change is QueryTransform.ALIGNED:
        whole = without_repeated_edges(whole, placement)
    return describe_match(
        differences, cutout.to_image @ placement, whole, *sizes, is_part=cutout.hides_content
    )


def _correlation(cutout: Cutout, reference: WorkingCopy) -> float:
    luma, known = cutout.thumbnail
    if known.mean() < SHOWN_SHARE_MIN:
        return 0.0
    planes = cv2.merge([luma * known, resized_to(reference.luma, *luma.shape) * known, known])
    places = np.flatnonzero(known)
    smoothed = (blurred(planes, sigma).reshape(-1, 3).take(places, axis=0) for sigma in (1, 3))
    fine, broad = (sums[:, :2] / sums[:, 2:] for sums in smoothed)
    ours, theirs = (fine - broad).T
    return float(ours @ theirs / (np.linalg.norm(ours) * np.linalg.norm(theirs) + 1e-6))
