"""Keeps in memory the newest files that were fetched on demand and did not fit into the cache on disk.

A file that many visitors ask for is then fetched once, and a peer for which it was fetched can collect it.
"""

from __future__ import annotations

from collections.abc import Iterable
from threading import Lock
from typing import Final

RECENT_BYTES: Final = 32 << 20
RECENT_FILES: Final = 4_096


class RecentFiles:
    """A thread-safe, bounded set of files by hash, which drops the oldest first."""

    def __init__(self) -> None:
        self._files: dict[bytes, bytes] = {}
        self._size_bytes = 0
        self._lock = Lock()

    def get(self, digest: bytes, *, size: int = -1) -> bytes | None:
        """Return a file, or its first `size` bytes, or None if it is not here."""
        data = self._files.get(digest)
        return data if data is None or size < 0 else data[:size]

    def digests(self) -> list[bytes]:
        with self._lock:
            return list(self._files)

    def add(self, digest: bytes, data: bytes) -> None:
        with self._lock:
            self._size_bytes += len(data) - len(self._files.pop(digest, b""))
            self._files[digest] = data
            while self._size_bytes > RECENT_BYTES or len(self._files) > RECENT_FILES:
                self._size_bytes -= len(self._files.pop(next(iter(self._files))))

    def remove(self, digests: Iterable[bytes]) -> None:
        with self._lock:
            for digest in digests:
                self._size_bytes -= len(self._files.pop(digest, b""))
