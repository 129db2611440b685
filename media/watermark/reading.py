"""Reads the watermark of a picture: without the original, without a key, and without trained weights.

Owns the order in which a watermark is looked for, and what counts as one. Most copies were only coded or scaled anew, so
that is tried first. The search comes after it, in the picture as a whole and then as a page with a picture on it.
"""

from __future__ import annotations

import math
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final, TypeVar

import numpy as np

from ..pixels.image import decode_if_turned
from .code_word import CHECK_BYTES, code_of, encode, nearest_words
from .detail import SIDE, Light, fold, grey_of, level, working_copy
from .search import data_at, likely_poses, spectrum_of
from .waves import DATA, PILOTS, SMALL_TILE, TILE, Carriers, signs_of

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from PIL.Image import Image

    from ..pixels.image import Pixels

Result = TypeVar("Result")

READABLE_SIDE: Final = 96
"""Pictures with a shorter side are not looked at."""

LEAST_AGREEMENT: Final = 5.2
"""Standard deviations by which the pilots must agree before a code word is looked for."""

TRIES: Final = 3
"""Poses of each copy in which it is."""

COPY_SIDES: Final = (SIDE, 2 * SIDE)

NEIGHBOURS: Final = 41
TINY: Final = 1e-9

FALSE_CLAIM_BOUND: Final = (2 + TRIES * len(COPY_SIDES)) / 2 ** (8 * CHECK_BYTES)
"""Highest chance that a picture without a watermark is said to have one: a check value fits by accident, 1 in 2,097,152."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Found:
    """A watermark that was read."""

    code: bytes
    """The 8 bytes that it carries."""
    errors: float
    """Share of the signs that were wrong in the picture, 0 to about 0.35."""


def read(pixels: Pixels) -> Found | None:
    """Return the watermark of a picture; None when it has none, or too little is left of it."""
    if min(pixels.width, pixels.height) < READABLE_SIDE:
        return None
    grey = grey_of(pixels)
    detail = level(working_copy(grey))[0]
    return read_upright(detail) or next(filter(None, map(decode, _placed_carriers(grey, detail))), None)


def read_in_file(data: bytes, pixels: Pixels, reader: Callable[[Pixels], Result | None]) -> Result | None:
    """Return what a reader finds in a file whose registered pixels are given.

    A PNG or WebP is registered as it is stored and watermarked as it is displayed, which differ if it has an orientation.
    Earlier releases watermarked it as it is stored.
    """
    displayed = decode_if_turned(data)
    return (None if displayed is None else reader(displayed)) or reader(pixels)


def read_whole(pixels: Pixels) -> Found | None:
    """Return the watermark of a picture that was neither cut nor turned since it was set, much sooner."""
    return read_upright(level(working_copy(grey_of(pixels)))[0])


def read_upright(detail: Light) -> Found | None:
    """Return the same from the detail of a working copy."""
    for tile in (TILE, SMALL_TILE):
        carriers = fold(detail, tile)
        found = decode(carriers[None]) if pilots_agree(carriers) >= LEAST_AGREEMENT else None
        if found is not None:
            return found
    return None


def _placed_carriers(grey: Image, detail: Light) -> Iterator[Carriers]:
    """Yield rows of data carriers, one for each pose with which the pilots agree, the likeliest copies first."""
    for side in COPY_SIDES:
        spectrum = spectrum_of(detail if side == SIDE else level(working_copy(grey, side))[0])
        poses, agreement = likely_poses(spectrum)
        likely = poses[agreement >= LEAST_AGREEMENT][:TRIES]
        if len(likely):
            yield data_at(spectrum, likely)


def pilots_agree(carriers: Carriers) -> float:
    """Return by how many standard deviations the pilots are in their places."""
    pilots = carriers[DATA:] / usual_sizes(carriers)[DATA:]
    deviation = math.sqrt(float((np.abs(pilots) ** 2).sum()) / 2 + TINY)
    return float((pilots * PILOTS.conj()).real.sum()) / deviation


def decode(rows: Carriers) -> Found | None:
    """Return what the first row of data carriers in their places says whose check value fits."""
    every = np.stack([signs_of(carriers / usual_sizes(carriers)) for carriers in rows])
    for signs, word in zip(every, nearest_words(every), strict=True):
        code = code_of(word)
        if code is not None:
            return Found(code=code, errors=float(np.mean(signs * encode(word) <= 0)))
    return None


def usual_sizes(carriers: Carriers) -> Light:
    """Return how strong waves of about the same length are: pictures have more of the slow ones."""
    around = np.ones(NEIGHBOURS, np.float32)
    counts = np.convolve(np.ones(len(carriers), np.float32), around, "same")
    sizes = np.convolve(np.abs(carriers), around, "same") / counts + TINY
    return sizes.astype(np.float32, copy=False)
