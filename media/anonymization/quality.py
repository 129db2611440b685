"""Checks that a new face is fit to be published: its shape, its skin colour and its sharpness.

The checks read only the new face and the pixels around it. They never compare it with the real face, because the choice
between several new faces would then reveal something about the person.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, TypeAlias

import cv2
import numpy as np

from .alignment import LANDMARKS, Array, Placement
from .face_crop import DETAIL, MARGIN, PADDED_MASK, PADDED_SIDE
from .fill_reasons import FillReason

Network: TypeAlias = Callable[[Array], Array]
"""Finds upright faces in an RGB image. Each row is left, top, width, height, five (x, y) landmarks and a confidence."""

FACE_WIDTH: Final = 35
"""Width of a face from cheek to cheek, in pixels of the aligned crop."""
ENLARGEMENT_MAX: Final = 3
"""Largest factor by which a new face is enlarged among sharp surroundings. A painted face then has 315 pixels."""
SOFT_LEVELS: Final = 2
"""Surroundings count as soft if their fine detail stays below this many of 255 brightness levels."""
CONFIDENCE_MIN: Final = 0.8
"""Confidence with which the detector's network must find the new face."""
SHIFT_MAX: Final = 6
"""Pixels of the crop by which the eyes and the mouth of the new face may miss their places."""
_BORDER: Final = 10

_Y, _X = np.mgrid[-MARGIN : PADDED_SIDE - MARGIN, -MARGIN : PADDED_SIDE - MARGIN]
_SKIN: Final = (np.abs(_X - 31.5) < 10) & (_Y > 24) & (_Y < 48)
_RIM: Final = cv2.dilate(PADDED_MASK.astype(np.uint8), np.ones((9, 9), np.uint8)).astype(bool) & ~PADDED_MASK


def find_flaw(crop: Array, network: Network) -> FillReason | None:
    """Return why the new face in a padded crop of any resolution must not be used, or None if it passes."""
    small = cv2.resize(crop, (PADDED_SIDE, PADDED_SIDE), interpolation=cv2.INTER_AREA)
    if not _has_skin_colour(small):
        return FillReason.SKIN_COLOUR
    return None if _is_upright_face(small, network) else FillReason.MALFORMED


def looks_blurred(image: Array, kept: Array, padded: Placement, detail: float = DETAIL) -> bool:
    """Return whether a new face would be enlarged beyond `ENLARGEMENT_MAX` among surroundings that are sharper.

    Args:
        image: the photograph.
        kept: 255 where the photograph's pixels are left, and 0 where a face was erased.
        padded: the placement of the face's padded crop.
        detail: the resolution of the new face, in pixels per pixel of the crop.
    """
    if padded.scale <= ENLARGEMENT_MAX * detail:
        return False
    factor = round(4 * detail)
    view, side = padded.enlarged(factor), PADDED_SIDE * factor
    crop = view.cut(image, side, interpolation=cv2.INTER_CUBIC)
    fine = cv2.cvtColor(crop, cv2.COLOR_RGB2GRAY).astype(np.float32)
    for _ in range(3):  # repeating the high-pass filter removes strong but soft edges
        fine -= cv2.GaussianBlur(fine, (0, 0), 0.8)
    is_left = cv2.erode(view.cut(kept, side), np.ones((21, 21), np.uint8)) == 255
    return bool(is_left.any() and np.percentile(np.abs(fine[is_left]), 99) >= SOFT_LEVELS)


def _has_skin_colour(crop: Array) -> bool:
    """Return whether the face is skin-coloured or grey, as it is or with the tint of its surroundings removed."""
    face, light = (np.median(np.log(crop[part] + 20.0), axis=0) for part in (_SKIN, _RIM))
    red, green, blue = (face - np.linspace(0, 1, 5)[:, None] * light).T
    redness, yellowness = red - green, green - blue
    is_skin = (redness > -0.08) & (redness < 0.9) & (yellowness > -0.12 - 0.3 * redness) & (yellowness < 0.8)
    return bool(is_skin.any())


def _is_upright_face(crop: Array, network: Network) -> bool:
    """Return whether the network finds a face whose eyes and mouth are where an aligned crop has them."""
    crop = cv2.convertScaleAbs(crop, alpha=max(1.0, 110 / (crop[_SKIN].mean() + 1)))  # brighten a dark face
    rows = network(cv2.copyMakeBorder(crop, _BORDER, _BORDER, _BORDER, _BORDER, cv2.BORDER_REPLICATE))
    misses = rows[:, 4:14:2] + 1j * rows[:, 5:14:2] - (_BORDER + MARGIN) * (1 + 1j) - LANDMARKS
    eyes, mouth = np.abs(misses[:, :2].mean(axis=1)), np.abs(misses[:, 3:].mean(axis=1))
    return bool(((rows[:, 14] >= CONFIDENCE_MIN) & (np.maximum(eyes, mouth) <= SHIFT_MAX)).any())
