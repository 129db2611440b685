"""Caches images fetched from peers in a folder with a quota, evicting those of the oldest blocks first.

The cache also shrinks when the disk fills up, because the chain needs the space more. On a mirror, a full
cache refuses new files instead of evicting old ones. Each file's modification time is set to its block's
time, so no other index is needed after a restart. Calls do file I/O, so make them in an executor.
"""

import logging
import os
import shutil
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from threading import Lock
from typing import Final

from facechain.node.wire.limits import MAX_FILE_BYTES
from facechain.system.files.short_files import is_short

from .hashed_files import HashedFiles

FREE_DISK_BYTES: Final = 2**30
"""Disk space that the cache of fetched images always leaves free."""

SPARE_SHARE: Final = 1 / 16
"""Fraction of its quota that the cache frees beyond what is needed, whenever it has to evict files.

This makes evictions rare, which matters because each one scans all files to find the oldest.
"""

_log = logging.getLogger(__name__)


class FetchedImages:
    """A thread-safe disk cache of images fetched from peers. Call `count_files` before using it."""

    def __init__(
        self, root: Path, *, quota_bytes: int, free_disk_bytes: int = FREE_DISK_BYTES, evicts: bool = True
    ) -> None:
        """Cache image files in the folder `root`, using at most `quota_bytes`. A quota of 0 disables the cache."""
        self._files = HashedFiles(root, on_damaged=self._drop_damaged)
        self._quota_bytes = quota_bytes
        self._free_disk_bytes = free_disk_bytes
        self._evicts = evicts
        self._lock = Lock()
        self._oldest_s = 0
        """A lower bound on the modification times of the cached files, in Unix seconds."""
        self._is_counted = False
        self.size_bytes = 0
        self.count = 0
        self.losses = 0
        """How often files were deleted to make room, or because they were damaged."""

    @property
    def is_wanted(self) -> bool:
        """Whether the cache is enabled, that is, its quota is above 0."""
        return self._quota_bytes > 0

    def get(self, digest: bytes, *, size: int = -1) -> bytes | None:
        """Return a cached image, or its first `size` bytes. Return None if it is not cached."""
        return self._files.get(digest, size=size)

    def __contains__(self, digest: bytes) -> bool:
        return digest in self._files

    def among(self, digests: Collection[bytes]) -> set[bytes]:
        """Return those of `digests` that are in the cache."""
        return self._files.among(digests)

    def digests(self) -> Iterator[bytes]:
        """Yield the hashes of all cached files."""
        return self._files.digests()

    def section(self, first: int) -> list[bytes]:
        """Return the hashes of the cached files that start with the byte `first`."""
        return self._files.section(first)

    def count_files(self) -> None:
        """Scan the folder to initialise the file count, total size and oldest time.

        The cache is not synced. Files that a power cut has shortened are deleted here, so that they are fetched again.
        """
        with self._lock:
            self._scan()

    def fit(self) -> None:
        """Evict the oldest files if the cache exceeds its quota or the disk is nearly full."""
        with self._lock:
            before = self.count
            self._fit(0, None)
            if self.count < before and self._allowed() < self._quota_bytes:
                _log.warning(
                    "the disk is nearly full, so %d cached images were deleted; to keep all files, start the "
                    "node with --mirror",
                    before - self.count,
                )

    def keep(self, images: Mapping[bytes, bytes], time_s: int) -> bool:
        """Cache images from a block with the Unix time `time_s`, evicting older ones. Return False if they do not fit.

        Raises:
            OSError: a file could not be written.
        """
        with self._lock:
            needed = sum(map(len, images.values()))
            if not self._fit(needed, time_s):
                return False
            for digest, data in images.items():
                if digest not in self._files:
                    self._files.write(digest, data, time_s=time_s)
                    self.size_bytes += len(data)
                    self.count += 1
            self._oldest_s = min(self._oldest_s, time_s) if self._oldest_s else time_s
            return True

    def sync(self, digests: Collection[bytes]) -> None:
        """Sync these files to disk. Use this for files that cannot be fetched from a peer again."""
        self._files.sync(digests)

    def dated(self, time_s: int) -> list[bytes]:
        """Return the hashes of the cached images whose block has the Unix time `time_s`. This scans all files."""
        found = (path for path, state in self._files.files() if int(state.st_mtime) == time_s)
        return [bytes.fromhex(os.path.basename(path)) for path in found]  # noqa: PTH119 - thousands at a time

    def remove(self, digests: Iterable[bytes]) -> int:
        """Delete images from the cache, and return how many were present."""
        with self._lock:
            if self._is_counted and not self.count:
                return 0
            return sum(self._unlink(self._files.path(digest)) for digest in digests)

    def remove_leftovers(self, digests: Collection[bytes]) -> None:
        """Delete the temporary files that interrupted writes of these images may have left."""
        with self._lock:
            self._files.remove_leftovers(digests)

    def _drop_damaged(self, digest: bytes) -> None:
        self.losses += self.remove((digest,))

    def room_for(self, time_s: int) -> bool:
        """Return whether the cache could take an image from a block with the Unix time `time_s`.

        It can if it has free space, or if it can evict images of older blocks. The answer may be too
        optimistic, because only a lower bound on the time of the oldest image is known.
        """
        with self._lock:
            allowed = self._allowed()
            return allowed > 0 and (self.size_bytes < allowed or (self._evicts and time_s > self._oldest_s))

    def is_full(self) -> bool:
        """Return whether the cache has no more room than an eviction leaves, so that it may lack older files."""
        with self._lock:
            allowed = self._allowed()
            return allowed - self.size_bytes < allowed * SPARE_SHARE + MAX_FILE_BYTES

    def _allowed(self) -> int:
        """Return the size that the cache may have now, given its quota and the free disk space."""
        try:
            free = shutil.disk_usage(self._existing_folder()).free
        except OSError:
            return 0
        return min(self._quota_bytes, self.size_bytes + free - self._free_disk_bytes)

    def _existing_folder(self) -> Path:
        """Return the cache folder, or its nearest existing ancestor."""
        folder = self._files.root
        while not folder.exists() and folder != folder.parent:
            folder = folder.parent
        return folder

    def _fit(self, needed: int, time_s: int | None) -> bool:
        """Make room in the cache for `needed` more bytes, and return whether that succeeded.

        Only images from blocks older than the Unix time `time_s` are evicted, or any if it is None.
        """
        allowed = self._allowed()
        if self.size_bytes + needed <= allowed:
            return True
        if not self._evicts:
            return False
        if time_s is not None and (needed > allowed or time_s <= self._oldest_s):
            return False
        self._drop_oldest(max(allowed - needed - int(max(allowed, 0) * SPARE_SHARE), 0), time_s)
        return self.size_bytes + needed <= allowed

    def _drop_oldest(self, left_bytes: int, time_s: int | None) -> None:
        """Delete cached images, oldest first, until the cache is no larger than `left_bytes`.

        If `time_s` is given, only images from blocks older than that Unix time are deleted.
        """
        dates = Counter[int]()
        for _, state in self._files.files():
            dates[int(state.st_mtime)] += state.st_size
        last, freed = -1, 0
        for date in sorted(dates):
            if freed >= self.size_bytes - left_bytes or (time_s is not None and date >= time_s):
                break
            last, freed = date, freed + dates[date]
        stay = set[int]()
        for path, state in self._files.files():
            date = int(state.st_mtime)
            if date < last or (date == last and self.size_bytes > left_bytes):
                self._unlink(path)
            else:
                stay.add(date)
        self._oldest_s = min(stay, default=0)
        self.losses += last >= 0

    def _scan(self) -> None:
        self.size_bytes = self.count = self._oldest_s = 0
        for path, state in self._files.files():
            if self._is_short(path, state.st_size):
                Path(path).unlink(missing_ok=True)
                continue
            self.size_bytes += state.st_size
            self.count += 1
            self._oldest_s = min(self._oldest_s or int(state.st_mtime), int(state.st_mtime))
        self._is_counted = True

    def _is_short(self, path: str, size_bytes: int) -> bool:
        return is_short(path, size_bytes)

    def _unlink(self, path: str) -> bool:
        with suppress(FileNotFoundError):
            size = os.stat(path).st_size  # noqa: PTH116 - thousands at a time
            os.unlink(path)  # noqa: PTH108
            self.size_bytes -= size
            self.count -= 1
            return True
        return False
