"""Defines the aligned face crop: its size and landmarks, the mask that is replaced, and the values that steer a new face.

Training and replacement share these definitions, so a change here needs a newly trained model.
"""

from __future__ import annotations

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
"""The landmarks of the crop as (x, y): left eye, right eye, nose, left and right corner of the mouth."""

MARGIN: Final = 6
PADDED_SIDE: Final = SIDE + 2 * MARGIN
"""Side of a padded crop, which adds `MARGIN` pixels all round because the mask reaches below the crop."""
CROP: Final = (slice(MARGIN, -MARGIN),) * 2
"""Rows and columns of the crop within a padded crop."""

_Y, _X = np.mgrid[-MARGIN : SIDE + MARGIN, -MARGIN : SIDE + MARGIN]
PADDED_MASK: Final[NDArray[np.bool_]] = (
    np.abs((_X - 31.5) / 19.8) ** 2.7 + np.abs((_Y - 41.7) / 24) ** 2.7 < 1
)
"""True where a padded crop is replaced. The mask is the same for everyone, so that it does not show a face's shape."""
MASK: Final = PADDED_MASK[CROP]

FACE: Final = (slice(18 + MARGIN, 66 + MARGIN), slice(12 + MARGIN, 52 + MARGIN))
"""Rows and columns of a padded crop that the networks work on: the mask's bounding box of 48 x 40 pixels."""
DETAIL: Final = 3
"""Painted pixels per pixel of the crop, along each side. A painted face is about 105 pixels wide."""
DETAILED_FACE: Final = tuple(slice(part.start * DETAIL, part.stop * DETAIL) for part in FACE)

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
"""Names of the steering values. They are all that a new face takes from the real one."""
YAW, SMILE, MALE, GLASSES, AGE = map(VALUES.index, ("yaw", "smile", "male", "glasses", "older"))
POSE: Final = slice(0, 2)
TONE: Final = slice(2, 6)
SKIN: Final = slice(3, 6)
ATTRIBUTES: Final = slice(6, 10)
BINARY: Final = slice(6, 9)
"""Columns of the attributes that a face has or lacks: smile, male and glasses."""
AGE_GROUPS: Final = {0: -1.5, 3: -1.0, 10: -0.5, 20: 0.0, 30: 0.5, 50: 1.0, 70: 1.5}
"""The steering value `older` for each age group, by the age in years at which the group begins."""
_TYPICAL, _SPREAD, _LOWEST, _HIGHEST, _STEP = np.array(list(_RANGES.values()), dtype=np.float32).T


def rounded(values: Floats) -> Floats:
    """Clip and round steering values (N, 10), which limits how much they reveal about a person."""
    return np.asarray(np.round(np.clip(values, _LOWEST, _HIGHEST) / _STEP) * _STEP, dtype=np.float32)


def scaled(values: Floats) -> Floats:
    """Scale steering values (N, 10) so that each column is centred near 0 with a spread of about 1."""
    return np.asarray((values - _TYPICAL) / _SPREAD, dtype=np.float32)


def mirrored(values: Floats) -> Floats:
    """Return the steering values (N, 10) of the mirror images."""
    return values * np.array([-1 if name in {"yaw", "light"} else 1 for name in VALUES], dtype=np.float32)


def read_estimates(estimates: Floats) -> Floats:
    """Convert the probe's output to steering values (N, 10). Its `BINARY` columns are logits, the rest scaled values."""
    values = np.asarray(estimates * _SPREAD + _TYPICAL, dtype=np.float32)
    values[:, BINARY] = (1 + np.tanh(estimates[:, BINARY] / 2)) / 2
    return values


def padded(crops: Crops) -> Crops:
    """Return the crops with `MARGIN` repeated pixels on each side."""
    return np.pad(crops, ((0, 0), (MARGIN, MARGIN), (MARGIN, MARGIN), (0, 0)), mode="edge")


def enlarged(image: NDArray[np.uint8], side: int = SIDE) -> NDArray[np.uint8]:
    """Resize a square image to a larger side."""
    return np.asarray(cv2.resize(image, (side, side), interpolation=cv2.INTER_CUBIC), dtype=np.uint8)


def to_planes(crops: Crops) -> Floats:
    """Convert images (N, H, W, 3) to the networks' layout: (N, 3, H, W) in [-1, 1]."""
    return crops.transpose(0, 3, 1, 2).astype(np.float32) / np.float32(127.5) - np.float32(1)


def to_pixels(planes: Floats) -> Crops:
    """Convert the networks' layout back to images; the inverse of `to_planes`."""
    return np.asarray(np.rint((np.clip(planes, -1, 1) + 1) * 127.5), dtype=np.uint8).transpose(0, 2, 3, 1)
