"""Finds where two aligned images differ by more than re-encoding, scaling and recolouring can explain.

docs/benchmarks.md reports the accuracy, measured on images that were not used to tune the thresholds.

An edit that is faint, or only a few pixels wide at the compared size, goes unnoticed. Moiré from scaling without
anti-aliasing can count as an edit, and so can the bands that a palette without dithering leaves in smooth areas.
Highlights that were clipped by strong brightening occasionally do too.
"""

from dataclasses import dataclass
from typing import Final

import cv2
import numpy as np

from .common_grid import AlignedImages, Array, blurred

SMOOTHING: Final = 0.9
"""Sigma, in pixels, of the Gaussian blur applied to both images before they are compared."""

WINDOW: Final = 1.6
"""Sigma, in pixels, of the Gaussian window over which the difference between two images is averaged."""

LUMA_TOLERANCE: Final = 8.0
CHROMA_TOLERANCE: Final = 14.0
"""How far the colours of two images may differ in a smooth area, on a scale of 0 to 255, without counting as an edit."""

CONTRAST_TOLERANCE: Final = 0.45
"""Near edges, two images may differ more without counting as edited, since compression distorts edges most.

The extra tolerance is this fraction of the local contrast.
"""

TEXTURE_MIN: Final = 1.0
"""Lowest local contrast, in 8-bit levels, at which an area counts as textured."""

CONTRAST_KEPT_MIN: Final = 0.25

NOISE_LEVELS: Final = 1.5
"""Amplitude, in 8-bit levels, below which detail is lost in any re-encoding."""

TONE_KNEES: Final = (-0.7, -0.25, 0.25, 0.6)
"""The brightness levels at which the curve that models a copy's recolouring may bend; black is -1 and white is 1.

The curve is piecewise linear, and is fitted to each colour channel.
"""

SHARPNESS_SIGMAS: Final = (0.5, 1.5, 2.5)
"""The widths (sigma, in pixels) of the Gaussian blurs that are mixed to imitate a blurred or sharpened copy."""

RIM_DIVISOR: Final = 100
"""Differences that lie only in a thin rim of the compared area are ignored. The rim is 1/100 of the longer side."""

STRIP_MISMATCH_MAX: Final = 0.3
"""A row or column of two aligned images counts as matching if their fine detail differs by at most this fraction."""

FITTED_PIXELS: Final = 2_048
TO_LUMA_CHROMA: Final = np.array(
    [[0.299, 0.587, 0.114], [-0.169, -0.331, 0.5], [0.5, -0.419, -0.081]], np.float32
)
"""The matrix from RGB to YCbCr, as in ITU-R BT.601."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Differences:
    """Where and how much two aligned images differ."""

    changed: Array
    """A boolean mask that is True where the two aligned images differ."""
    changed_share: float
    """The fraction of the overlapping area that differs."""
    agreeing_share: float
    """The fraction of the area with visible detail in which the two images agree. Flat areas do not count."""
    mismatch: float
    """How much the two images' fine detail differs, outside the regions that were found to be edited.

    It is 0 for a copy, and about 1 for unrelated images.
    """


def find_differences(overlay: AlignedImages) -> Differences:
    """Compare two aligned RGB images, tolerating global changes of colour and sharpness."""
    # Ignore the border pixels, which are blended with a frame or with padding.
    shared = cv2.erode(overlay.shared.astype(np.uint8), np.ones((3, 3)), borderValue=(0,)).astype(bool)
    area = _Area(shared)
    original = area.mean(overlay.reference @ TO_LUMA_CHROMA[0], SMOOTHING)
    smoothed = area.mean(overlay.image, SMOOTHING)
    image = cv2.transform(smoothed, TO_LUMA_CHROMA)
    luma, original_contrast = image[..., 0], area.contrast(original)
    contrast = area.contrast(luma)
    recoloured = _recoloured(overlay.reference, smoothed, area, np.minimum(contrast, original_contrast))
    expected = cv2.transform(recoloured, TO_LUMA_CHROMA)
    error, expected_contrast = image - expected, area.contrast(expected[..., 0])
    tolerated = CONTRAST_TOLERANCE**2 * np.minimum(contrast, expected_contrast)
    _, blue_error, red_error = cv2.split(area.mean(error, WINDOW))
    chroma_error = blue_error**2 + red_error**2
    excess = np.maximum(
        area.mean(error[..., 0] ** 2, WINDOW) / (LUMA_TOLERANCE**2 + tolerated),
        chroma_error / (CHROMA_TOLERANCE**2 + tolerated),
    )
    # Along the cut of a crop, the copy lacks the neighbouring pixels that the reference was blended with.
    rim = np.ones((2 * (max(shared.shape) // RIM_DIVISOR) + 1,) * 2)
    inner = cv2.erode(shared.astype(np.uint8), rim, borderValue=(0,)).astype(bool)
    changed = _regions(np.where(inner, excess, np.minimum(excess, 1) * shared)) & shared
    textured = shared & (np.maximum(contrast, original_contrast) > TEXTURE_MIN**2)
    # A fitted tone curve can flatten any reference, so an area that has lost its contrast confirms nothing.
    agreeing = textured & ~changed & (contrast >= CONTRAST_KEPT_MIN**2 * original_contrast)
    return Differences(
        changed=changed,
        changed_share=float(changed.sum() / max(1, shared.sum())),
        agreeing_share=float(agreeing.sum() / max(1, textured.sum())),
        mismatch=_mismatch(luma, expected[..., 0], _Area(shared & ~changed), agreeing),
    )


def agreeing_strip(overlay: AlignedImages) -> Array:
    """Return a mask of the widest run of whole rows or columns in which two aligned images have the same detail.

    In a collage, an image is often cropped to fit, and its neighbours lie where the rest of it would be.
    """
    shared, strips = overlay.shared, []
    lumas = (rgb @ TO_LUMA_CHROMA[0] for rgb in (overlay.image, overlay.reference))
    left, right = ((blurred(luma, SMOOTHING) - blurred(luma, 2 * SMOOTHING)) * shared for luma in lumas)
    excess = (left - right) ** 2 - STRIP_MISMATCH_MAX * (left**2 + right**2) - shared
    for axis in (0, 1):
        agrees = excess.sum(axis) <= 0
        runs = np.cumsum(~agrees)
        widest = np.bincount(runs, weights=agrees * shared.sum(axis)).argmax()
        strips.append(shared & np.expand_dims(agrees & (runs == widest), axis))
    return max(strips, key=np.count_nonzero)


class _Area:
    """Computes the mean and variance around each pixel of an image, counting only the pixels inside a mask."""

    def __init__(self, mask: Array) -> None:
        self.mask = mask
        self._weights: Array = mask.astype(np.float32)
        self._totals: dict[float, Array] = {}

    def mean(self, samples: Array, sigma: float) -> Array:
        if sigma not in self._totals:
            self._totals[sigma] = blurred(self._weights, sigma) + 1e-6
        weights, total = self._weights, self._totals[sigma]
        if samples.ndim == 3:  # a copy for each channel is several times as fast as broadcasting
            weights, total = (cv2.cvtColor(plane, cv2.COLOR_GRAY2RGB) for plane in (weights, total))
        found = blurred(samples * weights, sigma)
        found /= total
        return found

    def contrast(self, luma: Array) -> Array:
        """Return the variance of the brightness around each pixel, ignoring pixels outside the mask."""
        centred = luma - 128
        found: Array = np.maximum(0, self.mean(centred**2, WINDOW) - self.mean(centred, WINDOW) ** 2)
        return found


def _recoloured(reference: Array, image: Array, area: _Area, contrast: Array) -> Array:
    """Return what the reference image would look like with the colours and sharpness of `image`.

    This keeps a global change, such as a colour filter, from counting as an edit. The fit gives little weight
    to areas that disagree, so a local edit does not distort it. The caller must have blurred `image` with the
    sigma `SMOOTHING`, and the result has the same blur.
    """
    colours = reference / 128 - 1
    bends = (np.maximum(0, colours - knee) for knee in TONE_KNEES)
    tones = [area.mean(item, SMOOTHING) for item in (colours, *bends)]
    luma = colours @ TO_LUMA_CHROMA[0]
    smoothed = tones[0] @ TO_LUMA_CHROMA[0]
    sharpness = [area.mean(luma, sigma) - smoothed for sigma in SHARPNESS_SIGMAS]
    terms = cv2.merge([*tones, *sharpness, np.ones_like(luma)])
    # Flat areas get less weight; otherwise a white page would dominate the text on it.
    votes = (area.mask * np.minimum(contrast + 0.5, 25)).ravel().cumsum(dtype=np.float64)
    chosen = np.searchsorted(votes, (np.arange(FITTED_PIXELS) + 0.5) * votes[-1] / FITTED_PIXELS)
    known = terms.reshape(len(votes), -1)[chosen].astype(np.float64)
    wanted = image.reshape(-1, 3)[chosen] - 128 * (known[:, :3] + 1)
    tolerated = 1 + contrast.ravel()[chosen] / 100
    weights = np.ones(FITTED_PIXELS)
    for _ in range(6):
        weighted = known.T * weights
        damping = 1e-5 * weights.sum() * np.eye(known.shape[1])
        solution = np.linalg.solve(weighted @ known + damping, weighted @ wanted)
        error = ((wanted - known @ solution) ** 2).sum(axis=1) / tolerated
        weights = 1 / (1 + error / (4 * np.median(error) + 9))
    expected: Array = 128 * (tones[0] + 1) + terms @ solution.astype(np.float32)
    return expected.clip(0, 255)


def _regions(excess: Array) -> Array:
    """Return a boolean mask of the areas in which two images differ.

    `excess` is each pixel's difference divided by the tolerated difference. An area counts if any of its
    pixels exceeds 1, and extends over the connected pixels above 0.5. Small gaps are closed.
    """
    if not (excess > 1).any():
        return np.zeros(excess.shape, bool)
    _, labels = cv2.connectedComponents((excess > 0.5).astype(np.uint8))
    changed = np.isin(labels, np.unique(labels[excess > 1])).astype(np.uint8)
    gap = max(excess.shape) // 64 * 2 + 1
    return cv2.morphologyEx(changed, cv2.MORPH_CLOSE, np.ones((gap, gap))).astype(bool)


def _mismatch(luma: Array, expected: Array, area: _Area, counted: Array) -> float:
    """Return how much the fine detail of two greyscale images differs within the mask `counted`.

    The result is 0 for a copy, and about 1 for unrelated images. Strong edges are down-weighted, so that two
    images do not match merely because they share an outline.
    """
    if not counted.any():
        return 1.0
    sigma = max(2.0, max(luma.shape) / 64)
    left, right = (area.mean(plane, sigma / 3) - area.mean(plane, sigma) for plane in (luma, expected))
    energy = area.mean(left**2 + right**2, sigma)
    weights = (1 / (energy + 25))[counted]
    differing = ((left - right) ** 2)[counted] @ weights
    return float(np.sqrt(differing / ((left**2 + right**2 + NOISE_LEVELS**2)[counted] @ weights)))
