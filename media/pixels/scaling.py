"""Scales large images down without making a second full-size copy in memory."""

import math
from collections.abc import Iterator
from typing import TYPE_CHECKING

from .full_depth_frame import STRIP_PIXELS
from .pixel_hashing import Pixels

if TYPE_CHECKING:
    from PIL.Image import Image


def strips_of(pixels: Pixels, row_multiple: int = 1) -> Iterator[Image]:
    """Yield an image in strips from top to bottom. All but the last have a height divisible by `row_multiple`."""
    from PIL import Image

    rows, row_bytes = row_multiple * max(1, STRIP_PIXELS // (row_multiple * pixels.width)), 3 * pixels.width
    for top in range(0, pixels.height, rows):
        part = pixels.rgb[row_bytes * top : row_bytes * (top + rows)]
        yield Image.frombytes("RGB", (pixels.width, len(part) // row_bytes), part)


def reduced(pixels: Pixels, max_pixels: int) -> Pixels:
    """Shrink an image to at most `max_pixels` by averaging square blocks. A smaller image is returned unchanged."""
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
