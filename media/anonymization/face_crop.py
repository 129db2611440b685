"""The aligned face crop: its size and landmarks, the part that is replaced, and the values that steer the new face.

Training and replacement share these definitions, so a change here needs a newly trained model.
"""

from __future__ import annotations

from typing import Final

import cv2
import numpy as np
from numpy.typing import NDArray

Crops = NDArray[np.uint8]
"""(N, SIDE, SIDE, 3), RGB."""
Floats = NDArray[np.float32]

SIDE: Final = 64
TEMPLATE: Final = np.array(
    [(23.4, 33.3), (39.6, 33.3), (31.5, 43.1), (24.5, 50.1), (38.5, 50.1)], dtype=np.float32
)
"""YuNet's mean landmarks on aligned CelebA, made symmetric: eyes, nose and mouth corners as (x, y), left before right."""

_Y, _X = np.mgrid[:SIDE, :SIDE]
MASK: Final[NDArray[np.bool_]] = np.abs((_X - 31.5) / 19) ** 2.8 + np.abs((_Y - 43) / 22) ** 2.8 < 1
"""True where pixels are replaced. It is the same for everyone: an outline from landmarks would show the face's shape."""

WINDOW: Final = (slice(16, 64), slice(8, 56))
"""Rows and columns that the painting network works on: the mask and a margin around it."""
CHEEKS: Final = (slice(37, 46), slice(22, 42))
"""Rows and columns between eyes and mouth, where skin tone and light are measured."""

# name: (typical value, spread, lowest, highest, rounding step)
_RANGES: Final = {
    "yaw": (0.0, 2.5, -9.0, 9.0, 1.0),  # pixels that the nose is right of the eyes and mouth
    "pitch": (0.0, 0.8, -1.6, 1.6, 0.8),  # pixels that the nose is below its usual place
    "light": (0.0, 0.1, -0.5, 0.5, 0.05),  # (right - left) / (right + left) of the cheeks' brightness
    "red": (180.0, 45.0, 0.0, 255.0, 5.0),  # mean colour of the cheeks
    "green": (135.0, 45.0, 0.0, 255.0, 5.0),
    "blue": (115.0, 45.0, 0.0, 255.0, 5.0),
    "smile": (0.5, 0.5, 0.0, 1.0, 1 / 3),
    "male": (0.5, 0.5, 0.0, 1.0, 1.0),
    "glasses": (0.0, 0.5, 0.0, 1.0, 1.0),
    "older": (0.5, 0.5, 0.0, 1.0, 1.0),
}
VALUES: Final = tuple(_RANGES)
"""The steering values, which are all that the new face takes from the real one."""
POSE: Final = slice(0, 2)
TONE: Final = slice(2, 6)
SKIN: Final = slice(3, 6)
ATTRIBUTES: Final = slice(6, 10)
_TYPICAL, _SPREAD, _LOWEST, _HIGHEST, _STEP = np.array(list(_RANGES.values()), dtype=np.float32).T


def measure_tone(crops: Crops) -> Floats:
    """Light and skin tone, (N, 4): the `TONE` columns of the steering values."""
    cheeks = crops[:, *CHEEKS].astype(np.float32)
    left, right = (half.mean(axis=(1, 2, 3)) for half in np.split(cheeks, 2, axis=2))
    return np.column_stack([(right - left) / (right + left + 1), cheeks.mean(axis=(1, 2))])


def rounded(values: Floats) -> Floats:
    """Steering values (N, 10) within their ranges and on their steps, which limits what they can say of a person."""
    return np.asarray(np.round(np.clip(values, _LOWEST, _HIGHEST) / _STEP) * _STEP, dtype=np.float32)


def scaled(values: Floats) -> Floats:
    """Steering values (N, 10) with each column near 0 and a spread of about 1."""
    return np.asarray((values - _TYPICAL) / _SPREAD, dtype=np.float32)


def mirrored(values: Floats) -> Floats:
    """The steering values (N, 10) of the mirror images."""
    return values * np.array([-1 if name in {"yaw", "light"} else 1 for name in VALUES], dtype=np.float32)


def read_estimates(estimates: Floats) -> Floats:
    """Steering values (N, 10) from the probe's output, which is scaled values and, for the attributes, logits."""
    values = np.asarray(estimates * _SPREAD + _TYPICAL, dtype=np.float32)
    values[:, ATTRIBUTES] = (1 + np.tanh(estimates[:, ATTRIBUTES] / 2)) / 2
    return values


def without_face(crops: Crops) -> Crops:
    """The crops with every pixel of the mask set to grey."""
    return np.where(MASK[..., None], np.uint8(128), crops)


def enlarged(image: NDArray[np.uint8]) -> NDArray[np.uint8]:
    """A smaller aligned image (H, W, 3) at the size of a crop."""
    return np.asarray(cv2.resize(image, (SIDE, SIDE), interpolation=cv2.INTER_CUBIC), dtype=np.uint8)


def to_planes(crops: Crops) -> Floats:
    """Images (N, H, W, 3) as the networks take them: (N, 3, H, W) in [-1, 1]."""
    return crops.transpose(0, 3, 1, 2).astype(np.float32) / np.float32(127.5) - np.float32(1)


def to_pixels(planes: Floats) -> Crops:
    """The inverse of `to_planes`."""
    return np.asarray(np.rint((np.clip(planes, -1, 1) + 1) * 127.5), dtype=np.uint8).transpose(0, 2, 3, 1)


def painter_inputs(crops: Crops, values: Floats) -> dict[str, Floats]:
    """What the painting network is given besides random numbers. No pixel of the mask is in it."""
    return {
        "surroundings": to_planes(without_face(crops)[:, *WINDOW]),
        "skin": to_planes(np.rint(values[:, None, None, SKIN].clip(0, 255)).astype(np.uint8)),
        "values": scaled(values),
    }
