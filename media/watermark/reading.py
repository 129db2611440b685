"""Reads facechain's watermark from an image, without the original, a key or a trained model.

Most copies were only re-encoded or scaled, so the watermark is first looked for in its original position.
Then the module `geometric_search` allows for cropping and rotation. That search is repeated at twice the
resolution, in case the watermarked image fills only part of the input, as in a screenshot of a page.
"""

from __future__ import annotations

import math
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final, TypeVar

import numpy as np

from ..pixels.pixel_hashing import decode_if_rotated
from .error_correction import CHECK_BYTES, code_of, encode, nearest_words
from .geometric_search import data_at, likely_poses, spectrum_of
from .high_pass import SIDE, LumaPlane, fold, grey_of, normalized_detail, working_copy
from .wave_pattern import DATA, PILOTS, SMALL_TILE, TILE, Carriers, signs_of

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from PIL.Image import Image

    from ..pixels.pixel_hashing import Pixels

Result = TypeVar("Result")

READABLE_SIDE: Final = 96
"""No watermark is looked for in an image whose shorter side has fewer pixels than this."""

LEAST_AGREEMENT: Final = 5.2
"""Decoding is attempted only if the watermark's fixed synchronisation pattern shows at least this clearly.

The value is a correlation, in standard deviations above what chance would give.
"""

TRIES: Final = 3
"""How many of the likeliest geometries (scale, rotation, stretch, flip) are decoded at each search resolution."""

COPY_SIDES: Final = (SIDE, 2 * SIDE)

NEIGHBOURS: Final = 41
TINY: Final = 1e-9

FALSE_CLAIM_BOUND: Final = (2 + TRIES * len(COPY_SIDES)) / 2 ** (8 * CHECK_BYTES)
"""An upper bound on the chance of finding a watermark in an image that has none: 1 in 2,097,152.

Reading makes at most 8 attempts, and in each a 24-bit checksum could match by luck.
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class Found:
    """A watermark that was detected and decoded."""

    code: bytes
    """The watermark's 8-byte code."""
    errors: float
    """The fraction of the watermark's coded bits that error correction had to fix, from 0 to about 0.35."""


def read(pixels: Pixels) -> Found | None:
    """Return an image's watermark, or None if it has none or too little of it remains."""
    if min(pixels.width, pixels.height) < READABLE_SIDE:
        return None
    grey = grey_of(pixels)
    detail = normalized_detail(working_copy(grey))[0]
    return read_upright(detail) or next(filter(None, map(decode, _placed_carriers(grey, detail))), None)


def read_in_file(data: bytes, pixels: Pixels, reader: Callable[[Pixels], Result | None]) -> Result | None:
    """Read an image file's watermark with the function `reader`, trying both orientations that the image may have.

    `pixels` is the decoded file `data`. For a PNG or WebP, decoding ignores any rotation that the EXIF asks
    for. The watermark is embedded in the rotated image, so that is tried first. `pixels` is tried next,
    because earlier releases watermarked the unrotated image.
    """
    displayed = decode_if_rotated(data)
    return (None if displayed is None else reader(displayed)) or reader(pixels)


def read_whole(pixels: Pixels) -> Found | None:
    """Return the watermark of an image that was not cropped or rotated, or None if none is found.

    This is much faster than `read`, which also allows for cropping and rotation.
    """
    return read_upright(normalized_detail(working_copy(grey_of(pixels)))[0])


def read_upright(detail: LumaPlane) -> Found | None:
    """Return the watermark of an image that was not cropped or rotated, or None if none is found.

    `detail` is the resized image after a high-pass filter, as the function `normalized_detail` returns it.
    """
    for tile in (TILE, SMALL_TILE):
        carriers = fold(detail, tile)
        found = decode(carriers[None]) if pilot_correlation(carriers) >= LEAST_AGREEMENT else None
        if found is not None:
            return found
    return None


def _placed_carriers(grey: Image, detail: LumaPlane) -> Iterator[Carriers]:
    """Search an image for a watermark that was cropped, scaled or rotated, and yield the raw readings to decode.

    The search runs at two resolutions. Each one that finds a likely watermark yields an array of wave
    amplitudes, with a row for each guess at how the image was transformed.
    """
    for side in COPY_SIDES:
        spectrum = spectrum_of(detail if side == SIDE else normalized_detail(working_copy(grey, side))[0])
        poses, agreement = likely_poses(spectrum)
        likely = poses[agreement >= LEAST_AGREEMENT][:TRIES]
        if len(likely):
            yield data_at(spectrum, likely)


def pilot_correlation(carriers: Carriers) -> float:
    """Return how well a watermark's synchronisation (pilot) waves match their known phases.

    The result is a correlation, in standard deviations above what an image without a watermark would give.
    """
    pilots = carriers[DATA:] / local_amplitudes(carriers)[DATA:]
    deviation = math.sqrt(float((np.abs(pilots) ** 2).sum()) / 2 + TINY)
    return float((pilots * PILOTS.conj()).real.sum()) / deviation


def decode(rows: Carriers) -> Found | None:
    """Decode a watermark from the measured amplitudes of the waves that make up its pattern.

    Each row is an alternative measurement, such as for another guess at the image's rotation. Return the
    first result whose checksum matches, or None.
    """
    every = np.stack([signs_of(carriers / local_amplitudes(carriers)) for carriers in rows])
    for signs, word in zip(every, nearest_words(every), strict=True):
        code = code_of(word)
        if code is not None:
            return Found(code=code, errors=float(np.mean(signs * encode(word) <= 0)))
    return None


def local_amplitudes(carriers: Carriers) -> LumaPlane:
    """Return, for each wave of the watermark pattern, the image's typical amplitude at nearby frequencies.

    `carriers` has the complex amplitude that was measured for each wave, and the result is a moving average
    of their magnitudes. Images have larger amplitudes at low frequencies, so dividing by this average gives
    all waves equal weight.
    """
    around = np.ones(NEIGHBOURS, np.float32)
    counts = np.convolve(np.ones(len(carriers), np.float32), around, "same")
    sizes = np.convolve(np.abs(carriers), around, "same") / counts + TINY
    return sizes.astype(np.float32, copy=False)
