"""Checks the shape, skin colour and sharpness of a synthetic face before it replaces a real one in a photograph.

The checks read only the synthetic face and the pixels around it. They never compare it with the real face,
because the choice between several synthetic faces would then reveal something about the person.
"""

from collections.abc import Callable
from typing import Final

import cv2
import numpy as np

from .alignment import LANDMARKS, Array, Placement
from .cover_reasons import FillReason
from .crop_geometry_and_attributes import DETAIL, MARGIN, PADDED_MASK, PADDED_SIDE

type Network = Callable[[Array], Array]
"""Finds upright faces in an RGB image. Each row is left, top, width, height, five (x, y) landmarks and a confidence."""

FACE_WIDTH: Final = 35
"""Width of a face from cheek to cheek, in pixels of the aligned crop."""
ENLARGEMENT_MAX: Final = 3
"""Largest factor by which a synthetic face may be enlarged to fit into a sharp photograph.

The model paints faces about 105 pixels wide, so its faces can be enlarged to 315 pixels.
"""
SOFT_LEVELS: Final = 2
"""The area around a face counts as blurry if its fine detail stays below this many brightness levels (of 255)."""
CONFIDENCE_MIN: Final = 0.8
"""A synthetic face is rejected unless the face detector finds it with at least this confidence."""
SHIFT_MAX: Final = 6
"""How far a synthetic face's eyes and mouth may be from their expected positions, in pixels of a 64x64 face crop."""
_BORDER: Final = 10

_Y, _X = np.mgrid[-MARGIN : PADDED_SIDE - MARGIN, -MARGIN : PADDED_SIDE - MARGIN]
_SKIN: Final = (np.abs(_X - 31.5) < 10) & (_Y > 24) & (_Y < 48)
_RIM: Final = cv2.dilate(PADDED_MASK.astype(np.uint8), np.ones((9, 9), np.uint8)).astype(bool) & ~PADDED_MASK


def find_flaw(crop: Array, network: Network) -> FillReason | None:
    """Return why a synthetic face is too flawed to replace a real one, or None if it is good enough.

    `crop` shows the aligned face with a margin around it, at any resolution. `network` is the face detector.
    """
    small = cv2.resize(crop, (PADDED_SIDE, PADDED_SIDE), interpolation=cv2.INTER_AREA)
    if not _has_skin_colour(small):
        return FillReason.SKIN_COLOUR
    return None if _is_upright_face(small, network) else FillReason.MALFORMED


def looks_blurred(image: Array, kept: Array, padded: Placement, detail: float = DETAIL) -> bool:
    """Return whether a synthetic face would look blurred when pasted into a photograph.

    It would if it must be enlarged more than `ENLARGEMENT_MAX` times, and the area around it is sharp.

    Args:
        image: the photograph.
        kept: a mask that is 255 where the photograph is unchanged, and 0 where a face was erased.
        padded: where the face's crop, including its margin, lies in the photograph.
        detail: the synthetic face's resolution, as a multiple of that of the standard 64x64 face crop.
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
    """Return whether the face in `crop` has a plausible skin colour or is grey.

    To allow for coloured light, the face also passes if it does so after the tint of its surroundings is
    removed.
    """
    face, light = (np.median(np.log(crop[part] + 20.0), axis=0) for part in (_SKIN, _RIM))
    red, green, blue = (face - np.linspace(0, 1, 5)[:, None] * light).T
    redness, yellowness = red - green, green - blue
    is_skin = (redness > -0.08) & (redness < 0.9) & (yellowness > -0.12 - 0.3 * redness) & (yellowness < 0.8)
    return bool(is_skin.any())


def _is_upright_face(crop: Array, network: Network) -> bool:
    """Return whether the face detector `network` finds a face in `crop` with eyes and mouth at the expected places."""
    crop = cv2.convertScaleAbs(crop, alpha=max(1.0, 110 / (crop[_SKIN].mean() + 1)))  # brighten a dark face
    rows = network(cv2.copyMakeBorder(crop, _BORDER, _BORDER, _BORDER, _BORDER, cv2.BORDER_REPLICATE))
    misses = rows[:, 4:14:2] + 1j * rows[:, 5:14:2] - (_BORDER + MARGIN) * (1 + 1j) - LANDMARKS
    eyes, mouth = np.abs(misses[:, :2].mean(axis=1)), np.abs(misses[:, 3:].mean(axis=1))
    return bool(((rows[:, 14] >= CONFIDENCE_MIN) & (np.maximum(eyes, mouth) <= SHIFT_MAX)).any())
