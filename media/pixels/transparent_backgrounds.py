"""Helps to recognise copies of a transparent image in which the transparency was replaced by a solid colour.

The perceptual hash of a transparent image is computed on a white background, so a copy on any other colour
needs special handling.
"""

import math
from typing import Final

from .full_depth_frame import OPAQUE, Samples
from .pixel_hashing import Pixels

BLACK_MAX: Final = 6
"""Pixels with no channel above this value count as black background, allowing for JPEG noise."""

BLACK_EDGE_SHARE_MIN: Final = 0.5
SIDE_PIXELS: Final = 1_024
"""Maximum width and height of the small copy that `black_as_white` returns. Larger images are subsampled."""


def black_as_white(samples: Samples) -> Samples | None:
    """Return a small copy of an RGB image in which a black background is replaced by white.

    This helps to match a transparent image that was saved on black. Return None unless most of the image's
    edge is black.
    """
    import numpy as np

    if (_edge(samples).max(axis=1) <= BLACK_MAX).mean() < BLACK_EDGE_SHARE_MIN:
        return None
    step = math.ceil(max(samples.shape[:2]) / SIDE_PIXELS)
    small = samples[::step, ::step]
    return np.where(small.max(axis=2, keepdims=True) <= BLACK_MAX, np.uint8(OPAQUE), small)


def on_background_of(transparent: Pixels, other: Pixels) -> Pixels | None:
    """Return the image `transparent` drawn on the background colour of the opaque image `other`, for comparing them.

    That colour is the median of the pixels on the edge of `other`. Return None if there is nothing to gain:
    the first image is opaque, `other` has transparency, or the colour is white.
    """
    import numpy as np

    if transparent.alpha is None or other.alpha is not None:
        return None
    colour = np.median(_edge(other.to_array()), axis=0)
    if colour.min() == OPAQUE:
        return None
    darkening = np.outer(OPAQUE - np.arange(256), (OPAQUE - colour) / OPAQUE).astype(np.uint8)
    samples = darkening[np.frombuffer(transparent.alpha, np.uint8)].reshape(-1)
    # This cannot underflow, because flattening onto white added at least as much.
    np.subtract(np.frombuffer(transparent.rgb, np.uint8), samples, out=samples)
    return Pixels(width=transparent.width, height=transparent.height, rgb=samples.tobytes(), media_type="")


def _edge(samples: Samples) -> Samples:
    import numpy as np

    return np.concatenate([samples[0], samples[-1], samples[:, 0], samples[:, -1]])
