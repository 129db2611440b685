"""Which pictures of a data set are earlier ones in another file: converted, resized, or with other metadata.

Equal pixels are found under any name. Pixels that are merely close are sought among files of the same name, because
comparing all pairs of a large set takes longer than decoding it.
"""

from __future__ import annotations

import hashlib
from collections import defaultdict
from pathlib import PurePosixPath
from typing import Final

import numpy as np

from ...media.files.file_names import same_name
from .pictures import Pixels

CONTRAST_SHARE: Final = 1 / 8
"""Of a picture's own deviation, by which a copy may differ: some 7 grey levels of a face, and none of a plain colour."""

NAMESAKES_MAX: Final = 4
"""Kept for one name; where files are numbered anew for each person, thousands have it."""


class Originals:
    """The different pictures so far, all of one size, numbered from 0."""

    def __init__(self) -> None:
        self._frames: list[Pixels] = []
        self._by_pixels: dict[bytes, int] = {}
        self._by_name: dict[str, list[int]] = defaultdict(list)

    def place(self, path: str, frame: Pixels) -> int:
        """The number of the picture that this is a copy of; else it gets the next one."""
        pixels = hashlib.sha256(frame.tobytes()).digest()
        if pixels in self._by_pixels:
            return self._by_pixels[pixels]
        file = PurePosixPath(same_name(path))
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
    return bool(np.square(frame - levels).mean() <= CONTRAST_SHARE**2 * levels.var(axis=(0, 1)).mean())
