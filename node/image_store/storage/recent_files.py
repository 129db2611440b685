"""Keeps in memory the newest files that were fetched on demand and did not fit into the cache on disk.

A file that many visitors ask for is then fetched once, and a peer for which it was fetched can collect it.
"""

from collections.abc import Iterable
from typing import Final

from facechain.node.base.sized_cache import SizedCache

RECENT_BYTES: Final = 32 << 20
RECENT_FILES: Final = 4_096


class RecentFiles:
    """A thread-safe, bounded set of files by hash, which drops the least recently used first."""

    def __init__(self) -> None:
        self._files = SizedCache[bytes, bytes](RECENT_BYTES)

    def get(self, digest: bytes, *, size: int = -1) -> bytes | None:
        """Return a file, or its first `size` bytes, or None if it is not here."""
        data = self._files.get(digest)
        return data if data is None or size < 0 else data[:size]

    def digests(self) -> list[bytes]:
        return self._files.cached_keys()

    def add(self, digest: bytes, data: bytes) -> None:
        self._files.put(digest, data, max(len(data), RECENT_BYTES // RECENT_FILES))

    def remove(self, digests: Iterable[bytes]) -> None:
        self._files.remove(digests)
