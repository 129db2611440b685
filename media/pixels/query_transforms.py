"""Several readings of one picture in hand, so that a registered image is found behind a common change.

A perceptual hash knows an image by its whole frame. People mirror pictures, turn them, cut off their edges, frame
them, or keep a screenshot of the page that shows them. Each reading undoes one such change and hashes what is left.
Only the picture in hand is read again: what the chain holds stays as it is.

Owns which readings there are and how near each must come. It reads pixels and asks nobody.

Source: ``docs/matching.md``.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum
from functools import cache, lru_cache
from itertools import product
from typing import TYPE_CHECKING, Any, Final

from .backgrounds import black_as_white
from .framed import find_framed
from .image import decode_if_turned
from .perceptual import (
    BLOCK,
    GRID,
    LUMA_SCALE,
    LUMA_WEIGHTS,
    MATCH_DISTANCE,
    PIXELS_AT_ONCE,
    cosines,
    is_telling,
    perceptual_hash,
)

if TYPE_CHECKING:
    from collections.abc import Iterator

    import numpy as np
    from numpy.typing import NDArray

    from .image import Pixels

READING_DISTANCE: Final = 40
"""Greatest distance at which a reading other than the picture as it is counts as a match.

Stricter than :data:`MATCH_DISTANCE`, so that all readings together match no more strangers than that one alone did
(tests/bench/bench_readings.py).
"""

CUT_SHARES: Final = (0.015, 0.04)
"""What may be missing at an edge, as shares of the whole side: each is at most 1.25% from any cut of up to 5%."""

ROUNDING: Final = 2.0**20
"""Frequencies below it are nothing but rounding; one cell that is one step brighter has 16 times as much."""

SIDE_PIXELS: Final = 512
"""Larger pictures are averaged down to about this side first."""


class Change(StrEnum):
    """What was done to a registered image, if a reading finds it."""

    NONE = ""
    MIRRORED = "mirrored"
    TURNED = "turned"
    CROPPED = "cropped"
    FRAMED = "with a border or page around it"
    FRAMED_MIRRORED = "mirrored, with a border or page around it"
    ON_BLACK = "on a black background"


@dataclass(frozen=True, slots=True, kw_only=True)
class Reading:
    """The look of the picture in hand with one change undone."""

    change: Change
    look: bytes

    @property
    def match_distance(self) -> int:
        """Greatest distance to a registered image that counts."""
        return MATCH_DISTANCE if self.change is Change.NONE else READING_DISTANCE


def read_again(pixels: Pixels, *, shown: bytes | None = None) -> tuple[Reading, ...]:
    """Return the readings of a picture, as it is first; those without structure are left out.

    `shown` is its look in viewers, where they may turn it.
    """
    import numpy as np

    samples = np.frombuffer(pixels.rgb, dtype=np.uint8).reshape(pixels.height, pixels.width, 3)
    changes, spectra = zip(*_undone(samples), strict=True)
    looks = (perceptual_hash(pixels), *_looks(np.stack(spectra)))
    found = [
        Reading(change=change, look=look) for change, look in zip((Change.NONE, *changes), looks, strict=True)
    ]
    if shown is not None and shown != looks[0]:
        found.insert(1, Reading(change=Change.NONE, look=shown))
    return tuple(item for item in found if is_telling(item.look))


def look_as_shown(data: bytes) -> bytes | None:
    """Return the look in viewers of a file whose pixels are registered unturned; None when viewers do not turn it."""
    pixels = decode_if_turned(data)
    return None if pixels is None else perceptual_hash(pixels)


def _undone(samples: NDArray[np.uint8]) -> Iterator[tuple[Change, NDArray[np.float32]]]:
    """Yield the low frequencies of a picture with each change undone."""
    luma, flip = _luma(samples), _flip()
    whole = _spectra(luma, (0.0,))[0]
    yield Change.MIRRORED, whole * flip
    yield from ((Change.TURNED, item) for item in (whole * flip * flip.T, whole.T * flip, whole.T * flip.T))
    yield from ((Change.CROPPED, item) for item in _spectra(luma, CUT_SHARES))
    for top, bottom, left, right in find_framed(samples):
        inner = _spectra(_luma(samples[top:bottom, left:right]), (0.0,))[0]
        yield Change.FRAMED, inner
        yield Change.FRAMED_MIRRORED, inner * flip
    on_white = black_as_white(samples)
    if on_white is not None:
        yield Change.ON_BLACK, _spectra(_luma(on_white), (0.0,))[0]


def _looks(spectra: NDArray[np.float32]) -> list[bytes]:
    """Return the perceptual hashes of spectra of shape (n, BLOCK, BLOCK)."""
    import numpy as np

    low = spectra.reshape(len(spectra), BLOCK * BLOCK)
    middle = np.median(low, axis=1, keepdims=True)
    return [row.tobytes() for row in np.packbits(low > middle + ROUNDING, axis=1)]


def _luma(samples: NDArray[np.uint8]) -> NDArray[np.float32]:
    """Return the luma plane, averaged over whole blocks of samples where the picture is large."""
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
    """Return the low frequencies of a plane with its edges continued by each combination of shares."""
    rows, columns = _continued(luma.shape[0], shares), _continued(luma.shape[1], shares)
    count = len(shares) ** 2
    found: NDArray[np.float32] = (rows @ luma @ columns.T).reshape(count, BLOCK, count, BLOCK)
    return found.transpose(0, 2, 1, 3).reshape(count * count, BLOCK, BLOCK)


@lru_cache(maxsize=64)
def _continued(size: int, shares: tuple[float, ...]) -> Any:
    """Return the matrix from samples to frequencies, for each pair of shares that are missing before and behind.

    Shares are of the whole side. In their place the first and the last sample are continued.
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
def _flip() -> Any:
    """Return what mirroring does to the frequencies of a row: the odd ones change their sign."""
    import numpy as np

    return np.where(np.arange(1, BLOCK + 1) % 2, -1, 1).astype(np.float32)[None, :]
