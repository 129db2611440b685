"""Searches for a faint watermark in an image that was cropped or mirrored, but not rotated or stretched.

This search is more sensitive than `autocorrelation_search`, which allows for any angle, and needs less of the image.

The watermark is a sum of waves. Some of them, the "pilots", are the same in every watermark and serve for
synchronisation. A "pose" is a scale, angle, stretch and flip. The search tries upright poses of all scales, and
scores each by how clearly the pilots appear.

Cropping also shifts the pattern. A shift changes only the phases in the image's Fourier spectrum, so all
shifts of a pose are tested at once.
"""

import math
from functools import cache
from itertools import product
from typing import Final

import numpy as np
from numpy.typing import NDArray

from .high_pass import LumaPlane
from .wave_pattern import DATA, PILOTS, TILE, WAVES, Carriers

POINTS: Final = 1024
"""The size, in each direction, of the Fourier transform in which the watermark is searched for.

It is larger than the resized image, to resolve the in-between frequencies to which scaling moves the
watermark's waves.
"""

HIGHEST: Final = 0.37
"""The watermark search ignores frequencies above this value, in cycles per pixel.

The watermark's finest wave reaches 0.34 at the largest scale that is searched.
"""
TOP: Final = int(HIGHEST * POINTS)
"""The index in the Fourier transform of the highest frequency that the watermark search uses."""

SCALES: Final = (0.45, 1.46, 0.012)
"""The scale factors that the watermark search tries, as (lowest, highest, step of the natural logarithm).

A scale factor multiplies the frequencies of the watermark's waves.
"""
TURN_DEGREES: Final = (0.0, 0.01, 0.7)
STRETCHES: Final = (0.0, 0.0, 0.015)
"""The range of aspect ratio changes that this watermark search tries, as (start, stop, step). It is empty.

Each further guess would make a faint watermark harder to tell from chance.
"""

MOVES: Final = 24
"""How many positions of the repeating watermark pattern are tried along each axis, since cropping shifts it.

That is slightly more than two per period of the finest wave that is used for synchronisation.
"""

NEIGHBOURS: Final = 25
"""Side length, in frequency bins, of the square window over which an image's spectrum is averaged.

The local average is used to level out (whiten) the spectrum. This keeps the image's own strong frequencies
from drowning out the watermark.
"""
WHITENING: Final = 0.8

BEST_POSES: Final = 10
REFINEMENTS: Final = (0.004, 0.002, 0.001)

Poses = NDArray[np.float32]
"""Guesses at how a watermarked image was transformed, one per row: scale, angle, stretch, and flip (-1 if mirrored)."""
Waves = NDArray[np.intp]
Places = NDArray[np.int32]
"""An array of indices into a flattened spectrum."""

PILOT_WAVES: Final = WAVES[DATA:]


@cache
def _all_poses() -> Poses:
    """Return all combinations of scale, angle, stretch and flip that the watermark search tries.

    Rotation and stretching are tried separately, never together.
    """
    scales = np.exp(np.arange(math.log(SCALES[0]), math.log(SCALES[1]), SCALES[2]))
    turned = product(scales, np.deg2rad(np.arange(*TURN_DEGREES)), [0.0], [1.0, -1.0])
    stretched = product(scales, [0.0], np.arange(*STRETCHES), [1.0, -1.0])
    return np.array([*turned, *stretched], np.float32)


def spectrum_of(detail: LumaPlane) -> Carriers:
    """Return the 2D Fourier spectrum of a high-pass filtered image, in which the watermark is then searched for.

    The spectrum is levelled out (whitened), so that no band of frequencies dominates. Phases are relative to
    the image's centre. Rows are vertical frequencies and columns horizontal ones, with frequency 0 in the
    middle.
    """
    height, width = detail.shape
    across = np.fft.rfft(detail, POINTS, axis=1)[:, : TOP + 1]
    both = np.fft.fft(across, POINTS, axis=0)
    half = np.concatenate([both[-TOP:], both[: TOP + 1]])
    turn = 2j * np.pi / POINTS
    half *= np.exp(turn * (height // 2) * np.arange(-TOP, TOP + 1)).astype(np.complex64)[:, None]
    half *= np.exp(turn * (width // 2) * np.arange(TOP + 1)).astype(np.complex64)
    half /= (_box_filter(np.abs(half)) + 1e-6) ** WHITENING
    opposite = half[::-1, :0:-1].conj()  # the spectrum of real data is conjugate symmetric
    return np.concatenate([opposite, half], axis=1)


def _box_filter(sizes: LumaPlane) -> LumaPlane:
    """Replace each value of a 2D array with the mean of the 25x25 values around it."""
    for _ in range(2):  # down, then across
        around = np.pad(sizes, [(NEIGHBOURS // 2 + 1, NEIGHBOURS // 2), (0, 0)], mode="reflect")
        sums = around.cumsum(axis=0, dtype=np.float32)
        sizes = ((sums[NEIGHBOURS:] - sums[:-NEIGHBOURS]) / NEIGHBOURS).T
    return sizes


def places_of(poses: Poses, waves: Waves) -> Places:
    """Compute where the watermark's waves would lie in an image's spectrum if the image had been transformed.

    Each row of `poses` is one guess at the transformation: scale, angle, stretch and flip. The result has a
    row for each guess, with each wave's index in the flattened spectrum.
    """
    scale, angle, stretch, flip = poses.T
    along, beside = scale * np.cos(angle), scale * np.sin(angle)
    longer = np.exp(stretch / 2)
    turning = np.array([[longer * along, -longer * beside * flip], [beside / longer, along * flip / longer]])
    places = np.tensordot(turning, waves.T * np.float32(POINTS / TILE), axes=(1, 0))
    down, across = np.rint(places).astype(np.int32).clip(-TOP, TOP) + TOP
    found: Places = down * (2 * TOP + 1) + across
    return found


@cache
def _all_places() -> Places:
    return places_of(_all_poses(), PILOT_WAVES)


@cache
def _shift_phases() -> tuple[LumaPlane, LumaPlane]:
    """Return tables for testing many positions of the watermark pattern at once.

    Shifting an image adds a phase to each of the watermark's synchronisation waves. The tables hold the
    cosine and sine of that phase, for each wave and each shift to test. Of two opposite shifts, only one is
    included.
    """
    down, across = np.mgrid[:MOVES, :MOVES].reshape(2, -1)
    is_first = down * MOVES + across <= -down % MOVES * MOVES + -across % MOVES
    turns = PILOT_WAVES @ np.stack([down, across])[:, is_first] * (2 * np.pi / MOVES)
    return np.cos(turns).astype(np.float32), np.sin(turns).astype(np.float32)


def carriers_at(spectrum: Carriers, places: Places) -> Carriers:
    """Read the complex amplitudes of the watermark's waves from an image's spectrum, at the indices in `places`.

    `places` and the result have one row per guess at how the image was transformed. Each amplitude is capped
    at twice the mean magnitude in its row, so that a few strong frequencies of the image cannot dominate.
    """
    found = spectrum.ravel().take(places)
    sizes = np.abs(found) + 1e-9
    found *= np.minimum(1, 2 * sizes.mean(axis=1, keepdims=True) / sizes)
    return found


def agreement(spectrum: Carriers, places: Places) -> LumaPlane:
    """Score guesses at how a watermarked image was scaled or rotated, by how clearly the watermark shows under each.

    Each row of `places` is one guess: the indices in the spectrum at which the watermark's fixed
    synchronisation waves would lie. The score is their correlation with the known values, in standard
    deviations, at the best of all tested shifts.
    """
    pilots = carriers_at(spectrum, places) * PILOTS.conj()
    cosines, sines = _shift_phases()
    sums = np.abs(pilots.imag @ sines)  # opposite shifts differ only in the sign of this term
    sums += pilots.real @ cosines
    parts = pilots.view(np.float32)
    deviation = np.sqrt(np.einsum("ij,ij->i", parts, parts) / 2 + 1e-9)
    best: LumaPlane = sums.max(axis=1) / deviation
    return best


def likely_poses(spectrum: Carriers) -> tuple[Poses, NDArray[np.float32]]:
    """Return the best guesses at how a watermarked image was transformed, best first, and the score of each.

    A guess is (scale, angle, stretch, flip). Its score says how clearly the watermark shows, in standard
    deviations.
    """
    poses = _all_poses()[agreement(spectrum, _all_places()).argsort()[::-1][:BEST_POSES]]
    for step in REFINEMENTS:
        near = np.repeat(poses[:, None], 3, axis=1)
        near[..., 0] *= np.array([1 - step, 1, 1 + step], np.float32)
        scores = agreement(spectrum, places_of(near.reshape(-1, 4), PILOT_WAVES)).reshape(len(poses), -1)
        poses, found = near[np.arange(len(poses)), scores.argmax(axis=1)], scores.max(axis=1)
    order = found.argsort()[::-1]
    poses, found = poses[order], found[order]
    is_new = [
        all(np.abs(pose - other).max() >= 0.01 for other in poses[:number])
        for number, pose in enumerate(poses)
    ]
    return poses[is_new], found[is_new]
