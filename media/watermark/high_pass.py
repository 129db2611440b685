"""Extracts the fine detail in which the watermark is embedded, from a small grey "working copy" of the image.

All working copies have the same area, so the image's size does not matter and its aspect ratio hardly does.
"""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, Final

import numpy as np
from numpy.typing import NDArray

from ..pixels.scaling import strips_of
from .wave_pattern import WAVES, Carriers

if TYPE_CHECKING:
    from PIL.Image import Image

    from ..pixels.pixel_hashing import Pixels

SIDE: Final = 320
"""For watermarking, an image is resized to the area of a square with this side length in pixels."""

FINE: Final = 4
"""An image is blurred over this many pixels and subtracted from itself, leaving the detail that holds the watermark."""

FLAT: Final = 16.0
"""Keeps noise in flat regions from being amplified when an image's detail is divided by its local contrast.

This value is added to the squared contrast, so the divisor never comes near zero.
"""

CLIP: Final = 2.5

LumaPlane = NDArray[np.float32]


def grey_of(pixels: Pixels) -> Image:
    """Convert pixels to a greyscale Pillow image."""
    from PIL import Image

    grey, top = Image.new("L", (pixels.width, pixels.height)), 0
    for strip in strips_of(pixels):
        grey.paste(strip.convert("L"), (0, top))
        top += strip.height
    return grey


def working_copy(grey: Image, side: int = SIDE) -> LumaPlane:
    """Resize a grey image to an area of `side` squared, keeping its aspect ratio, and return it as a float array."""
    from PIL.Image import Resampling

    scale = side / math.sqrt(grey.width * grey.height)
    size = (max(FINE, round(grey.width * scale)), max(FINE, round(grey.height * scale)))
    return np.asarray(grey.resize(size, Resampling.BICUBIC, reducing_gap=1.5), np.float32)


def normalized_detail(light: LumaPlane) -> tuple[LumaPlane, LumaPlane]:
    """High-pass filter an image and normalise its local contrast. Return (normalised detail, local contrast)."""
    detail = light - _low_pass(light)
    strength = np.sqrt(_low_pass(detail * detail).clip(0) + FLAT)
    return np.clip(detail / strength, -CLIP, CLIP), strength


def _low_pass(light: LumaPlane) -> LumaPlane:
    """Blur a greyscale image by scaling it down to a quarter of its width and height, and then up again."""
    from PIL import Image

    height, width = light.shape
    small = (-(-width // FINE), -(-height // FINE))
    averaged = Image.fromarray(light).resize(small, Image.Resampling.HAMMING)
    return np.asarray(averaged.resize((width, height), Image.Resampling.BICUBIC))


def fold(detail: LumaPlane, tile: int) -> Carriers:
    """Measure the watermark in a high-pass filtered image: return the complex amplitude of each of its waves.

    The watermark is a sum of waves that repeats every `tile` pixels. The image is therefore cut into tiles of
    that size, which are added up before the Fourier transform. The image must not be cropped or rotated.
    """
    height, width = detail.shape
    rows, columns = -(-height // tile), -(-width // tile)
    whole = np.zeros((rows * tile, columns * tile), np.float32)
    whole[:height, :width] = detail
    folded = whole.reshape(rows, tile, columns, tile).sum((0, 2))
    return np.fft.fft2(folded)[WAVES[:, 0], WAVES[:, 1]].astype(np.complex64, copy=False)
