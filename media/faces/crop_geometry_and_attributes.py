"""Defines the geometry and the face attributes that the anonymizer works with.

A "crop" is a square cut from a photograph, aligned so that eyes, nose and mouth are at fixed positions. The
"mask" is the region of a crop that gets a new face. Ten "steering values", such as pose, skin colour and age,
say what the new face should look like.

Training and replacement share these definitions, so a change here needs a newly trained model.
"""

from typing import Final

import cv2
import numpy as np
from numpy.typing import NDArray

Crops = NDArray[np.uint8]
"""RGB images of shape (N, SIDE, SIDE, 3)."""
Floats = NDArray[np.float32]

SIDE: Final = 64
TEMPLATE: Final = np.array(
    [(23.4, 33.3), (39.6, 33.3), (31.5, 43.1), (24.5, 50.1), (38.5, 50.1)], dtype=np.float32
)
"""The (x, y) positions in a crop to which a face is aligned: left eye, right eye, nose, and the mouth's corners.

The left corner of the mouth comes before the right one.
"""

MARGIN: Final = 6
PADDED_SIDE: Final = SIDE + 2 * MARGIN
"""Width and height of a padded crop: a face crop with `MARGIN` extra pixels on every side.

The padding is needed because the region that is replaced reaches below the crop.
"""
CROP: Final = (slice(MARGIN, -MARGIN),) * 2
"""The row and column slices that remove the padding from a padded face crop."""

_Y, _X = np.mgrid[-MARGIN : SIDE + MARGIN, -MARGIN : SIDE + MARGIN]
PADDED_MASK: Final[NDArray[np.bool_]] = (
    np.abs((_X - 31.5) / 19.8) ** 2.7 + np.abs((_Y - 41.7) / 24) ** 2.7 < 1
)
"""True for the pixels of a padded face crop that get replaced by the new face.

This region is the same for everyone, so that it does not reveal the shape of the real face.
"""
MASK: Final = PADDED_MASK[CROP]

FACE: Final = (slice(18 + MARGIN, 66 + MARGIN), slice(12 + MARGIN, 52 + MARGIN))
"""The row and column slices of a padded face crop that the networks work on.

They select the bounding box, 48 x 40 pixels, of the region that gets replaced.
"""
DETAIL: Final = 3
"""New faces are drawn at this many times the resolution of the face crop, and are about 105 pixels wide."""
CONTEXT: Final = (slice(6 + MARGIN, 70 + MARGIN), slice(4 + MARGIN, 60 + MARGIN))
"""The row and column slices of a padded face crop that show the face with its surroundings, 64 x 56 pixels."""
DETAILED_FACE, DETAILED_CONTEXT = (
    tuple(slice(part.start * DETAIL, part.stop * DETAIL) for part in area) for area in (FACE, CONTEXT)
)

# name: (typical value, spread, lowest, highest, rounding step)
_RANGES: Final = {
    "yaw": (0.0, 4.0, -12.0, 12.0, 1.0),  # about 10 for a profile that faces right
    "pitch": (0.0, 1.2, -2.4, 2.4, 1.2),  # pixels that the nose is below its usual place
    "light": (0.0, 0.1, -0.5, 0.5, 0.05),  # (right - left) / (right + left) of the skin's brightness
    "red": (160.0, 45.0, 0.0, 255.0, 5.0),  # colour of the skin
    "green": (115.0, 45.0, 0.0, 255.0, 5.0),
    "blue": (95.0, 45.0, 0.0, 255.0, 5.0),
    "smile": (0.5, 0.5, 0.0, 1.0, 1 / 3),
    "male": (0.5, 0.5, 0.0, 1.0, 1.0),
    "glasses": (0.0, 0.5, 0.0, 1.0, 1.0),
    "older": (0.0, 0.5, -1.5, 1.5, 0.5),  # the age group: see AGE_GROUPS
}
VALUES: Final = tuple(_RANGES)
"""Names of the ten "steering values", such as pose and skin colour, which say how a new face should look.

They are all that a new face takes from the real one.
"""
YAW, SMILE, MALE, GLASSES, AGE = map(VALUES.index, ("yaw", "smile", "male", "glasses", "older"))
POSE: Final = slice(0, 2)
TONE: Final = slice(2, 6)
SKIN: Final = slice(3, 6)
ATTRIBUTES: Final = slice(6, 10)
BINARY: Final = slice(6, 9)
"""The columns, in an array of face attributes (see `VALUES`), that are yes or no: smile, male and glasses."""
AGE_GROUPS: Final = {0: -1.5, 3: -1.0, 10: -0.5, 20: 0.0, 30: 0.5, 50: 1.0, 70: 1.5}
"""Maps the first year of each age group to the number that stands for that group in the face attribute `older`."""
_TYPICAL, _SPREAD, _LOWEST, _HIGHEST, _STEP = np.array(list(_RANGES.values()), dtype=np.float32).T


def rounded(values: Floats) -> Floats:
    """Clip and round face attributes (N, 10), which limits how much they reveal about a person."""
    return np.asarray(np.round(np.clip(values, _LOWEST, _HIGHEST) / _STEP) * _STEP, dtype=np.float32)


def scaled(values: Floats) -> Floats:
    """Scale face attributes (N, 10) so that each column is centred near 0 with a spread of about 1."""
    return np.asarray((values - _TYPICAL) / _SPREAD, dtype=np.float32)


def mirrored(values: Floats) -> Floats:
    """Return the face attributes (N, 10) as they would be after flipping each image from left to right."""
    return values * np.array([-1 if name in {"yaw", "light"} else 1 for name in VALUES], dtype=np.float32)


def read_estimates(estimates: Floats) -> Floats:
    """Convert the raw output of the network that estimates face attributes to the attributes (N, 10).

    In `estimates`, the `BINARY` columns are logits. The other columns are in the units that `scaled` returns.
    """
    values = np.asarray(estimates * _SPREAD + _TYPICAL, dtype=np.float32)
    values[:, BINARY] = (1 + np.tanh(estimates[:, BINARY] / 2)) / 2
    return values


def padded(crops: Crops) -> Crops:
    """Add `MARGIN` pixels on each side of the face crops, by repeating their edge pixels."""
    return np.pad(crops, ((0, 0), (MARGIN, MARGIN), (MARGIN, MARGIN), (0, 0)), mode="edge")


def enlarged(image: NDArray[np.uint8], side: int = SIDE) -> NDArray[np.uint8]:
    """Resize a square image to a larger side."""
    return np.asarray(cv2.resize(image, (side, side), interpolation=cv2.INTER_CUBIC), dtype=np.uint8)


def to_planes(crops: Crops) -> Floats:
    """Convert images (N, H, W, 3) to the networks' layout: (N, 3, H, W) in [-1, 1]."""
    return crops.transpose(0, 3, 1, 2).astype(np.float32) / np.float32(127.5) - np.float32(1)


def to_pixels(planes: Floats) -> Crops:
    """Convert network output (N, 3, H, W) in [-1, 1] to uint8 images (N, H, W, 3); the inverse of `to_planes`."""
    return np.asarray(np.rint((np.clip(planes, -1, 1) + 1) * 127.5), dtype=np.uint8).transpose(0, 2, 3, 1)
