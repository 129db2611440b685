"""Checks whether a doubtful detection is a person, before a face is painted there or a large area is covered.

The face detector gives a dog's head about the same confidence as a person who is half hidden or seen from the
side. Fur and scales, however, are rarely both smooth and skin-coloured. Every doubt counts for a person.
"""

from __future__ import annotations

from collections.abc import Iterable
from enum import Enum, auto
from statistics import fmean
from typing import Final

import cv2
import numpy as np

from ..alignment import Array
from ..face_crop import SIDE
from .candidates import CLEAR, Candidate

WEAK: Final = ((0.75, 0.7), (0.85, 0.5))
"""Pairs of limits: on a detection's confidence, and on its best confidence when the detector is run on it again.

Only a detection that stays below both limits of a pair can be taken for an animal.
"""
CLOSE_UP: Final = 0.8
CLOSE_UP_BONUS: Final = 0.1
"""Added to the confidence of a close-up, which the detector underrates.

A close-up is a face whose height exceeds the fraction `CLOSE_UP` of the image's shorter side.
"""
STEADY: Final = 0.8
"""A detection is a person, whatever its skin, if the detector finds it again with this mean confidence."""
PLAIN: Final = 0.75
"""A detection of which this fraction is smooth has no fur. It may be a blurred, masked or painted face of any colour."""
SKIN_TO_PAINT: Final = 0.25
"""A doubtful detection with at least this fraction of smooth skin is a person."""
SKIN_TO_COVER: Final = 0.12
"""A doubtful detection with a smaller fraction of smooth skin is taken for an animal or an object."""
ROUGHNESS_MAX: Final = 0.012
"""A pixel of an aligned face crop is smooth if the fine detail around it is below this fraction of its brightness."""
DARK: Final = 80
"""Below this level (of 255), any pixel with more red than blue may be skin. Dark skin takes much of its hue from the light."""
TINT_SPREAD: Final = 0.05
"""If the hues in a crop vary less than this, it is black and white or lit in one colour, and hue says nothing."""
_FOREHEAD_TO_CHIN: Final = (slice(22, 56), slice(18, 46))


class Subject(Enum):
    """What a detection shows."""

    PERSON = auto()
    UNKNOWN = auto()
    """Possibly a person: it must be covered, but gets no new face."""
    ANIMAL = auto()
    """Probably an animal or an object."""


def judge_subject(image: Array, candidate: Candidate, second_opinions: Iterable[float]) -> Subject:
    """Return what a detection in an RGB image shows.

    `second_opinions` are the detector's confidences in other crops of it. They are read only if needed.
    """
    is_close_up = candidate.height > CLOSE_UP * min(image.shape[:2])
    confidence = candidate.confidence + CLOSE_UP_BONUS * is_close_up
    if confidence >= CLEAR:
        return Subject.PERSON
    smooth, skin = _surface(candidate.placement().cut(image, SIDE))
    if smooth >= PLAIN or (smooth if skin is None else skin) >= SKIN_TO_PAINT:
        return Subject.PERSON
    opinions = list(second_opinions)
    if fmean(opinions) >= STEADY:
        return Subject.PERSON
    is_weak = any(confidence < first and max(opinions) < again for first, again in WEAK)
    return Subject.ANIMAL if is_weak and skin is not None and skin < SKIN_TO_COVER else Subject.UNKNOWN


def _surface(crop: Array) -> tuple[float, float | None]:
    """Return the fraction of an aligned face that is smooth, and the fraction that also has the hue of skin.

    The second is None if hues cannot be judged.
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
