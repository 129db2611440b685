"""Stores the files uploaded to this node, in a local folder or in an S3 bucket if one is configured.

The caller decides which files may be stored. Files that were local before a bucket was configured are served
from the folder until `maintain` has moved them. The class is thread-safe. Calls block, so make them in an
executor.
"""

from __future__ import annotations

import os
import threading
from collections.abc import Collection, Iterable
from contextlib import suppress
from itertools import islice
from pathlib import Path

from .damaged_uploads import DamagedUploads
from .hashed_files import FOLDER_MODE, HashedFiles
from .label_files import FOLDER as LABELS_FOLDER
from .label_files import LabelFiles
from .s3_files import FILES_PER_STEP, BucketFiles
from .s3_index import ObjectState


class UploadedFiles(HashedFiles):
    """The files that were uploaded to this node. Call `open` before reading `count` or `size_bytes`."""

    def __init__(self, root: Path, remote: BucketFiles | None = None) -> None:
        """Keep uploads in the folder `root`, or in the S3 bucket `remote` if one is given. Call `open` before use."""
        super().__init__(root)
        self.remote = remote
        self.damaged = DamagedUploads(root)
        self.labels = LabelFiles(root / LABELS_FOLDER)
        self._local = HashedFiles(root, on_damaged=self._set_aside)
        self._lock = threading.Lock()
        self._local_count = 0
        self._local_bytes = 0

    def open(self) -> None:
        """Create the folder, delete partly written files and count the complete ones. S3 need not be reachable."""
        self.root.mkdir(mode=FOLDER_MODE, parents=True, exist_ok=True)
        self.labels.open()
        with self._lock:
            self.damaged.load()
            self._local_count = self._local_bytes = 0
            for _, state in self._local.files():
                self._local_count += 1
                self._local_bytes += state.st_size
        if self.remote is not None:
            self.remote.bucket.client()
            self.remote.index.is_listed()

    def close(self) -> None:
        """Close the local database that lists the files in the S3 bucket, if a bucket is configured."""
        if self.remote is not None:
            self.remote.index.close()

    @property
    def count(self) -> int:
        """Number of uploaded files, local and in the bucket."""
        return self._local_count + (0 if self.remote is None else self.remote.index.count)

    @property
    def size_bytes(self) -> int:
        """Total size of the uploaded images, local and in the bucket, and of the published labels."""
        return (
            self._local_bytes
            + self.labels.size_bytes
            + (0 if self.remote is None else self.remote.index.size_bytes)
        )

    def get(self, digest: bytes, *, size: int = -1) -> bytes | None:
        """Return a file, or its first `size` bytes, or None if it is missing. Raises StorageUnavailable."""
        data = self._local.get(digest, size=size)
        if data is not None or self.remote is None:
            return data
        was_stored = digest in self.remote
        data = self.remote.get(digest, size=size)
        if data is None and was_stored and self.remote.index.state(digest) is not ObjectState.DELETING:
            self.damaged.add(digest, None)
        return data

    def check(self, digest: bytes) -> int:
        """Set a local file aside if it is damaged. Return its size if it is intact, and otherwise 0."""
        return len(self._local.get(digest) or b"")

    def _set_aside(self, digest: bytes) -> None:
        path = Path(self.path(digest))
        with self._lock:
            size = path.stat().st_size
            self.damaged.add(digest, path)
            self._local_count -= 1
            self._local_bytes -= size

    def __contains__(self, digest: bytes) -> bool:
        return digest in self._local or (self.remote is not None and digest in self.remote)

    def among(self, digests: Collection[bytes]) -> set[bytes]:
        """Return those of `digests` that are stored locally or in the bucket."""
        found = self._local.among(digests)
        if self.remote is not None:
            found.update(digest for digest in digests if digest in self.remote)
        return found

    def size_of(self, digest: bytes) -> int | None:
        """Return the size in bytes of the uploaded file with the hash `digest`; None if the node does not have it."""
        with suppress(FileNotFoundError):
            return os.stat(self.path(digest)).st_size  # noqa: PTH116 - thousands at a time
        return None if self.remote is None else self.remote.index.size_of(digest)

    def written_before(self, time_s: float, *, first: int) -> list[bytes]:
        """Return the hashes that start with the byte `first` and whose files were stored before a Unix time."""
        remote = [] if self.remote is None else self.remote.index.stored(first, before_s=time_s)
        return [*self._local.written_before(time_s, first=first), *remote]

    def write(self, digest: bytes, data: bytes, *, time_s: int | None = None) -> None:
        """Store a file. `time_s` sets its modification time if it is stored locally. Raises StorageUnavailable."""
        if self.remote is not None:
            self.remote.write(digest, data)
        with self._lock:
            if self.remote is None and digest not in self._local:
                self._local.write(digest, data, time_s=time_s)
                self._local_count += 1
                self._local_bytes += len(data)
            self.damaged.discard(digest)

    def remove(self, digests: Iterable[bytes]) -> int:
        """Delete the files with the hashes `digests`, and return how many of them existed.

        Deletions from the S3 bucket are only queued, and the method `maintain` carries them out later. This
        call therefore works while the bucket is unavailable.
        """
        digests = list(digests)
        removed = sum(map(self._remove_local, digests))
        for digest in digests:
            self.damaged.discard(digest)
        return removed + (0 if self.remote is None else self.remote.index.begin_delete(digests))

    def maintain(self) -> bool:
        """Do a small step of background work for the S3 bucket, and return whether more remains.

        The work is to finish pending writes and deletions, and then to move local files into the bucket.
        Raises StorageUnavailable.
        """
        if self.remote is None:
            return False
        if self.remote.maintain():
            return True
        paths = [
            Path(path) for path, _ in islice(self._local.files(), FILES_PER_STEP if self._local_count else 0)
        ]
        for digest in (bytes.fromhex(path.name) for path in paths):
            if (data := self._local.get(digest)) is not None:
                self.remote.write(digest, data)
                if not self._remove_local(digest):  # it was deleted while it was being copied
                    self.remote.index.begin_delete((digest,))
        return bool(paths)

    def _remove_local(self, digest: bytes) -> bool:
        path = Path(self.path(digest))
        with self._lock, suppress(FileNotFoundError):
            size = path.stat().st_size
            path.unlink()
            self._local_count -= 1
            self._local_bytes -= size
            return True
        return False
