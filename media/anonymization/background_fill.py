"""Fills the erased area of a photograph (the mask) with a background for the synthetic face.

The painting network draws a face without seeing the photograph, so it cannot guess the person from hair, ears or background. The face
is laid over a background in which the colours at the mask's edge are continued inwards. That background shows wherever the
face does not fill the mask, such as beside the nose of a face in profile.
"""

from collections.abc import Callable
from typing import Final

import cv2
import numpy as np
from numpy.typing import NDArray

from facechain.media.faces.crop_geometry_and_attributes import (
    CROP,
    DETAIL,
    FACE,
    MARGIN,
    PADDED_MASK,
    Crops,
    Floats,
    padded,
)

SKIN_OFFSET: Final = 12.0
"""A constant added to RGB values before they are converted to multiples of the face's skin colour.

Without it, dividing by a very dark skin colour would amplify noise.
"""
BRIGHTEST: Final = 2.0
"""Upper limit of the background colours that the face-painting network receives, relative to the skin colour.

Without it, a bright sky beside a dark face would overwhelm the network.
"""
FADE_PIXELS: Final = 2.5
"""Width of the rim over which a newly painted face fades into the photograph, in pixels of the 64 x 64 face crop."""

_INSIDE: Final = PADDED_MASK[FACE]
_EDGE: Final = cv2.dilate(PADDED_MASK.astype(np.uint8), np.ones((3, 3), np.uint8)).astype(bool) & ~PADDED_MASK
_OFFSETS: Final = np.argwhere(PADDED_MASK)[:, None] - np.argwhere(_EDGE)
_WEIGHTS: Final = (np.square(_OFFSETS).sum(axis=2) ** -2.0).astype(np.float32)
"""Weights with which the colours around a removed face fill its area: pixel distance to the power of -4.

There is a row for each pixel inside that area, and a column for each pixel that borders on it.
"""
_TOTALS: Final = _WEIGHTS.sum(axis=1, keepdims=True)
DEPTH: Final = cv2.distanceTransform(PADDED_MASK.astype(np.uint8), cv2.DIST_L2, cv2.DIST_MASK_PRECISE)[FACE]
"""The distance from the edge of the replaced area, for each pixel of its bounding box."""
FADE: Final[Floats] = np.clip((DEPTH - 0.5) / FADE_PIXELS, 0, 1).astype(np.float32)
"""The highest opacity that a newly painted face may have, for each pixel of its bounding box.

It is 0 at the edge of the replaced area, so that no seam shows.
"""
DETAILED_FADE: Final[Floats] = np.clip(cv2.resize(DEPTH, None, fx=DETAIL, fy=DETAIL) - 0.4, 0, 1)
"""The opacity of a newly painted face at its full resolution, which is `DETAIL` times that of the face crop.

It rises from 0 at the edge of the replaced area to 1, over the width of one pixel of the crop.
"""


def continued(crops: Crops, known: NDArray[np.bool_] | None = None) -> Floats:
    """Remove the face from each padded face crop by continuing the surrounding colours inwards.

    Return only the bounding box of the filled area. No pixel of the face is read. `known` marks the
    surrounding pixels that may be used; by default all.
    """
    weights = _WEIGHTS if known is None else _WEIGHTS * known[_EDGE]
    totals = _TOTALS if known is None else weights.sum(axis=1, keepdims=True)
    result = crops[:, *FACE].astype(np.float32)
    result[:, _INSIDE] = weights @ crops[:, _EDGE].astype(np.float32) / totals
    return result


def filler(colour: Floats, share: Floats) -> Callable[[Floats | int], Crops]:
    """Return a function that fills the erased pixels of a crop from the colours near them.

    `share` says how much of each pixel is left, from 0 to 1, and `colour` is darkened by that factor. Pixels
    with nothing near them, such as a forehead at the image's edge, get the colour that is passed to the
    function.
    """
    wide_colour, wide_share = cv2.blur(colour, (13, 13)), cv2.blur(share, (13, 13))
    is_known, known = share[..., None] > 0.1, colour / np.maximum(share, 0.1)[..., None]

    def filled_with(fill: Floats | int) -> Crops:
        guess = (wide_colour + 0.01 * fill) / (wide_share[..., None] + 0.01)
        return np.asarray(np.clip(np.rint(np.where(is_known, known, guess)), 0, 255), np.uint8)

    return filled_with


def padded_without_face(crops: Crops, mask: NDArray[np.bool_]) -> Crops:
    """Add a margin to face crops, and fill the face's area with the colours around it.

    `mask` marks that area in a crop with its margin. No pixel inside it is read. The area touches the bottom
    of the crop, so the margin there must not repeat the original last row.
    """
    unknown = np.pad(mask[CROP], MARGIN, mode="edge")
    result = padded(np.where(mask[CROP][..., None], np.uint8(128), crops))
    result[:, *FACE] = np.where(mask[FACE][..., None], np.rint(continued(result, ~unknown)), result[:, *FACE])
    result[:, -MARGIN:] = result[:, -MARGIN - 1, None]
    return result
