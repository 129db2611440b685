"""The waves that a watermark is made of: which there are, and what each of them carries.

Owns the pattern. It is a sum of plane waves that all fit into a square tile, so that it repeats itself and each part of
a picture that is as large as a tile has all of it. The phase of a wave carries two signs of the code word. The slowest
waves are the pilots: their phases are known, and tell how a picture was scaled, turned and shifted.

Everybody knows the pattern, so everybody can read a watermark, and can set one
(docs/adr/0021-a-watermark-that-everybody-can-read.md).
"""

from __future__ import annotations

import hashlib
from typing import Final

import numpy as np
from numpy.typing import NDArray

from .code_word import CODED, Signs

TILE: Final = 80
"""Side of the tile in the working copy of a picture (see `detail`): it fits four times into a square one."""

SMALL_TILE: Final = 96
"""The same for small pictures, whose finest details do not survive much: their waves are longer."""

SMALL_SIDE: Final = 400
"""Pictures with fewer pixels than a square of this side get the longer waves."""

SLOWEST: Final = 6
FASTEST: Final = 18.3
"""Waves to a tile."""

DATA: Final = CODED // 2
"""Waves that carry the code word; the others are the pilots."""

Carriers = NDArray[np.complex64]


def _all_waves() -> NDArray[np.intp]:
    """Return the waves (down, across) to a tile, one of each pair of opposite ones, fastest first."""
    down, across = (axis.ravel() for axis in np.mgrid[-19:20, 0:20])
    squared = down**2 + across**2
    chosen = (squared >= SLOWEST**2) & (squared < FASTEST**2) & ((across > 0) | (down > 0))
    down, across, squared = down[chosen], across[chosen], squared[chosen]
    return np.stack([down, across], axis=1)[np.lexsort((across, down, -squared))]


def _numbers(name: str, count: int) -> NDArray[np.uint32]:
    """Return numbers without a pattern that are the same everywhere and always."""
    stream = hashlib.shake_256(f"facechain/watermark/v1/{name}".encode()).digest(4 * count)
    return np.frombuffer(stream, ">u4").astype(np.uint32)


WAVES: Final = _all_waves()
PILOTS: Final = np.exp(0.25j * np.pi * (1 + 2 * (_numbers("pilots", len(WAVES) - DATA) >> 30))).astype(
    np.complex64
)
_PLACES: Final = np.argsort(_numbers("places", CODED), kind="stable")
_FLIPS: Final = np.where(_numbers("flips", CODED) >> 31, 1, -1).astype(np.float32)
"""Without them, runs of equal bits add up to visible dots."""


def carriers_of(signs: Signs) -> Carriers:
    """Return what each wave is to be, of size 1, for a code word."""
    pairs = (signs * _FLIPS)[_PLACES].reshape(DATA, 2) / np.float32(np.sqrt(2))
    return np.concatenate([pairs[:, 0] + 1j * pairs[:, 1], PILOTS]).astype(np.complex64)


def signs_of(carriers: Carriers) -> Signs:
    """Return the numbers whose signs are the code word, from rows of at least the first `DATA` carriers."""
    data = carriers[..., :DATA]
    signs = np.empty((*data.shape[:-1], CODED), np.float32)
    signs[..., _PLACES] = np.stack([data.real, data.imag], axis=-1).reshape(signs.shape)
    return signs * _FLIPS
