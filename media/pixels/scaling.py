"""Smaller copies of large images, made without a second full-size copy in memory."""

from __future__ import annotations

import math
from collections.abc import Iterator
from typing import TYPE_CHECKING

from .image import Pixels
from .samples import STRIP_PIXELS

if TYPE_CHECKING:
    from PIL.Image import Image


def strips_of(pixels: Pixels, row_multiple: int = 1) -> Iterator[Image]:
    """Yield an image from top to bottom; the height of each strip but the last is a multiple of `row_multiple`."""
    from PIL import Image

    rows, row_bytes = row_multiple * max(1, STRIP_PIXELS // (row_multiple * pixels.width)), 3 * pixels.width
    for top in range(0, pixels.height, rows):
        part = pixels.rgb[row_bytes * top : row_bytes * (top + rows)]
        yield Image.frombytes("RGB", (pixels.width, len(part) // row_bytes), part)


def reduced(pixels: Pixels, max_pixels: int) -> Pixels:
    """Return an image averaged over square blocks until it has at most `max_pixels`; a small one as it is."""
    width, height = pixels.width, pixels.height
    if width * height <= max_pixels:
        return pixels
    factor = math.isqrt(width * height // max_pixels)
    while math.ceil(width / factor) * math.ceil(height / factor) > max_pixels:
        factor += 1
    return Pixels(
        width=math.ceil(width / factor),
        height=math.ceil(height / factor),
        rgb=b"".join(strip.reduce(factor).tobytes() for strip in strips_of(pixels, factor)),
        media_type=pixels.media_type,
    )
