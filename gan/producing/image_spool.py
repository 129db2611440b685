"""Keeps a batch's pixels in a file, so that memory does not grow with the number or size of its images."""

import math
import tempfile
from collections.abc import Sequence
from copy import copy
from pathlib import Path
from threading import Lock
from typing import IO, Final

import numpy as np

from facechain.gan.real_faces.datasets import Pixels

IN_MEMORY_BYTES: Final = 32 * 2**20
"""A scratch file with fewer bytes stays in memory."""


class ImageSpool:
    """A sequence of uint8 images of one size in a file. Indexing reads them into an array, and is thread-safe.

    The file is read and not mapped, because mapped pages would count as the process's memory.
    """

    def __init__(self, file: IO[bytes]) -> None:
        self._file = file
        self._lock = Lock()
        self._places: list[int] = []
        self._image_shape: tuple[int, ...] = (0, 0, 3)

    def __len__(self) -> int:
        return len(self._places)

    def append(self, images: Pixels) -> None:
        """Add the images (N, H, W, 3). Do not call this on a selection, which shares the file."""
        with self._lock:
            self._file.seek(len(self) * math.prod(images.shape[1:]))
            self._file.write(np.ascontiguousarray(images).data)
            self._file.flush()
        self.adopt(images)

    def read_ahead(self, shape: tuple[int, ...]) -> Pixels:
        """Return the images of this shape that the file has after those of the sequence, or raise ValueError."""
        return self._read(len(self), shape)

    def adopt(self, images: Pixels) -> None:
        """Add the images that `read_ahead` returned, without writing them again."""
        self._image_shape = images.shape[1:]
        self._places += range(len(self), len(self) + len(images))

    def select(self, numbers: Sequence[int]) -> ImageSpool:
        """Return the sequence of the images with these numbers, without reading or copying them."""
        selection = copy(self)
        selection._places = [self._places[number] for number in numbers]  # noqa: SLF001 - an instance of this class
        return selection

    def __getitem__(self, wanted: int | slice) -> Pixels:
        if not isinstance(wanted, slice):
            image: Pixels = self._read(self._places[wanted], (1, *self._image_shape))[0]
            return image
        places = np.array(self._places[wanted], np.int64)
        runs = np.split(places, np.flatnonzero(np.diff(places) != 1) + 1)
        parts = [self._read(int(run[0]), (len(run), *self._image_shape)) for run in runs if len(run)]
        return (
            parts[0]
            if len(parts) == 1
            else np.concatenate(parts or [np.empty((0, *self._image_shape), np.uint8)])
        )

    def _read(self, place: int, shape: tuple[int, ...]) -> Pixels:
        with self._lock:
            self._file.seek(place * math.prod(shape[1:]))
            return np.frombuffer(self._file.read(math.prod(shape)), dtype=np.uint8).reshape(shape)


def scratch_file(folder: Path) -> IO[bytes]:
    """Open an empty file in `folder`, which has no name and vanishes with the process."""
    return tempfile.SpooledTemporaryFile(IN_MEMORY_BYTES, dir=str(folder))
