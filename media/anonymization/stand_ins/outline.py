"""Finds the edge of the face in an aligned portrait, and checks that only skin and facial features lie within it.

An *outline* is an array of 120 distances from the face's centre to its edge, one for each direction.
Positions and distances are in pixels of the *aligned crop*, the standard 64x64 view of a face. A *padded
crop* is that view with a margin around it.
"""

from functools import lru_cache
from typing import Final

import cv2
import numpy as np

from facechain.media.faces.alignment import Array
from facechain.media.faces.crop_geometry_and_attributes import MARGIN, PADDED_SIDE

CENTRE: Final = complex(31.5, 42)
ANGLES: Final = np.linspace(-np.pi, np.pi, 120, endpoint=False)
"""The directions from a face's centre in which its edge is measured, in radians. 0 is right, and π/2 is down."""
DARK_OFFSET: Final = 12.0
"""Added to colours before their logarithm is taken, so that noise in dark pixels stays small."""
ANALYSIS_DETAIL: Final = 4
"""A portrait is examined at this many times the resolution of the standard 64x64 face crop."""
BLEMISH_AREA_MAX: Final = 1.0
"""A portrait is rejected if blemishes on its forehead and cheeks cover more than this area.

A blemish is a spot that differs sharply from the skin. The unit is one pixel of a 64x64 face crop.
"""
NARROWEST: Final = 0.8
"""A portrait is rejected if, in any direction, its face extends less than this fraction as far as a typical face.

The edge that was found there is probably that of hair or a hand in front of the face.
"""

_TYPICAL: Final = np.interp(
    np.degrees(np.arcsin(np.sin(ANGLES))),
    (-90, -60, -30, 0, 30, 60, 90),
    (23, 22.5, 19.5, 17.5, 17.5, 19.5, 21),
)
_SHARES: Final = np.linspace(0.7, 1.2, 51)
"""The distances from a face's centre at which its edge is searched for, relative to those of a typical face."""


@lru_cache(maxsize=2)
def points_of(side: int) -> Array:
    """Return the coordinates, as x + iy, of each pixel in a face image of `side` by `side` pixels.

    The image shows the standard 64x64 face crop with a margin around it. The coordinates are those of the
    crop.
    """
    axis = ((np.arange(side) + 0.5) * PADDED_SIDE / side - 0.5 - MARGIN).astype(np.float32)
    return np.asarray(axis + 1j * axis[:, None], np.complex64)


def sample(crop: Array, points: Array) -> Array:
    """Return the colours of the face image `crop` at the given points.

    The image, of any resolution, shows the standard 64x64 face crop with a margin around it. The points are x
    + iy in the coordinates of that 64x64 crop.
    """
    at = ((points + (MARGIN + 0.5) * (1 + 1j)) * len(crop) / PADDED_SIDE - (0.5 + 0.5j)).astype(np.complex64)
    return cv2.remap(crop, at.real.copy(), at.imag.copy(), cv2.INTER_CUBIC, borderMode=cv2.BORDER_REPLICATE)


def towards(outline: Array, points: Array) -> Array:
    """Return the distance from a face's centre to its outline, in the direction of each of `points` (x + iy)."""
    return np.asarray(
        np.interp(np.angle(points - CENTRE), (*ANGLES, np.pi), (*outline, outline[0])), np.float32
    )


def depth_in(outline: Array, points: Array) -> Array:
    """Return how far inside a face's outline each point lies; negative for a point outside.

    The distance is measured along the line from the face's centre through the point.
    """
    return np.asarray(towards(outline, points) - np.abs(points - CENTRE))


def smoothed(outline: Array, harmonics: int) -> Array:
    """Smooth the outline of a face, by keeping only its mean radius and its lowest `harmonics` Fourier terms."""
    return np.fft.irfft(np.fft.rfft(outline)[: harmonics + 1], len(ANGLES))


def skin_zone(points: Array) -> Array:
    """Return a boolean mask that is True for those `points` that lie on the forehead or cheeks of a frontal face.

    The points are x + iy in the coordinates of the standard 64x64 face crop. The face may be turned slightly.
    """
    across, y = np.abs(points.real - CENTRE.real), points.imag
    forehead = (y > 21) & ((across < 8) & (y < 25.5) | (across < 1.5) & (y < 31))
    return np.asarray(forehead | (across > 8) & (across < 12) & (y > 38.5) & (y < 43))


def find_outline(crop: Array, yaw: float) -> Array | None:
    """Return the distance from a face's centre to its edge in each direction.

    `crop` shows the aligned face with a margin around it, and `yaw` says how far the head is turned sideways.
    Returns None if hair, jewellery or a hand lies over the face.
    """
    side = PADDED_SIDE * ANALYSIS_DETAIL
    colours = np.log(cv2.resize(crop, (side, side), interpolation=cv2.INTER_AREA) + np.float32(DARK_OFFSET))
    is_skin = skin_zone(points_of(side) + yaw / 2)
    colours -= np.median(colours[is_skin], axis=0)
    planes = np.stack(cv2.split(colours))  # NumPy is much faster on planes than on pixels of three values
    brightness = planes.mean(axis=0)
    tint = np.linalg.norm(planes - brightness, axis=0)
    if _has_blemish(colours, is_skin):
        return None
    typical = _TYPICAL - 0.8 * yaw * np.cos(ANGLES)
    rays = CENTRE + (typical * np.exp(1j * ANGLES))[:, None] * _SHARES
    edges = np.linalg.norm(np.gradient(sample(cv2.GaussianBlur(colours, (0, 0), 1), rays), axis=1), axis=2)
    foreign = sample(np.clip(np.maximum(tint / 0.22, -brightness / 1.1) - 1, 0, 1), rays)
    costs = 0.06 * foreign.cumsum(axis=1) - 4 * np.minimum(edges, 0.15) + 12 * np.square(_SHARES - 1)
    shares = smoothed(_SHARES[_cheapest_path(costs)], 5)
    return None if shares.min() < NARROWEST else smoothed(typical * shares, 6) - 0.4


def _has_blemish(colours: Array, is_skin: Array) -> bool:
    """Return whether forehead or cheeks have marks that are darker than the skin beside them, or of another colour.

    The comparison is local and ignores highlights, because light varies far more across dark skin than across pale skin.
    """
    levels = cv2.convertScaleAbs(np.maximum(colours + 3, 0), alpha=50)
    local = (levels - cv2.medianBlur(levels, 6 * ANALYSIS_DETAIL + 1).astype(np.float32))[is_skin] / 50
    brightness = local.mean(axis=1)
    is_tinted = (np.linalg.norm(local - brightness[:, None], axis=1) > 0.3) & (brightness < 0.1)
    return bool((is_tinted | (brightness < -0.7)).sum() > BLEMISH_AREA_MAX * ANALYSIS_DETAIL**2)


def _cheapest_path(costs: Array) -> Array:
    """Choose one column in each row of `costs`, so that the total cost is low and the column changes little.

    The last row counts as adjacent to the first, because the rows are directions around a face. The search
    uses the Viterbi algorithm.
    """
    columns = np.arange(costs.shape[1])
    jumps, totals, steps = 0.06 * np.square(columns - columns[:, None]), np.zeros(len(columns)), []
    for row in np.vstack((costs, costs)):  # going round twice closes the path
        options = totals + jumps
        steps.append(options.argmin(axis=1))
        totals = options[columns, steps[-1]] + row
    path = [totals.argmin()]
    for step in steps[:0:-1]:
        path.append(step[path[-1]])
    half = len(costs) // 2
    return np.roll(path[::-1][half : half + len(costs)], half)
