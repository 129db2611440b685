"""Reads the invisible watermark of an uploaded image."""

from __future__ import annotations

from typing import TYPE_CHECKING

from ....media.pixels.pixel_hashing import ImageRejected, Pixels, decode_as_displayed, decode_image
from .server_config_and_context import ApiContext

if TYPE_CHECKING:
    from ....media.watermark import DecodedWatermark


async def find_watermark(context: ApiContext, data: bytes) -> DecodedWatermark | None:
    """Decode an uploaded image file and return its invisible watermark, or None if it has none.

    Only a few uploads are decoded at a time, so the call may have to wait for its turn.
    """
    return await context.uploads.run(data, _read)


def read_watermark(data: bytes, pixels: Pixels) -> DecodedWatermark | None:
    """Return the invisible watermark in the image file `data`, whose decoded image is `pixels`, or None.

    If the file's metadata rotates the image for display, both orientations are tried. This call is slow, so
    run it in a thread.
    """
    from ....media.watermark.reading import read, read_in_file  # noqa: PLC0415 - it loads numpy

    return read_in_file(data, pixels, read)


def _read(data: bytes) -> DecodedWatermark | None:
    pixels: Pixels | None
    try:
        pixels = decode_image(data)
    except ImageRejected:
        pixels = decode_as_displayed(data)
    return None if pixels is None else read_watermark(data, pixels)
