"""Treats an image as one aligned face crop, and checks its alignment, without a face detector.

A schematic face of a few light and dark spots is compared with the crop at several sizes and places. The crop fits
if the match at the standard position is good, and no other match is clearly better.
"""

from collections.abc import Sequence
from functools import cache
from typing import Final

import cv2
import numpy as np

from facechain.media.faces.alignment import Array, Placement
from facechain.media.faces.crop_geometry_and_attributes import SIDE
from facechain.media.pixels.limits import ImageRejected

from .detector_interface import Detector, Face, Findings

CELEBA_SIZE: Final = (178, 218)
CELEBA_CROP: Final = (15, 35, 148)
"""The square (left, top, side) that is cut out as the face from a 178 x 218 image of the CelebA data set."""

FRAMING_WARNING: Final = "The crop does not seem to have CelebA's framing, so parts of the real face may remain. Use the face detector for it."

SPOTS: Final = {
    "eye": (-81, 9, 33, 5, 2),
    "brow": (-50, 7, 30, 5, 3),
    "nostril": (-60, 1, 45, 3, 3),
    "mouth": (-40, 0, 50, 8, 3),
    "upper lip": (60, 0, 47, 4, 5),
    "cheek": (24, 11, 40, 5, 3),
    "outline": (-70, 19, 54, 6, 36),
}
"""The light and dark spots that make up the template of a face, with which a face crop is compared.

Each is (change of brightness, distance from the vertical centre line, row, horizontal radius, vertical
radius). Lengths are pixels of the 64 x 64 crop.
"""
SIZES: Final = (0.7, 0.85, 1, 1.15, 1.4, 1.65, 1.95)
"""The sizes at which a face is looked for, as multiples of the standard size."""
SIZE_ERROR_MAX: Final = 0.2
SHIFT_MAX: Final = (5, 4)
"""How far a face may be from the standard position sideways and vertically, in pixels of the crop."""
MATCH_MIN: Final = 0.35
"""A face crop counts as aligned only if its correlation with the template of a face is at least this."""
RIVAL_MARGIN: Final = 0.2
"""A face crop counts as misaligned if the face template correlates better by this much at another size or place."""
_LEFT, _TOP, _HALF, _BORDER = 17, 25, 15, 4


class AlignedCrop:
    """A `Detector` that treats each whole image as one face, cropped like those of the CelebA data set."""

    name = "none (aligned crops)"

    def find(self, image: Array) -> Sequence[Face]:
        """Return the image as one face. Raise ImageRejected unless it is square or has CelebA's size, 178 x 218."""
        height, width = image.shape[:2]
        if width != height and (width, height) != CELEBA_SIZE:
            raise ImageRejected(
                "image-size",
                expected="an aligned face crop, square or of 178 x 218 pixels",
                got=f"{width} x {height}; use a detector for photographs",
            )
        return [Face(box=(0, 0, width, height), placement=aligned_placement(width, height))]

    def search(self, image: Array) -> Findings:
        """Return the image as one face, with a warning if its eyes and mouth are not where CelebA's crops have them."""
        faces = tuple(self.find(image))
        fits = fits_framing(aligned_placement(*image.shape[1::-1]).cut(image, SIDE))
        return Findings(faces=faces, warnings=() if fits else (FRAMING_WARNING,))


def aligned_placement(width: int, height: int) -> Placement:
    """Return where to cut the 64 x 64 face crop from an aligned face image that is square or 178 x 218 (CelebA)."""
    left, top, side = (0, 0, width) if width == height else CELEBA_CROP
    step = side / SIDE
    return Placement(origin=complex(left, top) + (step - 1) / 2 * (1 + 1j), step=step)


ALIGNED: Final[Detector] = AlignedCrop()
"""Pass this as the detector when each image is already an aligned face crop."""


def fits_framing(crop: Array) -> bool:
    """Return whether an RGB image of 64 x 64 pixels shows a face at the size and place of an aligned crop."""
    grey = cv2.cvtColor(crop, cv2.COLOR_RGB2GRAY).astype(np.float32)
    standard = elsewhere = -1.0
    for size in SIZES:
        scaled = cv2.resize(grey, (round(SIDE / size),) * 2, interpolation=cv2.INTER_AREA)
        matches = cv2.matchTemplate(
            np.pad(_contrast(scaled), _BORDER), _schematic_face(), cv2.TM_CCOEFF_NORMED
        )
        rows, columns = (np.indices(matches.shape) - _BORDER + _HALF) * size - _HALF
        is_standard = (np.abs(columns - _LEFT + 0.5) <= SHIFT_MAX[0]) & (np.abs(rows - _TOP) <= SHIFT_MAX[1])
        is_standard &= abs(size - 1) < SIZE_ERROR_MAX
        standard = float(matches.max(where=is_standard, initial=standard))
        elsewhere = float(matches.max(where=~is_standard, initial=elsewhere))
    return bool(standard >= max(MATCH_MIN, elsewhere - RIVAL_MARGIN))


@cache
def _schematic_face() -> Array:
    rows, columns = np.indices((SIDE, SIDE), np.float32)
    aside = np.abs(columns - (SIDE - 1) / 2)
    face = np.full((SIDE, SIDE), 150, np.float32)
    for brightness, x, y, width, height in SPOTS.values():
        face += brightness * np.exp(-(((aside - x) / width) ** 2) - ((rows - y) / height) ** 2)
    return _contrast(face)[_TOP : _TOP + 2 * _HALF + 1, _LEFT : _LEFT + 2 * _HALF]


def _contrast(grey: Array) -> Array:
    """Return the small, mostly horizontal features of a greyscale image, at a strength that is the same in any light."""
    levels = np.log(grey + 20)
    features = cv2.GaussianBlur(levels, (0, 0), 1.5, sigmaY=0.8) - cv2.GaussianBlur(levels, (0, 0), 3)
    return np.asarray(features / np.sqrt(cv2.GaussianBlur(features * features, (0, 0), 5) + 0.0005))
