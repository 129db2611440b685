"""Implements the store's `Reader` and `Writer` on an LMDB transaction, which `lmdb_store` begins and ends."""

from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Final

import lmdb

from .errors import StoreClosed, StoreError, StoreFull
from .lmdb_errors import store_error
from .schema import check_bounds, check_bucket, check_key, check_value

SCAN_ROWS: Final = (16, 512)
"""How many rows a range scan reads from LMDB at a time: at first, and at most. The number doubles each time."""
SCAN_BYTES_MAX: Final = 1 << 20
"""Maximum number of bytes that a scan copies in one step before it yields them."""


class MapIsFull(StoreFull):
    """LMDB's memory map is full. `LmdbStore.transact` catches this, enlarges the map and retries."""


class LmdbReader:
    """Reads the store's tables (buckets) through one LMDB transaction."""

    _is_snapshot = True

    def __init__(
        self, transaction: lmdb.Transaction[bytes], databases: dict[str, lmdb._Database], folder: Path
    ) -> None:
        self._transaction = transaction
        self._databases = databases
        self._folder = folder
        self._ended = False
        self._counts: dict[str, int] = {}

    def get(self, bucket: str, key: bytes, /) -> bytes | None:
        """Return the value stored under `key` in the table `bucket`, or None."""
        check_key(key)
        database = self._database(bucket)
        try:
            return self._transaction.get(key, db=database)
        except lmdb.Error as error:
            raise store_error(error, self._folder) from error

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
        """Yield up to `limit` (key, value) pairs with `start` <= key < `stop`, ascending unless `reverse` is set."""
        check_bounds(start, stop, limit)
        database = self._database(bucket)
        if limit == 1 and not reverse:
            return iter(self._first(database, start, stop))
        return self._rows(bucket, start, stop, reverse=reverse, limit=limit)

    def count(self, bucket: str, /) -> int:
        """Return the number of keys in the table `bucket`."""
        database = self._database(bucket)
        if self._is_snapshot and bucket in self._counts:  # each look-up of an image hash asks
            return self._counts[bucket]
        try:
            self._counts[bucket] = self._transaction.stat(database)["entries"]
        except lmdb.Error as error:
            raise store_error(error, self._folder) from error
        return self._counts[bucket]

    def end(self) -> None:
        """Invalidate this reader and drop its reference to the transaction.

        LMDB has a limited number of slots for readers, and py-lmdb frees one only when the transaction object
        is destroyed. A traceback that refers to this reader could otherwise keep the slot occupied for a long
        time.
        """
        self._ended = True
        del self._transaction

    def _first(self, database: lmdb._Database, start: bytes, stop: bytes | None) -> list[tuple[bytes, bytes]]:
        """Return a list of the first row with `start` <= key < `stop`, or an empty list.

        This avoids setting up a full scan, which matters because each look-up of an image hash needs many
        such reads.
        """
        try:
            with self._transaction.cursor(database) as cursor:
                row = cursor.item() if cursor.set_range(start) else None
        except lmdb.Error as error:
            raise store_error(error, self._folder) from error
        return [] if row is None or (stop is not None and row[0] >= stop) else [row]

    def _rows(
        self, bucket: str, start: bytes, stop: bytes | None, *, reverse: bool, limit: int | None
    ) -> Iterator[tuple[bytes, bytes]]:
        """Yield the (key, value) pairs in a range of keys.

        They are copied out of LMDB several at a time, so that no cursor stays open while the caller runs.
        """
        size, largest = SCAN_ROWS
        after: bytes | None = None
        while limit is None or limit > 0:
            size = size if limit is None else min(size, limit)
            rows, ended = self._step(bucket, start, stop, after, reverse=reverse, size=size)
            yield from rows
            if ended:
                return
            after = rows[-1][0]
            limit = None if limit is None else limit - len(rows)
            size = min(2 * size, largest)

    def _step(
        self, bucket: str, start: bytes, stop: bytes | None, after: bytes | None, *, reverse: bool, size: int
    ) -> tuple[list[tuple[bytes, bytes]], bool]:
        """Read up to `size` more rows of a scan, continuing past the key `after`. Also return whether the scan ended."""
        rows: list[tuple[bytes, bytes]] = []
        held = 0
        database = self._database(bucket)
        try:
            with self._transaction.cursor(database) as cursor:
                if reverse:
                    found = _seek_below(cursor, stop if after is None else after)
                    walk = cursor.iterprev()
                else:
                    found = _seek_from(cursor, start, after)
                    walk = cursor.iternext()
                for key, value in walk if found else ():
                    if key < start or (stop is not None and key >= stop):
                        return rows, True
                    rows.append((key, value))
                    held += len(value)
                    if len(rows) == size or held >= SCAN_BYTES_MAX:
                        return rows, False
                return rows, True
        except lmdb.Error as error:
            raise store_error(error, self._folder) from error

    def _database(self, bucket: str) -> lmdb._Database:
        if self._ended:
            raise StoreClosed(
                "a reader was used after its transaction ended", advice="read inside the transaction"
            )
        check_bucket(bucket)
        return self._databases[bucket]


class LmdbWriter(LmdbReader):
    """Reads and writes all buckets through LMDB's single write transaction."""

    _is_snapshot = False
    map_is_full = False
    written_bytes = 0

    def put(self, bucket: str, key: bytes, value: bytes, /) -> None:
        """Store `value` under `key` in the table `bucket`, replacing any existing value."""
        self.put_many(bucket, ((key, value),))

    def put_many(self, bucket: str, rows: Iterable[tuple[bytes, bytes]], /) -> None:
        """Store every (key, value) pair of `rows` in the table `bucket`."""
        database, put = self._database(bucket), self._transaction.put
        try:
            for key, value in rows:
                check_key(key)
                check_value(value)
                self.written_bytes += len(key) + len(value)
                put(key, value, db=database)
        except lmdb.Error as error:
            raise self._failure(error) from error

    def delete(self, bucket: str, key: bytes, /) -> None:
        """Delete `key` from the table `bucket`, if it exists."""
        check_key(key)
        database = self._database(bucket)
        try:
            self._transaction.delete(key, db=database)
        except lmdb.Error as error:
            raise self._failure(error) from error

    def _failure(self, error: lmdb.Error) -> StoreError:
        if isinstance(error, lmdb.MapFullError):
            self.map_is_full = True
            return MapIsFull("the map is full; the transaction is run again on a larger one")
        return store_error(error, self._folder)


def _seek_from(cursor: lmdb.Cursor[bytes], start: bytes, after: bytes | None) -> bool:
    """Put the cursor on the first key that is >= start, or > after when that is given."""
    if after is None:
        return cursor.set_range(start)
    return cursor.set_range(after) and (cursor.key() != after or cursor.next())


def _seek_below(cursor: lmdb.Cursor[bytes], stop: bytes | None) -> bool:
    """Move the cursor to the last key below `stop`, and return whether there is one. None means no upper limit."""
    if stop is None:
        return cursor.last()
    if stop == b"":
        return False
    return cursor.prev() if cursor.set_range(stop) else cursor.last()
