"""Find exact and near duplicates among generated images. The one with the lowest index is kept."""

from __future__ import annotations

import numpy as np
from numpy.typing import NDArray

from .datasets import Pixels

DEFAULT_RMS_LEVELS = 4.0
"""Two images are duplicates if their root mean square pixel difference, on a scale of 0 to 255, is at most this."""
POOLED_SIDE = 2
BLOCK = 512
ROUNDING = 1e-5
"""Relative tolerance on squared distances, so that float rounding cannot hide a pair of duplicates."""

Floats = NDArray[np.float32]


def unique_images(images: Pixels, *, rms_levels: float = DEFAULT_RMS_LEVELS) -> NDArray[np.bool_]:
    """Return a mask (N,) that is true for the images to keep, and false for near duplicates of an earlier one.

    Two images are duplicates if their root mean square pixel difference is at most `rms_levels` (of 255). For
    speed, small copies are compared first. That misses no pair, because averaging pixels never increases the
    difference (Jensen's inequality).
    """
    keep = np.ones(len(images), dtype=np.bool_)
    pooled = _pool(images)
    for start in range(0, len(images), BLOCK):
        rows = np.arange(start, min(start + BLOCK, len(images)))
        staying = np.flatnonzero(keep[: rows[-1] + 1])
        near = [
            _near_pairs(pooled, rows, staying[first : first + BLOCK], rms_levels)
            for first in range(0, len(staying), BLOCK)
        ]
        for row, column in np.concatenate(near).tolist():
            if column < row and keep[row] and keep[column]:
                keep[row] = _rms(images[row], images[column]) > rms_levels
    return keep


def _near_pairs(
    pooled: Floats, rows: NDArray[np.int64], columns: NDArray[np.int64], rms_levels: float
) -> NDArray[np.int64]:
    """Find pairs of images that may be duplicates, by comparing their downsampled copies in `pooled`.

    Each image index in `rows` is compared with each in `columns`. Returns the pairs of indices whose root
    mean square pixel difference is at most `rms_levels`.
    """
    left, right = pooled[rows], pooled[columns]
    squares, others = (left**2).sum(axis=1), (right**2).sum(axis=1)
    # one product gives |a|² - 2ab + |b|² for all pairs
    distances = np.column_stack([-2 * left, squares, np.ones_like(squares)]) @ np.vstack(
        [right.T, np.ones_like(others), others]
    )
    limit = rms_levels**2 * pooled.shape[1] + ROUNDING * (squares.max() + others.max())
    near, other = np.divmod(np.flatnonzero(distances <= limit), len(columns))
    return np.stack([rows[near], columns[other]], axis=1)


def _rms(left: Pixels, right: Pixels) -> float:
    difference = left.astype(np.float64) - right.astype(np.float64)
    return float(np.sqrt((difference**2).mean()))


def _pool(images: Pixels) -> Floats:
    count, height, width, channels = images.shape
    if not count or height % POOLED_SIDE or width % POOLED_SIDE:
        return images.reshape(count, height * width * channels).astype(np.float32)
    cells = images.reshape(
        count, POOLED_SIDE, height // POOLED_SIDE, POOLED_SIDE, width // POOLED_SIDE, channels
    )
    # whole rows first: numpy is slow where it runs along three channels
    pooled: Floats = cells.mean(axis=2, dtype=np.float32).mean(axis=3).reshape(count, -1)
    return pooled
