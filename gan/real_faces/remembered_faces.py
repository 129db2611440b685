"""Tells `KnownImages` which images are real faces, so that no copy of them is published.

These are the images of a data set that a command reads as real, except those that say that they are generated. A run
also lists them in its own folder, for a data directory that was not there when it trained.

Source: ``docs/formats.md``, section "Training images".
"""

import os
from collections import defaultdict
from collections.abc import Container, Iterator, Mapping
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path, PurePosixPath
from typing import Final

import numpy as np
from PIL import Image

from facechain.consensus.base.hashing import sha256
from facechain.media.dataset.layout import MANIFEST_FILE, files_in_manifest
from facechain.media.formats.identification import SUFFIXES
from facechain.media.marks.generated_files import says_generated
from facechain.media.pixels.perceptual_hashing import HASH_BYTES, detailed_hashes
from facechain.media.pixels.pixel_hashing import Pixels, pixel_hash
from facechain.media.privacy.facts import KEY_BYTES, Fact, Row, rows_of
from facechain.media.privacy.image_hashes import ImageHashes
from facechain.media.privacy.known_images import KnownImages
from facechain.system.errors import ExplainedError

from .list_files import File, one_file

_MANIFEST_BYTES_MAX: Final = 2**28
_WAITING_BYTES_MAX: Final = 2**19
"""Small images are hashed in groups of this size, because decoding drives that code out of the processor's caches."""
_FEW_IMAGES: Final = 8
"""A group of so few images has large ones, which a second thread hashes. Small ones are not worth handing over."""


class RealFaces:
    """Collects the hashes of the real faces among the files of a data set."""

    def __init__(self, path: Path) -> None:
        self._faces: dict[bytes, bytes] = {}
        """For the hash of each file, the key of its pixels followed by its perceptual hash."""
        self._generated: set[bytes] = set()
        self._waiting: list[tuple[bytes, bytes, Image.Image, bool]] = []
        self._waiting_bytes = 0
        self._thread = ThreadPoolExecutor(1, thread_name_prefix="remember")
        self._in_thread: Future[dict[bytes, bytes]] | None = None
        with suppress(OSError, ValueError):  # `path` may be the images of a batch
            self.take_record(one_file(path.resolve().with_name(MANIFEST_FILE)))

    def take_image(self, data: bytes, digest: bytes, decoded: Image.Image, *, is_transparent: bool) -> None:
        """Note an image file with the SHA-256 `digest`. `decoded` has its pixels in RGB, and so without transparency."""
        self._waiting.append((data, digest, decoded, is_transparent))
        self._waiting_bytes += len(data) + 4 * decoded.width * decoded.height
        if self._waiting_bytes > _WAITING_BYTES_MAX:
            self._hash_waiting()

    def _hash_waiting(self) -> None:
        if self._in_thread is not None:  # this waits for the previous group, so that none pile up
            self._faces |= self._in_thread.result()
        opaque, self._in_thread = {}, None
        for data, digest, decoded, is_transparent in self._waiting:
            if says_generated(data):
                continue
            if is_transparent:
                self._faces[digest] = _hash_file(data)
            else:
                opaque[digest] = decoded
        if len(self._waiting) > _FEW_IMAGES:
            self._faces |= _hash_images(opaque)
        elif opaque:
            self._in_thread = self._thread.submit(_hash_images, opaque)
        self._waiting, self._waiting_bytes = [], 0

    def take_file(self, file: File, only: Container[bytes] | None = None) -> bytes:
        """Note any file of the data set, and return its key if it is an image. With `only`, skip images with other keys."""
        if PurePosixPath(file.path).suffix.lower() not in SUFFIXES:
            self.take_record(file)
            return b""
        digest = sha256(data := file.read())
        if (only is None or digest[:KEY_BYTES] in only) and not says_generated(data):
            self._faces[digest] = _hash_file(data)
        return digest[:KEY_BYTES]

    def take_record(self, file: File) -> None:
        """Note the images that a file lists, if it is a manifest of `generate` or `produce`."""
        if file.path.rpartition("/")[2] == MANIFEST_FILE:
            with suppress(ExplainedError, OSError):
                self._generated |= files_in_manifest(file.read(_MANIFEST_BYTES_MAX))

    def hashes(self) -> tuple[bytes, bytes]:
        """Return the keys and the fingerprints of the real faces, as `remember_faces` takes them. Call this last."""
        with self._thread:
            self._hash_waiting()
            self._hash_waiting()
        real = {file: face for file, face in self._faces.items() if file not in self._generated}
        keys = b"".join(file[:KEY_BYTES] + face[:KEY_BYTES] for file, face in real.items())
        return keys, b"".join(face for face in real.values() if len(face) > KEY_BYTES)


def _hash_file(data: bytes) -> bytes:
    keys, fingerprint = ImageHashes.of_file(data)
    return keys[0][:KEY_BYTES] + fingerprint


def _hash_images(images: Mapping[bytes, Image.Image]) -> dict[bytes, bytes]:
    """Hash RGB images. Those of one size get their perceptual hashes together, which is several times faster."""
    by_size, hashes = defaultdict[tuple[int, int], dict[bytes, Pixels]](dict), {}
    for digest, image in images.items():
        by_size[image.size][digest] = Pixels.from_pillow(image)
    for group in by_size.values():
        fingerprints = detailed_hashes(np.stack([pixels.to_array() for pixels in group.values()]))
        for (digest, pixels), fingerprint in zip(group.items(), fingerprints, strict=True):
            hashes[digest] = pixel_hash(pixels)[:KEY_BYTES] + fingerprint
    return hashes


def remember_faces(index: KnownImages, keys: bytes, fingerprints: bytes) -> None:
    """Remember real faces.

    `keys` joins the keys of their files and pixels. `fingerprints` joins the key of each one's pixels and its
    perceptual hash.
    """
    if keys:
        index.add_once(list_key(keys), lambda: face_rows(keys, fingerprints))


def list_key(keys: bytes) -> bytes:
    """Return the key that says that the faces with these keys are remembered, with their perceptual hashes."""
    return sha256(b"with fingerprints" + keys)


def face_rows(keys: bytes, fingerprints: bytes) -> Iterator[Row]:
    yield from rows_of(Fact.REAL, split_keys(keys))
    for at in range(0, len(fingerprints), size := KEY_BYTES + HASH_BYTES):
        yield fingerprints[at : at + KEY_BYTES], Fact.FINGERPRINT, fingerprints[at + KEY_BYTES : at + size]


def remember_place(index: KnownImages, digest: str, path: Path) -> None:
    """Remember where the data set with this digest is."""
    index.add([(bytes.fromhex(digest), Fact.DATA, os.fsencode(path.resolve()))])


def split_keys(keys: bytes) -> Iterator[bytes]:
    return (keys[at : at + KEY_BYTES] for at in range(0, len(keys), KEY_BYTES))
