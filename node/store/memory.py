"""Implements the node's key-value store in memory, for tests and simulations.

It behaves as the module `store.interface` specifies, except that nothing survives the process. A table is
copied only if it changes while a read is open. A test can pass a callback, `on_operation`, that runs before
each operation and can make it fail as a crash would.
"""

import heapq
from bisect import bisect_left, insort
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from enum import StrEnum
from itertools import islice
from threading import Lock
from typing import Final

from .errors import StoreClosed
from .interface import Reader, Store, Writer
from .schema import BUCKETS, check_bounds, check_bucket, check_key, check_value
from .thread_locks import StoreLocks

_INSORT_KEYS_MAX: Final = 16
"""Up to this many new keys, inserting each one is faster than sorting the whole list again."""


class Operation(StrEnum):
    """The store operations at which a test can inject a failure.

    The test's hook is called just before each operation. `COMMITTED` is the exception: it follows a commit.
    """

    READ = "read"
    TRANSACT = "transact"
    GET = "get"
    SCAN = "scan"
    COUNT = "count"
    PUT = "put"
    DELETE = "delete"
    COMMIT = "commit"
    COMMITTED = "committed"


FaultHook = Callable[[Operation], None]
"""A function that the in-memory store calls at each operation, so that a test can inject a failure.

An exception from it aborts the transaction, unless that has already been committed.
"""


class _Table:
    """One table of the in-memory store: its rows and their sorted keys.

    `readers` counts the open read transactions that use this object. While there are any, a write changes a
    copy.
    """

    __slots__ = ("keys", "readers", "rows")

    def __init__(self, rows: dict[bytes, bytes], keys: list[bytes]) -> None:
        self.rows = rows
        self.keys = keys
        self.readers = 0

    def between(self, start: bytes, stop: bytes | None, *, reverse: bool) -> Iterator[bytes]:
        low = bisect_left(self.keys, start)
        high = len(self.keys) if stop is None else bisect_left(self.keys, stop)
        indexes = range(low, high)
        return map(self.keys.__getitem__, reversed(indexes) if reverse else indexes)

    def changed(self, changes: Mapping[bytes, bytes | None]) -> _Table:
        """Apply `changes` and return the table. If a read is using this table, a copy is changed instead."""
        table = _Table(self.rows.copy(), self.keys.copy()) if self.readers else self
        gone = {key for key, value in changes.items() if value is None and key in table.rows}
        for key in gone:
            del table.rows[key]
        if gone:
            table.keys = [key for key in table.keys if key not in gone]
        put = {key: value for key, value in changes.items() if value is not None}
        new = [key for key in put if key not in table.rows]
        table.rows.update(put)
        if len(new) <= _INSORT_KEYS_MAX:
            for key in new:
                insort(table.keys, key)
        else:
            table.keys.extend(new)
            table.keys.sort()
        return table


class _MemoryReader:
    """Reads one snapshot of all tables."""

    def __init__(self, tables: dict[str, _Table], hook: FaultHook) -> None:
        self._tables = tables
        self._hook = hook
        self._ended = False

    def get(self, bucket: str, key: bytes, /) -> bytes | None:
        self._table(Operation.GET, bucket)
        check_key(key)
        return self._value(bucket, key)

    def scan(
        self,
        bucket: str,
        /,
        *,
        start: bytes = b"",
        stop: bytes | None = None,
        reverse: bool = False,
        limit: int | None = None,
    ) -> Iterator[tuple[bytes, bytes]]:
        self._table(Operation.SCAN, bucket)
        check_bounds(start, stop, limit)
        return islice(self._rows(bucket, self._keys(bucket, start, stop, reverse=reverse)), limit)

    def count(self, bucket: str, /) -> int:
        return len(self._table(Operation.COUNT, bucket).rows)

    def end(self) -> None:
        """Invalidate this reader, so that further use raises StoreClosed."""
        self._ended = True

    def _keys(self, bucket: str, start: bytes, stop: bytes | None, *, reverse: bool) -> Iterator[bytes]:
        return self._tables[bucket].between(start, stop, reverse=reverse)

    def _rows(self, bucket: str, keys: Iterator[bytes]) -> Iterator[tuple[bytes, bytes]]:
        self._check_live()
        for key in keys:
            if (value := self._value(bucket, key)) is not None:
                yield key, value
                self._check_live()

    def _value(self, bucket: str, key: bytes) -> bytes | None:
        return self._tables[bucket].rows.get(key)

    def _table(self, operation: Operation, bucket: str) -> _Table:
        self._check_live()
        self._hook(operation)
        check_bucket(bucket)
        return self._tables[bucket]

    def _check_live(self) -> None:
        if self._ended:
            raise StoreClosed(
                "a reader was used after its transaction ended", advice="read inside the transaction"
            )


class _MemoryWriter(_MemoryReader):
    """Buffers a transaction's changes on top of the current tables."""

    def __init__(self, tables: dict[str, _Table], hook: FaultHook) -> None:
        super().__init__(tables, hook)
        self.changes: dict[str, dict[bytes, bytes | None]] = {bucket: {} for bucket in BUCKETS}

    def _keys(self, bucket: str, start: bytes, stop: bytes | None, *, reverse: bool) -> Iterator[bytes]:
        new = [key for key in self.changes[bucket] if key not in self._tables[bucket].rows]
        fresh = (key for key in sorted(new, reverse=reverse) if start <= key and (stop is None or key < stop))
        return heapq.merge(super()._keys(bucket, start, stop, reverse=reverse), fresh, reverse=reverse)

    def count(self, bucket: str, /) -> int:
        table = self._table(Operation.COUNT, bucket)
        change = sum((value is not None) - (key in table.rows) for key, value in self.changes[bucket].items())
        return len(table.rows) + change

    def put(self, bucket: str, key: bytes, value: bytes, /) -> None:
        self._table(Operation.PUT, bucket)
        check_key(key)
        check_value(value)
        self.changes[bucket][key] = bytes(value)

    def put_many(self, bucket: str, rows: Iterable[tuple[bytes, bytes]], /) -> None:
        for key, value in rows:
            self.put(bucket, key, value)

    def delete(self, bucket: str, key: bytes, /) -> None:
        self._table(Operation.DELETE, bucket)
        check_key(key)
        self.changes[bucket][key] = None

    def _value(self, bucket: str, key: bytes) -> bytes | None:
        changes = self.changes[bucket]
        return changes[key] if key in changes else super()._value(bucket, key)


def _no_fault(operation: Operation) -> None:
    """Do nothing: the default hook, which injects no failure."""


class MemoryStore(Store):
    """The node's key-value store, kept in memory.

    After it is closed, the method `reopen` returns a new store with the same contents, to simulate a restart.
    """

    def __init__(self, *, on_operation: FaultHook = _no_fault) -> None:
        self._tables = {bucket: _Table({}, []) for bucket in BUCKETS}
        self._hook = on_operation
        self._gate = StoreLocks()
        self._versions = Lock()

    @classmethod
    def open(cls, *, on_operation: FaultHook = _no_fault) -> MemoryStore:
        """Return an empty store."""
        return cls(on_operation=on_operation)

    def reopen(self, *, on_operation: FaultHook = _no_fault) -> MemoryStore:
        """Return a new store with what was committed to this one, as after a crash or a restart."""
        store = MemoryStore(on_operation=on_operation)
        with self._versions:
            store._tables = {name: _Table(t.rows.copy(), t.keys.copy()) for name, t in self._tables.items()}
        return store

    @contextmanager
    def read(self) -> Iterator[Reader]:
        """Open a consistent, read-only snapshot of the store for the duration of a `with` block."""
        with self._gate.reading():
            self._hook(Operation.READ)
            with self._versions:
                tables = self._tables.copy()
                for table in tables.values():
                    table.readers += 1
            reader = _MemoryReader(tables, self._hook)
            try:
                yield reader
            finally:
                reader.end()
                with self._versions:
                    for table in tables.values():
                        table.readers -= 1

    def transact[T](self, change: Callable[[Writer], T], /) -> T:
        """Run `change` in a write transaction and return its result. If it raises, no change is kept."""
        with self._gate.writing():
            self._hook(Operation.TRANSACT)
            writer = _MemoryWriter(self._tables, self._hook)
            try:
                result = change(writer)
            finally:
                writer.end()
            self._hook(Operation.COMMIT)
            with self._versions:
                for bucket, changes in writer.changes.items():
                    if changes:
                        self._tables[bucket] = self._tables[bucket].changed(changes)
            self._hook(Operation.COMMITTED)
            return result

    def close(self) -> None:
        """Wait for open transactions to end, then refuse new ones."""
        self._gate.close()
