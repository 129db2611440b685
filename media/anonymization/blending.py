"""Computes the background of a painted face from the pixels around the mask, and how the face fades into it.

The painter draws a face without seeing the photograph, so it cannot guess the person from hair, ears or background. The face
is laid over a background in which the colours at the mask's edge are continued inwards. That background shows wherever the
face does not fill the mask, such as in front of a profile.
"""

from __future__ import annotations

from typing import Final

import cv2
import numpy as np
from numpy.typing import NDArray

from .face_crop import CROP, DETAIL, FACE, MARGIN, PADDED_MASK, Crops, Floats, padded

SKIN_OFFSET: Final = 12.0
"""Added to colours before they are divided by the skin's colour, so that noise in a very dark face stays small."""
BRIGHTEST: Final = 2.0
"""Upper limit of a colour relative to the skin, so that a bright sky beside a dark face does not overwhelm a network."""
FADE_PIXELS: Final = 2.5
"""Pixels of the crop, inside the mask, over which a painted face becomes opaque."""

_INSIDE: Final = PADDED_MASK[FACE]
_EDGE: Final = cv2.dilate(PADDED_MASK.astype(np.uint8), np.ones((3, 3), np.uint8)).astype(bool) & ~PADDED_MASK
_OFFSETS: Final = np.argwhere(PADDED_MASK)[:, None] - np.argwhere(_EDGE)
_WEIGHTS: Final = (np.square(_OFFSETS).sum(axis=2) ** -2.0).astype(np.float32)
"""Influence of each pixel just outside the mask on each pixel inside it: distance to the power of -4."""
_DEPTH: Final = cv2.distanceTransform(PADDED_MASK.astype(np.uint8), cv2.DIST_L2, cv2.DIST_MASK_PRECISE)
FADE: Final[Floats] = np.clip((_DEPTH[FACE] - 0.5) / FADE_PIXELS, 0, 1).astype(np.float32)
"""The highest opacity of each pixel of `FACE`. It is 0 at the mask's edge, so that no seam shows."""
DETAILED_FADE: Final[Floats] = np.clip(cv2.resize(_DEPTH[FACE], None, fx=DETAIL, fy=DETAIL) - 0.4, 0, 1)
"""The same for the enlarged face, which fades within one pixel of the crop."""


def continued(crops: Crops, known: NDArray[np.bool_] | None = None) -> Floats:
    """Return the `FACE` part of padded crops, with the mask filled from the pixels around it.

    No pixel inside the mask is read. `known` marks the pixels of a padded crop that may be used; by default all.
    """
    weights = _WEIGHTS if known is None else _WEIGHTS * known[_EDGE]
    result = crops[:, *FACE].astype(np.float32)
    result[:, _INSIDE] = weights @ crops[:, _EDGE].astype(np.float32) / weights.sum(axis=1, keepdims=True)
    return result


def padded_without_face(crops: Crops, mask: NDArray[np.bool_]) -> Crops:
    """Pad crops and fill a padded crop's `mask` from around it, without reading a pixel of the mask.

    The mask touches the bottom of a crop, so the padding there must not repeat the last row.
    """
    unknown = np.pad(mask[CROP], MARGIN, mode="edge")
    result = padded(np.where(mask[CROP][..., None], np.uint8(128), crops))
    result[:, *FACE] = np.rint(continued(result, ~unknown))
    result[:, -MARGIN:] = result[:, -MARGIN - 1, None]
    return result
