"""Tells the data directory's index which images are real faces, so that no copy of them is published.

These are the images of a data set that a command reads as real, except those that say that they are generated. A run
also lists them in its own folder, for a data directory that was not there when it trained.

Source: ``docs/formats.md``, section "Training images".
"""

import os
from collections.abc import Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path, PurePosixPath
from typing import Final

from PIL import Image

from facechain.consensus.base.hashing import sha256
from facechain.media.dataset.layout import MANIFEST_FILE, files_in_manifest
from facechain.media.formats.chunks import is_bare_webp
from facechain.media.formats.identification import SUFFIXES
from facechain.media.pixels.pixel_hashing import Pixels, pixel_hash
from facechain.media.pixels.png_batch_decoder import has_only_pixels
from facechain.media.privacy.charts import hashes_of
from facechain.media.privacy.image_index import KEY_BYTES, Fact, ImageIndex, rows_of
from facechain.system.errors import ExplainedError

from .list_files import File, one_file

_STATEMENTS: Final = (b"AlgorithmicMedia", b"c2pa", b"tEXt", b"zTXt", b"Exif", b"EXIF", b"eXIf")
"""A file without any of these states no generator, so its metadata need not be parsed."""
_MANIFEST_BYTES_MAX: Final = 2**28
_WAITING_BYTES_MAX: Final = 2**19
"""Small images are hashed in groups of this size, because decoding drives that code out of the processor's caches."""
_FEW_IMAGES: Final = 8
"""A group of so few images has large ones, which a second thread hashes. Small ones are not worth handing over."""


def says_generated(data: bytes) -> bool:
    """Return whether an image file says that it was generated or anonymised. A crop never does, even once it is marked."""
    if is_bare_webp(data) or has_only_pixels(data):  # searching the pixels would slow down reading a data set
        return False
    if b"FacechainOrigin" in data:
        return b"real-faces" not in data
    if not any(map(data.__contains__, _STATEMENTS)):
        return False
    from facechain.media.marks.facts.fact_types import Origin
    from facechain.media.marks.facts.generator_labels import read_labels
    from facechain.media.marks.source_type_writer import stated_origins

    origins = stated_origins(data)
    return origins.isdisjoint({Origin.CAMERA, Origin.COMPOSITE}) and (
        Origin.GENERATED in origins or bool(read_labels(data))
    )


class RealFaces:
    """Collects the hashes of the real faces among the files of a data set."""

    def __init__(self, path: Path) -> None:
        self._pixels: dict[bytes, bytes] = {}
        self._generated: set[bytes] = set()
        self._waiting: list[tuple[bytes, bytes, Image.Image, bool]] = []
        self._waiting_bytes = 0
        self._thread = ThreadPoolExecutor(1, thread_name_prefix="remember")
        self._in_thread: Iterable[tuple[bytes, bytes]] = ()
        with suppress(OSError, ValueError):  # `path` may be the images of a batch
            self.take_record(one_file(path.resolve().with_name(MANIFEST_FILE)))

    def take_image(self, data: bytes, digest: bytes, decoded: Image.Image, *, is_transparent: bool) -> None:
        """Note an image file with the SHA-256 `digest`. `decoded` has its pixels in RGB, and so without transparency."""
        self._waiting.append((data, digest, decoded, is_transparent))
        self._waiting_bytes += len(data) + 4 * decoded.width * decoded.height
        if self._waiting_bytes > _WAITING_BYTES_MAX:
            self._hash_waiting()

    def _hash_waiting(self) -> None:
        self._pixels.update(self._in_thread)  # this waits for the previous group, so that none pile up
        large = {}
        for data, digest, decoded, is_transparent in self._waiting:
            if says_generated(data):
                continue
            if is_transparent:
                self._pixels[digest] = hashes_of(data)[0]
            elif len(self._waiting) > _FEW_IMAGES:
                self._pixels[digest] = _hash_of(decoded)
            else:
                large[digest] = decoded
        self._in_thread = zip(large, self._thread.map(_hash_of, large.values()), strict=True)
        self._waiting, self._waiting_bytes = [], 0

    def take_file(self, file: File) -> bytes:
        """Note any file of the data set without decoding it, and return its SHA-256 if it is an image."""
        if PurePosixPath(file.path).suffix.lower() not in SUFFIXES:
            self.take_record(file)
            return b""
        digest = sha256(data := file.read())
        if not says_generated(data):
            self._pixels[digest] = b""
        return digest

    def take_record(self, file: File) -> None:
        """Note the images that a file lists, if it is a manifest of `generate` or `produce`."""
        if file.path.rpartition("/")[2] == MANIFEST_FILE:
            with suppress(ExplainedError, OSError):
                self._generated |= files_in_manifest(file.read(_MANIFEST_BYTES_MAX))

    def keys(self) -> bytes:
        """Return the index's keys for the files and the pixels of the real faces, joined. Call this last."""
        with self._thread:
            self._hash_waiting()
            self._pixels.update(self._in_thread)
        real = (pair for pair in self._pixels.items() if pair[0] not in self._generated)
        return b"".join(file[:KEY_BYTES] + pixels[:KEY_BYTES] for file, pixels in real)


def _hash_of(image: Image.Image) -> bytes:
    return pixel_hash(Pixels.from_pillow(image))


def remember_faces(
    index: ImageIndex, keys: bytes, digest: str | None = None, path: Path | None = None
) -> None:
    """Add the result of `RealFaces.keys` to the index, with the place of the data set that has this digest."""
    if digest is not None and path is not None:
        index.add([(bytes.fromhex(digest), Fact.DATA, os.fsencode(path.resolve()))])
    if keys:
        index.add_once(sha256(keys), lambda: rows_of(Fact.REAL, split_keys(keys)))


def split_keys(keys: bytes) -> Iterator[bytes]:
    return (keys[at : at + KEY_BYTES] for at in range(0, len(keys), KEY_BYTES))
