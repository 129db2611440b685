"""Looking for a watermark in an uploaded image."""

from __future__ import annotations

from typing import TYPE_CHECKING

from ....media.pixels.image import ImageRejected, Pixels, decode_for_look, decode_image
from .context import ApiContext

if TYPE_CHECKING:
    from ....media.watermark import Found


async def find_watermark(context: ApiContext, data: bytes) -> Found | None:
    """Return the watermark of an image, None without one. It takes a turn of `context.uploads`."""
    return await context.uploads.run(data, _read)


def read_watermark(data: bytes, pixels: Pixels) -> Found | None:
    """Return the watermark of a decoded file, as it is displayed or as it is stored. This blocks."""
    from ....media.watermark.reading import read, read_in_file  # noqa: PLC0415 - it loads numpy

    return read_in_file(data, pixels, read)


def _read(data: bytes) -> Found | None:
    pixels: Pixels | None
    try:
        pixels = decode_image(data)
    except ImageRejected:
        pixels = decode_for_look(data)
    return None if pixels is None else read_watermark(data, pixels)
