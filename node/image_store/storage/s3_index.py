"""Keeps a local SQLite list of the image files in a node's S3 bucket.

With it, the node knows which files exist and how much space they use without asking S3. The list also records
pending writes and deletions, so that they survive a crash or an outage. If it is missing or damaged, it is rebuilt by
listing the bucket. It is thread-safe, and its calls do file I/O.
"""

import logging
import sqlite3
import threading
import time
from collections.abc import Container, Iterable, Iterator
from contextlib import closing, contextmanager
from enum import IntEnum
from itertools import islice
from pathlib import Path
from typing import Any, Final

from facechain.node.base.sqlite_files import connect, delete_database, is_damage, start_writing, version_of

VERSION: Final = 1
"""The version of the tables. A file with the version 0 has the same tables."""
HEAD_BYTES: Final = 16
"""Number of leading bytes of each file that the index keeps, enough to show whether the file is encrypted."""

_SCHEMA: Final = """
CREATE TABLE IF NOT EXISTS bucket (url TEXT NOT NULL, is_listed INTEGER NOT NULL);
CREATE TABLE IF NOT EXISTS files (
    digest BLOB PRIMARY KEY, state INTEGER NOT NULL, size INTEGER NOT NULL, added_s REAL NOT NULL, head BLOB
) WITHOUT ROWID;
CREATE INDEX IF NOT EXISTS unsettled ON files (state) WHERE state != 0;
CREATE TABLE IF NOT EXISTS old_versions_1 (digest BLOB PRIMARY KEY) WITHOUT ROWID;
"""

_TOTALS: Final = """
BEGIN;
CREATE TABLE totals AS SELECT count(*) AS count, coalesce(sum(size), 0) AS size FROM files WHERE state = 0;
CREATE TRIGGER added AFTER INSERT ON files WHEN new.state = 0 BEGIN
    UPDATE totals SET count = count + 1, size = size + new.size;
END;
CREATE TRIGGER removed AFTER DELETE ON files WHEN old.state = 0 BEGIN
    UPDATE totals SET count = count - 1, size = size - old.size;
END;
CREATE TRIGGER changed AFTER UPDATE OF state ON files BEGIN
    UPDATE totals SET count = count + (new.state = 0) - (old.state = 0),
        size = size + new.size * (new.state = 0) - old.size * (old.state = 0);
END;
CREATE TRIGGER replaced BEFORE INSERT ON files WHEN new.state != 0 BEGIN
    DELETE FROM files WHERE digest = new.digest;
END;
COMMIT;
"""
"""Spares a start from counting the files. Triggers keep the totals right whatever writes to the file.

The last one is needed because INSERT OR REPLACE runs no trigger for the row that it deletes.
"""

_log = logging.getLogger(__name__)


class ObjectState(IntEnum):
    """The state of an S3 object according to the local index."""

    STORED = 0
    WRITING = 1
    """The S3 bucket may or may not have the file: an upload was not confirmed, or a download did not find it intact."""
    DELETING = 2


class BucketIndex:
    """A local SQLite database that lists the files in an S3 bucket.

    The database is opened on first use, and its errors are raised as OSError.
    """

    def __init__(self, path: Path, url: str) -> None:
        """Use the SQLite file `path` as the list of the files in the S3 bucket at `url`.

        If that file was made for another bucket, it is emptied when it is opened.
        """
        self._path = path
        self._url = url
        self._lock = threading.RLock()
        self._connection: sqlite3.Connection | None = None
        self._is_listed = False
        self.next_page: str | None = None
        """Where the listing of the bucket continues, while the index is incomplete."""
        self.count = 0
        self.size_bytes = 0
        self.deleting_count = 0
        """The number of files that are still to be deleted from the bucket."""
        self.old_version_count = 0
        """The number of deleted files of which the bucket may still have an old version."""
        self.changes = [0] * 256
        """Counts the files added since start-up, so that a reader can tell where to look for new ones.

        There are 256 counters, one for each first byte of a file's hash.
        """

    def is_listed(self) -> bool:
        """Return whether the index is complete, because the whole bucket has been listed once."""
        with self._transaction():
            return self._is_listed

    def mark_listed(self) -> None:
        """Record that the index is complete, because the list of all the bucket's files has been fetched from S3."""
        with self._transaction() as database:
            database.execute("UPDATE bucket SET is_listed = 1")
            self._is_listed = True

    def state(self, digest: bytes) -> ObjectState | None:
        """Return whether a file is stored, being written or being deleted, or None if the index does not list it."""
        rows = self._rows("SELECT state FROM files WHERE digest = ?", digest)
        return ObjectState(rows[0][0]) if rows else None

    def size_of(self, digest: bytes) -> int | None:
        """Return the size in bytes of the file with this hash, or None if it is not known to be stored in S3."""
        rows = self._rows("SELECT size FROM files WHERE digest = ? AND state = 0", digest)
        return rows[0][0] if rows else None

    def head(self, digest: bytes) -> bytes | None:
        """Return the first bytes of a stored file, or None if the index has no copy of them."""
        rows = self._rows("SELECT head FROM files WHERE digest = ? AND state = 0", digest)
        return rows[0][0] if rows else None

    def set_head(self, digest: bytes, data: bytes) -> None:
        """Record the first bytes of a file, which show whether it is encrypted without a request to S3."""
        self._rows("UPDATE files SET head = ? WHERE digest = ?", data[:HEAD_BYTES], digest)

    def stored(self, first: int, *, before_s: float) -> list[bytes]:
        """Return the hashes that start with the byte `first`, of files stored in S3 before the Unix time `before_s`."""
        query = "SELECT digest FROM files WHERE digest BETWEEN ? AND ? AND state = 0 AND added_s < ?"
        return [row[0] for row in self._rows(query, bytes([first]), bytes([first]) + b"\xff" * 32, before_s)]

    def some_stored(self, start: bytes, limit: int) -> list[bytes]:
        """Return the hashes of up to `limit` stored files, from the hash `start` on and then from the lowest."""
        query = "SELECT digest FROM files WHERE digest >= ? AND state = 0 LIMIT ?"
        rows = [*self._rows(query, start, limit), *self._rows(query, b"", limit)]
        return list(dict.fromkeys(row[0] for row in rows))[:limit]

    def unsettled(self, limit: int, *, skip: Container[bytes] = ()) -> list[bytes]:
        """Return the hashes of up to `limit` files with a pending write or deletion. Deletions come first."""
        query = "SELECT digest FROM files WHERE state != 0 ORDER BY state DESC"
        with self._transaction() as database, closing(database.execute(query)) as rows:
            return list(islice((digest for (digest,) in rows if digest not in skip), limit))

    def begin_write(self, digest: bytes, data: bytes) -> None:
        """Record that a new file is about to be uploaded to S3, so that the upload is checked after a crash."""
        row = (digest, ObjectState.WRITING, len(data), time.time(), data[:HEAD_BYTES])
        with self._transaction() as database:
            query = "SELECT count(*) FROM files WHERE digest = ? AND state = 2"
            self.deleting_count -= database.execute(query, (digest,)).fetchone()[0]
            database.execute("INSERT OR REPLACE INTO files VALUES (?, ?, ?, ?, ?)", row)
            self._forget_old_version(database, digest)

    def confirm_write(self, digest: bytes) -> None:
        """Record that a file's upload to S3 has succeeded. Do nothing if the file was deleted in the meantime."""
        with self._transaction() as database:
            for (size,) in self._rows("SELECT size FROM files WHERE digest = ? AND state = 1", digest):
                database.execute("UPDATE files SET state = 0 WHERE digest = ?", (digest,))
                self._count(digest, size)

    def doubt(self, digest: bytes) -> None:
        """Record that a file may be missing from S3. It is treated as absent until `confirm_write` is called."""
        with self._transaction() as database:
            if (size := self.size_of(digest)) is not None:
                database.execute("UPDATE files SET state = 1 WHERE digest = ?", (digest,))
                self.count -= 1
                self.size_bytes -= size

    def recheck(self, files: Iterable[tuple[bytes, int]]) -> None:
        """Treat files, given as (hash, size), as absent until a download has confirmed them. Deletions stay."""
        with self._transaction() as database:
            for digest, size in files:
                if not database.execute("SELECT 1 FROM files WHERE digest = ?", (digest,)).fetchone():
                    database.execute(
                        "INSERT INTO files VALUES (?, 1, ?, ?, NULL)", (digest, size, time.time())
                    )
                database.execute("UPDATE files SET state = 1 WHERE digest = ? AND state = 0", (digest,))
            self.count, self.size_bytes = database.execute("SELECT count, size FROM totals").fetchone()

    def add_listed(self, files: Iterable[tuple[bytes, int]]) -> None:
        """Add the (hash, size) pairs that listing the S3 bucket returned. Files already in the index are unchanged."""
        with self._transaction() as database:
            for digest, size in files:
                row = (digest, size, time.time())
                if database.execute("INSERT OR IGNORE INTO files VALUES (?, 0, ?, ?, NULL)", row).rowcount:
                    self._count(digest, size)

    def begin_delete(self, digests: Iterable[bytes]) -> int:
        """Record that files are to be deleted; return how many of them were stored."""
        with self._transaction() as database:
            before = self.count
            for digest in digests:
                query = "SELECT state, size FROM files WHERE digest = ?"
                row = database.execute(query, (digest,)).fetchone()
                if row is not None or not self._is_listed:
                    database.execute("INSERT OR REPLACE INTO files VALUES (?, 2, 0, 0, NULL)", (digest,))
                    self.deleting_count += row is None or row[0] != ObjectState.DELETING
                if row is not None and row[0] == ObjectState.STORED:
                    self.count -= 1
                    self.size_bytes -= row[1]
            return before - self.count

    def forget(self, digest: bytes, state: ObjectState, *, has_old_version: bool = False) -> None:
        """Remove a file's entry if it still has the given `state`, and note whether the bucket keeps a version of it."""
        with self._transaction() as database:
            query = "DELETE FROM files WHERE digest = ? AND state = ?"
            if database.execute(query, (digest, state)).rowcount and state is ObjectState.DELETING:
                self.deleting_count -= 1
            if has_old_version:
                query = "INSERT OR IGNORE INTO old_versions_1 VALUES (?)"
                self.old_version_count += database.execute(query, (digest,)).rowcount

    def some_old_versions(self, limit: int) -> list[bytes]:
        """Return a random choice of the deleted files of which the bucket may still have an old version."""
        return [
            row[0] for row in self._rows("SELECT digest FROM old_versions_1 ORDER BY random() LIMIT ?", limit)
        ]

    def forget_old_version(self, digest: bytes) -> None:
        """Record that the bucket has no version of a deleted file any more."""
        with self._transaction() as database:
            self._forget_old_version(database, digest)

    def _forget_old_version(self, database: sqlite3.Connection, digest: bytes) -> None:
        query = "DELETE FROM old_versions_1 WHERE digest = ?"
        self.old_version_count -= database.execute(query, (digest,)).rowcount

    def close(self) -> None:
        with self._lock:
            if self._connection is not None:
                self._connection.close()
                self._connection = None

    def _count(self, digest: bytes, size: int) -> None:
        self.count += 1
        self.size_bytes += size
        self.changes[digest[0]] += 1

    def _rows(self, query: str, *values: object) -> list[Any]:
        with self._transaction() as database:
            return database.execute(query, values).fetchall()

    @contextmanager
    def _transaction(self) -> Iterator[sqlite3.Connection]:
        with self._lock:
            try:
                with self._connection or self._open_or_rebuild() as database:
                    yield database
            except sqlite3.Error as error:
                self.close()  # the totals are read again when it is opened
                if is_damage(error):
                    self._discard(error)
                raise OSError(f"{self._path.name}: {error}") from error

    def _open_or_rebuild(self) -> sqlite3.Connection:
        try:
            return self._open()
        except sqlite3.Error as error:
            if not is_damage(error):
                raise
            self.close()
            self._discard(error)
            return self._open()

    def _discard(self, error: sqlite3.Error) -> None:
        _log.warning("%s is damaged, so it will be rebuilt from the bucket: %s", self._path, error)
        delete_database(self._path)
        self.next_page = None

    def _open(self) -> sqlite3.Connection:
        self._connection = database = connect(self._path)
        if (version := version_of(database)) > VERSION:
            raise sqlite3.NotSupportedError(
                "it was written by a newer release; stop the node and delete the file"
            )
        start_writing(database, is_durable=True)
        if version < VERSION:
            database.execute(f"PRAGMA user_version = {VERSION}")
        database.executescript(_SCHEMA)
        if not database.execute("SELECT 1 FROM sqlite_master WHERE name = 'totals'").fetchone():
            database.executescript(_TOTALS)
        with database:
            row = database.execute("SELECT is_listed FROM bucket WHERE url = ?", (self._url,)).fetchone()
            if row is None:
                database.execute("DELETE FROM files")
                database.execute("DELETE FROM old_versions_1")
                database.execute("DELETE FROM bucket")
                database.execute("INSERT INTO bucket VALUES (?, 0)", (self._url,))
        self._is_listed = bool(row and row[0])
        self.count, self.size_bytes = database.execute("SELECT count, size FROM totals").fetchone()
        query = (
            "SELECT count(*) FROM files WHERE state != 0 AND state = 2"  # the first term selects the index
        )
        (self.deleting_count,) = database.execute(query).fetchone()
        (self.old_version_count,) = database.execute("SELECT count(*) FROM old_versions_1").fetchone()
        return database
