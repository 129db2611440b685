"""Measures the colour of a face's skin and the side from which it is lit.

A medical mask, hair or sunglasses can cover much of a face. So pixels count only as far as their colour is one that skin
can have, and the forehead and the bridge of the nose are sampled along with the cheeks.
"""

from typing import Final

import numpy as np

from facechain.media.faces.crop_geometry_and_attributes import Crops, Floats

_REGIONS: Final = ((24, 29, 26, 38), (29, 38, 30, 34), (37, 46, 22, 42))
"""The boxes (top, bottom, left, right) of a frontal face crop in which skin colour is sampled.

They are the forehead, the bridge of the nose and the cheeks.
"""
_ROWS, _COLUMNS = np.hstack(
    [np.mgrid[top:bottom, left:right].reshape(2, -1) for top, bottom, left, right in _REGIONS]
)
_IS_RIGHT: Final = _COLUMNS >= 32
TURN_SHIFT: Final = 0.5
"""Pixels by which the regions sampled for skin colour shift away from the nose, to stay on a turned face.

The shift is per unit of yaw, which is 0 for a frontal face and about 10 for a profile.
"""
OTHER_WEIGHT: Final = 0.02
"""Weight, in the mean skin colour, of a pixel that does not look like skin.

It is so small that such pixels matter only if no pixel looks like skin, as in a black-and-white photograph.
"""


def skin_likelihood(colours: Floats) -> Floats:
    """Return how much each RGB colour in an array (..., 3) looks like skin, from 0 to 1.

    Skin of any darkness has more red than green, and no more blue than green.
    """
    red, green, blue = np.moveaxis(np.log(colours + 10), -1, 0)
    redness, yellowness = red - green, green - blue
    edges = (redness - 0.03, 0.95 - redness, yellowness + 0.4 * redness + 0.04, 0.9 - yellowness)
    return np.asarray(np.clip(np.min(edges, axis=0) / 0.06, 0, 1), dtype=np.float32)


def measure_tone(crops: Crops, yaw: Floats | None = None) -> Floats:
    """Measure the lighting and the skin colour of N face crops, and return an array (N, 4).

    The first column says how much brighter the right side is than the left. The others are the skin's red,
    green and blue. `yaw` says how far each head is turned; None means frontal.
    """
    shift = np.zeros(len(crops)) if yaw is None else np.clip(np.nan_to_num(yaw), -12, 12) * TURN_SHIFT
    columns = _COLUMNS - np.rint(shift).astype(int)[:, None]
    pixels = crops[np.arange(len(crops))[:, None], _ROWS, columns].astype(np.float32)
    weights = OTHER_WEIGHT + skin_likelihood(pixels)
    colour = _mean(pixels, weights)
    weights *= np.exp(-np.square(np.log((pixels + 10) / (colour[:, None] + 10))).sum(axis=2)) + 1e-6
    left, right = (_mean(pixels[:, side], weights[:, side]).mean(axis=1) for side in (~_IS_RIGHT, _IS_RIGHT))
    return np.column_stack([(right - left) / (right + left + 1), _mean(pixels, weights)])


def _mean(pixels: Floats, weights: Floats) -> Floats:
    return np.asarray((weights[:, None] @ pixels)[:, 0] / weights.sum(axis=1, keepdims=True))
