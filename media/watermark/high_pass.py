"""Extracts the fine detail in which the watermark is embedded, from a small grey "working copy" of the image.

All working copies have the same area, so the image's size does not matter and its aspect ratio hardly does.
"""

import io
import math
from typing import TYPE_CHECKING, Final

import cv2
import numpy as np
from numpy.typing import NDArray
from PIL import Image

from .wave_pattern import WAVES, Carriers

if TYPE_CHECKING:
    from facechain.media.pixels.pixel_hashing import Pixels

SIDE: Final = 320
"""For watermarking, an image is resized to the area of a square with this side length in pixels."""

FINE: Final = 4
"""An image is blurred over this many pixels and subtracted from itself, leaving the detail that holds the watermark."""

FLAT: Final = 16.0
"""Keeps noise in flat regions from being amplified when an image's detail is divided by its local contrast.

This value is added to the squared contrast, so the divisor never comes near zero.
"""

CLIP: Final = 2.5

LumaPlane = NDArray[np.float32]


def _in_four_directions(taps: tuple[int, int, int], diagonal_weight: float) -> list[LumaPlane]:
    """Return 3x3 filters that apply three `taps` across, down and along both diagonals."""
    across = np.outer((0, 1, 0), taps)
    diagonal = np.diag(taps) * diagonal_weight
    return [kernel.astype(np.float32) for kernel in (across, across.T, diagonal, diagonal[::-1])]


SLOPES: Final = _in_four_directions((0, 1, -1), 0.7)
CURVATURES: Final = _in_four_directions((-1, 2, -1), 0.6)
NOISE: Final = 1.3
"""The variance of the differences between neighbouring pixels that compression leaves even in a flat region."""


def grey_of(pixels: Pixels) -> Image.Image:
    """Convert pixels to a greyscale Pillow image."""
    return Image.fromarray(cv2.cvtColor(pixels.to_array(), cv2.COLOR_RGB2GRAY))


def working_copy(grey: Image.Image, side: int = SIDE) -> LumaPlane:
    """Resize a grey image to an area of `side` squared, keeping its aspect ratio, and return it as a float array."""
    scale = side / math.sqrt(grey.width * grey.height)
    size = (max(FINE, round(grey.width * scale)), max(FINE, round(grey.height * scale)))
    return np.asarray(grey.resize(size, Image.Resampling.BICUBIC, reducing_gap=1.5), np.float32)


def jpeg_working_copy(grey: Image.Image, quality: int, shape: tuple[int, ...]) -> LumaPlane:
    """Save a grey image as a JPEG, decode it again, and return it resized to `shape` (height, width) as floats."""
    file = io.BytesIO()
    grey.save(file, "JPEG", quality=quality)
    copy = Image.open(file).resize((shape[1], shape[0]), Image.Resampling.BICUBIC, reducing_gap=1.5)
    return np.asarray(copy, np.float32)


def faint_detail(light: LumaPlane) -> LumaPlane:
    """High-pass filter a grey image so that faint detail, such as the watermark, outweighs edges and lines.

    Neighbouring pixels are compared in four directions, and large differences count less than small ones.
    The watermark can therefore be measured even along an edge, where the image itself hardly changes.
    """
    # These arrays are reused, because a node's allocator maps fresh memory for each new one.
    detail, difference, size, scratch = (np.zeros(light.shape, np.float32) for _ in range(4))
    for kernel in (*SLOPES, *CURVATURES):
        cv2.filter2D(light, cv2.CV_32F, kernel, dst=difference)
        np.square(difference, out=size)
        size += np.float32(NOISE)
        np.sqrt(size, out=size)
        size *= np.sqrt(size, out=scratch)
        difference /= size
        detail += cv2.filter2D(difference, -1, kernel[::-1, ::-1], dst=scratch)
    return detail


def blurred(plane: LumaPlane, sigma: float) -> LumaPlane:
    """Return a Gaussian blur of a 2D array. A wide blur is computed at a lower resolution, which is faster."""
    height, width = plane.shape
    step = max(1, int(sigma / 2))
    small = cv2.resize(plane, (-(-width // step), -(-height // step)), interpolation=cv2.INTER_AREA)
    smooth = cv2.GaussianBlur(small, (0, 0), sigma / step, borderType=cv2.BORDER_REFLECT)
    return np.asarray(cv2.resize(smooth, (width, height)), np.float32)


def normalized_detail(light: LumaPlane) -> tuple[LumaPlane, LumaPlane]:
    """High-pass filter an image and normalise its local contrast. Return (normalised detail, local contrast).

    Watermarks of the first embedding method (`embedding_v1`) were optimised for this filter.
    """
    detail = light - _low_pass(light)
    strength = np.sqrt(_low_pass(detail * detail).clip(0) + FLAT)
    return np.clip(detail / strength, -CLIP, CLIP), strength


def _low_pass(light: LumaPlane) -> LumaPlane:
    """Blur a greyscale image by scaling it down to a quarter of its width and height, and then up again."""
    height, width = light.shape
    small = (-(-width // FINE), -(-height // FINE))
    averaged = Image.fromarray(light).resize(small, Image.Resampling.HAMMING)
    return np.asarray(averaged.resize((width, height), Image.Resampling.BICUBIC))


def fold(detail: LumaPlane, tile: int) -> Carriers:
    """Measure the watermark in a high-pass filtered image: return the complex amplitude of each of its waves.

    The watermark is a sum of waves that repeats every `tile` pixels. The image is therefore cut into tiles of
    that size, which are added up before the Fourier transform. The image must not be cropped or rotated.
    """
    return tile_spectrum(detail, tile)[WAVES[:, 0], WAVES[:, 1]]


def tile_spectrum(detail: LumaPlane, tile: int) -> Carriers:
    """Cut an image into squares of `tile` pixels, add them up, and return the Fourier transform of the sum."""
    height, width = detail.shape
    rows, columns = -(-height // tile), -(-width // tile)
    whole = np.zeros((rows * tile, columns * tile), np.float32)
    whole[:height, :width] = detail
    folded = whole.reshape(rows, tile, columns, tile).sum((0, 2))
    return np.fft.fft2(folded).astype(np.complex64, copy=False)


def unfold(carriers: Carriers, tile: int, shape: tuple[int, ...]) -> LumaPlane:
    """Draw the watermark pattern whose waves have the amplitudes `carriers`, repeated to fill (height, width).

    If all amplitudes have magnitude 1, the pattern has a standard deviation of 1.
    """
    spectrum = np.zeros((tile, tile), np.complex64)
    spectrum[WAVES[:, 0], WAVES[:, 1]] = carriers
    pattern = np.fft.ifft2(spectrum).real * (tile**2 * math.sqrt(2 / len(WAVES)))
    height, width = shape
    return np.tile(pattern.astype(np.float32), (-(-height // tile), -(-width // tile)))[:height, :width]
