"""A 256-bit perceptual hash: how an altered copy of a registered image is recognised.

Owns the function pixels -> 256 bits. It is a finding aid, never part of a rule: a match is always
recomputed from the pixels and reported with its distance.

The luma plane is averaged down to 32 x 32 cells, transformed by a DCT-II, and the 256 lowest
frequencies (without the constant ones) against their median give the bits. All values are integers
below 2**53, so that the matrix products in binary64 are exact in any order of summation, and every
machine finds the same bits.

Source: ``docs/protocol.md``, section "Perceptual hash".
"""

from __future__ import annotations

import math
from functools import cache, lru_cache
from typing import TYPE_CHECKING, Any

from ...consensus.payloads import PERCEPTUAL_BYTES

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

    from .image import Pixels

HASH_BYTES = PERCEPTUAL_BYTES
GRID = 32
"""Cells a side after averaging."""

BLOCK = 16
"""Frequencies a side; 16 x 16 = 256 bits."""

IMAGES_AT_ONCE = 256
"""Images in one array: enough that their number costs nothing, and few enough for a processor's cache."""

PIXELS_AT_ONCE = 2**15
"""Larger images are averaged in strips."""

MATCH_DISTANCE = 48
"""Greatest distance at which an image is called an altered copy of a registered one.

Chosen from what tests/bench/bench_looks.py measures on 32 x 32 faces of the embedded generator (tables in
docs/matching.md, section "Distances of the perceptual hash").
"""

MATCH_PAIRS_MEASURED = 1_999_000
"""Pairs of different faces of one generator that were compared; none was within :data:`MATCH_DISTANCE`."""

MATCH_FALSE_RATE_BOUND = 3 / MATCH_PAIRS_MEASURED
"""Upper bound (95 %, rule of three) of the share of pairs of different faces within the distance."""

LUMA_WEIGHTS = (299, 587, 114)
"""ITU-R BT.601 luma in thousandths."""

LUMA_SCALE = sum(LUMA_WEIGHTS)
CELL_SCALE = 256
"""Cells are luma (0 to 255) in 1/256, rounded down."""

COSINE_SCALE = 4_096
"""Cosines are rounded to this many parts: 33 bits after one product with cells, 50 after two."""


def perceptual_hash(pixels: Pixels) -> bytes:
    """Return the 32-byte perceptual hash of an image of any size."""
    import numpy as np

    samples = np.frombuffer(pixels.rgb, dtype=np.uint8).reshape(1, pixels.height, pixels.width, 3)
    return perceptual_hashes(samples)[0]


def perceptual_hashes(images: NDArray[np.uint8]) -> list[bytes]:
    """Hash a stack of images of shape (n, height, width, 3), uint8; returns n times 32 bytes."""
    groups = (images[start : start + IMAGES_AT_ONCE] for start in range(0, len(images), IMAGES_AT_ONCE))
    return [look for group in groups for look in _hash_group(group)]


def _hash_group(images: NDArray[np.uint8]) -> list[bytes]:
    import numpy as np

    cells = _cells(images)
    cells -= cells.sum(axis=(1, 2), keepdims=True, dtype=np.int32) // (GRID * GRID)
    spectrum = cosines() @ (cells.astype(np.float64) @ cosines().T)
    low = spectrum.reshape(len(images), BLOCK * BLOCK)
    middle = np.sort(low, axis=1)[:, BLOCK * BLOCK // 2 - 1 : BLOCK * BLOCK // 2 + 1].sum(axis=1)
    return [row.tobytes() for row in np.packbits(2 * low > middle[:, None], axis=1)]


def is_telling(look: bytes) -> bool:
    """Return whether likeness by this hash means anything.

    Of 256 frequencies half are above their median. Where nearly none is, most of them are zero: the image
    has one colour or plain stripes, and is no nearer to a copy of itself than to any other such image.
    """
    return int.from_bytes(look, "big").bit_count() > MATCH_DISTANCE


def hamming(left: bytes, right: bytes) -> int:
    """Count the differing bits of two perceptual hashes (0 to 256)."""
    return (int.from_bytes(left, "big") ^ int.from_bytes(right, "big")).bit_count()


def _cells(images: NDArray[np.uint8]) -> NDArray[np.int32]:
    """Return the averaged luma of images, of shape (n, GRID, GRID)."""
    import numpy as np

    height, width = images.shape[1:3]
    if height == width == GRID:  # every sample is a cell
        return (_luma(images) * np.uint32(CELL_SCALE) // np.uint32(LUMA_SCALE)).astype(np.int32)
    across = _averaging(width).T
    if height % GRID == 0:  # no row lies in two cells, so rows are added up before their luma is taken
        bands = images.reshape(len(images), GRID, -1, width, 3).sum(axis=2, dtype=np.uint32)
        sums = GRID * (_luma(bands).astype(np.float64) @ across)
    else:
        down, rows = _averaging(height), max(1, PIXELS_AT_ONCE // (len(images) * width))
        sums = np.zeros((len(images), GRID, GRID))
        for top in range(0, height, rows):
            luma = _luma(images[:, top : top + rows]).astype(np.float64)
            sums += down[:, top : top + rows] @ (luma @ across)
    cells: NDArray[np.int32] = (sums.astype(np.int64) * CELL_SCALE // (LUMA_SCALE * width * height)).astype(
        np.int32
    )
    return cells


def _luma(images: NDArray[np.uint8 | np.uint32]) -> NDArray[np.uint32]:
    import numpy as np

    luma = np.zeros(images.shape[:3], dtype=np.uint32)
    for channel, weight in enumerate(LUMA_WEIGHTS):
        luma += images[..., channel] * np.uint32(weight)
    return luma


@lru_cache(maxsize=4)
def _averaging(size: int) -> Any:
    """Matrix of shape (GRID, size): how many 1/GRID parts of each sample lie in each cell."""
    import numpy as np

    cell_starts = np.arange(GRID)[:, None] * size
    sample_starts = np.arange(size)[None, :] * GRID
    ends = np.minimum(cell_starts + size, sample_starts + GRID)
    return np.clip(ends - np.maximum(cell_starts, sample_starts), 0, None).astype(np.float64)


@cache
def cosines() -> Any:
    """DCT-II rows 1 to BLOCK of shape (BLOCK, GRID), rounded to integers: the constant one is left out."""
    import numpy as np

    rows = [
        [
            round(COSINE_SCALE * math.cos(math.pi * frequency * (2 * cell + 1) / (2 * GRID)))
            for cell in range(GRID)
        ]
        for frequency in range(1, BLOCK + 1)
    ]
    return np.asarray(rows, dtype=np.float64)
