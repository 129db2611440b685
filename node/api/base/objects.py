"""A local folder of images by file hash, so that the explorer has something to show.

Owns the folder and its quota. It is a cache of public images, no part of the chain: an image that is not here
is `object-not-available`, which says nothing about whether it is registered. Calls do file I/O; make them in
an executor.
"""

from __future__ import annotations

import threading
from collections.abc import Collection
from contextlib import suppress
from pathlib import Path

from ....consensus.base.hashing import sha256
from ....media.files.formats import format_of
from ....media.pixels.frames import check_image
from ....media.pixels.plain_png import is_plain
from ...keys.sealed_files import MAGIC, is_sealed
from ...pictures.fetched import FetchedImages
from ...pictures.hashed_files import FOLDER_MODE, HashedFiles
from ...pictures.hidden import HiddenPictures
from .limits import OBJECT_BYTES_MAX, OBJECT_QUOTA_BYTES
from .problems import ApiProblem


class ObjectFolder:
    """Images by SHA-256 of their bytes: those that were uploaded, and those that the node fetched from peers."""

    def __init__(
        self,
        root: Path,
        *,
        quota_bytes: int = OBJECT_QUOTA_BYTES,
        fetched: FetchedImages | None = None,
        hidden: HiddenPictures | None = None,
    ) -> None:
        self._files = HashedFiles(root)
        self._fetched = fetched
        self._hidden = hidden or HiddenPictures()
        self._quota_bytes = quota_bytes
        self._lock = threading.Lock()
        self._uploaded_bytes = 0
        self._uploaded = 0
        self.promises = 0
        """How often a submitter may have been told that images are here."""

    @classmethod
    def open(
        cls,
        root: Path,
        *,
        quota_bytes: int = OBJECT_QUOTA_BYTES,
        fetched: FetchedImages | None = None,
        hidden: HiddenPictures | None = None,
    ) -> ObjectFolder:
        """Make the folder if it is missing, remove unfinished files, and count what is in it."""
        folder = cls(root, quota_bytes=quota_bytes, fetched=fetched, hidden=hidden)
        root.mkdir(mode=FOLDER_MODE, parents=True, exist_ok=True)
        for _, state in folder._files.files():
            folder._uploaded_bytes += state.st_size
            folder._uploaded += 1
        return folder

    @property
    def size_bytes(self) -> int:
        """Bytes of all images."""
        return self._uploaded_bytes + (0 if self._fetched is None else self._fetched.size_bytes)

    @property
    def count(self) -> int:
        """How many images there are."""
        return self._uploaded + (0 if self._fetched is None else self._fetched.count)

    @property
    def fetched_count(self) -> int:
        """How many of them came from peers."""
        return 0 if self._fetched is None else self._fetched.count

    def get(self, digest: bytes, *, size: int = -1) -> bytes | None:
        """Return an image's bytes, or the first of them; None when it is not held, or hidden."""
        if digest in self._hidden:
            return None
        data = self._files.get(digest, size=size)
        return self._fetched.get(digest, size=size) if data is None and self._fetched is not None else data

    def __contains__(self, digest: bytes) -> bool:
        is_here = digest in self._files or (self._fetched is not None and digest in self._fetched)
        return is_here and digest not in self._hidden

    def uploaded(self, digests: Collection[bytes]) -> set[bytes]:
        """Return which of these images were uploaded, so that they stay."""
        with self._lock:
            self.promises += 1
        return self._files.among(digests)

    def uploaded_before(self, time_s: float, *, first: int) -> list[bytes]:
        """Return the uploads from before a Unix time whose hash begins with a byte."""
        return self._files.written_before(time_s, first=first)

    def remove(self, digests: Collection[bytes], *, promises: int) -> int:
        """Delete uploads and return how many; none if there are more `promises` than when they were chosen."""
        with self._lock:
            if promises != self.promises:
                return 0
            before = self._uploaded
            for digest in digests:
                path = Path(self._files.path(digest))
                with suppress(FileNotFoundError):
                    size = path.stat().st_size
                    path.unlink()
                    self._uploaded_bytes -= size
                    self._uploaded -= 1
            return before - self._uploaded

    def can_show(self, digest: bytes) -> bool:
        """Tell whether an image is held that is not encrypted."""
        head = self.get(digest, size=len(MAGIC))
        return head is not None and not is_sealed(head)

    def put(self, digest: bytes, data: bytes) -> bool:
        """Keep an image; False when it was here already.

        Raises:
            ApiProblem: 413 `oversized`, 422 `object-mismatch`, 507 `object-quota`.
            ImageRejected: the bytes are no image that can be registered.
        """
        if len(data) > OBJECT_BYTES_MAX:
            raise ApiProblem(
                413,
                "oversized",
                f"expected an image of at most {OBJECT_BYTES_MAX} bytes, got {len(data)}",
                expected=OBJECT_BYTES_MAX,
                got=len(data),
            )
        if sha256(data) != digest:
            raise ApiProblem(
                422,
                "object-mismatch",
                "the body does not hash to the name it was sent under",
                expected=digest.hex(),
                got=sha256(data).hex(),
            )
        return self.keep(digest, data)

    def keep(self, digest: bytes, data: bytes) -> bool:
        """Keep an image, plain or encrypted, whose bytes are known to hash to `digest`; see :meth:`put`."""
        if not is_plain(data) and not is_sealed(data):
            check_image(data)
        with self._lock:
            return self._write(digest, data)

    def _write(self, digest: bytes, data: bytes) -> bool:
        if digest in self._files:
            self.promises += 1
            return False
        if self._uploaded_bytes + len(data) > self._quota_bytes:
            raise ApiProblem(
                507,
                "object-quota",
                f"expected at most {self._quota_bytes} bytes of images here, got {self._uploaded_bytes} already",
                expected=self._quota_bytes,
                got=self._uploaded_bytes + len(data),
            )
        self._files.write(digest, data)
        self._uploaded_bytes += len(data)
        self._uploaded += 1
        if self._fetched is not None:
            self._fetched.remove((digest,))
        return True


def no_room(error: OSError, size: int) -> ApiProblem:
    """Return the answer to images that the disk does not take."""
    return ApiProblem(
        507,
        "object-folder",
        f"expected room for images of {size} bytes, got: {error.strerror or error}",
        expected=size,
    )


def media_type(data: bytes) -> str:
    """Return the media type of a held image."""
    found = format_of(data)
    return "application/octet-stream" if found is None else found.media_type
