"""Computes the 256-bit perceptual hash by which edited copies of a registered image are found.

The hash is only a search aid, never part of a consensus rule: a match is always recomputed from the pixels
and reported with its distance.

The luma plane is averaged down to 32 x 32 cells and transformed by a DCT-II. Each of the 256 lowest
frequencies, excluding the constant ones, gives a bit by comparison with their median. All values are integers
below 2**53, so the float64 matrix products are exact in any order of summation, and every machine computes
the same bits.
Source: ``docs/protocol.md``, section "Perceptual hash".
"""

import math
from collections.abc import Iterator
from functools import cache, lru_cache
from typing import TYPE_CHECKING, Any

from facechain.consensus.payloads import PERCEPTUAL_BYTES

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

    from .pixel_hashing import Pixels

HASH_BYTES = PERCEPTUAL_BYTES
GRID = 32
"""The image is averaged down to this many cells a side before the DCT."""

BLOCK = 16
"""The number of DCT frequencies kept in each direction: 16 x 16 = 256 bits."""

IMAGES_AT_ONCE = 256
"""Images of 32 x 32 pixels hashed per array operation, and proportionally fewer of larger ones.

That is enough to amortise the overhead, and few enough to fit the CPU cache.
"""

PIXELS_AT_ONCE = 2**15
"""Images are averaged in strips of about this many pixels."""

MATCH_DISTANCE = 48
"""The greatest Hamming distance at which an image counts as a visual match of a registered one.

Chosen from what tests/bench/bench_looks.py measures on 32 x 32 faces of the built-in generator (tables in
docs/benchmarks.md, section "Matching").
"""

MATCH_PAIRS_MEASURED = 1_999_000
"""How many pairs of different generated faces were compared to measure false matches of the perceptual hash.

None of those pairs matched.
"""

MATCH_FALSE_RATE_BOUND = 3 / MATCH_PAIRS_MEASURED
"""An upper bound, with 95% confidence, on the chance that the perceptual hashes of two different faces match.

No false match was observed, so the bound is 3 divided by the number of pairs tested (the "rule of three").
"""

DETAIL_LEVELS = 2
DETAILED_SHARE_MIN = 0.25
"""An image is nearly blank unless this share of its cells stand out by more than `DETAIL_LEVELS` of 255."""

LUMA_WEIGHTS = (299, 587, 114)
"""The ITU-R BT.601 luma weights of red, green and blue, in thousandths."""

LUMA_SCALE = sum(LUMA_WEIGHTS)
CELL_SCALE = 256
"""Each cell of the downscaled image stores its mean luma (0 to 255) times this factor, rounded down."""

COSINE_SCALE = 4_096
"""The DCT's cosines are multiplied by this and rounded, so that all arithmetic is on integers.

The results need at most 50 bits, which float64 holds exactly.
"""


def perceptual_hash(pixels: Pixels) -> bytes:
    """Return the 32-byte perceptual hash of an image of any size."""
    return perceptual_hashes(pixels.to_array()[None])[0]


def perceptual_hashes(images: NDArray[np.uint8]) -> list[bytes]:
    """Return the 32-byte perceptual hash of each image in a uint8 array of shape (n, height, width, 3)."""
    return [phash for cells in _cells_in_groups(images) for phash in _hash_cells(cells)]


def detailed_hashes(images: NDArray[np.uint8]) -> list[bytes]:
    """Do what `perceptual_hashes` does, but give no bytes for a blank or nearly blank image.

    The hash ignores contrast, so unrelated images with only a spot, a frame or a gradient can have the same one.
    """
    import numpy as np

    hashes = []
    for cells in _cells_in_groups(images):
        # The hash does not see what whole rows or columns have in common.
        detail = cells - cells.mean(axis=1, keepdims=True)
        detail -= detail.mean(axis=2, keepdims=True)
        shares = (np.abs(detail) > DETAIL_LEVELS * CELL_SCALE).mean(axis=(1, 2))
        for phash, share in zip(_hash_cells(cells), shares, strict=True):
            hashes.append(phash if share >= DETAILED_SHARE_MIN and is_distinctive(phash) else b"")
    return hashes


def _cells_in_groups(images: NDArray[np.uint8]) -> Iterator[NDArray[np.int32]]:
    count = max(1, IMAGES_AT_ONCE * GRID**2 // max(GRID**2, images.shape[1] * images.shape[2]))
    return (_cells(images[start : start + count]) for start in range(0, len(images), count))


def _hash_cells(cells: NDArray[np.int32]) -> list[bytes]:
    import numpy as np

    cells -= cells.sum(axis=(1, 2), keepdims=True, dtype=np.int32) // (GRID * GRID)
    spectrum = cosines() @ (cells.astype(np.float64) @ cosines().T)
    low = spectrum.reshape(len(cells), BLOCK * BLOCK)
    middle = np.sort(low, axis=1)[:, BLOCK * BLOCK // 2 - 1 : BLOCK * BLOCK // 2 + 1].sum(axis=1)
    return [row.tobytes() for row in np.packbits(2 * low > middle[:, None], axis=1)]


def is_distinctive(phash: bytes) -> bool:
    """Return whether a perceptual hash has enough information to search by.

    A normal hash has half of its 256 bits set. The hash of a flat or striped image has almost none set, and
    would match any other such image.
    """
    return int.from_bytes(phash, "big").bit_count() > MATCH_DISTANCE


def hamming(left: bytes, right: bytes) -> int:
    """Count the differing bits of two perceptual hashes (0 to 256)."""
    return (int.from_bytes(left, "big") ^ int.from_bytes(right, "big")).bit_count()


def _cells(images: NDArray[np.uint8]) -> NDArray[np.int32]:
    """Reduce each of n RGB images to a 32 x 32 grid of mean brightness values, the first step of the perceptual hash."""
    import numpy as np

    height, width = images.shape[1:3]
    if height == width == GRID:  # every sample is a cell
        return (_luma(images) * np.uint32(CELL_SCALE) // np.uint32(LUMA_SCALE)).astype(np.int32)
    across = _averaging(width).T
    if height % GRID == 0:  # no row straddles two cells, so rows can be summed before computing luma
        bands = images.reshape(len(images), GRID, -1, width, 3).sum(axis=2, dtype=np.uint32)
        sums = GRID * (_luma(bands).astype(np.float64) @ across)
    else:
        down, rows = _averaging(height), max(1, PIXELS_AT_ONCE // (len(images) * width))
        sums, weights = np.zeros((len(images), GRID, GRID)), np.array(LUMA_WEIGHTS, np.float32)
        for top in range(0, height, rows):
            # These products are exact too, since a pixel's luma is below 2**24.
            strip = images[:, top : top + rows, :, :3].astype(np.float32)
            luma = (strip.reshape(len(images), -1, 3) @ weights).astype(np.float64).reshape(strip.shape[:3])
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
    """Return the matrix of weights that shrinks a row or column of `size` pixels to the hash's 32 grid cells.

    Entry (cell, pixel) says how much of that pixel lies in that cell, in 32nds of a pixel.
    """
    import numpy as np

    cell_starts = np.arange(GRID)[:, None] * size
    sample_starts = np.arange(size)[None, :] * GRID
    ends = np.minimum(cell_starts + size, sample_starts + GRID)
    return np.clip(ends - np.maximum(cell_starts, sample_starts), 0, None).astype(np.float64)


@cache
def cosines() -> Any:
    """Return the 16 x 32 integer matrix of the discrete cosine transform (DCT-II) that the perceptual hash uses.

    Its rows are the frequencies 1 to 16. Frequency 0, the mean brightness, is left out.
    """
    import numpy as np

    rows = [
        [
            round(COSINE_SCALE * math.cos(math.pi * frequency * (2 * cell + 1) / (2 * GRID)))
            for cell in range(GRID)
        ]
        for frequency in range(1, BLOCK + 1)
    ]
    return np.asarray(rows, dtype=np.float64)
