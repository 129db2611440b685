"""Detect duplicate images in a data set, even if a copy was converted, resized or given other metadata.

Images with identical pixels are detected under any file name. Images with merely similar pixels are detected
only if their file names are equal, because comparing all pairs of a large set takes longer than decoding it.
"""

import hashlib
from collections import defaultdict
from pathlib import PurePosixPath
from typing import Final

import numpy as np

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
