"""Stores and serves image files by their hash, and enforces the limits on uploads.

The API calls these files "objects". They are not part of the chain, so a missing file says nothing about
whether the image is registered. Calls do file and network I/O and belong in an executor.
"""

import logging
import shutil
import threading
import time
from collections.abc import Callable, Collection, Hashable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final, Self

from facechain.consensus.base.display import size_text
from facechain.consensus.base.hashing import sha256
from facechain.media.dataset.attachments import RecordedFile
from facechain.media.formats.identification import format_of
from facechain.media.pixels.frames import check_image, is_intact_png
from facechain.media.pixels.limits import ImageRejected
from facechain.node.base.sized_cache import SizedCache
from facechain.node.base.token_bucket import TokenBucket
from facechain.node.image_store.due.regenerated_portraits import RegeneratedPortraits
from facechain.node.image_store.storage.attached_files import WrongContentError, unfinished_image
from facechain.node.image_store.storage.fetched_cache import FetchedImages
from facechain.node.image_store.storage.operator_hidden import HiddenImages
from facechain.node.image_store.storage.s3_bucket import ObjectUnreadable, StorageUnavailable
from facechain.node.image_store.storage.uploaded import UploadedFiles
from facechain.node.keys.image_encryption import MAGIC, is_encrypted_image
from facechain.system.resources import usable_cores

from .error_responses import ApiProblem
from .limits import (
    BUCKET_WRITES_AT_ONCE,
    OBJECT_BYTES_MAX,
    OBJECT_FREE_DISK_BYTES,
    OBJECT_QUOTA_BYTES,
    OBJECT_WARNING_SHARE,
    RETRY_AFTER_SECONDS,
    SIZES_KEPT,
    TRANSFER_THREADS,
)

PARALLEL_CHECK_BYTES: Final = 2**14
"""Files of at least this mean size are checked in several threads. For smaller ones, threads contend for the GIL."""
FILES_PER_LOOK_UP: Final = 32
"""Number of files per lookup on the chain. It is small, so that an aborted response wastes little work."""
CHECK_SECONDS: Final = 2.0
"""How long the node checks stored files for damage before it tells a client which files it need not upload."""
CHECK_BURST_BYTES: Final = 1 << 30
CHECK_BYTES_PER_SECOND: Final = 1 << 20
"""Limits those checks on average, because a producer asks about its recent batches again and again."""

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True, kw_only=True)
class UploadSpace:
    """The space that uploaded images use, and the space available to them."""

    used_bytes: int
    quota_bytes: int
    capacity_bytes: int
    """Total bytes of uploaded images that this node can hold: the configured quota, or less if the disk is too small."""

    @property
    def is_limited_by_disk(self) -> bool:
        """Whether the disk would fill up before the upload quota is reached."""
        return self.capacity_bytes < self.quota_bytes

    @property
    def is_nearly_full(self) -> bool:
        """Whether uploaded images have nearly filled the space for them, so that the operator should be warned.

        Always False if the quota is 0, because the operator then wants no uploads.
        """
        return self.quota_bytes > 0 and self.used_bytes >= OBJECT_WARNING_SHARE * self.capacity_bytes

    def __str__(self) -> str:
        used, capacity = self.used_bytes, self.capacity_bytes
        if self.is_limited_by_disk:
            return (
                f"the disk has {size_text(capacity - used)} left for uploads, after {size_text(OBJECT_FREE_DISK_BYTES)} "
                "reserved for the chain; the node's operator can free disk space or set image_store"
            )
        return f"uploads use {size_text(used)} of {size_text(capacity)}; the node's operator can raise uploaded_images_mib"


class ImageFileStore:
    """The node's image files by SHA-256: both those uploaded by clients and those fetched from peers."""

    def __init__(
        self,
        root: Path,
        *,
        quota_bytes: int = OBJECT_QUOTA_BYTES,
        fetched: FetchedImages | None = None,
        hidden: HiddenImages | None = None,
        files: UploadedFiles | None = None,
        max_file_bytes: int = OBJECT_BYTES_MAX,
    ) -> None:
        self.files = UploadedFiles(root) if files is None else files
        self.max_file_bytes = max_file_bytes
        self._fetched = fetched
        self._hidden = hidden or HiddenImages()
        self._quota_bytes = quota_bytes
        self._lock = threading.Lock()
        self._writing_bytes = 0
        self._checks = TokenBucket(CHECK_BURST_BYTES, CHECK_BYTES_PER_SECOND, time.monotonic())
        self._is_warned = self._is_refusing = False
        self.is_at_peer: Callable[[bytes], bool] = lambda _digest: False
        """Returns whether a missing published file can probably be fetched on demand."""
        self.portraits: RegeneratedPortraits | None = None
        """Stands in for the missing files of public portraits, in pages and comparisons."""
        self.estimated_sizes = SizedCache[Hashable, int](SIZES_KEPT)
        """The estimated sizes of batches' images. Each entry counts as its number of parts."""
        self.promises = 0
        """Counts the times that a client may have been told "this node already has your file".

        Such a client will not upload the file again, so the file must not be deleted as unused. The clean-up
        of unused files therefore notes this counter before it chooses files, and deletes nothing if the
        counter has changed since.
        """

    def open(self) -> Self:
        """Create the image folder if necessary, find out how many images it has, and return this store."""
        self.files.open()
        self._warn()
        return self

    @property
    def size_bytes(self) -> int:
        """Total size of the uploaded and fetched images."""
        return self.files.size_bytes + (0 if self._fetched is None else self._fetched.size_bytes)

    @property
    def count(self) -> int:
        """Number of uploaded and fetched images."""
        return self.files.count + (0 if self._fetched is None else self._fetched.count)

    @property
    def fetched_count(self) -> int:
        """Number of stored images that were fetched from peers."""
        return 0 if self._fetched is None else self._fetched.count

    def get(self, digest: bytes, *, size: int = -1) -> bytes | None:
        """Return an image file, or its first `size` bytes.

        Return None if the file is missing or must not be served, for example because the operator has hidden
        it.
        """
        return None if digest in self._hidden else self._read(digest, size)

    def get_each(self, digests: Sequence[bytes]) -> Iterator[bytes | None]:
        """Yield the result of `get` for each hash, reading the chain once for each group of files.

        A file that the bucket cannot send is None too, so that it does not hold up the others.
        """
        for start in range(0, len(digests), FILES_PER_LOOK_UP):
            some = digests[start : start + FILES_PER_LOOK_UP]
            hidden = self._hidden.among(some)
            for digest in some:
                try:
                    yield None if digest in hidden else self._read(digest, -1)
                except ObjectUnreadable:
                    yield None

    def _read(self, digest: bytes, size: int) -> bytes | None:
        try:
            data = self.files.get(digest, size=size)
        except ObjectUnreadable:
            if self._fetched is None or (data := self._fetched.get(digest, size=size)) is None:
                raise
        return self._fetched.get(digest, size=size) if data is None and self._fetched is not None else data

    def __contains__(self, digest: bytes) -> bool:
        return self.holds(digest) and digest not in self._hidden

    def holds(self, digest: bytes) -> bool:
        """Return whether this node has the image file with this hash, and its operator has not hidden it.

        The result is True even if the file's author has withdrawn it, although the node then does not serve
        it.
        """
        is_here = digest in self.files or (self._fetched is not None and digest in self._fetched)
        return is_here and not self._hidden.is_hidden_by_operator(digest)

    def uploaded(self, digests: Collection[bytes]) -> set[bytes]:
        """Return the hashes in `digests` whose files clients have uploaded to this node.

        Files that were only fetched from peers do not count, because they are a cache and may be deleted. The
        returned files are synced to disk, so a client may delete its own copies.
        """
        with self._lock:
            self.promises += 1
        here, deadline = self.files.confirm(digests), time.monotonic() + CHECK_SECONDS
        for digest in here:
            if (now := time.monotonic()) > deadline or not self._checks.has_left(now):
                break
            self._checks.spend(self.files.check(digest))
        return here - self.files.damaged.digests

    def uploaded_before(self, time_s: float, *, first: int) -> list[bytes]:
        """Return the hashes of the files that were uploaded before the Unix time `time_s`.

        Only hashes whose first byte is `first` are returned, so that the caller can work through the files in
        256 steps.
        """
        return self.files.written_before(time_s, first=first)

    def remove(self, digests: Collection[bytes], *, promises: int) -> int:
        """Delete the uploaded files with these hashes, and return how many were deleted.

        `promises` is the value that the counter `self.promises` had when the caller chose the files. That
        counter rises whenever a client may have been told that its file is already stored, and so need not be
        uploaded. If it has risen, nothing is deleted, because the client may rely on one of these files.
        """
        with self._lock:
            if promises != self.promises:
                return 0
            return self.files.remove(digests)

    def can_show(self, digest: bytes) -> bool:
        """Return whether an image can be displayed: its file is available and unencrypted, or it can be regenerated."""
        try:
            head = self.get(digest, size=len(MAGIC))
        except StorageUnavailable:  # the page is still useful without the image
            return False
        if head is not None:
            return not is_encrypted_image(head)
        return self.is_regenerated(digest) or self.is_at_peer(digest)

    def is_regenerated(self, digest: bytes) -> bool:
        """Return whether pages show a regenerated portrait in place of the file with this hash."""
        if self.portraits is None or self.holds(digest):
            return False
        return self.portraits.to_show(digest) is not None

    def put(self, digest: bytes, data: bytes) -> bool:
        """Verify and store an uploaded image. Return False if it was already stored.

        Raises:
            ApiProblem: 413 `oversized`, 422 `object-mismatch`, 507 `object-quota`.
            ImageRejected: the bytes are not an image that can be registered.
        """
        self.check_size(len(data))
        if sha256(data) != digest:
            raise ApiProblem(
                422,
                "object-mismatch",
                "the hash of the body does not match the hash in the URL",
                expected=digest.hex(),
                got=sha256(data).hex(),
            )
        return self.keep(digest, data)

    def keep(self, digest: bytes, data: bytes) -> bool:
        """Store a plain or encrypted image whose hash the caller has verified. Return False if it was already stored."""
        is_new = self._keep(digest, data)
        self._sync((digest,))
        self._warn()
        return is_new

    def _sync(self, digests: Collection[bytes]) -> None:
        """Sync stored uploads, and only then delete their pieces and their copies in the cache."""
        self.files.sync(digests)
        self.files.attached.remove_unfinished_images(digests)
        if self._fetched is not None:
            self._fetched.remove(digests)

    def _keep(self, digest: bytes, data: bytes, *, is_checked: bool = False) -> bool:
        if not is_checked and not is_encrypted_image(data):
            check_image(data)
        self.files.wait_for_totals()
        self.files.check(digest)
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
        return True

    def keep_all(self, files: Sequence[tuple[bytes, bytes]]) -> int:
        """Store image files, given as `(hash, content)`, and return how many are new.

        The files are synced as one group. If a file cannot be stored, its error is raised. Files that were
        already written are then synced later, when a client asks for them or sends them again.
        """
        if self.files.remote is None:
            kept = self._keep_in_order(files)
            self._sync([digest for digest, _ in files])
            self._warn()  # only once, because it queries the disk
            return kept
        with ThreadPoolExecutor(BUCKET_WRITES_AT_ONCE, thread_name_prefix="bucket-write") as pool:
            return sum(pool.map(lambda file: self.keep(*file), dict(files).items()))

    def _keep_in_order(self, files: Sequence[tuple[bytes, bytes]]) -> int:
        """Store files one after the other, while other threads check the PNGs that follow.

        Decoding needs much more memory than that check, so it stays in this thread.
        """
        contents = [data for _, data in files]
        if sum(map(len, contents)) < PARALLEL_CHECK_BYTES * len(files):
            return sum(self._keep(*file) for file in files)
        with ThreadPoolExecutor(min(TRANSFER_THREADS, usable_cores()), "image-check") as pool:
            checked = zip(files, pool.map(is_intact_png, contents), strict=True)
            return sum(self._keep(*file, is_checked=is_intact) for file, is_intact in checked)

    def hides(self, digest: bytes) -> bool:
        """Return whether the operator has hidden the file with this hash."""
        return self._hidden.is_hidden_by_operator(digest)

    def get_labels(self, batch: bytes, digest: bytes) -> bytes | None:
        """Return a batch's file of published labels, or None if it is missing or the operator has hidden it."""
        return None if self.hides(digest) else self.files.attached.get(batch, digest)

    def has_labels(self, batch: bytes, digest: bytes) -> bool:
        """Return whether `get_labels` has a file to read. Unlike that, it does not check the content."""
        return not self.hides(digest) and self.files.attached.has(batch, digest)

    def keep_labels(self, batch: bytes, digest: bytes, data: bytes) -> bool:
        """Store a batch's verified file of labels. Return False if it was already stored."""
        return bool(self.keep_attachments(batch, {digest: data}, what="labels"))

    def keep_attachments(
        self, batch: bytes, files: Mapping[bytes, bytes], *, what: str = "attachments"
    ) -> int:
        """Store a batch's verified files within the quota, and return how many are new.

        `files` maps each hash to the file's content.
        """
        stored = self.files.attached
        new = {digest: data for digest, data in files.items() if not stored.check(batch, digest)}
        if new:
            with self._reserved(sum(map(len, new.values())), what):
                stored.write(batch, new)
        stored.acknowledge(batch, files.keys() - new.keys())
        return len(new)

    def put_piece(self, file: RecordedFile, offset: int, data: bytes) -> int:
        """Store a piece of an image, and return how many of the image's bytes have arrived.

        After the last piece, the whole image is checked and stored as in `put`.
        """
        pieces, folder = self.files.attached, unfinished_image(file.digest)
        if self.uploaded([file.digest]):
            return file.size_bytes
        if not data:
            return pieces.received_bytes(folder, file)
        if offset + len(data) < file.size_bytes:
            self.files.wait_for_totals()
            self.keep_piece(folder, file, offset, data, what="an image")
        else:
            self._check_offset(folder, file, offset)
            self._finish(file.digest, pieces.read_pieces(folder, file.digest, offset) + data)
        return offset + len(data)

    def _finish(self, digest: bytes, data: bytes) -> None:
        """Store an image that was assembled from pieces.

        The pieces are deleted beforehand only if their hash is wrong or the image needs their space.
        """
        space = self.space()
        if (
            sha256(data) != digest
            or space.used_bytes + self._writing_bytes + len(data) > space.capacity_bytes
        ):
            self.files.attached.remove_unfinished_images([digest])
        try:
            self.put(digest, data)
        except ImageRejected:
            self.files.attached.remove_unfinished_images([digest])
            raise

    def keep_piece(
        self, batch: bytes, file: RecordedFile, offset: int, data: bytes, *, what: str = "an attachment"
    ) -> None:
        """Store a piece of an attached file, provided that there is space for the rest of the file."""
        with self._reserved(file.size_bytes - self._check_offset(batch, file, offset), what):
            try:
                self.files.attached.add_piece(batch, file, offset, data)
            except WrongContentError:
                text = "the uploaded pieces do not match the file's hash and were deleted; upload the whole file again"
                raise ApiProblem(422, "object-mismatch", text, expected=file.digest.hex()) from None

    def _check_offset(self, batch: bytes, file: RecordedFile, offset: int) -> int:
        """Return how much of a file has arrived. Raise `ApiProblem` 409 if a piece at `offset` would leave a gap."""
        if offset > (received := self.files.attached.received_bytes(batch, file)):
            text = f"this node has {received:,} bytes of the file, so the upload cannot continue at offset {offset:,}"
            raise ApiProblem(409, "wrong-offset", text, expected=received, got=offset)
        return received

    @contextmanager
    def _reserved(self, size: int, what: str) -> Iterator[None]:
        with self._lock:
            self._check_space(size, what=what)
            self._writing_bytes += size
        try:
            yield
        finally:
            with self._lock:
                self._writing_bytes -= size
        self._warn()

    def check_size(self, size: int) -> None:
        """Raise `ApiProblem` 413 if a file of `size` bytes exceeds this node's limit for one image."""
        if size > self.max_file_bytes:
            raise ApiProblem(
                413,
                "oversized",
                f"the image is {size:,} bytes, but this node accepts at most {self.max_file_bytes:,} "
                "(the max_image_mib setting)",
                expected=self.max_file_bytes,
                got=size,
            )

    def space(self) -> UploadSpace:
        """Return the used and available space for uploads. This reads no file and may run on the event loop."""
        used, capacity = self.files.size_bytes, self._quota_bytes
        if self.files.remote is None:
            with suppress(OSError):
                free = shutil.disk_usage(self.files.root).free
                capacity = min(capacity, used + max(free - OBJECT_FREE_DISK_BYTES, 0))
        return UploadSpace(used_bytes=used, quota_bytes=self._quota_bytes, capacity_bytes=capacity)

    def _check_space(self, size: int, *, what: str = "an image") -> None:
        space = self.space()
        needed = space.used_bytes + self._writing_bytes + size
        if needed > space.capacity_bytes:
            if not self._is_refusing:
                self._is_refusing = True
                _log.error("refusing uploads: %s", space)
            code = "object-folder" if space.is_limited_by_disk else "object-quota"
            message = f"no space for {what} of {size:,} bytes: {space}"
            raise ApiProblem(507, code, message, expected=space.capacity_bytes, got=needed)

    def _warn(self) -> None:
        """Log one warning when the space for uploads becomes nearly full."""
        space = self.space()
        if space.is_nearly_full and not self._is_warned:
            _log.warning("space for uploads is running out: %s", space)
        self._is_warned = space.is_nearly_full
        self._is_refusing &= space.is_nearly_full


def storage_error(error: OSError, size: int) -> ApiProblem:
    """Return the HTTP error for a failure to write `size` bytes of images to the disk or the bucket."""
    if isinstance(error, StorageUnavailable):
        return storage_unavailable(error)
    return ApiProblem(
        507,
        "object-folder",
        f"cannot store {size:,} bytes of images: {error.strerror or error}",
        expected=size,
    )


def storage_unavailable(error: StorageUnavailable) -> ApiProblem:
    """Return the 503 error for a request that the S3 bucket has failed or refused."""
    code = "object-unreadable" if isinstance(error, ObjectUnreadable) else "storage-unavailable"
    seconds = error.wait_seconds or RETRY_AFTER_SECONDS
    return ApiProblem(503, code, str(error), headers={"Retry-After": str(seconds)})


def media_type(data: bytes) -> str:
    """Return the media type of a stored file, or `application/octet-stream` if it is not a known image format."""
    image_format = format_of(data)
    return "application/octet-stream" if image_format is None else image_format.media_type
