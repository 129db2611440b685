"""Keeps image files in an S3 bucket, together with a local index of its contents.

A write counts only once the bucket has confirmed it. A deletion hides the file at once, and `maintain` later
deletes the object. A file that the bucket refuses to send or delete holds up no other, and is counted in `health`.
The class is thread-safe. Calls block, so make them in an executor.
"""

import logging
import os
import random
import struct
import threading
import time
from collections import Counter
from collections.abc import Generator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from enum import Enum, auto
from pathlib import Path
from typing import Final

from facechain.consensus.base.hashing import sha256
from facechain.system.files.s3_errors import S3Trouble

from .s3_bucket import SHORT_WAIT_SECONDS, ObjectUnreadable, S3Bucket, StorageUnavailable
from .s3_index import HEAD_BYTES, BucketIndex, ObjectState

FILES_PER_STEP: Final = 64
"""Maximum number of files that one step of background work on the S3 bucket handles, such as pending deletions."""
SECONDS_PER_STEP: Final = 2.0
"""A step ends early if a request fails after this long, so that slow failures do not hold up new deletions."""
RETRY_SECONDS: Final = 30.0
"""The shortest time before a failed deletion or check is repeated. Many failures are repeated at one a second."""
THROTTLED_RETRY_SECONDS: Final = 10.0
"""The time before a deletion or check is repeated that was throttled at its first attempt."""
LOCK_SECONDS: Final = 1.0
"""How long a deletion or check waits for an upload that has its lock, before the others go ahead."""
SAMPLED_FILES: Final = 3
"""If the bucket sends none of this many files, it counts as refusing all reads."""

_ENTRY: Final = struct.Struct("32sQ")

_log = logging.getLogger(__name__)


class _Outcome(Enum):
    """What came of a pending write or deletion, for the log."""

    DELETED = auto()
    KEPT_AS_VERSION = auto()
    REFUSED = auto()
    OTHER = auto()


@dataclass(frozen=True, slots=True, kw_only=True)
class BucketHealth:
    """What is outstanding or wrong in a node's bucket."""

    deletions_pending: int
    """The files that are no longer served, but are still in the bucket."""
    deletions_failed: int
    """Those of them for which the last attempt has failed."""
    keeps_versions: bool
    old_versions: int
    """The deleted files of which the bucket may still have an old version."""
    refuses_reads: bool
    unreadable_files: int


class BucketListing:
    """The hashes and sizes of a bucket's objects, packed so that a million take 40 MB."""

    def __init__(self) -> None:
        self.began_s = time.time()
        self._entries = [bytearray() for _ in range(256)]

    def add(self, digest: bytes, size_bytes: int) -> None:
        self._entries[digest[0]] += _ENTRY.pack(digest, size_bytes)

    def sizes(self, first: int) -> dict[bytes, int]:
        """Return the size of each object whose hash starts with the byte `first`."""
        return dict(_ENTRY.iter_unpack(self._entries[first]))


class BucketFiles:
    """Stores image files in an S3 bucket.

    Only the methods `get`, `write`, `listing` and `maintain` can raise StorageUnavailable.
    """

    def __init__(self, url: str, index: Path) -> None:
        """Use the S3 bucket at `url`, with the local SQLite file `index` as the list of its contents.

        Neither is opened until it is used.
        """
        self.bucket = S3Bucket(url)
        self.index = BucketIndex(index, self.bucket.url)
        self._locks = [threading.Lock() for _ in range(256)]
        """Locks that keep a file from being written and deleted at the same time.

        The first byte of the file's hash selects the lock.
        """
        self._retry_at: dict[bytes, float] = {}
        """When each failed deletion or check is repeated, as monotonic time. Only `maintain` changes it."""
        self._undeleted: set[bytes] = set()
        self._last_read: bytes | None = None
        self.refuses_reads = False
        self.unreadable: set[bytes] = set()
        """The files whose last download has failed. Other threads change the set, so copy it to iterate."""

    def health(self) -> BucketHealth:
        """Return what is outstanding or wrong. This reads no file and may run on the event loop."""
        return BucketHealth(
            deletions_pending=self.index.deleting_count,
            deletions_failed=len(self._undeleted),
            keeps_versions=self.bucket.keeps_versions or self.index.old_version_count > 0,
            old_versions=self.index.old_version_count,
            refuses_reads=self.refuses_reads,
            unreadable_files=len(self.unreadable),
        )

    def __contains__(self, digest: bytes) -> bool:
        return self.index.state(digest) is ObjectState.STORED

    def get(self, digest: bytes, *, size: int = -1) -> bytes | None:
        """Return a file, or its first `size` bytes. Return None if it is missing or damaged.

        Raises ObjectUnreadable if the trouble is with this file only, and otherwise StorageUnavailable.
        """
        state = self.index.state(digest)
        if state is not ObjectState.STORED and (state is ObjectState.DELETING or self.index.is_listed()):
            return None
        head = self.index.head(digest)
        if head is not None and 0 <= size <= HEAD_BYTES:
            return head[:size]
        data = self._read(digest, size if size < 0 else max(size, HEAD_BYTES))
        if not data or (size < 0 and sha256(data) != digest):
            if state is ObjectState.STORED:
                found = {None: "missing", b"": "empty"}.get(data, "damaged")
                _log.warning("%s is %s in the image store; upload it again", digest.hex(), found)
                self.index.doubt(digest)  # nothing is deleted: the server may have answered wrongly
            return None
        if head is None:
            self.index.set_head(digest, data)
        return data if size < 0 else data[:size]

    def _read(self, digest: bytes, size: int) -> bytes | None:
        try:
            data = self.bucket.read(digest, size=size)
        except StorageUnavailable as error:
            if not self.bucket.is_available or error.trouble is S3Trouble.THROTTLED:
                raise
            if error.trouble is not S3Trouble.ARCHIVED and (
                self.refuses_reads or not self._reads_any(digest)
            ):
                self._note_reads(is_refused=True)
                raise
            if digest in self:
                self.unreadable.add(digest)
            raise ObjectUnreadable(error.trouble) from error
        if data:
            self._last_read = digest
            self.unreadable.discard(digest)
            self._note_reads(is_refused=False)
        return data

    def _reads_any(self, failed: bytes) -> bool:
        """Return whether the bucket sends any file other than `failed`. The one that it sent last is tried first."""
        sample = dict.fromkeys([self._last_read, *self.index.some_stored(os.urandom(32), FILES_PER_STEP)])
        others = [digest for digest in sample if digest and digest != failed and digest in self]
        others.sort(key=self.unreadable.__contains__)
        return any(map(self.bucket.is_readable, others[:SAMPLED_FILES]))

    def _note_reads(self, *, is_refused: bool) -> None:
        if is_refused and not self.refuses_reads:
            _log.error("the image store %s refuses reads, so its images cannot be served", self.bucket.url)
        elif self.refuses_reads and not is_refused:
            _log.info("the image store %s allows reads again", self.bucket.url)
        self.refuses_reads = is_refused

    def check_reads(self) -> None:
        """Read the beginning of a stored file, and of those that have failed, to keep `health` up to date."""
        sample = self.index.some_stored(os.urandom(32), 1)
        if not sample:
            self.refuses_reads = False
        for digest in sample:
            with suppress(StorageUnavailable):
                self._read(digest, HEAD_BYTES)
        failed = list(self.unreadable.copy())
        for digest in random.sample(failed, len(failed)):
            if digest in self and not self.bucket.is_readable(digest):
                break
            self.unreadable.discard(digest)

    def check_old_versions(self) -> bool:
        """Forget deleted files whose old versions have expired, until one has not. Return whether more may have."""
        sample = self.index.some_old_versions(FILES_PER_STEP)
        for digest in sample:
            with self._locks[digest[0]]:
                if self.bucket.may_have_versions(digest):
                    return False
                self.index.forget_old_version(digest)
        if sample and not self.index.old_version_count:
            _log.info("the bucket has no old versions of erased files any more")
        return len(sample) == FILES_PER_STEP

    def write(self, digest: bytes, data: bytes) -> None:
        """Store a file, unless it is there already."""
        with self._locks[digest[0]]:
            if digest in self:
                return
            if not self.bucket.is_available:
                raise StorageUnavailable
            self.index.begin_write(digest, data)
            self.bucket.write(digest, data)
            self.index.confirm_write(digest)
            self._undeleted.discard(digest)

    def listing(self) -> Generator[bool, None, BucketListing]:
        """List the whole bucket, and yield True after each page. This changes nothing."""
        found, token = BucketListing(), None
        while True:
            files, token = self.bucket.page(token, may_fail=True)
            for file in files:
                found.add(*file)
            if token is None:
                return found
            yield True

    def due(self) -> list[bytes]:
        """Return the files whose pending write or deletion `maintain` settles next. Repetitions come last."""
        now, fresh = time.monotonic(), self.index.unsettled(FILES_PER_STEP, skip=self._retry_at)
        again = sorted((at, digest) for digest, at in self._retry_at.items() if at <= now)
        return [*fresh, *(digest for _, digest in again)][:FILES_PER_STEP]

    def maintain(self, due: Sequence[bytes] | None = None) -> bool:
        """Do a small step of background work on the S3 bucket, and return whether more remains.

        First the bucket is listed to fill the local index. Then unconfirmed writes are checked and pending
        deletions are carried out: those in `due`, if the caller has already asked for them.
        """
        if not self.index.is_listed():
            files, next_page = self.bucket.page(self.index.next_page)
            self.index.add_listed(files)
            self.index.next_page = next_page
            if next_page is not None:
                return True
            self.index.mark_listed()
        due = self.due() if due is None else due
        deadline, outcomes = time.monotonic() + SECONDS_PER_STEP, Counter[_Outcome]()
        try:
            for digest in due:
                outcome = self._try_to_settle(digest)
                outcomes[outcome] += 1
                if digest in self._retry_at and time.monotonic() > deadline:
                    return True
        finally:
            _log_deletions(outcomes)
        return len(due) == FILES_PER_STEP

    def _try_to_settle(self, digest: bytes) -> _Outcome:
        lock = self._locks[digest[0]]
        if not lock.acquire(timeout=LOCK_SECONDS):
            self._retry_at[digest] = time.monotonic() + SHORT_WAIT_SECONDS
            return _Outcome.OTHER
        try:
            state = self.index.state(digest)
            outcome = self._settle(digest, state)
        except StorageUnavailable as error:
            if not self.bucket.is_available:
                raise
            return self._put_off(digest, state, error.trouble)
        finally:
            lock.release()
        self._retry_at.pop(digest, None)
        self._undeleted.discard(digest)
        return outcome

    def _put_off(self, digest: bytes, state: ObjectState | None, trouble: S3Trouble) -> _Outcome:
        """Schedule another attempt after a failure. Throttling counts as a refusal only if it happens again."""
        if trouble is S3Trouble.THROTTLED and digest not in self._retry_at:
            self._retry_at[digest] = time.monotonic() + THROTTLED_RETRY_SECONDS
            return _Outcome.OTHER
        self._retry_at[digest] = time.monotonic() + max(RETRY_SECONDS, len(self._retry_at))
        if state is not ObjectState.DELETING or digest in self._undeleted:
            return _Outcome.OTHER
        self._undeleted.add(digest)
        return _Outcome.REFUSED

    def _settle(self, digest: bytes, state: ObjectState | None) -> _Outcome:
        if state is ObjectState.DELETING:
            is_kept = self.bucket.delete(digest)
            self.index.forget(digest, state, has_old_version=is_kept)
            self.unreadable.discard(digest)
            return _Outcome.KEPT_AS_VERSION if is_kept else _Outcome.DELETED
        if state is ObjectState.WRITING:
            if sha256(self.bucket.read(digest) or b"") == digest:
                self.index.confirm_write(digest)
            else:
                self.index.forget(digest, state)
        return _Outcome.OTHER


def _log_deletions(outcomes: Counter[_Outcome]) -> None:
    if count := outcomes[_Outcome.DELETED]:
        _log.info("deleted files from the bucket (%d in total)", count)
    if count := outcomes[_Outcome.KEPT_AS_VERSION]:
        _log.warning("erased files remain in the bucket as old versions (%d more)", count)
    if count := outcomes[_Outcome.REFUSED]:
        _log.error(
            "erased files remain in the bucket, which did not delete them (%d more); the node keeps trying",
            count,
        )
