"""Reduces two images to a bounded size, and resamples them onto one pixel grid for comparison.

One is the image being checked. The other, the *reference*, is its suspected original. A *placement* is a 3 x
3 matrix, usually affine, that maps points of the reference to the checked image. It uses coordinates in which each
image reaches from (0, 0) to (1, 1), so it is valid at every resolution.
"""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, Final, Self

import cv2
import numpy as np
from numpy.typing import NDArray
from PIL import Image

from facechain.media.pixels.pixel_hashing import Pixels
from facechain.media.pixels.scaling import reduced

Array = NDArray[Any]
Placement = NDArray[np.float64]

WORKING_SIDE_PIXELS: Final = 1_280
"""Images whose longer side has more pixels than this are scaled down to it before they are compared."""

ANTIALIASED_PIXELS_MAX: Final = 2**24
"""An image with more pixels than this is shrunk by averaging before the slower Lanczos filter is applied to it."""

GRID_SIDE_MIN: Final = 8


@dataclass(frozen=True, slots=True, kw_only=True)
class WorkingCopy:
    """An image prepared for comparison: 8-bit RGB and greyscale arrays of at most 1,280 pixels a side."""

    rgb: Array
    luma: Array
    visible: Array | None = None
    """Has 0 at the pixels that are not compared, such as the corners of a round avatar, and 1 elsewhere."""

    @classmethod
    def of(cls, pixels: Pixels) -> Self:
        """Convert decoded pixels to RGB and greyscale arrays, scaled down if they are too large."""
        rgb = resized(pixels.to_array(), min(1.0, WORKING_SIDE_PIXELS / max(pixels.width, pixels.height)))
        return cls(rgb=rgb, luma=cv2.cvtColor(rgb, cv2.COLOR_RGB2GRAY))

    @property
    def size(self) -> Array:
        """The image's width and height in pixels."""
        return np.array(self.luma.shape[::-1], np.float64)


@dataclass(frozen=True, slots=True, kw_only=True)
class AlignedImages:
    """An image and a reference, aligned on the reference's pixel grid, as float32 arrays."""

    image: Array
    reference: Array
    shared: Array
    """A mask that is True at the pixels where `image` and `reference` overlap."""


def resized(samples: Array, scale: float) -> Array:
    """Return an image at another scale, with at least one pixel a side."""
    height, width = samples.shape[:2]
    return resized_to(samples, round(width * scale), round(height * scale))


def resized_to(samples: Array, width: int, height: int) -> Array:
    """Return an image at another size: averaged where it shrinks, interpolated where it grows."""
    width, height = max(1, width), max(1, height)
    if samples.shape[:2] == (height, width):
        return samples
    shrinks = width * height < samples.shape[0] * samples.shape[1]
    return cv2.resize(samples, (width, height), interpolation=cv2.INTER_AREA if shrinks else cv2.INTER_CUBIC)


def antialiased_overlay(
    image: Pixels, reference: Pixels, placement: Placement, side_max: int
) -> AlignedImages:
    """Align two images at up to `side_max` pixels a side, scaling them with a Lanczos filter to avoid moiré.

    Averaging is faster, but turns fine stripes, such as a barcode's, into broad bands. These bands differ between
    an image and its cropped or rotated copy.
    """

    def filtered(samples: Array, width: int, height: int) -> Array:
        size = max(1, width), max(1, height)
        return np.asarray(Image.fromarray(samples).resize(size, Image.Resampling.LANCZOS))

    ours, theirs = (reduced(pixels, ANTIALIASED_PIXELS_MAX).to_array() for pixels in (image, reference))
    return SharedGrid(ours, theirs, placement, side_max, resize=filtered).overlay(placement)


def blurred(samples: Array, sigma: float) -> Array:
    return cv2.GaussianBlur(samples, (0, 0), sigma)


def to_pixels(samples: Array) -> Placement:
    """Return the matrix that converts coordinates from 0 to 1 into pixel positions in the image array `samples`.

    The centre of the top left pixel is at (0, 0).
    """
    height, width = samples.shape[:2]
    return np.array([[width, 0, -0.5], [0, height, -0.5], [0, 0, 1]], np.float64)


def extent(placement: Placement, image_size: Array) -> Array:
    """Return how wide and high the original image appears inside a copy of it, in the copy's pixels.

    `placement` is the affine transform from the original to the copy, and `image_size` is the copy's size.
    """
    lengths: Array = np.linalg.norm(placement[:2, :2] * image_size[:, None], axis=0)
    return lengths


class SharedGrid:
    """Resamples two images to a common resolution: that of the coarser one, and at most `side_max` pixels a side."""

    def __init__(
        self,
        image: Array,
        reference: Array,
        placement: Placement,
        side_max: int,
        *,
        resize: Callable[[Array, int, int], Array] = resized_to,
        visible: Array | None = None,
    ) -> None:
        image_size, size = np.array(image.shape[1::-1]), np.array(reference.shape[1::-1])
        spans = extent(placement, image_size)
        scale = min(1.0, side_max / size.max(), float((spans / size).min()))
        width, height = np.maximum(GRID_SIDE_MIN, np.rint(size * scale)).astype(int).tolist()
        self._reference = resize(reference, width, height).astype(np.float32)
        # Pixels of the image for each pixel of the grid, along the image's axes.
        steps = np.linalg.norm(placement[:2, :2] * image_size[:, None] / (width, height), axis=1)
        across, down = np.rint(image_size / np.maximum(1.0, steps)).astype(int).tolist()
        self._image = resize(image, across, down).astype(np.float32)
        self._visible: Array = np.ones(self._image.shape[:2], np.float32)
        if visible is not None:
            self._visible = resized_to(visible.astype(np.float32), across, down)

    def overlay(self, placement: Placement) -> AlignedImages:
        """Shift, scale and rotate the checked image so that it lies over the reference image, and return the two.

        `placement` is the transform from the reference to the checked image.
        """
        matrix = to_pixels(self._image) @ placement @ np.linalg.inv(to_pixels(self._reference))
        size, inverse = self._reference.shape[1::-1], cv2.WARP_INVERSE_MAP
        warp, matrix = (
            (cv2.warpPerspective, matrix) if placement[2, :2].any() else (cv2.warpAffine, matrix[:2])
        )
        image = warp(
            self._image, matrix, size, flags=cv2.INTER_CUBIC | inverse, borderMode=cv2.BORDER_REPLICATE
        )
        covered = warp(self._visible, matrix, size, flags=cv2.INTER_LINEAR | inverse)
        return AlignedImages(image=image, reference=self._reference, shared=covered > 0.8)
