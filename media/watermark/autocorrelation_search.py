"""Searches for the watermark in an image that was cropped, rotated, stretched, mirrored or placed among others.

The watermark repeats on a square grid, so a watermarked image resembles itself when it is shifted by one step
of that grid. The search cuts the image into overlapping windows, and looks for such a grid, at any angle, in
each window's autocorrelation.

A grid does not show where the pattern starts, which way is up, or whether it is a watermark at all. The
pattern's fixed synchronisation waves, the "pilots", answer these questions.
"""

import math
from collections.abc import Iterator
from functools import cache, lru_cache
from itertools import product
from typing import TYPE_CHECKING, Final

import cv2
import numpy as np
from numpy.typing import NDArray

from .high_pass import LumaPlane, blurred, faint_detail, tile_spectrum, working_copy
from .small_crop_search import PILOT_WAVES, likely_poses, spectrum_of
from .straighten_image import Matrix, PatternPlacement, resizing, shifting, warped
from .wave_pattern import PILOTS, TILE

if TYPE_CHECKING:
    from PIL.Image import Image

CROP_SIDE_MAX: Final = 256
"""When an image is searched for a watermark at this size or less, the search for small crops is run too.

The size is the side, in pixels, of a square of the same area. `small_crop_search` does that search.
"""
WINDOW: Final = 330
"""The watermark search cuts a resized image into overlapping windows of at most this many pixels a side."""
WINDOWS_MAX: Final = 6
"""The most windows that are searched along one side of an image, so that a very long image takes no longer."""
PERIODS: Final = (52, 124)
"""The shortest and longest step of the watermark's grid that is searched for in a resized image, in pixels."""
STRETCH_MAX: Final = 1.35
"""The largest change of an image's aspect ratio at which the watermark is still searched for."""
SHEAR_MAX: Final = math.radians(10)
LAG_MAX: Final = 250
"""The longest shift, in pixels, by which an image is compared with itself to find the watermark's grid."""
BAND: Final = (0.05, 0.33)
"""The frequencies, in cycles per pixel, in which the watermark's grid is searched for."""
POWER_MAX: Final = 6.0
"""In the watermark search, a frequency's power is capped at this multiple of the average around it.

A regular texture, such as a fence, then cannot dominate.
"""

GRIDS_PER_WINDOW: Final = 3
GRIDS_MAX: Final = 6
"""The watermark repeats on a grid. This many of the best guesses at that grid are examined in each image."""
WIDE_SEARCH_MARGIN: Final = 0.6
"""Added to the detection threshold, in standard deviations, when a watermark is searched for at high resolution.

A false candidate costs more time there.
"""
GRID_POINTS: Final = np.array(
    [(1, 0), (0, 1), (1, 1), (1, -1), (2, 0), (0, 2), (2, 1), (1, 2), (2, -1), (1, -2)], np.float32
)
"""The offsets, in tiles, at which an image with the repeating watermark should resemble itself. Nearest first."""
COARSE_POINTS: Final = 6
PEAKS: Final = 48
REFINEMENTS: Final = (0.6, 0.4, 0.2, 0.1)
"""The step sizes, in pixels, with which a guess at the watermark's repeating grid is refined, round by round."""
NUDGES: Final = np.indices((3,) * 4, np.float32).reshape(4, -1).T.reshape(-1, 2, 2) - 1

SHIFTS: Final = 64
"""How many starting points of the repeating watermark pattern are tried along each axis."""
ORIENTATIONS: Final = np.array(
    [np.diag(signs)[::order] for signs in product((1, -1), repeat=2) for order in (1, -1)]
)
"""The eight ways to turn and mirror a square grid onto itself, as 2x2 matrices."""

Grids = NDArray[np.float32]
"""Guesses at the watermark's grid. Each is a 2x2 matrix whose columns are the grid's two steps, as (x, y)."""


def placements_in(grey: Image, side: int, least_agreement: float) -> Iterator[PatternPlacement]:
    """Yield the places in a grey image at which a watermark seems to lie, the clearest first.

    The image is searched at the area of a square with this `side`. `least_agreement` is how clearly the
    watermark's synchronisation waves must show, in standard deviations.
    """
    detail = faint_detail(working_copy(grey, side))
    to_image = resizing(detail.shape[::-1], grey.size)
    guesses = [
        (score, grid, left, top, window)
        for left, top, window in _windows(detail)
        for score, grid in _likely_grids(_autocorrelation(window))
    ]
    guesses = sorted(guesses, key=lambda guess: -guess[0])[:GRIDS_MAX]
    if side <= CROP_SIDE_MAX:
        poses, _ = likely_poses(spectrum_of(detail))
        guesses.insert(0, (0, np.eye(2, dtype=np.float32) * TILE / poses[0, 0], 0, 0, detail))
    else:
        least_agreement += WIDE_SEARCH_MARGIN
    for _, grid, left, top, window in guesses:
        agreement, to_window = _synchronise(window, grid)
        if agreement >= least_agreement:
            height, width = window.shape
            corners = to_image @ np.array([(left, left + width), (top, top + height), (1, 1)])
            yield PatternPlacement(matrix=to_image @ shifting(left, top) @ to_window, window=corners[:2])


def _windows(detail: LumaPlane) -> Iterator[tuple[int, int, LumaPlane]]:
    """Yield (left, top, pixels) for windows that cover an image and overlap by about half."""
    counts = (min(max(1, math.ceil(2 * length / WINDOW - 1.2)), WINDOWS_MAX) for length in detail.shape)
    tops, lefts = (
        np.linspace(0, max(0, length - WINDOW), count, dtype=int)
        for length, count in zip(detail.shape, counts, strict=True)
    )
    for top, left in product(tops, lefts):
        yield left, top, detail[top : top + WINDOW, left : left + WINDOW]


def _autocorrelation(window: LumaPlane) -> LumaPlane:
    """Return how much a window resembles itself at each shift up to `LAG_MAX`, with no shift in the middle.

    The spectrum is levelled out first. A value is about 1 where the resemblance is one standard deviation
    above chance, and counts less for a long shift, at which less of the window overlaps itself.
    """
    shape = tuple(cv2.getOptimalDFTSize(length + PERIODS[1] + 30) for length in window.shape)
    padded = np.zeros(shape, np.float32)
    padded[: window.shape[0], : window.shape[1]] = window
    spectrum = cv2.dft(padded, flags=cv2.DFT_COMPLEX_OUTPUT, nonzeroRows=len(window))
    # The arrays are reused, because fresh memory costs as much as the arithmetic.
    np.square(spectrum, out=spectrum)
    power = np.add(spectrum[..., 0], spectrum[..., 1], out=padded)
    power /= blurred(power, 8) + 1e-6
    cv2.threshold(power, POWER_MAX, 0, cv2.THRESH_TRUNC, dst=power)
    power -= blurred(power, 8)
    power *= _band(shape)
    lags = np.arange(-LAG_MAX, LAG_MAX + 1)
    correlation = cv2.extractChannel(cv2.dft(power, spectrum, cv2.DFT_COMPLEX_OUTPUT), 0, power)
    deviation = float(np.sqrt(np.mean(correlation[PERIODS[0] : PERIODS[1], : PERIODS[0]] ** 2))) + 1e-6
    down, across = (
        ((1 - np.abs(lags) / length).clip(0) ** 0.5).astype(np.float32) for length in window.shape
    )
    below, right = (max(0, LAG_MAX + 1 - length) for length in shape)
    around = cv2.copyMakeBorder(correlation, LAG_MAX, below, LAG_MAX, right, cv2.BORDER_WRAP)
    weighted: LumaPlane = np.divide(around[: len(lags), : len(lags)], deviation)
    weighted *= down[:, None]
    weighted *= across
    return weighted


@lru_cache(maxsize=4)
def _band(shape: tuple[int, ...]) -> NDArray[np.bool_]:
    """Return which entries of a Fourier transform of this shape have a frequency within `BAND`."""
    down, across = (np.fft.fftfreq(length).astype(np.float32) ** 2 for length in shape)
    squared = down[:, None] + across
    return (squared > BAND[0] ** 2) & (squared < BAND[1] ** 2)


@cache
def _square_grids() -> tuple[Grids, LumaPlane]:
    """Return guesses at the watermark's repeating grid: square grids of all sizes and angles.

    The second result has the positions in an autocorrelation at which each guess should cause peaks.
    """
    x, y = (axis.ravel() for axis in np.mgrid[0 : PERIODS[1] : 0.7, -PERIODS[1] : PERIODS[1] : 0.7])
    is_in_range = (np.hypot(x, y) >= PERIODS[0]) & (np.hypot(x, y) < PERIODS[1]) & (np.abs(y) <= x)
    grids = np.stack([x, -y, y, x], axis=1)[is_in_range].reshape(-1, 2, 2).astype(np.float32)
    return grids, _shifts_of(grids, GRID_POINTS[:COARSE_POINTS])


def _distorted_grids(correlation: LumaPlane) -> Grids:
    """Return guesses at the watermark's repeating grid for an image that was stretched or sheared.

    Each guess takes its two step vectors from the highest peaks of the image's autocorrelation.
    """
    near = correlation[
        LAG_MAX - PERIODS[1] : LAG_MAX + PERIODS[1], LAG_MAX - PERIODS[1] : LAG_MAX + PERIODS[1]
    ]
    is_peak = (near == cv2.dilate(near, np.ones((5, 5), np.uint8))) & (near > 0)
    rows, columns = np.divmod(np.flatnonzero(is_peak), near.shape[1])
    steps = (columns - PERIODS[1]) + 1j * (rows - PERIODS[1])
    steps = steps[np.argsort(-near[rows, columns] * (np.abs(steps) >= PERIODS[0]))[:PEAKS]]
    first, second = (axis.ravel() for axis in np.meshgrid(steps[steps.real >= np.abs(steps.imag)], steps))
    with np.errstate(all="ignore"):
        distortion = np.log(second / first / 1j)
    fits = (np.abs(distortion.real) <= math.log(STRETCH_MAX)) & (np.abs(distortion.imag) <= SHEAR_MAX)
    grids = np.stack([first.real, second.real, first.imag, second.imag], axis=1)[fits]
    return np.asarray(grids.reshape(-1, 2, 2), np.float32)


def _shifts_of(grids: Grids, points: LumaPlane) -> LumaPlane:
    """Return the pixel positions in an autocorrelation at which each guessed watermark grid should cause peaks.

    `points` are the peaks' offsets in grid steps. The result has the shape (2, points, grids).
    """
    return np.ascontiguousarray(points @ grids.transpose(1, 2, 0) + np.float32(LAG_MAX))


def _scores(correlation: LumaPlane, shifts: LumaPlane, interpolation: int) -> LumaPlane:
    sampled = cv2.remap(correlation, shifts[0], shifts[1], interpolation)
    return np.asarray(sampled.sum(axis=0), np.float32)


def _likely_grids(correlation: LumaPlane) -> Iterator[tuple[float, Grids]]:
    """Yield (score, grid) for the best guesses at the watermark's repeating grid, given an image's autocorrelation."""
    (grids, shifts), distorted = _square_grids(), _distorted_grids(correlation)
    grids = np.concatenate([grids, distorted])
    groups = (shifts, _shifts_of(distorted, GRID_POINTS[:COARSE_POINTS]))
    scores = np.concatenate([_scores(correlation, group, cv2.INTER_LINEAR) for group in groups if group.size])
    best = np.argpartition(scores, -100)[-100:]
    left = grids[best[np.argsort(-scores[best])]]
    for _ in range(GRIDS_PER_WINDOW):
        if len(left):
            yield _refined(correlation, left[0])
            left = left[np.abs(left - left[0]).max(axis=(1, 2)) > 3]


def _refined(correlation: LumaPlane, grid: Grids) -> tuple[float, Grids]:
    """Adjust a guess at the watermark's repeating grid to fit the autocorrelation's peaks. Return (score, grid)."""
    for step in REFINEMENTS:
        near = grid + np.float32(step) * NUDGES
        scores = _scores(correlation, _shifts_of(near, GRID_POINTS), cv2.INTER_CUBIC)
        grid = near[scores.argmax()]
    return float(scores.max()), grid


def _synchronise(window: LumaPlane, grid: Grids) -> tuple[float, Matrix]:
    """Given the grid on which a watermark repeats in the image part `window`, find its orientation and offset.

    The watermark's fixed synchronisation waves are tried in each position. Return their best correlation, in
    standard deviations, and the matrix from the pattern's pixels to the window's.
    """
    matrix = np.eye(3)
    matrix[:2, :2] = grid / TILE
    upright, matrix = warped(window, matrix)
    waves = PILOT_WAVES[:, ::-1] @ ORIENTATIONS.transpose(0, 2, 1)
    pilots = tile_spectrum(upright, TILE)[waves[..., 1], waves[..., 0]] * PILOTS.conj()
    sizes = np.abs(pilots) + 1e-9
    pilots *= np.minimum(1, 2 * sizes.mean() / sizes)
    spectra = np.zeros((len(ORIENTATIONS), SHIFTS, SHIFTS), np.complex64)
    spectra[:, PILOT_WAVES[:, 0], PILOT_WAVES[:, 1]] = pilots
    sums = np.stack([cv2.idft(item.view(np.float32).reshape(SHIFTS, SHIFTS, 2))[..., 0] for item in spectra])
    turn, down, across = np.unravel_index(sums.argmax(), sums.shape)
    orientation = np.eye(3)
    orientation[:2, :2] = ORIENTATIONS[turn]
    agreement = float(sums.max()) / math.sqrt(float((np.abs(pilots[turn]) ** 2).sum()) / 2 + 1e-9)
    return agreement, matrix @ orientation @ shifting(across * TILE / SHIFTS, down * TILE / SHIFTS)
