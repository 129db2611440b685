"""Find exact and near duplicates among generated images. The one with the lowest index is kept.

Two images are duplicates if the root mean square difference of their pixels is small. To find such pairs quickly,
coarse grids of mean colours are compared first. That misses no pair, because averaging pixels never increases the
difference (Jensen's inequality). For the same reason, an image need only be compared with those of a similar
brightness. Only the grids stay in memory.
"""

from collections.abc import Callable

import cv2
import numpy as np
from numpy.typing import NDArray

from facechain.gan.real_faces.datasets import Pixels

from .options import DUPLICATE_RMS_LEVELS

POOLED_SIDE = 2
"""Cells a side of the grid by which all pairs are compared."""
FINE_SIDE = 8
"""Cells a side of the grid by which the remaining pairs are compared, before their pixels are read."""
BLOCK = 512
UNSORTED_MAX = 4_096
"""How many images are kept before all are sorted by their brightness again."""
ROWS_AT_ONCE = 16
"""How many new images of a similar brightness are compared with the sorted ones in one product."""
ROUNDING = 1e-5
"""Relative tolerance on squared distances, so that float rounding cannot hide a pair of duplicates."""

Floats = NDArray[np.float32]
Numbers = NDArray[np.int64]


def unique_images(images: Pixels, *, rms_levels: float = DUPLICATE_RMS_LEVELS) -> NDArray[np.bool_]:
    """Return a mask (N,) that is true for the images to keep, and false for near duplicates of an earlier one."""
    keep = np.ones(len(images), dtype=np.bool_)
    kept: list[int] = []
    finder = DuplicateFinder(lambda number: images[kept[number]], rms_levels=rms_levels)
    for start in range(0, len(images), BLOCK):
        keep[start : start + BLOCK] = mask = finder.add(images[start : start + BLOCK])
        kept += (start + np.flatnonzero(mask)).tolist()
    return keep


class DuplicateFinder:
    """Checks images, a few at a time, against those that it has kept so far.

    The caller stores the kept images. `read_kept(n)` returns the n-th of them, counted from 0.
    """

    def __init__(
        self, read_kept: Callable[[int], Pixels], *, rms_levels: float = DUPLICATE_RMS_LEVELS
    ) -> None:
        self._read_kept = read_kept
        self._rms_levels = rms_levels
        self._count = 0
        self._fine = np.empty((0, FINE_SIDE**2 * 3), dtype=np.uint8)
        self._coarse = np.empty((0, POOLED_SIDE**2 * 3 + 2), dtype=np.float32)
        """A row b of mean colours is stored as (b, 1, |b|²), so that one product gives |a - b|² for all pairs."""
        self._sort()

    def add(self, images: Pixels, *, group: int = 1) -> NDArray[np.bool_]:
        """Return a mask that is true for those of the images (N, H, W, 3) that are kept.

        Each `group` consecutive images are kept or dropped together.
        """
        keep = np.ones(len(images), dtype=np.bool_)
        if not len(images):
            return keep
        if self._count - len(self._order) > UNSORTED_MAX:
            self._sort()
        start, covered = self._count, self._store_grids(images)
        limit = self._rms_levels / np.sqrt(covered)
        for row, near in self._near_rows(start, start + len(images), limit):
            if not keep[row - start]:
                continue
            columns = near[(near < start) | keep[np.maximum(near - start, 0)]]
            distances = np.square(self._fine[columns].astype(np.float32) - self._fine[row]).mean(axis=1)
            close = columns[distances <= (limit + 1) ** 2].tolist()  # each grid was rounded to whole levels
            others = (self._read_kept(other) if other < start else images[other - start] for other in close)
            if any(_rms(images[row - start], other) <= self._rms_levels for other in others):
                first = (row - start) // group * group
                keep[first : first + group] = False
        self._count += int(keep.sum())
        for grids in (self._fine, self._coarse):
            grids[start : self._count] = grids[start : start + len(images)][keep]
        return keep

    def _sort(self) -> None:
        """Sort a copy of the coarse grids by their brightness, with a column for each."""
        brightness = _brightness(self._coarse[: self._count])
        self._order = np.argsort(brightness)
        self._brightness, self._sorted = brightness[self._order], self._coarse[self._order].T.copy()

    def _store_grids(self, images: Pixels) -> float:
        """Store the grids of `images` after those of the kept ones. Return the share of the pixels that they cover."""
        rows = slice(self._count, self._count + len(images))
        if rows.stop > len(self._fine):
            spare = ((0, rows.stop), (0, 0))
            self._fine, self._coarse = np.pad(self._fine, spare), np.pad(self._coarse, spare)
        if min(images.shape[1:3]) < FINE_SIDE:
            images = images.repeat(FINE_SIDE, axis=1).repeat(FINE_SIDE, axis=2)
        height, width = (side // FINE_SIDE * FINE_SIDE for side in images.shape[1:3])
        fine = _pool(images[:, :height, :width], FINE_SIDE)
        coarse = _pool(fine, POOLED_SIDE).reshape(len(images), -1)
        self._fine[rows] = np.rint(fine).reshape(len(images), -1)
        self._coarse[rows] = np.column_stack([coarse, np.ones(len(coarse)), (coarse**2).sum(axis=1)])
        return float(height * width / (images.shape[1] * images.shape[2]))

    def _near_rows(self, start: int, stop: int, rms_levels: float) -> list[tuple[int, Numbers]]:
        """Return each row from `start` to `stop` that has earlier rows with a near coarse grid, with those rows."""
        new = self._coarse[start:stop]
        left = np.column_stack([-2 * new[:, :-2], new[:, -1], new[:, -2]])
        values = new.shape[1] - 2
        limit = np.float32(values * (rms_levels**2 + ROUNDING * 2 * 255**2))

        def near_pairs(rows: Numbers, grids: Floats, columns: Numbers) -> tuple[Numbers, Numbers]:
            row, column = np.divmod(np.flatnonzero(left[rows] @ grids <= limit), len(columns))
            return rows[row] + start, columns[column]

        unsorted = np.arange(len(self._order), stop)
        pairs = [near_pairs(np.arange(len(new)), self._coarse[unsorted[0] : stop].T, unsorted)]
        brightness, reach = _brightness(new), np.sqrt(limit / values)
        firsts, lasts = np.searchsorted(self._brightness, [brightness - reach, brightness + reach])
        ranked = np.argsort(brightness)
        for rank in range(0, len(new), ROWS_AT_ONCE):
            group = ranked[rank : rank + ROWS_AT_ONCE]
            similar = slice(firsts[group[0]], lasts[group[-1]])
            pairs.append(near_pairs(group, self._sorted[:, similar], self._order[similar]))
        rows, columns = map(np.concatenate, zip(*pairs, strict=True))
        rows, columns = rows[columns < rows], columns[columns < rows]
        order = np.argsort(rows, kind="stable")
        found, firsts = np.unique(rows[order], return_index=True)
        return list(zip(found.tolist(), np.split(columns[order], firsts)[1:], strict=True))


def _brightness(coarse: Floats) -> Floats:
    return np.asarray(coarse[:, :-2].mean(axis=1), np.float32)


def _rms(left: Pixels, right: Pixels) -> float:
    difference = np.abs(left.astype(np.int16) - right).astype(np.uint16)
    return float(np.sqrt((difference * difference).mean(dtype=np.float64)))


def _pool(images: Pixels | Floats, side: int) -> Floats:
    """Return the mean colours (N, side, side, 3) of a grid of equal cells."""
    count, rows, width = len(images), images.shape[1] // side, images.shape[2]
    # Whole rows come first, because NumPy is slow where it runs along three channels.
    sums = np.result_type(images, np.min_scalar_type(255 * rows))
    bands = images.reshape(count * side, rows, width, 3).sum(axis=1, dtype=sums).astype(np.float32)
    cells = cv2.resize(bands, (side, count * side), interpolation=cv2.INTER_AREA)
    return np.asarray(cells / rows, np.float32).reshape(count, side, side, 3)
