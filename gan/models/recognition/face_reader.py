"""Turn images into embeddings: decode each whole, find its main face, and run the recogniser on all cores."""

from collections.abc import Collection, Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path, PurePosixPath
from typing import Final

import numpy as np
from numpy.typing import NDArray
from PIL import Image

from facechain.gan.base.errors import DatasetError
from facechain.gan.real_faces.datasets import IMAGE_SUFFIXES, Pixels
from facechain.gan.real_faces.decode_image import decode_image
from facechain.gan.real_faces.ingest_statistics import IngestStatistics
from facechain.gan.real_faces.list_files import File, list_files, rules_that_list
from facechain.media.faces.detection.candidates import FaceCandidate
from facechain.media.faces.new_face_checks import Network
from facechain.system.resources import usable_cores

from .main_face import SEARCH_SIDES, find_main_face, precise_landmarks
from .onnx_recognizer import WHOLE_CROP, Face, OnnxRecognizer, Window
from .similarity import Floats

IMAGE_SIDE_MAX: Final = 1_024
"""A larger image is shrunk to this size before its face is looked for."""
IMAGES_AT_ONCE: Final = 64
SMALL_FACE_SIDE: Final = 640
"""The size at which the detector makes a last search of an image, if that is at least as large."""


@dataclass(frozen=True, slots=True, kw_only=True)
class FaceReader:
    """Finds the main face of images, and computes its embedding. The result does not depend on the number of cores."""

    recognizer: OnnxRecognizer
    detector: Network
    window: Window = WHOLE_CROP

    def find(self, image: Pixels) -> FaceCandidate | None:
        is_large = max(image.shape) >= SMALL_FACE_SIDE
        return find_main_face(
            image, self.detector, (*SEARCH_SIDES, SMALL_FACE_SIDE) if is_large else SEARCH_SIDES
        )

    def locate(self, image: Pixels) -> Face | None:
        found = self.find(image)
        return None if found is None else (image, precise_landmarks(image, found, self.detector))

    def window_of(self, sample: Iterable[Pixels]) -> Window:
        """Return the part of the aligned crop that such images typically show."""
        return Window.of(list(filter(None, map(self.locate, sample))))

    def embed(self, images: Sequence[Pixels] | Pixels) -> tuple[Floats, NDArray[np.bool_]]:
        """Return the embeddings (N, D), and for each image whether a face was found. If not, its row is zero."""
        vectors = np.zeros((len(images), self.recognizer.dimensions), np.float32)

        def fill(row: int) -> bool:
            if face := self.locate(images[row]):
                vectors[row] = self.recognizer.embed([face], self.window, mirror=True)[0]
            return face is not None

        with ThreadPoolExecutor(usable_cores(), thread_name_prefix="recognizer") as pool:
            return vectors, np.array(list(pool.map(fill, range(len(images)))), dtype=np.bool_)


def read_whole(file: File) -> Pixels:
    """Decode an image without cutting it, because its face may be anywhere."""
    return decode_image(file.path, file.read(), IMAGE_SIDE_MAX, cut=shrunk)


def named_files(path: Path, names: Collection[str]) -> Iterator[File]:
    """Yield the files of a folder or archive that have one of these as their `name` or `path`, in its order.

    Raises:
        DatasetError: one of them is gone.
    """
    missing = set(names)
    for file in list_files(path, IngestStatistics(), rules_that_list(names)):
        if own := missing & {file.name, file.path}:
            missing -= own
            yield file
    if missing:
        raise DatasetError(
            f"{path} changed while it was being read", advice="try again once it has stopped changing"
        )


def sample_images(path: Path) -> Iterator[Pixels]:
    """Yield some evenly spaced images of a folder or archive. Damaged ones are left out."""
    files = list_files(path, IngestStatistics())
    names = [file.name for file in files if PurePosixPath(file.path).suffix.lower() in IMAGE_SUFFIXES]
    for file in named_files(path, names[:: len(names) // IMAGES_AT_ONCE + 1]):
        with suppress(DatasetError):
            yield read_whole(file)


def shrunk(image: Image.Image, side: int | None) -> Pixels:
    """Return a whole image, scaled down if its longer side exceeds `side`. It is a `Cut`."""
    image.thumbnail((side or IMAGE_SIDE_MAX,) * 2)
    return np.asarray(image, dtype=np.uint8)
