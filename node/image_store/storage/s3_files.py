"""Keeps image files in an S3 bucket, together with a local index of its contents.

A write counts only once the bucket has confirmed it. A deletion hides the file at once, and `maintain` later
deletes the object. The class is thread-safe. Calls block, so make them in an executor.
"""

from __future__ import annotations

import logging
import struct
import threading
import time
from collections.abc import Generator
from pathlib import Path
from typing import Final

from facechain.consensus.base.hashing import sha256

from .s3_bucket import S3Bucket, StorageUnavailable
from .s3_index import HEAD_BYTES, BucketIndex, ObjectState

FILES_PER_STEP: Final = 64
"""Maximum number of files that one step of background work on the S3 bucket handles, such as pending deletions."""

_ENTRY: Final = struct.Struct("32sQ")

_log = logging.getLogger(__name__)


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

    Only the methods `get`, `write`, `listing` and `maintain` use the network, so only they can raise StorageUnavailable.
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

    def __contains__(self, digest: bytes) -> bool:
        return self.index.state(digest) is ObjectState.STORED

    def get(self, digest: bytes, *, size: int = -1) -> bytes | None:
        """Return a file, or its first `size` bytes. Return None if it is missing or damaged."""
        state = self.index.state(digest)
        if state is not ObjectState.STORED and (state is ObjectState.DELETING or self.index.is_listed()):
            return None
        head = self.index.head(digest)
        if head is not None and 0 <= size <= HEAD_BYTES:
            return head[:size]
        data = self.bucket.read(digest, size=size if size < 0 else max(size, HEAD_BYTES))
        if data is None or (size < 0 and sha256(data) != digest):
            if state is ObjectState.STORED:
                _log.warning("%s is missing or damaged in the image store; upload it again", digest.hex())
                self.index.doubt(digest)  # nothing is deleted: the server may have answered wrongly
            return None
        if head is None:
            self.index.set_head(digest, data)
        return data if size < 0 else data[:size]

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

    def maintain(self) -> bool:
        """Do a small step of background work on the S3 bucket, and return whether more remains.

        First the bucket is listed to fill the local index. Then unconfirmed writes are checked and pending
        deletions are carried out.
        """
        if not self.index.is_listed():
            files, next_page = self.bucket.page(self.index.next_page)
            self.index.add_listed(files)
            self.index.next_page = next_page
            if next_page is not None:
                return True
            self.index.mark_listed()
        unsettled = self.index.unsettled(FILES_PER_STEP)
        for digest in unsettled:
            with self._locks[digest[0]]:
                self._settle(digest)
        return len(unsettled) == FILES_PER_STEP

    def _settle(self, digest: bytes) -> None:
        state = self.index.state(digest)
        if state is ObjectState.DELETING:
            self.bucket.delete(digest)
            self.index.forget(digest, state)
        elif state is ObjectState.WRITING:
            if sha256(self.bucket.read(digest) or b"") == digest:
                self.index.confirm_write(digest)
            else:
                self.index.forget(digest, state)
