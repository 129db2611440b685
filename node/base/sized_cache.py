"""A cache with a limit on the total size of its values.

To limit the number of entries instead, use `bounded_dict`.
"""

from collections import OrderedDict
from collections.abc import Iterable
from threading import Lock


class SizedCache[K, V]:
    """A thread-safe cache that drops the least recently used values."""

    def __init__(self, limit_bytes: int) -> None:
        self._limit_bytes, self._used_bytes = limit_bytes, 0
        self._entries: OrderedDict[K, tuple[V, int]] = OrderedDict()
        self._lock = Lock()

    def get(self, key: K) -> V | None:
        """Return the value of a key, or None if it is not cached."""
        with self._lock:
            if key not in self._entries:
                return None
            self._entries.move_to_end(key)
            return self._entries[key][0]

    def put(self, key: K, value: V, size_bytes: int) -> None:
        """Add or replace a value. A value that is larger than the whole cache is not stored."""
        with self._lock:
            if key in self._entries:
                self._used_bytes -= self._entries.pop(key)[1]
            if size_bytes <= self._limit_bytes:
                self._entries[key] = value, size_bytes
                self._used_bytes += size_bytes
            while self._used_bytes > self._limit_bytes:
                self._used_bytes -= self._entries.popitem(last=False)[1][1]

    def remove(self, keys: Iterable[K]) -> None:
        """Drop those of these keys that are cached."""
        with self._lock:
            for key in keys:
                if key in self._entries:
                    self._used_bytes -= self._entries.pop(key)[1]

    def cached_keys(self) -> list[K]:
        with self._lock:
            return list(self._entries)
