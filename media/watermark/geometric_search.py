"""Searches for the watermark in an image that was cropped, rotated, stretched, mirrored or placed on a page.

A "pose" is one combination of scale, angle, stretch and flip. Each pose is scored by how well the pilot waves
correlate. Cropping rescales and shifts the pattern. A shift changes only the phases of the spectrum, so all
shifts of a pose are tested at once.
"""

from __future__ import annotations

import math
from functools import cache
from itertools import product
from typing import Final

import numpy as np
from numpy.typing import NDArray

from .high_pass import LumaPlane
from .wave_pattern import DATA, PILOTS, TILE, WAVES, Carriers

POINTS: Final = 1024
"""The FFT size in each direction. It exceeds the working copy's size, so that in-between frequencies are resolved."""

HIGHEST: Final = 0.37
"""The highest frequency kept in a spectrum, in cycles per pixel. The fastest wave at the largest scale needs 0.34."""
TOP: Final = int(HIGHEST * POINTS)
"""The highest frequency kept in a spectrum, as an FFT bin."""

SCALES: Final = (0.45, 1.46, 0.012)
"""The range of scales to search, as (lowest, highest, logarithmic step). A scale multiplies the waves' frequencies."""
TURN_DEGREES: Final = (-5.6, 5.61, 0.7)
STRETCHES: Final = (-0.12, 0.121, 0.015)

MOVES: Final = 24
"""The number of offsets of the repeating watermark pattern that are tested, in each direction.

That is slightly more than two per period of the fastest synchronisation (pilot) wave.
"""
FINE_MOVES: Final = 256

NEIGHBOURS: Final = 25
"""The side, in FFT bins, of the neighbourhood whose mean amplitude is used to whiten the spectrum."""
WHITENING: Final = 0.8

BEST_POSES: Final = 10
REFINEMENTS: Final = (0.004, 0.002, 0.001)

Poses = NDArray[np.float32]
"""An array with one row per pose: scale, angle, stretch, and flip (1, or -1 if mirrored)."""
Waves = NDArray[np.intp]
Places = NDArray[np.int32]
"""An array of indices into a flattened spectrum."""

PILOT_WAVES: Final = WAVES[DATA:]


@cache
def _all_poses() -> Poses:
    """Return all combinations of scale, angle, stretch and flip to search. None is both rotated and stretched."""
    scales = np.exp(np.arange(math.log(SCALES[0]), math.log(SCALES[1]), SCALES[2]))
    turned = product(scales, np.deg2rad(np.arange(*TURN_DEGREES)), [0.0], [1.0, -1.0])
    stretched = product(scales, [0.0], np.arange(*STRETCHES), [1.0, -1.0])
    return np.array([*turned, *stretched], np.float32)


def spectrum_of(detail: LumaPlane) -> Carriers:
    """Return the whitened 2D spectrum of an image's detail, with phases relative to the image's centre.

    Rows are vertical frequencies and columns horizontal ones, both from -`TOP` to `TOP`.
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
    """Smooth an array with a box filter of `NEIGHBOURS` points a side."""
    for _ in range(2):  # down, then across
        around = np.pad(sizes, [(NEIGHBOURS // 2 + 1, NEIGHBOURS // 2), (0, 0)], mode="reflect")
        sums = around.cumsum(axis=0, dtype=np.float32)
        sizes = ((sums[NEIGHBOURS:] - sums[:-NEIGHBOURS]) / NEIGHBOURS).T
    return sizes


def places_of(poses: Poses, waves: Waves) -> Places:
    """Return each watermark wave's index in the flattened spectrum, for each pose (scale, angle, stretch, flip)."""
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
    """Return the cosine and sine of the phase that each tested image shift adds to each synchronisation wave.

    Of two opposite shifts, only one is included.
    """
    down, across = np.mgrid[:MOVES, :MOVES].reshape(2, -1)
    is_first = down * MOVES + across <= -down % MOVES * MOVES + -across % MOVES
    turns = PILOT_WAVES @ np.stack([down, across])[:, is_first] * (2 * np.pi / MOVES)
    return np.cos(turns).astype(np.float32), np.sin(turns).astype(np.float32)


def carriers_at(spectrum: Carriers, places: Places) -> Carriers:
    """Return the spectrum's values at rows of indices, with amplitudes capped at twice each row's mean."""
    found = spectrum.ravel().take(places)
    sizes = np.abs(found) + 1e-9
    found *= np.minimum(1, 2 * sizes.mean(axis=1, keepdims=True) / sizes)
    return found


def agreement(spectrum: Carriers, places: Places) -> LumaPlane:
    """Return how well the watermark's synchronisation waves match, in standard deviations, for each row of `places`.

    A row holds the waves' indices in the spectrum under one geometry. Its best image shift counts.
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
    """Return the watermark's likeliest poses (scale, angle, stretch, flip), best first, and their correlations."""
    poses = _all_poses()[agreement(spectrum, _all_places()).argsort()[::-1][:BEST_POSES]]
    for step in REFINEMENTS:
        shifts = np.array([*product((-step, 0, step), repeat=3)], np.float32)
        near = np.repeat(poses[:, None], len(shifts), axis=1)
        near[..., 0] *= 1 + shifts[:, 0]
        near[..., 1:3] += shifts[:, 1:]
        scores = agreement(spectrum, places_of(near.reshape(-1, 4), PILOT_WAVES)).reshape(len(poses), -1)
        poses, found = near[np.arange(len(poses)), scores.argmax(axis=1)], scores.max(axis=1)
    order = found.argsort()[::-1]
    poses, found = poses[order], found[order]
    is_new = [
        all(np.abs(pose - other).max() >= 0.01 for other in poses[:number])
        for number, pose in enumerate(poses)
    ]
    return poses[is_new], found[is_new]


def data_at(spectrum: Carriers, poses: Poses) -> Carriers:
    """Return the amplitudes of the watermark's data waves for each pose (scale, angle, stretch, flip).

    Their phases are corrected for the image shift that fits the pose best.
    """
    places = places_of(poses, WAVES)
    pilots = carriers_at(spectrum, places[:, DATA:]) * PILOTS.conj()
    grid = np.zeros((len(poses), FINE_MOVES, FINE_MOVES), np.complex64)
    grid[:, PILOT_WAVES[:, 0] % FINE_MOVES, PILOT_WAVES[:, 1] % FINE_MOVES] = pilots
    best = np.fft.ifft2(grid).real.reshape(len(poses), -1).argmax(axis=1)
    moves = np.stack(np.divmod(best, FINE_MOVES), axis=1) / FINE_MOVES
    turns = np.exp(2j * np.pi * (moves @ WAVES[:DATA].T)).astype(np.complex64)
    moved: Carriers = carriers_at(spectrum, places[:, :DATA]) * turns
    return moved
