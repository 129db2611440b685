"""Detect duplicate images in a data set, even if a copy was converted, resized or given other metadata.

Images with identical pixels are detected under any file name. Images with merely similar pixels are detected
only if their file names are equal, because comparing all pairs of a large set takes longer than decoding it.

A separate search finds re-saved and mirrored copies ("twins"), so that they stay on one side of a data set's split.
A held-out image with a twin in training would flatter every measurement. Twins are compared by small grey
sketches of their files, so the result does not depend on the resolution or the framing in which they are read.
"""

import hashlib
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import PurePosixPath
from typing import Final

import numpy as np
from PIL import Image

from facechain.system.files.file_names import comparable_path

from .decode_image import Pixels

CONTRAST_SHARE: Final = 1 / 8
"""How much two images may differ and still count as duplicates.

The limit applies to their root mean square pixel difference, as a share of the standard deviation of the
original's pixels. That is about 7 grey levels for a face, and 0 for an image of one colour.
"""

_DEVIATION_MAX: Final = 128
"""No 8-bit image has a larger standard deviation. Most pairs differ too much even for this, and need no closer look."""

NAMESAKES_MAX: Final = 4
"""Maximum number of same-named images kept for duplicate checks. Thousands of images can share a file name."""

SKETCH_SIDE: Final = 16
CELLS: Final = 4
"""Cells a side of the coarse grid by which most pairs are ruled out."""
BRIGHTNESS_LEVELS: Final = 3
"""The most by which saving an image again changes its mean. Only such pairs are compared."""
BLOCK: Final = 256


class DuplicateIndex:
    """An index of the distinct images seen so far. They all have the same size and are numbered from 0."""

    def __init__(self) -> None:
        self._frames: list[Pixels] = []
        self._by_pixels: dict[bytes, int] = {}
        self._by_name: dict[str, list[int]] = defaultdict(list)

    def place(self, path: str, frame: Pixels) -> int:
        """Look up the decoded image `frame` among the images seen so far, and add it if it is new.

        Images are numbered in the order in which they were added. Returns the number of the earlier image
        that `frame` duplicates, or else the number that `frame` gets.
        """
        pixels = hashlib.sha256(frame.tobytes()).digest()
        if pixels in self._by_pixels:
            return self._by_pixels[pixels]
        file = PurePosixPath(comparable_path(path))
        namesakes = [self._by_name[name] for name in (file.stem, f"{file.parent.name}/{file.stem}")]
        for number in sorted(set().union(*namesakes)):
            if _is_copy(frame, self._frames[number]):
                return number
        number = self._by_pixels[pixels] = len(self._frames)
        self._frames.append(frame)
        for numbers in namesakes:
            if len(numbers) < NAMESAKES_MAX:
                numbers.append(number)
        return number


def _is_copy(frame: Pixels, original: Pixels) -> bool:
    levels = original.astype(np.float32)
    difference = np.square(frame - levels).mean()
    if difference > (CONTRAST_SHARE * _DEVIATION_MAX) ** 2:
        return False
    return bool(difference <= CONTRAST_SHARE**2 * levels.var(axis=(0, 1)).mean())


def sketch(image: Image.Image) -> Pixels:
    """Return the grey levels (SKETCH_SIDE, SKETCH_SIDE) of a whole image."""
    return np.asarray(image.convert("L").resize((SKETCH_SIDE, SKETCH_SIDE), Image.Resampling.BOX))


def twin_pairs(sketches: Sequence[Pixels]) -> Iterator[tuple[int, int]]:
    """Yield the indices of each two images that differ by at most `CONTRAST_SHARE` of their contrast, mirrored or not."""
    images = np.array(sketches, np.uint8).reshape(-1, SKETCH_SIDE, SKETCH_SIDE)
    grids = images.reshape(-1, CELLS, SKETCH_SIDE // CELLS, CELLS, SKETCH_SIDE // CELLS).mean(axis=(2, 4))
    order = np.argsort(grids.mean(axis=(1, 2)), kind="stable")
    # Averaging never increases a difference, and with the mirror image it gives both twins the same grid.
    grids = ((grids + grids[:, :, ::-1]) / 2).reshape(-1, CELLS**2)[order]
    means, squares = grids.mean(axis=1), np.square(grids).mean(axis=1)
    limits = CONTRAST_SHARE**2 * np.array([images[number].var() for number in order])
    for start in range(0, len(order), BLOCK):
        rows = slice(start, start + BLOCK)
        near = slice(start, np.searchsorted(means, means[rows][-1] + BRIGHTNESS_LEVELS, side="right"))
        distances = squares[rows, None] + squares[near] - 2 * grids[rows] @ grids[near].T / CELLS**2
        for row, is_close in enumerate(np.triu(distances <= limits[rows, None], 1), start):
            others = start + np.flatnonzero(is_close & (means[near] <= means[row] + BRIGHTNESS_LEVELS))
            own, candidates = images[order[row]].astype(np.int32), images[order[others]]
            plain, mirrored = (np.square(candidates - view).mean(axis=(1, 2)) for view in (own, own[:, ::-1]))
            for other in others[np.minimum(plain, mirrored) <= limits[row]]:
                yield int(order[row]), int(order[other])


def group_leaders(pairs: Iterable[tuple[str, str]]) -> Mapping[str, str]:
    """Map each key that `pairs` link to a smaller one, directly or through others, to the smallest of its group."""
    links: dict[str, str] = {}

    def leader(key: str) -> str:
        while key in links:
            links[key] = key = links.get(links[key], links[key])
        return key

    for pair in pairs:
        first, second = sorted(map(leader, pair))
        if first != second:
            links[second] = first
    return {key: leader(key) for key in list(links)}
