"""Images that came from peers, within a quota: those of the newest blocks stay.

Owns the folder, its quota and who has to go. It is a cache, so it also gives way when the disk gets full: the chain needs
the room more. A file is dated with the time of its block, which is all that has to be known of it after a restart.
Calls do file I/O; make them in an executor.
"""

from __future__ import annotations

import math
import os
import shutil
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from threading import Lock
from typing import Final

from .hashed_files import HashedFiles

FREE_DISK_BYTES: Final = 2**30
"""What fetched images leave of the disk."""

SPARE_SHARE: Final = 1 / 16
"""Of the quota that is made free at a time, since finding the oldest files takes a look at all."""


class FetchedImages:
    """The cache of images from peers; safe to share between threads. `count_files` comes first."""

    def __init__(self, root: Path, *, quota_bytes: int, free_disk_bytes: int = FREE_DISK_BYTES) -> None:
        """Keep files in `root`; a quota of 0 keeps none."""
        self._files = HashedFiles(root)
        self._quota_bytes = quota_bytes
        self._free_disk_bytes = free_disk_bytes
        self._lock = Lock()
        self._oldest_s = 0
        """No file is older."""
        self._is_counted = False
        self.size_bytes = 0
        self.count = 0

    @property
    def is_wanted(self) -> bool:
        """Whether the operator wants any."""
        return self._quota_bytes > 0

    def get(self, digest: bytes, *, size: int = -1) -> bytes | None:
        """Return an image's bytes, or the first of them; None when it is not here."""
        return self._files.get(digest, size=size)

    def __contains__(self, digest: bytes) -> bool:
        return digest in self._files

    def among(self, digests: Collection[bytes]) -> set[bytes]:
        """Return which of these images are here."""
        return self._files.among(digests)

    def digests(self) -> Iterator[bytes]:
        """Yield the hashes of all."""
        for first in range(256):
            yield from self._files.written_before(math.inf, first=first)

    def count_files(self) -> None:
        """Find what an earlier run left."""
        with self._lock:
            self._look()

    def fit(self) -> None:
        """Drop what has no room any more, as the quota is now and the disk."""
        with self._lock:
            self._fit(0, None)

    def keep(self, images: Mapping[bytes, bytes], time_s: int) -> bool:
        """Keep images of a block of that time in place of older ones; False when there is no room for them.

        Raises:
            OSError: the disk does not take them.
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

    def dated(self, time_s: int) -> list[bytes]:
        """Return the images of blocks of that time, after a look at all."""
        found = (path for path, state in self._files.files() if int(state.st_mtime) == time_s)
        return [bytes.fromhex(os.path.basename(path)) for path in found]  # noqa: PTH119 - thousands at a time

    def remove(self, digests: Iterable[bytes]) -> int:
        """Forget images; return how many were here."""
        with self._lock:
            if self._is_counted and not self.count:
                return 0
            return sum(self._unlink(self._files.path(digest)) for digest in digests)

    def room_for(self, time_s: int) -> bool:
        """Tell whether an image of a block of that time would find a place."""
        with self._lock:
            allowed = self._allowed()
            return allowed > 0 and (self.size_bytes < allowed or time_s > self._oldest_s)

    def _allowed(self) -> int:
        """Return how many bytes may be here at present."""
        try:
            free = shutil.disk_usage(self._existing()).free
        except OSError:
            return 0
        return min(self._quota_bytes, self.size_bytes + free - self._free_disk_bytes)

    def _existing(self) -> Path:
        """Return the folder, or the one above it that is there."""
        folder = self._files.root
        while not folder.exists() and folder != folder.parent:
            folder = folder.parent
        return folder

    def _fit(self, needed: int, time_s: int | None) -> bool:
        """Make room for so many bytes; None as time: whatever has to go goes."""
        allowed = self._allowed()
        if self.size_bytes + needed <= allowed:
            return True
        if time_s is not None and (needed > allowed or time_s <= self._oldest_s):
            return False
        self._drop_oldest(max(allowed - needed - int(self._quota_bytes * SPARE_SHARE), 0), time_s)
        return self.size_bytes + needed <= allowed

    def _drop_oldest(self, left_bytes: int, time_s: int | None) -> None:
        """Remove files older than `time_s`, the oldest first, until so many bytes are left."""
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

    def _look(self) -> None:
        self.size_bytes = self.count = self._oldest_s = 0
        for _, state in self._files.files():
            self.size_bytes += state.st_size
            self.count += 1
            self._oldest_s = min(self._oldest_s or int(state.st_mtime), int(state.st_mtime))
        self._is_counted = True

    def _unlink(self, path: str) -> bool:
        with suppress(FileNotFoundError):
            size = os.stat(path).st_size  # noqa: PTH116 - thousands at a time
            os.unlink(path)  # noqa: PTH108
            self.size_bytes -= size
            self.count -= 1
            return True
        return False
