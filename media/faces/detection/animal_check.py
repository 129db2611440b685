"""Checks whether a doubtful detection is a person, before a face is painted there.

The face detector gives a dog's head about the same confidence as a person who is half hidden or seen from the
side. Fur and scales, however, are rarely both smooth and skin-coloured. A detection that fails is covered.
"""

from collections.abc import Iterable
from statistics import fmean
from typing import Final

import cv2
import numpy as np

from facechain.media.faces.alignment import Array
from facechain.media.faces.crop_geometry_and_attributes import SIDE

from .candidates import CERTAIN_CONFIDENCE, FaceCandidate

CLOSE_UP: Final = 0.8
CLOSE_UP_BONUS: Final = 0.1
"""Added to the confidence of a close-up, which the detector underrates.

A close-up is a face whose height exceeds the fraction `CLOSE_UP` of the image's shorter side.
"""
STEADY: Final = 0.8
"""A doubtful face counts as human if the detector finds it again in zoomed crops with at least this mean confidence."""
PLAIN: Final = 0.75
"""A doubtful face counts as human, whatever its colour, if at least this fraction of its pixels is smooth (not fur).

That protects faces that are blurred, masked or painted.
"""
SKIN_TO_PAINT: Final = 0.25
"""A doubtful face counts as human if at least this fraction of its pixels is smooth and skin-coloured."""
ROUGHNESS_MAX: Final = 0.012
"""A pixel of an aligned face crop is smooth if the fine detail around it is below this fraction of its brightness."""
DARK: Final = 80
"""Below this level (of 255), any pixel with more red than blue may be skin. Dark skin takes much of its hue from the light."""
TINT_SPREAD: Final = 0.05
"""Skin colour is not judged in a face crop whose hues vary less than this (standard deviation of log colour ratios).

Such a crop is black and white, or lit in one colour.
"""
_FOREHEAD_TO_CHIN: Final = (slice(22, 56), slice(18, 46))


def underrated_by(image: Array, candidate: FaceCandidate) -> float:
    """Return what must be added to the confidence of a detection in `image` because it is a close-up."""
    return CLOSE_UP_BONUS if candidate.height > CLOSE_UP * min(image.shape[:2]) else 0


def is_person(image: Array, candidate: FaceCandidate, second_opinions: Iterable[float]) -> bool:
    """Return whether a face that was detected in an RGB image surely belongs to a person, and not to an animal.

    `second_opinions` are the detector's confidences for that face in zoomed crops. They are read only if needed.
    """
    if candidate.confidence + underrated_by(image, candidate) >= CERTAIN_CONFIDENCE:
        return True
    smooth, skin = _surface(candidate.placement().cut(image, SIDE))
    if smooth >= PLAIN or (smooth if skin is None else skin) >= SKIN_TO_PAINT:
        return True
    return fmean(second_opinions) >= STEADY


def _surface(crop: Array) -> tuple[float, float | None]:
    """Return the fraction of an aligned face that is smooth, and the fraction that also has the hue of skin.

    The second fraction is None if the crop is grey or lit in one colour.
    """
    levels = np.log(crop.astype(np.float32) + 20)
    redness, yellowness = levels[..., 0] - levels[..., 1], levels[..., 1] - levels[..., 2]
    brightness = levels.mean(axis=2)
    is_smooth = cv2.blur(np.abs(brightness - cv2.medianBlur(brightness, 3)), (3, 3)) < ROUGHNESS_MAX
    is_warm = (redness > 0.12) & (redness < 0.9) & (yellowness > -0.1) & (yellowness < 1.2 * redness)
    is_dark = (crop.max(axis=2) < DARK) & (redness + yellowness > 0.05)
    smooth, skin = (
        float(part[_FOREHEAD_TO_CHIN].mean()) for part in (is_smooth, is_smooth & (is_warm | is_dark))
    )
    is_grey = np.median(np.ptp(crop[_FOREHEAD_TO_CHIN], axis=2)) <= 2  # such as a portrait on a coloured wall
    return smooth, None if is_grey or max(redness.std(), yellowness.std()) < TINT_SPREAD else skin
