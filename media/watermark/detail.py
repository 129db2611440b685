"""The detail of a picture, in which a watermark hides: a small grey copy, levelled.

Owns the working copy. All have the same area, so that the size of a picture does not matter, and its shape hardly.
"""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, Final

import numpy as np
from numpy.typing import NDArray

from ..pixels.scaling import strips_of
from .waves import WAVES, Carriers

if TYPE_CHECKING:
    from PIL.Image import Image

    from ..pixels.image import Pixels

SIDE: Final = 320
"""Of a working copy, if it is square."""

FINE: Final = 4
"""Samples over which light is averaged before it counts as the ground under a detail."""

FLAT: Final = 16.0
"""Added to the mean square of the detail, so that nothing is made of the noise in flat places."""

CLIP: Final = 2.5

Light = NDArray[np.float32]


def grey_of(pixels: Pixels) -> Image:
    """Return the luma of a picture."""
    from PIL import Image

    grey, top = Image.new("L", (pixels.width, pixels.height)), 0
    for strip in strips_of(pixels):
        grey.paste(strip.convert("L"), (0, top))
        top += strip.height
    return grey


def working_copy(grey: Image, side: int = SIDE) -> Light:
    """Return a picture with the area of a square of this side."""
    from PIL.Image import Resampling

    scale = side / math.sqrt(grey.width * grey.height)
    size = (max(FINE, round(grey.width * scale)), max(FINE, round(grey.height * scale)))
    return np.asarray(grey.resize(size, Resampling.BICUBIC, reducing_gap=1.5), np.float32)


def level(light: Light) -> tuple[Light, Light]:
    """Return the detail, about as strong everywhere, and how strong it was."""
    detail = light - _ground(light)
    strength = np.sqrt(_ground(detail * detail).clip(0) + FLAT)
    return np.clip(detail / strength, -CLIP, CLIP), strength


def _ground(light: Light) -> Light:
    """Return light without what changes within a few samples."""
    from PIL import Image

    height, width = light.shape
    small = (-(-width // FINE), -(-height // FINE))
    averaged = Image.fromarray(light).resize(small, Image.Resampling.HAMMING)
    return np.asarray(averaged.resize((width, height), Image.Resampling.BICUBIC))


def fold(detail: Light, tile: int) -> Carriers:
    """Return the waves of a picture that was neither cut nor turned."""
    height, width = detail.shape
    rows, columns = -(-height // tile), -(-width // tile)
    whole = np.zeros((rows * tile, columns * tile), np.float32)
    whole[:height, :width] = detail
    folded = whole.reshape(rows, tile, columns, tile).sum((0, 2))
    return np.fft.fft2(folded)[WAVES[:, 0], WAVES[:, 1]].astype(np.complex64, copy=False)
