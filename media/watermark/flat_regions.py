"""Finds the flat regions of an image, such as skies, fills and the paper between lines. A watermark shows most there."""

from typing import Final

import numpy as np

from .high_pass import LumaPlane

FLAT_UP_TO: Final = 0.3
TEXTURED_FROM: Final = 1.2
"""A region is textured if its pixels differ from their neighbours by this much on average, on a scale of 0 to 255.

For comparison, rounding a smooth image to 8 bits causes a difference of 0.25.
"""

REACH: Final = 3
"""Flat regions are dilated by this many pixels, so that they extend up to the line or edge that bounds them."""


def flatness_of(light: LumaPlane) -> LumaPlane:
    """Return an array that is 1 in the flat regions of a grey image, and falls to 0 in its textured regions."""
    roughness = _mean_around(np.abs(light - _mean_around(light)))
    least = _around(roughness, REACH, np.minimum)
    flatness = ((TEXTURED_FROM - least) / (TEXTURED_FROM - FLAT_UP_TO)).clip(0, 1)
    return _mean_around(flatness)


def _mean_around(values: LumaPlane) -> LumaPlane:
    return _around(values, 1, np.add) / np.float32(9)


def _around(values: LumaPlane, radius: int, combine: np.ufunc) -> LumaPlane:
    """Reduce the square neighbourhood of each pixel with `combine`, for example to its sum or minimum."""
    height, width = values.shape
    padded = np.pad(values, radius, mode="edge")
    shifts = range(2 * radius + 1)
    rows = combine.reduce([padded[shift : shift + height] for shift in shifts])
    combined: LumaPlane = combine.reduce([rows[:, shift : shift + width] for shift in shifts])
    return combined
