"""Looking for a watermark in a picture that somebody sent.

Owns the turns: it takes long, so pictures are searched one after another, and the other answers do not wait for them.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from ....media.pixels.image import decode_for_look
from ..base.limits import RETRY_AFTER_SECONDS, WATERMARK_TURN_SECONDS
from ..base.problems import ApiProblem
from .context import ApiContext

if TYPE_CHECKING:
    from ....media.watermark import Found


async def find_watermark(context: ApiContext, data: bytes) -> Found | None:
    """Return the watermark of a picture, None without one; ApiProblem 503 when too many others are searched."""
    try:
        async with asyncio.timeout(WATERMARK_TURN_SECONDS):
            await context.searching.acquire()
    except TimeoutError:
        headers = {"Retry-After": str(RETRY_AFTER_SECONDS)}
        text = "this node is looking for watermarks in other pictures; try again"
        raise ApiProblem(503, "busy", text, headers=headers) from None
    try:
        return await context.reader.run(lambda: _read(data))
    finally:
        context.searching.release()


def _read(data: bytes) -> Found | None:
    from ....media.watermark import read  # noqa: PLC0415 - a node that nobody asks does without numpy

    pixels = decode_for_look(data)
    return None if pixels is None else read(pixels)
