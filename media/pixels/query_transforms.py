"""Computes several perceptual hashes of a query image, each with one common edit undone.

A perceptual hash describes the whole frame, so it changes when an image is mirrored, rotated, cropped, framed
or captured in a screenshot. Each query transform undoes one such edit and hashes the result. Only the query
is transformed; the chain holds one hash per image.
``docs/benchmarks.md``, section "Matching", says how many copies are found.
"""

from dataclasses import dataclass
from enum import StrEnum
from functools import cache, lru_cache
from itertools import product
from typing import TYPE_CHECKING, Any, Final

from .find_inner_image import find_inner_images
from .perceptual_hashing import (
    BLOCK,
    GRID,
    LUMA_SCALE,
    LUMA_WEIGHTS,
    MATCH_DISTANCE,
    PIXELS_AT_ONCE,
    cosines,
    is_distinctive,
    perceptual_hash,
)
from .pixel_hashing import decode_if_rotated
from .transparent_backgrounds import black_as_white

if TYPE_CHECKING:
    from collections.abc import Iterator

    import numpy as np
    from numpy.typing import NDArray

    from .pixel_hashing import Pixels

TRANSFORM_DISTANCE: Final = 40
"""Maximum Hamming distance for a match, if an edit such as a crop was undone before the query image was hashed.

A search tries to undo many edits, and each try is another chance for a false match. The limit is therefore
stricter than the usual `MATCH_DISTANCE`, so that all tries together match no more unrelated images than the
unedited image alone (tests/bench/bench_readings.py).
"""

CUT_SHARES: Final = (0.015, 0.04)
"""The crops that a search tries to undo, as the fraction of the width or height that was cut off one edge.

If up to 5% was really cut off, one of the tried amounts is wrong by at most 1.25 percentage points.
"""

ROUNDING: Final = 2.0**20
"""A DCT coefficient must exceed the median by this much to set its hash bit; less is rounding noise."""

SIDE_PIXELS: Final = 512
"""Before it is hashed, a large query image is shrunk by averaging to roughly this many pixels per side."""


class QueryTransform(StrEnum):
    """An edit, such as mirroring, that is undone on a query image before its perceptual hash is searched for."""

    NONE = ""
    MIRRORED = "mirrored"
    TURNED = "turned"
    CROPPED = "cropped"
    FRAMED = "with a border or page around it"
    FRAMED_MIRRORED = "mirrored, with a border or page around it"
    ON_BLACK = "on a black background"
    ROUNDED = "cut round or with rounded corners"
    ALIGNED = "tilted and padded"
    CENTRAL = "cropped to its centre"


_DISTANCES: Final = {
    QueryTransform.NONE: MATCH_DISTANCE,
    # These lose much of the image. Only `media.verdict.cutout_search` uses them, which confirms every match.
    QueryTransform.ROUNDED: 76,
    QueryTransform.ALIGNED: 64,
    QueryTransform.CENTRAL: 52,
}


@dataclass(frozen=True, slots=True, kw_only=True)
class QueryHash:
    """The perceptual hash of a query image with one edit undone."""

    change: QueryTransform
    phash: bytes

    @property
    def match_distance(self) -> int:
        """The greatest Hamming distance at which this hash matches a registered image."""
        return _DISTANCES.get(self.change, TRANSFORM_DISTANCE)


def query_hashes(pixels: Pixels, *, shown: bytes | None = None) -> tuple[QueryHash, ...]:
    """Return the perceptual hashes with which to search for an image: its own, and those with common edits undone.

    The image's own hash comes first. The edits include mirroring, rotating, cropping and adding a border. A
    hash with very few bits set is omitted, because it would match any flat image. `shown` is the image's hash
    with its EXIF rotation applied, if that differs.
    """
    import numpy as np

    changes, spectra = zip(*_transformed_spectra(pixels.to_array()), strict=True)
    hashes = (perceptual_hash(pixels), *_hashes(np.stack(spectra)))
    found = [
        QueryHash(change=change, phash=phash)
        for change, phash in zip((QueryTransform.NONE, *changes), hashes, strict=True)
    ]
    if shown is not None and shown != hashes[0]:
        found.insert(1, QueryHash(change=QueryTransform.NONE, phash=shown))
    return tuple(item for item in found if is_distinctive(item.phash))


def displayed_perceptual_hash(data: bytes) -> bytes | None:
    """Return the perceptual hash of a PNG or WebP after applying its EXIF orientation.

    Return None if the file needs no rotation or flip, or has another format.
    """
    pixels = decode_if_rotated(data)
    return None if pixels is None else perceptual_hash(pixels)


def _transformed_spectra(samples: NDArray[np.uint8]) -> Iterator[tuple[QueryTransform, NDArray[np.float32]]]:
    """Yield each edit, with the low DCT frequencies that the image has once that edit is undone."""
    luma, flip = _luma(samples), _mirror_signs()
    whole = _spectra(luma, (0.0,))[0]
    yield QueryTransform.MIRRORED, whole * flip
    yield from (
        (QueryTransform.TURNED, item) for item in (whole * flip * flip.T, whole.T * flip, whole.T * flip.T)
    )
    yield from ((QueryTransform.CROPPED, item) for item in _spectra(luma, CUT_SHARES))
    for top, bottom, left, right in find_inner_images(samples):
        inner = _spectra(_luma(samples[top:bottom, left:right]), (0.0,))[0]
        yield QueryTransform.FRAMED, inner
        yield QueryTransform.FRAMED_MIRRORED, inner * flip
    on_white = black_as_white(samples)
    if on_white is not None:
        yield QueryTransform.ON_BLACK, _spectra(_luma(on_white), (0.0,))[0]


def _hashes(spectra: NDArray[np.float32]) -> list[bytes]:
    """Turn each block of 16 x 16 DCT coefficients into a perceptual hash, with a 1 for values above the median."""
    import numpy as np

    low = spectra.reshape(len(spectra), BLOCK * BLOCK)
    middle = np.median(low, axis=1, keepdims=True)
    return [row.tobytes() for row in np.packbits(low > middle + ROUNDING, axis=1)]


def _luma(samples: NDArray[np.uint8]) -> NDArray[np.float32]:
    """Return an image's brightness (luma) at each pixel, minus the mean brightness.

    A large image is first shrunk by averaging blocks of pixels.
    """
    import numpy as np

    rows, columns = (max(1, side // SIDE_PIXELS) for side in samples.shape[:2])
    height, width = samples.shape[0] // rows, samples.shape[1] // columns
    blocks = samples[: height * rows, : width * columns].reshape(height, rows, width, columns, 3)
    weights = np.asarray(LUMA_WEIGHTS, np.float32) / np.float32(LUMA_SCALE * rows * columns)
    luma = np.empty((height, width), dtype=np.float32)
    step = max(1, PIXELS_AT_ONCE // (rows * samples.shape[1]))
    for top in range(0, height, step):
        lines = blocks[top : top + step].sum(axis=1, dtype=np.float32)
        luma[top : top + step] = lines.reshape(len(lines), width, 3 * columns) @ np.tile(weights, columns)
    luma -= luma.mean()
    return luma


def _spectra(luma: NDArray[np.float32], shares: tuple[float, ...]) -> NDArray[np.float32]:
    """Return an image's 16 x 16 lowest DCT coefficients, once for each guess at how the image was cropped.

    A guess picks a value from `shares` for each of the four edges: the fraction of the side length that was
    cut off there. The image is padded by those amounts. All combinations are tried.
    """
    rows, columns = _padded_dct(luma.shape[0], shares), _padded_dct(luma.shape[1], shares)
    count = len(shares) ** 2
    found: NDArray[np.float32] = (rows @ luma @ columns.T).reshape(count, BLOCK, count, BLOCK)
    return found.transpose(0, 2, 1, 3).reshape(count * count, BLOCK, BLOCK)


@lru_cache(maxsize=64)
def _padded_dct(size: int, shares: tuple[float, ...]) -> Any:
    """Return the DCT matrices for hashing a cropped image as if the cropped-off margins were still there.

    Each matrix maps a row or column of `size` pixels to 16 frequencies. There is one matrix for each pair of
    values from `shares`: the fractions of the original length that were cut off at the start and at the end.
    The missing pixels are filled in by repeating the first or last one. The matrices are stacked vertically.
    """
    import numpy as np

    starts = np.arange(size, dtype=np.float64)
    ends = starts + 1
    starts[0], ends[-1] = -np.inf, np.inf
    found = []
    for before, behind in product(shares, repeat=2):
        side = size / (1 - before - behind)
        cells = (np.arange(GRID + 1) / GRID - before)[:, None] * side
        overlap = np.minimum(cells[1:], ends) - np.maximum(cells[:-1], starts)
        found.append(cosines() @ np.clip(overlap, 0, None) * (GRID / side))
    return np.concatenate(found).astype(np.float32)


@cache
def _mirror_signs() -> Any:
    """Return the factors (+1 or -1) that turn an image's DCT coefficients into those of its mirror image.

    Mirroring negates the odd horizontal frequencies.
    """
    import numpy as np

    return np.where(np.arange(1, BLOCK + 1) % 2, -1, 1).astype(np.float32)[None, :]
