"""Recognises a copy of a real image that is slightly shifted, scaled or turned.

Two methods of alignment place single faces differently, even if they agree on average. The pixel filter then misses
about one copy in eight, and no check of the framing can see that. So each image that passes is aligned with the real
image that fits it best, and their fine detail is compared. Only the same photograph agrees that closely.
"""

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Final

import cv2
import numpy as np
from numpy.lib.stride_tricks import sliding_window_view
from numpy.typing import NDArray
from PIL import Image

from facechain.gan.real_faces.decode_image import Pixels, fit

if TYPE_CHECKING:
    from .gpu_search import GpuSearch

Floats = NDArray[np.float32]

BLOCK: Final = 256
SIDE: Final = 32
"""The side at which detail is compared. Smaller images have too little of it to tell a copy from a lookalike."""
MARGIN: Final = 3
"""The border of a real image that is left out, so that its copy can be shifted by this many pixels."""
WINDOW: Final = SIDE - 2 * MARGIN
SHIFTS: Final = 2 * MARGIN + 1
CANDIDATES: Final = 32
"""How many real images are tried for an image, and again for its mirror image."""
ZOOMS: Final = (0.92, 1, 1.09)
ROUGH_MIN: Final = 0.7
"""The correlation that one of the `ZOOMS` must reach at some shift for the slower alignment to be tried."""
ALIGNED_MIN: Final = 0.95
"""The correlation from which an aligned image is a copy. Photographs of different people seldom exceed 0.9."""
ALIGNED_MAX: Final = 0.985
"""The most that the limit is raised, so that a reference full of duplicates does not turn the search off."""
COPY_DISTANCE: Final = 0.3
"""A copy's correlation falls short of 1 by at most this share of what is typical between different real images.

That raises the limit where all faces share a hard outline, such as an oval mask, which makes any two of them agree.
"""
SAMPLES: Final = 15
"""How many real images are compared with the others to find that typical correlation."""
ROUNDING: Final = 2e-4
"""More than a correlation can change by if it is computed together with other windows."""

_AVERAGE: Final = np.full(WINDOW * WINDOW, WINDOW**-2, np.float32)
"""A product with this is the mean of a window, and much faster than `mean`."""


class MovedCopies:
    """Finds moved copies of real images.

    Args:
        embed: maps images to unit vectors, which choose the real images that are worth trying.
        views: the real images, in each framing in which they are compared.
    """

    def __init__(self, embed: Callable[[Pixels], Floats], views: Sequence[Pixels]) -> None:
        blocks = [view[start : start + BLOCK] for view in views for start in range(0, len(view), BLOCK)]
        self._embed = embed
        self._vectors = np.concatenate([embed(block) for block in blocks])
        self._windows = np.stack([_window(image) for block in blocks for image in block])
        self._limit = self._measure_limit(views[0])

    def find(self, images: Pixels, gpu: GpuSearch | None = None) -> NDArray[np.bool_]:
        """Return for each image whether it, or its mirror image, is a copy."""
        found = np.zeros(len(images), np.bool_)
        for view in (images, images[:, :, ::-1]):
            for start in range(0, len(view), BLOCK):
                block = view[start : start + BLOCK]
                probes = self._embed(block)
                if gpu is not None and (copies := self._find_with_gpu(block, probes, gpu)) is not None:
                    found[start : start + BLOCK] |= copies
                    continue
                for row, scores in enumerate(probes @ self._vectors.T, start):
                    found[row] = found[row] or self._best_correlation(view[row], scores) >= self._limit
        return found

    def _find_with_gpu(self, images: Pixels, probes: Floats, gpu: GpuSearch) -> list[bool] | None:
        """Return for each image whether `_best_correlation` reaches the limit, or None if that is not certain.

        The GPU cannot tell exactly which real images the CPU would try. So each fit that may be the best is aligned,
        and all of them must agree.
        """
        if (neighbours := gpu.neighbours(probes, self._vectors, CANDIDATES)) is None:
            return None
        copies: list[bool] = []
        for image, (rows, certain) in zip(images, neighbours, strict=True):
            detail, windows = _detail(image), self._windows[rows]
            rough = _rough_correlations(detail, windows)
            best = float(rough[:certain].max(initial=ROUGH_MIN))
            fits = np.flatnonzero(rough >= best - ROUNDING).tolist()
            outcomes = {_aligned_correlation(detail, windows, number) >= self._limit for number in fits}
            if best < ROUGH_MIN + ROUNDING:  # the CPU may align nothing
                outcomes |= {False}
            if len(outcomes) > 1:
                return None
            copies += outcomes
        return copies

    def _measure_limit(self, real: Pixels) -> float:
        """Return the correlation from which an image is a copy. `real` is the first of the views."""
        if len(real) <= CANDIDATES:  # an image would be tried against itself
            return ALIGNED_MIN
        rows = np.linspace(0, len(real) - 1, SAMPLES).astype(np.int64)
        correlations = []
        for row, scores in zip(rows, self._vectors[rows] @ self._vectors.T, strict=True):
            scores[row :: len(real)] = -np.inf  # the image itself, in each view
            correlations.append(self._best_correlation(real[row], scores))
        typical = float(np.median(correlations))
        return float(np.clip(1 - COPY_DISTANCE * (1 - typical), ALIGNED_MIN, ALIGNED_MAX))

    def _best_correlation(self, image: Pixels, scores: Floats) -> float:
        """Align an image with the real images that have the highest `scores`, and return its best correlation.

        It is 0 if none of them is worth aligning.
        """
        count = min(CANDIDATES, len(scores))
        nearest = np.argpartition(scores, -count)[-count:]
        detail, windows = _detail(image), self._windows[nearest]
        rough = _rough_correlations(detail, windows)
        return 0.0 if rough.max() < ROUGH_MIN else _aligned_correlation(detail, windows, int(rough.argmax()))


def _rough_correlations(detail: Floats, windows: NDArray[np.int8]) -> Floats:
    """Return a row for each window, with its correlation at each zoom and shift."""
    zoomed = np.stack([_warped(detail, _warp(zoom, 0, 0), SIDE) for zoom in ZOOMS])
    return _correlations(windows, sliding_window_view(zoomed, (WINDOW, WINDOW), axis=(1, 2)))


def _aligned_correlation(detail: Floats, windows: NDArray[np.int8], number: int) -> float:
    """Align from the window, zoom and shift that have this `number` among the rough correlations."""
    best, zoom, top, left = np.unravel_index(number, (len(windows), len(ZOOMS), SHIFTS, SHIFTS))
    window, start = windows[best].astype(np.float32), _warp(ZOOMS[zoom], int(left), int(top))
    until, everywhere = (
        (cv2.TERM_CRITERIA_COUNT | cv2.TERM_CRITERIA_EPS, 10, 2e-3),
        np.ones_like(detail, np.uint8),
    )
    try:
        warp = cv2.findTransformECC(window, detail, start, cv2.MOTION_AFFINE, until, everywhere, 1)[1]
    except cv2.error:  # OpenCV raises this if the alignment does not converge
        return 0.0
    # OpenCV's own correlation covers only the overlap, which can shrink to a few pixels.
    aligned = _warped(detail, np.asarray(warp, np.float32), WINDOW)
    return _correlations(window, aligned).item()


def _warp(zoom: float, left: int, top: int) -> Floats:
    """Return the matrix that takes a window at (left, top) of an image, after scaling that about its centre."""
    offset = (1 - zoom) * (SIDE - 1) / 2
    return np.array([[zoom, 0, zoom * left + offset], [0, zoom, zoom * top + offset]], np.float32)


def _warped(detail: Floats, warp: Floats, side: int) -> Floats:
    flags = cv2.INTER_LINEAR | cv2.WARP_INVERSE_MAP
    return np.asarray(cv2.warpAffine(detail, warp, (side, side), flags=flags), np.float32)


def _detail(image: Pixels) -> Floats:
    """Return the grey levels of an image's central square, without its noise and its broad light and shade."""
    grey = cv2.cvtColor(fit(Image.fromarray(image), SIDE), cv2.COLOR_RGB2GRAY).astype(np.float32)
    return np.asarray(cv2.GaussianBlur(grey, (0, 0), 0.7) - cv2.GaussianBlur(grey, (0, 0), 2.5), np.float32)


def _window(image: Pixels) -> NDArray[np.int8]:
    """Return the inner part of an image's detail, in bytes to save memory."""
    inner = _detail(image)[MARGIN:-MARGIN, MARGIN:-MARGIN]
    return np.asarray(np.rint(inner * 127 / max(float(np.abs(inner).max()), 1)), np.int8)


def _correlations(left: NDArray[np.generic], right: NDArray[np.generic]) -> Floats:
    """Return the correlation of each window in `left` with each in `right`. It is 0 for a blank window."""
    sides = [np.array(windows, np.float32).reshape(-1, WINDOW * WINDOW) for windows in (left, right)]
    for rows in sides:
        rows[:] -= (rows @ _AVERAGE)[:, None]
    lengths = (np.sqrt(np.vecdot(rows, rows)).clip(min=1e-6) for rows in sides)
    return np.asarray(sides[0] @ sides[1].T / np.outer(*lengths), np.float32)
