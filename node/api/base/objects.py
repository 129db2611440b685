"""The images that the API stores and serves, by file hash.

Owns the limits for uploads. The files are no part of the chain: an image that is not here is `object-not-available`,
which says nothing about whether it is registered. Calls do file and network I/O; make them in an executor.
"""

from __future__ import annotations

import logging
import shutil
import threading
from collections.abc import Collection, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from ....consensus.base.hashing import sha256
from ....media.files.formats import format_of
from ....media.pixels.frames import check_image
from ....media.pixels.plain_png import is_plain
from ...keys.sealed_files import MAGIC, is_sealed
from ...pictures.bucket import StorageUnavailable
from ...pictures.fetched import FetchedImages
from ...pictures.hidden import HiddenPictures
from ...pictures.uploaded import UploadedFiles
from .limits import (
    BUCKET_WRITES_AT_ONCE,
    OBJECT_BYTES_MAX,
    OBJECT_FREE_DISK_BYTES,
    OBJECT_QUOTA_BYTES,
    OBJECT_WARNING_SHARE,
    RETRY_AFTER_SECONDS,
)
from .problems import ApiProblem

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True, kw_only=True)
class UploadSpace:
    """How much space uploaded images have and use."""

    used_bytes: int
    quota_bytes: int
    capacity_bytes: int
    """The quota, or less if the disk would be full before it."""

    @property
    def is_limited_by_disk(self) -> bool:
        """Whether the disk is full before the quota is."""
        return self.capacity_bytes < self.quota_bytes

    @property
    def is_nearly_full(self) -> bool:
        """Whether the operator should act. A quota of 0 is a decision, not a reason to warn."""
        return self.quota_bytes > 0 and self.used_bytes >= OBJECT_WARNING_SHARE * self.capacity_bytes

    def __str__(self) -> str:
        cure = (
            "free disk space or set image_store" if self.is_limited_by_disk else "raise uploaded_images_mib"
        )
        used, capacity = self.used_bytes / 2**20, self.capacity_bytes / 2**20
        return f"uploads take {used:,.1f} of {capacity:,.1f} MiB; the node's operator can {cure}"


class ObjectFolder:
    """Images by SHA-256 of their bytes: those that were uploaded, and those that the node fetched from peers."""

    def __init__(
        self,
        root: Path,
        *,
        quota_bytes: int = OBJECT_QUOTA_BYTES,
        fetched: FetchedImages | None = None,
        hidden: HiddenPictures | None = None,
        files: UploadedFiles | None = None,
        max_file_bytes: int = OBJECT_BYTES_MAX,
    ) -> None:
        self.files = UploadedFiles(root) if files is None else files
        self.max_file_bytes = max_file_bytes
        self._fetched = fetched
        self._hidden = hidden or HiddenPictures()
        self._quota_bytes = quota_bytes
        self._lock = threading.Lock()
        self._writing_bytes = 0
        self._is_warned = self._is_refusing = False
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
        files: UploadedFiles | None = None,
        max_file_bytes: int = OBJECT_BYTES_MAX,
    ) -> ObjectFolder:
        """Make the folder if it is missing, remove unfinished files, and count what is in it."""
        folder = cls(
            root,
            quota_bytes=quota_bytes,
            fetched=fetched,
            hidden=hidden,
            files=files,
            max_file_bytes=max_file_bytes,
        )
        folder.files.open()
        folder._warn()
        return folder

    @property
    def size_bytes(self) -> int:
        """Bytes of all images."""
        return self.files.size_bytes + (0 if self._fetched is None else self._fetched.size_bytes)

    @property
    def count(self) -> int:
        """How many images there are."""
        return self.files.count + (0 if self._fetched is None else self._fetched.count)

    @property
    def fetched_count(self) -> int:
        """How many of them came from peers."""
        return 0 if self._fetched is None else self._fetched.count

    def get(self, digest: bytes, *, size: int = -1) -> bytes | None:
        """Return an image's bytes, or the first of them; None when it is not held, or hidden."""
        if digest in self._hidden:
            return None
        data = self.files.get(digest, size=size)
        return self._fetched.get(digest, size=size) if data is None and self._fetched is not None else data

    def __contains__(self, digest: bytes) -> bool:
        return self.holds(digest) and digest not in self._hidden

    def holds(self, digest: bytes) -> bool:
        """Tell whether a file is here and not hidden by the operator. A withdrawn upload is, though it is not served."""
        is_here = digest in self.files or (self._fetched is not None and digest in self._fetched)
        return is_here and not self._hidden.is_hidden_by_operator(digest)

    def uploaded(self, digests: Collection[bytes]) -> set[bytes]:
        """Return which of these images were uploaded, so that they stay."""
        with self._lock:
            self.promises += 1
        return self.files.among(digests)

    def uploaded_before(self, time_s: float, *, first: int) -> list[bytes]:
        """Return the uploads from before a Unix time whose hash begins with a byte."""
        return self.files.written_before(time_s, first=first)

    def remove(self, digests: Collection[bytes], *, promises: int) -> int:
        """Delete uploads and return how many; none if there are more `promises` than when they were chosen."""
        with self._lock:
            if promises != self.promises:
                return 0
            return self.files.remove(digests)

    def can_show(self, digest: bytes) -> bool:
        """Tell whether an image is held that is not encrypted."""
        try:
            head = self.get(digest, size=len(MAGIC))
        except StorageUnavailable:  # the page is still of use without the image
            return False
        return head is not None and not is_sealed(head)

    def put(self, digest: bytes, data: bytes) -> bool:
        """Keep an image; False when it was here already.

        Raises:
            ApiProblem: 413 `oversized`, 422 `object-mismatch`, 507 `object-quota`.
            ImageRejected: the bytes are no image that can be registered.
        """
        self.check_size(len(data))
        if sha256(data) != digest:
            raise ApiProblem(
                422,
                "object-mismatch",
                "the hash of the body is not the hash in the URL",
                expected=digest.hex(),
                got=sha256(data).hex(),
            )
        return self.keep(digest, data)

    def keep(self, digest: bytes, data: bytes) -> bool:
        """Keep an image, plain or encrypted, whose bytes are known to hash to `digest`; see :meth:`put`."""
        is_new = self._keep(digest, data)
        self._warn()
        return is_new

    def _keep(self, digest: bytes, data: bytes) -> bool:
        if not is_plain(data) and not is_sealed(data):
            check_image(data)
        with self._lock:
            if digest in self.files:
                self.promises += 1
                return False
            self._check_space(len(data))
            self._writing_bytes += len(data)
        try:
            self.files.write(digest, data)
        finally:
            with self._lock:
                self._writing_bytes -= len(data)
        if self._fetched is not None:
            self._fetched.remove((digest,))
        return True

    def keep_all(self, files: Sequence[tuple[bytes, bytes]]) -> int:
        """Keep images, given as hash and bytes, and return how many were new; the first failure ends it."""
        if self.files.remote is None:
            kept = sum(self._keep(*file) for file in files)
            self._warn()  # once for all, since it asks the disk
            return kept
        with ThreadPoolExecutor(BUCKET_WRITES_AT_ONCE, thread_name_prefix="bucket-write") as pool:
            return sum(pool.map(lambda file: self.keep(*file), dict(files).items()))

    def check_size(self, size: int) -> None:
        """Refuse a file of so many bytes if it is too large; ApiProblem 413."""
        if size > self.max_file_bytes:
            raise ApiProblem(
                413,
                "oversized",
                f"the image has {size:,} bytes, and this node accepts at most {self.max_file_bytes:,} "
                "(setting max_image_mib)",
                expected=self.max_file_bytes,
                got=size,
            )

    def space(self) -> UploadSpace:
        """Return how much space uploads have and use. It reads no file and is safe to call on the event loop."""
        used, capacity = self.files.size_bytes, self._quota_bytes
        if self.files.remote is None:
            with suppress(OSError):
                free = shutil.disk_usage(self.files.root).free
                capacity = min(capacity, used + max(free - OBJECT_FREE_DISK_BYTES, 0))
        return UploadSpace(used_bytes=used, quota_bytes=self._quota_bytes, capacity_bytes=capacity)

    def _check_space(self, size: int) -> None:
        space = self.space()
        needed = space.used_bytes + self._writing_bytes + size
        if needed > space.capacity_bytes:
            if not self._is_refusing:
                self._is_refusing = True
                _log.error("uploads are refused: %s", space)
            code = "object-folder" if space.is_limited_by_disk else "object-quota"
            message = f"no space for an image of {size:,} bytes: {space}"
            raise ApiProblem(507, code, message, expected=space.capacity_bytes, got=needed)

    def _warn(self) -> None:
        """Log once when the space becomes nearly full."""
        space = self.space()
        if space.is_nearly_full and not self._is_warned:
            _log.warning("space for uploads is running out: %s", space)
        self._is_warned = space.is_nearly_full
        self._is_refusing &= space.is_nearly_full


def no_room(error: OSError, size: int) -> ApiProblem:
    """Return the answer to images that the disk or the bucket does not take."""
    if isinstance(error, StorageUnavailable):
        return storage_unavailable(error)
    return ApiProblem(
        507,
        "object-folder",
        f"cannot store {size:,} bytes of images: {error.strerror or error}",
        expected=size,
    )


def storage_unavailable(error: StorageUnavailable) -> ApiProblem:
    """Return the answer to a request that needs the bucket during an outage."""
    return ApiProblem(
        503, "storage-unavailable", str(error), headers={"Retry-After": str(RETRY_AFTER_SECONDS)}
    )


def media_type(data: bytes) -> str:
    """Return the media type of a held image."""
    found = format_of(data)
    return "application/octet-stream" if found is None else found.media_type
