"""Keeps a batch's pixels in a file, so that memory does not grow with the number or size of its images."""

import math
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from copy import copy
from pathlib import Path
from threading import Lock
from typing import IO, Final

import numpy as np

from facechain.gan.real_faces.datasets import Pixels

IN_MEMORY_BYTES: Final = 32 * 2**20
"""A batch with fewer bytes of pixels needs no file."""
CHUNK_BYTES: Final = 64 * 2**20
"""About how many bytes of pixels each step works on at a time."""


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

    @property
    def shape(self) -> tuple[int, ...]:
        """(N, H, W, 3)."""
        return (len(self), *self._image_shape)

    def append(self, images: Pixels) -> None:
        """Add the images (N, H, W, 3). Do not call this on a selection, which shares the file."""
        with self._lock:
            self._file.seek(len(self) * math.prod(images.shape[1:]))
            self._file.write(images.tobytes())
            self._file.flush()
        self.adopt(images)

    def read_ahead(self, shape: tuple[int, ...]) -> Pixels:
        """Return the images of this shape that the file has after those of the sequence, or raise ValueError."""
        with self._lock:
            self._file.seek(len(self) * math.prod(shape[1:]))
            return np.frombuffer(self._file.read(math.prod(shape)), dtype=np.uint8).reshape(shape)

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
        places = self._places[wanted] if isinstance(wanted, slice) else [self._places[wanted]]
        images = np.empty((len(places), *self._image_shape), dtype=np.uint8)
        for image, place in zip(images, places, strict=True):
            with self._lock:
                self._file.seek(place * image.size)
                data = self._file.read(image.size)
            image[:] = np.frombuffer(data, dtype=np.uint8).reshape(image.shape)
        return images if isinstance(wanted, slice) else images[0]


@contextmanager
def open_spool(folder: Path | None = None) -> Iterator[ImageSpool]:
    """Provide an empty spool, whose file in `folder` has no name and vanishes with the process."""
    with tempfile.SpooledTemporaryFile(IN_MEMORY_BYTES, dir=None if folder is None else str(folder)) as file:
        yield ImageSpool(file)


def chunks(images: ImageSpool | Pixels) -> Iterator[slice]:
    """Yield consecutive slices of the images, each of about `CHUNK_BYTES`."""
    step = max(1, CHUNK_BYTES // math.prod(images.shape[1:]))
    return (slice(start, start + step) for start in range(0, len(images), step))
