"""Smaller copies of large images, made without a second full-size copy in memory."""

from __future__ import annotations

import math

from .image import Pixels
from .samples import STRIP_PIXELS


def reduced(pixels: Pixels, max_pixels: int) -> Pixels:
    """Return an image averaged over square blocks until it has at most `max_pixels`; a small one as it is."""
    from PIL import Image

    width, height = pixels.width, pixels.height
    if width * height <= max_pixels:
        return pixels
    factor = math.isqrt(width * height // max_pixels)
    while math.ceil(width / factor) * math.ceil(height / factor) > max_pixels:
        factor += 1
    rows, rgb = factor * max(1, STRIP_PIXELS // (factor * width)), memoryview(pixels.rgb)
    parts = (rgb[3 * width * top : 3 * width * (top + rows)] for top in range(0, height, rows))
    strips = (Image.frombytes("RGB", (width, len(part) // (3 * width)), bytes(part)) for part in parts)
    return Pixels(
        width=math.ceil(width / factor),
        height=math.ceil(height / factor),
        rgb=b"".join(strip.reduce(factor).tobytes() for strip in strips),
        media_type=pixels.media_type,
    )
