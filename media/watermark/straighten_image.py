"""Describes where the watermark pattern lies in a changed image, and straightens the image to measure the pattern.

The straightened image is called a "view". In it, the pattern is upright, starts at the top left corner and
repeats every `TILE` pixels.
"""

import math
from dataclasses import dataclass, replace
from itertools import product
from typing import TYPE_CHECKING, Final, Self

import cv2
import numpy as np
from numpy.typing import NDArray

from .high_pass import LumaPlane, blurred, faint_detail, fold, unfold, working_copy
from .wave_pattern import DATA, PILOTS, TILE, Carriers

if TYPE_CHECKING:
    from PIL.Image import Image

Matrix = NDArray[np.float64]
"""A 3x3 matrix that maps a point (x, y, 1) of one image to another."""

PRESENCE_SIGMA: Final = 24
"""The blur radius, in pixels, for estimating how strongly the watermark is present in each part of an image."""
VIEW_SIDE_MAX: Final = 24 * TILE
"""The largest width and height of an image after it was straightened to read a watermark. This bounds the time."""
REACH: Final = 12
"""When the watermark's position is refined, each block of the image is searched this many pixels around."""
SUBPIXELS: Final = 4
BLOCK_AGREEMENT_MIN: Final = 3.0
"""A block of the image is used to refine the watermark's position only if it matches the pattern this clearly.

The unit is standard deviations.
"""
BLOCKS_MIN: Final = 7
SLANT_MAX: Final = 5e-4
"""The strongest perspective that is corrected, as the relative change of scale per pixel of a straightened image."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PatternPlacement:
    """A guess at where the watermark pattern lies in an image."""

    matrix: Matrix
    """The 3x3 matrix from coordinates in the watermark pattern to pixels of the image."""
    window: NDArray[np.float64]
    """The part of the image in which the pattern was noticed, as ((left, right), (top, bottom))."""


@dataclass(frozen=True, slots=True, kw_only=True)
class StraightenedImage:
    """A grey image that was straightened, so that a watermark in it is upright and has its standard size."""

    source: LumaPlane
    """The image before straightening, resized so that the watermark has about its standard size."""
    matrix: Matrix
    """The 3x3 matrix from pixels of the straightened image to those of the unstraightened one, `source`."""
    light: LumaPlane
    inside: LumaPlane
    """A mask that is 1 where the straightened image has real pixels, and 0 beyond the original's edges."""
    detail: LumaPlane

    @classmethod
    def of(cls, grey: Image, placement: PatternPlacement) -> Self:
        """Straighten a grey image in which the watermark pattern has this placement."""
        area = grey.width * grey.height / abs(float(np.linalg.det(placement.matrix[:2, :2])))
        source = working_copy(grey, round(math.sqrt(area)))
        return cls._through(source, resizing(grey.size, source.shape[::-1]) @ placement.matrix)

    @classmethod
    def _through(cls, source: LumaPlane, matrix: Matrix) -> Self:
        light, moved = warped(source, matrix, cv2.BORDER_REPLICATE)
        inside = warped(np.ones_like(source), matrix)[0]
        return cls(
            source=source, matrix=moved, light=light, inside=inside, detail=faint_detail(light) * inside
        )

    def within(self, window: NDArray[np.float64], size: tuple[int, int]) -> Self:
        """Return a copy of this straightened image in which the watermark is measured only inside `window`.

        `window` is ((left, right), (top, bottom)) in the original image, whose width and height are `size`.
        """
        scale = np.divide(self.source.shape[::-1], size)[:, None]
        (left, right), (top, bottom) = np.rint(window * scale).astype(int).clip(0)
        mask = np.zeros_like(self.source)
        mask[top:bottom, left:right] = 1
        return replace(self, detail=self.detail * warped(mask, self.matrix)[0])

    def carriers(self) -> Carriers:
        """Measure the amplitude of each wave of the watermark, giving more weight to regions where it is clearer."""
        presence = blurred(self.detail * _pilots(self.detail.shape), PRESENCE_SIGMA).clip(0)
        return fold(self.detail * presence, TILE)

    def corrected(self) -> Self:
        """Straighten the image again more precisely, also correcting perspective, so that the watermark is clearer.

        The shift of the watermark's synchronisation pattern is measured in overlapping blocks, and a
        homography is fitted to the blocks that agree.
        """
        pilots = np.pad(_pilots((TILE, TILE)), (REACH, 2 * TILE), mode="wrap")
        pairs = []
        for top, left in product(*(range(0, length - TILE + 1, TILE // 2) for length in self.detail.shape)):
            block = self.detail[top : top + TILE, left : left + TILE]
            around = pilots[top % TILE :, left % TILE :][: TILE + 2 * REACH, : TILE + 2 * REACH]
            fit = cv2.resize(
                cv2.matchTemplate(around, block, cv2.TM_CCORR),
                None,
                fx=SUBPIXELS,
                fy=SUBPIXELS,
                interpolation=cv2.INTER_CUBIC,
            )
            _, best, _, place = cv2.minMaxLoc(fit)
            if best > BLOCK_AGREEMENT_MIN * fit.std():
                centre = np.array([left, top]) + TILE / 2
                pairs.append((centre + (np.array(place) + 0.5) / SUBPIXELS - 0.5 - REACH, centre))
        if len(pairs) < BLOCKS_MIN:
            return self
        in_pattern, in_view = np.array(pairs, np.float32).transpose(1, 0, 2)
        correction, agreeing = cv2.findHomography(in_pattern, in_view, cv2.RANSAC, 1.0)
        if agreeing is None or agreeing.sum() < BLOCKS_MIN or np.abs(correction[2, :2]).max() > SLANT_MAX:
            return self
        return self._through(self.source, self.matrix @ correction)

    def to_source(self, plane: LumaPlane) -> LumaPlane:
        """Warp an array from the straightened image's coordinates back to those of the unstraightened one, `source`."""
        size = self.source.shape[::-1]
        back = cv2.warpPerspective(
            plane, self.matrix, size, flags=cv2.INTER_LANCZOS4, borderMode=cv2.BORDER_REPLICATE
        )
        return np.asarray(back, np.float32)


def _pilots(shape: tuple[int, ...]) -> LumaPlane:
    return unfold(np.concatenate([np.zeros(DATA, np.complex64), PILOTS]), TILE, shape)


def shifting(across: float, down: float) -> Matrix:
    """Return the 3x3 matrix that moves a point by this many pixels."""
    return np.array([(1, 0, across), (0, 1, down), (0, 0, 1)], np.float64)


def resizing(size: tuple[int, ...], new_size: tuple[int, ...]) -> Matrix:
    """Return the 3x3 matrix that maps the pixels of an image to those of a resized copy. Sizes are (width, height)."""
    scaling: Matrix = np.diag([*np.divide(new_size, size), 1])
    return shifting(-0.5, -0.5) @ scaling @ shifting(0.5, 0.5)


def warped(plane: LumaPlane, matrix: Matrix, border: int = cv2.BORDER_CONSTANT) -> tuple[LumaPlane, Matrix]:
    """Resample an image in the coordinates of the watermark pattern, which `matrix` maps to the image's pixels.

    The result covers the whole image and starts at a corner of one of the pattern's tiles. It is returned
    with the map from its pixels to the image's.
    """
    height, width = plane.shape
    corners = np.linalg.inv(matrix) @ np.array([(0, width, 0, width), (0, 0, height, height), (1, 1, 1, 1)])
    corners = corners[:2] / corners[2]
    start = np.floor((corners.min(axis=1) + 2) / TILE) * TILE
    across, down = np.ceil(corners.max(axis=1) - start).clip(2, VIEW_SIDE_MAX).astype(int)
    moved = matrix @ shifting(*start)
    flags = cv2.INTER_CUBIC | cv2.WARP_INVERSE_MAP
    result = cv2.warpPerspective(plane, moved, (across, down), flags=flags, borderMode=border)
    return np.asarray(result, np.float32), moved
