"""Reads all of facechain's watermarks from an image that may have several.

An image has several if it was joined from marked images, or if one provider marked another's image again. The
clearest would hide the others, so each one that is found is subtracted before the search goes on.
"""

import math
from typing import TYPE_CHECKING, Final

import cv2
import numpy as np
from PIL import Image

from .high_pass import grey_of
from .old_watermark_removal import pattern_of
from .reading import COPY_SIDES, READABLE_SIDE, SEARCH_PIXELS, DecodedWatermark, read_unmoved, search

if TYPE_CHECKING:
    from facechain.media.pixels.pixel_hashing import Pixels

WATERMARKS_MAX: Final = 4
"""The most watermarks that are subtracted from one image. This bounds the time."""
FITTING_ROUNDS: Final = 2


def read_all(pixels: Pixels, *, sides: tuple[int, ...] = COPY_SIDES) -> tuple[DecodedWatermark, ...]:
    """Return an image's watermarks, starting with the one that `reading.read` finds.

    For an image without one, this takes as long as `read` with the same `sides`.
    """
    if min(pixels.width, pixels.height) < READABLE_SIDE:
        return ()
    grey, found = grey_of(pixels), dict[bytes, DecodedWatermark]()
    while len(found) < 2 and (upright := read_unmoved(grey, found)) is not None:  # one for each tile size
        found[upright.code] = upright
    grey = grey.reduce(max(1, math.isqrt(grey.width * grey.height // SEARCH_PIXELS)))
    subtracted: set[bytes] = set()
    while len(subtracted) < WATERMARKS_MAX:
        places = search(grey, sides=sides)
        watermark, view = next((item for item in places if item[0].code not in subtracted), (None, None))
        if watermark is None or view is None:
            break
        found.setdefault(watermark.code, watermark)
        subtracted.add(watermark.code)
        pattern = cv2.resize(
            pattern_of(watermark, view, FITTING_ROUNDS), grey.size, interpolation=cv2.INTER_CUBIC
        )
        grey = Image.fromarray(np.asarray(grey, np.float32) - pattern)
    return tuple(found.values())
