"""Shrink large images before their pixels are compared, so that the cost does not depend on their size.

Clustering by pixels and the default release filter both work on principal components. The memory for finding
those grows with the square of the number of pixels, while the leading ones describe only coarse shapes.
"""

from typing import Final

import numpy as np
from PIL import Image

from .decode_image import Pixels

FULL_SIZE_MAX: Final = 64
"""Images with at most this many pixels a side are compared at their own size."""
THUMBNAIL_SIDE: Final = 32


def is_large(image: Pixels) -> bool:
    """Return whether an image (H, W, 3) is compared by its thumbnail."""
    return bool(max(image.shape[:2]) > FULL_SIZE_MAX)


def thumbnail(image: Image.Image) -> Pixels:
    """Shrink a whole image to a square of `THUMBNAIL_SIDE` pixels. One that is not large is returned as it is."""
    if max(image.size) > FULL_SIZE_MAX:
        image = image.resize((THUMBNAIL_SIDE, THUMBNAIL_SIDE), Image.Resampling.BICUBIC)
    return np.asarray(image, dtype=np.uint8)
