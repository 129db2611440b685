"""Defines the watermark's pattern: a sum of faint waves of brightness, with different frequencies and directions.

Each wave repeats within a square tile, so any tile-sized part of an image contains the whole pattern. A
wave's complex amplitude is called its "carrier". The signs of its real and imaginary parts store two bits.

The waves with the lowest frequencies, called "pilots", store no data. Their phases are fixed, so a reader can
use them to find out how the image was scaled, rotated and shifted.

The pattern is public, so anyone can read a watermark, and anyone can embed one. It must never change,
or the images in circulation could no longer be read. `docs/architecture.md` gives the reasons.
"""

import hashlib
from typing import Final

import numpy as np
from numpy.typing import NDArray

from .error_correction import CODED, Signs

TILE: Final = 80
"""The side length in pixels of the square tile that repeats across an image to form the watermark.

It applies after the image is resized to the standard area for watermarking (see `high_pass.SIDE`).
"""

SMALL_TILE: Final = 96
"""The side length in pixels of the watermark's repeating tile for small images.

A small image easily loses its finest detail, so it gets a larger tile and thus longer waves.
"""

SMALL_SIDE: Final = 400
"""An image with fewer pixels than a square of this side length counts as small, and gets a coarser watermark pattern."""

SLOWEST: Final = 6
FASTEST: Final = 18.3
"""The highest frequency of the brightness waves that form the watermark, in cycles per repeat of the pattern."""

DATA: Final = CODED // 2
"""The number of watermark waves that carry data. The remaining waves, the pilots, serve for synchronisation."""

Carriers = NDArray[np.complex64]


def _all_waves() -> NDArray[np.intp]:
    """List the frequencies of the waves that make up the watermark pattern, highest first.

    Each row is (vertical, horizontal) cycles per repetition of the pattern. A frequency and its negative
    describe the same wave, so only one of them is listed.
    """
    down, across = (axis.ravel() for axis in np.mgrid[-19:20, 0:20])
    squared = down**2 + across**2
    chosen = (squared >= SLOWEST**2) & (squared < FASTEST**2) & ((across > 0) | (down > 0))
    down, across, squared = down[chosen], across[chosen], squared[chosen]
    return np.stack([down, across], axis=1)[np.lexsort((across, down, -squared))]


def _pseudo_random(name: str, count: int) -> NDArray[np.uint32]:
    """Return `count` pseudo-random numbers that depend only on `name`, and are the same on every machine."""
    stream = hashlib.shake_256(f"facechain/watermark/v1/{name}".encode()).digest(4 * count)
    return np.frombuffer(stream, ">u4").astype(np.uint32)


WAVES: Final = _all_waves()
PILOTS: Final = np.exp(0.25j * np.pi * (1 + 2 * (_pseudo_random("pilots", len(WAVES) - DATA) >> 30))).astype(
    np.complex64
)
_PLACES: Final = np.argsort(_pseudo_random("places", CODED), kind="stable")
_FLIPS: Final = np.where(_pseudo_random("flips", CODED) >> 31, 1, -1).astype(np.float32)
"""A fixed pseudo-random pattern of +1 and -1 that scrambles the watermark's bits before they are embedded.

Without it, runs of equal bits would add up to visible dots.
"""


def carriers_of(signs: Signs) -> Carriers:
    """Convert a watermark's bits (as +1 and -1) to the complex amplitudes of the waves that represent them.

    Each wave stores two bits and has magnitude 1. The fixed waves that serve for synchronisation are
    appended.
    """
    pairs = (signs * _FLIPS)[_PLACES].reshape(DATA, 2) / np.float32(np.sqrt(2))
    return np.concatenate([pairs[:, 0] + 1j * pairs[:, 1], PILOTS]).astype(np.complex64)


def signs_of(carriers: Carriers) -> Signs:
    """Convert the wave amplitudes measured in an image back to the watermark's bits, before error correction.

    Each bit is returned as a float: its sign is the bit's value, and its size is the confidence.
    """
    data = carriers[..., :DATA]
    signs = np.empty((*data.shape[:-1], CODED), np.float32)
    signs[..., _PLACES] = np.stack([data.real, data.imag], axis=-1).reshape(signs.shape)
    return signs * _FLIPS
