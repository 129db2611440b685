"""Maps points and pixels between an image and the aligned crop of a face in that image.

An *aligned crop* is a small square cut-out, rotated and scaled so that the eyes, nose and mouth are at
standard positions.

Points are complex numbers, x + iy, with pixel centres at integers. Rotating and scaling is then one
multiplication.
"""

import cmath
import math
from dataclasses import dataclass
from typing import Any, Final

import cv2
import numpy as np
from numpy.typing import NDArray

from .crop_geometry_and_attributes import TEMPLATE

type Array = NDArray[Any]
type Box = tuple[int, int, int, int]
"""A rectangle of pixels as (left, top, right, bottom). Right and bottom are exclusive, as in a slice."""

LANDMARKS: Final[Array] = TEMPLATE.astype(float) @ (1, 1j)
"""The standard positions of the eyes, the nose and the corners of the mouth in an aligned face crop."""
_MIDDLE: Final = complex(LANDMARKS.mean())
_FIT: Final[Array] = np.linalg.pinv((LANDMARKS - _MIDDLE)[:, None])[0]
_EYES_TO_MOUTH: Final[Array] = np.array([-0.5, -0.5, 0, 0.5, 0.5])
_PROFILE_SCALE: Final = 0.95 / abs(complex(_EYES_TO_MOUTH @ LANDMARKS))


@dataclass(frozen=True, slots=True, kw_only=True)
class Placement:
    """The position, rotation and scale of a cut-out (crop) within a larger image.

    The point `p` of the crop lies at `origin + step * p` in the image. All three are complex numbers, x + iy.
    """

    origin: complex
    step: complex

    @classmethod
    def fit(cls, landmarks: Array, *, min_scale: float = 0.0) -> Placement:
        """Return where to cut out a face so that its eyes, nose and mouth come closest to their standard positions.

        `landmarks` are the positions of those features in the image. The fit is by least squares.

        The landmarks of a turned head lie close together and would give too small a crop. The distance from
        the eyes to the mouth does not shrink, so it sets a lower limit to the scale.
        """
        step = complex(_FIT @ landmarks) or 1
        min_scale = max(min_scale, _PROFILE_SCALE * abs(complex(_EYES_TO_MOUTH @ landmarks)))
        step *= max(1.0, min_scale / abs(step))
        return cls(origin=complex(landmarks.sum()) / len(landmarks) - step * _MIDDLE, step=step)

    @property
    def scale(self) -> float:
        """The width of one pixel of the crop, measured in pixels of the image."""
        return abs(self.step)

    def to_image(self, points: Array) -> Array:
        """Return where points of the crop lie in the image."""
        return np.asarray(self.origin + self.step * points)

    def to_crop(self, points: Array) -> Array:
        """Return where points of the image lie in the crop."""
        return np.asarray((points - self.origin) / self.step)

    def within(self, outer: Placement) -> Placement:
        """Return where a crop lies in image B, if `self` locates it in image A, and `outer` locates A in B."""
        return Placement(origin=outer.origin + outer.step * self.origin, step=outer.step * self.step)

    def tilted(self, radians: float) -> Placement:
        """Return the position of a face crop after rotating the crop by `radians` about the middle of the face."""
        step = self.step * cmath.rect(1, radians)
        return Placement(origin=self.origin + (self.step - step) * _MIDDLE, step=step)

    def padded(self, margin: int) -> Placement:
        """Return the position of a face crop after adding `margin` more pixels on each of its sides."""
        return Placement(origin=self.origin - self.step * margin * (1 + 1j), step=self.step)

    def enlarged(self, factor: float) -> Placement:
        """Return the position of a face crop that shows the same area at `factor` times the resolution."""
        step = self.step / factor
        return Placement(origin=self.origin + (step - self.step) / 2 * (1 + 1j), step=step)

    def bounds(self, side: int, image: Array) -> Box:
        """Return the rectangle of `image` that encloses the crop, which is `side` pixels wide and high."""
        return enclosing(self.to_image(np.array([0, 1, 1j, 1 + 1j]) * (side + 1) - (1 + 1j)), image)

    def cut(self, image: Array, side: int, *, interpolation: int = cv2.INTER_LINEAR) -> Array:
        """Cut the crop out of `image`, as a square of `side` pixels. Shrinking causes no aliasing.

        Where the crop extends beyond the image, the image's edge pixels are repeated.
        """
        left, top, right, bottom = self.bounds(side, image)
        part, matrix = image[top:bottom, left:right], self._matrix(left, top)
        if self.scale > 1:
            sides = np.array([right - left, bottom - top])
            smaller = np.ceil(sides / self.scale).astype(int)
            part = cv2.resize(part, smaller.tolist(), interpolation=cv2.INTER_AREA)
            matrix[:, 2] += 0.5
            matrix *= (smaller / sides)[:, None]
            matrix[:, 2] -= 0.5
        flags = interpolation | cv2.WARP_INVERSE_MAP
        return cv2.warpAffine(part, matrix, (side, side), flags=flags, borderMode=cv2.BORDER_REPLICATE)

    def spread(self, crop: Array, box: Box, *, interpolation: int = cv2.INTER_LINEAR) -> Array:
        """Scale and rotate `crop` back to its place in the image, and return the pixels within the rectangle `box`."""
        left, top, right, bottom = box
        size = (right - left, bottom - top)
        return cv2.warpAffine(
            crop, self._matrix(left, top), size, flags=interpolation, borderMode=cv2.BORDER_REPLICATE
        )

    def _matrix(self, left: int, top: int) -> Array:
        step, origin = self.step, self.origin - complex(left, top)
        return np.array([[step.real, -step.imag, origin.real], [step.imag, step.real, origin.imag]])


def enclosing(points: Array, image: Array) -> Box:
    """Return the smallest rectangle around `points`, clipped to the bounds of `image`. It has at least one pixel."""
    height, width = image.shape[:2]
    left = min(max(math.floor(points.real.min()), 0), width - 1)
    top = min(max(math.floor(points.imag.min()), 0), height - 1)
    right = max(min(math.ceil(points.real.max()) + 1, width), left + 1)
    return left, top, right, max(min(math.ceil(points.imag.max()) + 1, height), top + 1)


def clipped(box: Box, image: Array) -> Box:
    """Return the part of the rectangle `box` that lies within `image`. It has at least one pixel."""
    return enclosing(np.array([complex(*box[:2]), complex(*box[2:]) - (1 + 1j)]), image)


def union(one: Box, other: Box) -> Box:
    """Return the smallest rectangle around two others."""
    return min(one[0], other[0]), min(one[1], other[1]), max(one[2], other[2]), max(one[3], other[3])


def within(image: Array, box: Box) -> Array:
    """Return the pixels of `image` in the rectangle `box`. Changing them changes the image."""
    return image[box[1] : box[3], box[0] : box[2]]
