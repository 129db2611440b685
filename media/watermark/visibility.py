"""Estimates how strong the watermark can be at each point of an image before a viewer notices it.

Texture hides the pattern. Skies, blurred backgrounds and the areas beside a clean edge do not, and a change
of one grey level shows more in a dark area than in a bright one.
"""

from typing import Final

import cv2
import numpy as np

from .high_pass import CURVATURES, LumaPlane, blurred

FLAT_AMPLITUDE: Final = 0.5
"""The standard deviation of the watermark in a bright, perfectly flat area, in grey levels from 0 to 255."""
DARK_SHARES: Final = ((48, 128), (0.7, 1.0))
"""How the watermark is weakened in dark areas, as (grey levels, amplitude factors) for linear interpolation."""
TEXTURE_SHARE: Final = 0.22
"""In a textured area, the watermark's amplitude grows by this fraction of the texture's contrast."""
AMPLITUDE_MAX: Final = 3.0
SMOOTH_UP_TO: Final = 0.7
"""An area counts as smooth if its texture has at most this contrast, in grey levels."""
SMOOTH_SIGMA: Final = 6


def hidden_amplitude(light: LumaPlane) -> LumaPlane:
    """Return, for each pixel of a resized grey image, the amplitude of a watermark that is hard to see there."""
    flat = FLAT_AMPLITUDE * np.interp(blurred(light, 2), *DARK_SHARES).astype(np.float32)
    amplitude: LumaPlane = np.minimum(flat + TEXTURE_SHARE * _texture(light), AMPLITUDE_MAX)
    return amplitude


def busy_share(light: LumaPlane) -> LumaPlane:
    """Return an array that is 0 in the wide smooth areas of a resized grey image, such as skies, and 1 far from them."""
    return blurred((_texture(light) > SMOOTH_UP_TO).astype(np.float32), SMOOTH_SIGMA)


def _texture(light: LumaPlane) -> LumaPlane:
    contrasts = [blurred(np.abs(cv2.filter2D(light, -1, kernel)), 1.2) for kernel in CURVATURES]
    texture = np.minimum.reduce(contrasts)  # an edge is flat along its direction, but a texture is not
    return blurred(np.asarray(cv2.erode(texture, np.ones((3, 3)))), 1)


def limited(amplitude: LumaPlane, rms_max: float) -> LumaPlane:
    """Cut off the highest values of a watermark's local amplitude until its root mean square is at most `rms_max`."""
    if cv2.norm(amplitude, cv2.NORM_L2SQR) < rms_max**2 * amplitude.size:
        return amplitude.copy()
    squares = np.sort(amplitude, axis=None).astype(np.float64) ** 2
    totals = squares.cumsum() + squares * np.arange(len(squares) - 1, -1, -1)  # if cut off at each value
    within = int(np.searchsorted(totals, rms_max**2 * len(squares), side="right"))
    return np.minimum(amplitude, np.float32(squares[within - 1] ** 0.5 if within else rms_max))
