"""Encodes and describes the selected images on the CPU while a GPU is still generating the rest.

The selection hands over only images that will be in the batch, and they wait in the spool, so memory stays bounded
even if the GPU is much faster. Their files go into the folder that is being built, which is removed if the selection
fails. They are copied to the image store only after it has succeeded.
"""

from collections.abc import Sequence
from concurrent.futures import CancelledError, Future, ThreadPoolExecutor, wait
from dataclasses import dataclass, replace
from pathlib import Path
from threading import Condition
from typing import Final

import numpy as np

from facechain.gan.models.generators.image_workers import FEATURE_PIXELS, pieces
from facechain.gan.producing.clusters.face_attributes import FaceFeatures
from facechain.gan.producing.clusters.feature_space import Floats
from facechain.gan.producing.clusters.image_features import Features
from facechain.media.pixels.png_encoding import PngEncoding
from facechain.system.resources import usable_cores
from facechain.system.workers.worker_calls import WorkerCalls

from .folder import EncodedImages, encode_images, join_encoded, write_image_files
from .image_spool import ImageSpool, chunks
from .selection import Progress

REPORT_SECONDS: Final = 0.1


@dataclass(frozen=True, slots=True, kw_only=True)
class DescribedFaces:
    """The attributes of a batch's faces, one row for each image, with the function that computed them."""

    features: FaceFeatures
    rows: Floats


class Overlap:
    """A thread that writes the files of the images passed to `add` into `folder`. Call `close` after use."""

    def __init__(self, folder: Path, spool: ImageSpool, calls: WorkerCalls, encoding: PngEncoding) -> None:
        self._encoding = encoding
        self._folder, self._spool, self._calls = folder, spool, calls
        self._changed = Condition()
        self._indices: list[int] = []
        self._places: list[int] = []
        self._is_complete = self._is_cancelled = False
        self._features: FaceFeatures | None = None
        self._rows: list[Floats] = []
        self._encoded_count = 0
        self._thread = ThreadPoolExecutor(1, thread_name_prefix="overlap")
        self._encoded: Future[EncodedImages] = self._thread.submit(self._work)

    def describe_with(self, features: Features) -> None:
        """Also compute these features, if they are those of the face. Call this before `add`."""
        self._features = features if isinstance(features, FaceFeatures) else None

    def add(self, indices: Sequence[int], places: Sequence[int]) -> None:
        """Queue the images with these generator indices and places in the spool.

        If the thread has failed, for example on a full disk, its error is raised here.
        """
        if self._encoded.done():
            self._encoded.result()
        with self._changed:
            self._indices += indices
            self._places += places
            self._changed.notify()

    def finish(self, on_progress: Progress) -> tuple[EncodedImages, DescribedFaces | None]:
        """Wait for the remaining images. Return the hashes of all, and their attributes if those were computed."""
        with self._changed:
            self._is_complete = True
            self._changed.notify()
        while not wait([self._encoded], REPORT_SECONDS).done:
            on_progress("encode", self._encoded_count, len(self._indices))
        encoded = self._encoded.result()
        on_progress("encode", len(self._indices), len(self._indices))
        if self._features is None:
            return encoded, None
        return encoded, DescribedFaces(features=self._features, rows=np.concatenate(self._rows))

    def close(self) -> None:
        """End the thread. Only the few images that are being worked on are waited for."""
        with self._changed:
            self._is_cancelled = True
            self._changed.notify()
        self._thread.shutdown()

    def _work(self) -> EncodedImages:
        parts = []
        while (waiting := self._next_images()) is not None:
            indices, images = waiting
            for chunk in chunks(images):
                pixels = images[chunk]
                if self._features is not None:
                    for rows in self._calls.map(self._features, pieces(pixels, FEATURE_PIXELS)):
                        self._check_cancelled()
                        self._rows.append(rows)
                encoded = encode_images(
                    indices[chunk],
                    pixels,
                    encoding=self._encoding,
                    on_image=self._count,
                    threads=usable_cores(),
                    calls=self._calls,
                )
                write_image_files(self._folder, encoded, self._check_cancelled)
                parts.append(replace(encoded, files=()))
        return join_encoded(parts)

    def _next_images(self) -> tuple[list[int], ImageSpool] | None:
        """Wait for images, and return all that are queued. The more the CPU lags, the more it takes at once."""
        start = self._encoded_count
        with self._changed:
            self._changed.wait_for(lambda: self._indices[start:] or self._is_complete or self._is_cancelled)
            indices, places = self._indices[start:], self._places[start:]
        self._check_cancelled()
        return (indices, self._spool.select(places)) if indices else None

    def _count(self) -> None:
        self._check_cancelled()
        self._encoded_count += 1

    def _check_cancelled(self) -> None:
        if self._is_cancelled:
            raise CancelledError
