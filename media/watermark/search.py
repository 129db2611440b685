"""The search for a watermark in a picture that was cut, turned, stretched, mirrored or put on a page.

Owns the poses that are tried, and how well the pilots agree with each. Cutting changes the scale of the pattern and moves
it. A move turns the phases of a spectrum and nothing else, so that all moves of a pose are tried at once.
"""

from __future__ import annotations

import math
from functools import cache
from itertools import product
from typing import Final

import numpy as np
from numpy.typing import NDArray

from .detail import Light
from .waves import DATA, PILOTS, TILE, WAVES, Carriers

POINTS: Final = 1024
"""Of a spectrum, each way. They are more than a working copy has, so that waves between its own are seen."""

HIGHEST: Final = 0.37
"""Highest frequency that a spectrum keeps, in waves to a sample: the fastest wave at the largest scale needs 0.34."""
TOP: Final = int(HIGHEST * POINTS)
"""The same in points."""

SCALES: Final = (0.45, 1.46, 0.012)
"""Least, greatest, and the step between them. A wave is faster in the picture than it was set by this factor."""
TURN_DEGREES: Final = (-5.6, 5.61, 0.7)
STRETCHES: Final = (-0.12, 0.121, 0.015)

MOVES: Final = 24
"""Steps of a move across a tile: a bit more than two to a wave of the fastest pilot."""
FINE_MOVES: Final = 256

NEIGHBOURS: Final = 25
"""Points of a spectrum, each way, that say what is usual around them."""
WHITENING: Final = 0.8

BEST_POSES: Final = 10
REFINEMENTS: Final = (0.004, 0.002, 0.001)

Poses = NDArray[np.float32]
"""Rows of scale, angle, stretch, and 1 or, mirrored, -1."""
Waves = NDArray[np.intp]
Places = NDArray[np.int32]
"""Of waves in a spectrum whose rows stand one behind the other."""

PILOT_WAVES: Final = WAVES[DATA:]


@cache
def _all_poses() -> Poses:
    """Return turned poses, and stretched ones that are not turned."""
    scales = np.exp(np.arange(math.log(SCALES[0]), math.log(SCALES[1]), SCALES[2]))
    turned = product(scales, np.deg2rad(np.arange(*TURN_DEGREES)), [0.0], [1.0, -1.0])
    stretched = product(scales, [0.0], np.arange(*STRETCHES), [1.0, -1.0])
    return np.array([*turned, *stretched], np.float32)


def spectrum_of(detail: Light) -> Carriers:
    """Return how strong and in which phase all waves are, seen from the middle of a picture, and levelled.

    Rows are waves down and columns waves across, both from -`TOP` on.
    """
    height, width = detail.shape
    across = np.fft.rfft(detail, POINTS, axis=1)[:, : TOP + 1]
    both = np.fft.fft(across, POINTS, axis=0)
    half = np.concatenate([both[-TOP:], both[: TOP + 1]])
    turn = 2j * np.pi / POINTS
    half *= np.exp(turn * (height // 2) * np.arange(-TOP, TOP + 1)).astype(np.complex64)[:, None]
    half *= np.exp(turn * (width // 2) * np.arange(TOP + 1)).astype(np.complex64)
    half /= (_usual(np.abs(half)) + 1e-6) ** WHITENING
    opposite = half[::-1, :0:-1].conj()  # as of all spectra of real numbers
    return np.concatenate([opposite, half], axis=1)


def _usual(sizes: Light) -> Light:
    """Return the mean of each point's neighbours."""
    for _ in range(2):  # down, then across
        around = np.pad(sizes, [(NEIGHBOURS // 2 + 1, NEIGHBOURS // 2), (0, 0)], mode="reflect")
        sums = around.cumsum(axis=0, dtype=np.float32)
        sizes = ((sums[NEIGHBOURS:] - sums[:-NEIGHBOURS]) / NEIGHBOURS).T
    return sizes


def places_of(poses: Poses, waves: Waves) -> Places:
    """Return where in a spectrum each pose puts each of the waves."""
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
def _moving() -> tuple[Light, Light]:
    """Return cosine and sine of how far each move turns the phase of each pilot, for one of each two opposite moves."""
    down, across = np.mgrid[:MOVES, :MOVES].reshape(2, -1)
    is_first = down * MOVES + across <= -down % MOVES * MOVES + -across % MOVES
    turns = PILOT_WAVES @ np.stack([down, across])[:, is_first] * (2 * np.pi / MOVES)
    return np.cos(turns).astype(np.float32), np.sin(turns).astype(np.float32)


def carriers_at(spectrum: Carriers, places: Places) -> Carriers:
    """Return what a spectrum has at rows of places. Single strong waves are held down."""
    found = spectrum.ravel().take(places)
    sizes = np.abs(found) + 1e-9
    found *= np.minimum(1, 2 * sizes.mean(axis=1, keepdims=True) / sizes)
    return found


def agreement(spectrum: Carriers, places: Places) -> Light:
    """Return how well the pilots at rows of places agree at the best move of each row, in standard deviations."""
    pilots = carriers_at(spectrum, places) * PILOTS.conj()
    cosines, sines = _moving()
    sums = np.abs(pilots.imag @ sines)  # opposite moves differ in the sign of this part alone
    sums += pilots.real @ cosines
    parts = pilots.view(np.float32)
    deviation = np.sqrt(np.einsum("ij,ij->i", parts, parts) / 2 + 1e-9)
    best: Light = sums.max(axis=1) / deviation
    return best


def likely_poses(spectrum: Carriers) -> tuple[Poses, NDArray[np.float32]]:
    """Return different poses, best first, and how well the pilots agree with them."""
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
    """Return rows of the waves that carry the code word: what each pose has at its best move."""
    places = places_of(poses, WAVES)
    pilots = carriers_at(spectrum, places[:, DATA:]) * PILOTS.conj()
    grid = np.zeros((len(poses), FINE_MOVES, FINE_MOVES), np.complex64)
    grid[:, PILOT_WAVES[:, 0] % FINE_MOVES, PILOT_WAVES[:, 1] % FINE_MOVES] = pilots
    best = np.fft.ifft2(grid).real.reshape(len(poses), -1).argmax(axis=1)
    moves = np.stack(np.divmod(best, FINE_MOVES), axis=1) / FINE_MOVES
    turns = np.exp(2j * np.pi * (moves @ WAVES[:DATA].T)).astype(np.complex64)
    moved: Carriers = carriers_at(spectrum, places[:, :DATA]) * turns
    return moved
