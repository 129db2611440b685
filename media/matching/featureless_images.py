"""Recognises images with so little detail, such as a flat colour or a gradient, that a comparison cannot decide."""

from typing import TYPE_CHECKING, Final

import numpy as np

from .common_grid import WorkingCopy, blurred, resized

if TYPE_CHECKING:
    from facechain.media.pixels.pixel_hashing import Pixels

SIDE_PIXELS: Final = 192
DETAIL_LEVELS: Final = 4.0
"""How much a pixel must differ from its surroundings, in 8-bit levels, to count as detail. A watermark is fainter."""
DETAILED_SHARE_MIN: Final = 0.005


def is_plain(pixels: Pixels) -> bool:
    """Return whether an image has almost no edges or texture."""
    luma = WorkingCopy.of(pixels).luma
    small = resized(luma, min(1.0, SIDE_PIXELS / max(luma.shape))).astype(np.float32)
    return bool((np.abs(small - blurred(small, 2.0)) > DETAIL_LEVELS).mean() < DETAILED_SHARE_MIN)
