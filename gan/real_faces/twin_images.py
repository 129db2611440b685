"""Finds re-saved and mirrored copies of an image ("twins"), so that they stay on one side of a data set's split.

A held-out image with a twin in training would flatter every measurement. The images are compared by small grey
sketches of their files, so the result does not depend on the resolution or the framing in which they are read.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Final

import numpy as np
from PIL import Image

from .decode_image import Pixels
from .source_duplicates import CONTRAST_SHARE

SIDE: Final = 16
CELLS: Final = 4
"""Cells a side of the coarse grid by which most pairs are ruled out."""
BRIGHTNESS_LEVELS: Final = 3
"""The most by which saving an image again changes its mean. Only such pairs are compared."""
BLOCK: Final = 256


def sketch(image: Image.Image) -> Pixels:
    """Return the grey levels (SIDE, SIDE) of a whole image."""
    return np.asarray(image.convert("L").resize((SIDE, SIDE), Image.Resampling.BOX))


def twin_pairs(sketches: Sequence[Pixels]) -> Iterator[tuple[int, int]]:
    """Yield the indices of each two images that differ by at most `CONTRAST_SHARE` of their contrast, mirrored or not."""
    images = np.array(sketches, np.uint8).reshape(-1, SIDE, SIDE)
    grids = images.reshape(-1, CELLS, SIDE // CELLS, CELLS, SIDE // CELLS).mean(axis=(2, 4))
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
