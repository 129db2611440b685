"""Looking for a watermark in an uploaded image."""

from __future__ import annotations

from typing import TYPE_CHECKING

from ....media.pixels.image import decode_for_look
from .context import ApiContext

if TYPE_CHECKING:
    from ....media.watermark import Found


async def find_watermark(context: ApiContext, data: bytes) -> Found | None:
    """Return the watermark of an image, None without one. It takes a turn of `context.uploads`."""
    return await context.uploads.run(data, _read)


def _read(data: bytes) -> Found | None:
    from ....media.watermark import read  # noqa: PLC0415 - a node that nobody asks does without numpy

    pixels = decode_for_look(data)
    return None if pixels is None else read(pixels)
