"""Keeps an SQLite list of the files that were uploaded to this node, with their totals.

A starting node reads the totals instead of scanning every file. The list is stored outside the folder of uploads, so
if that folder is lost, the node still knows which files to recover.

The files are authoritative, and `UploadedFiles.survey` corrects the list. A failure of the list is therefore only logged,
and never fails a start, an upload or an erasure. The class is thread-safe, and its calls do file I/O.
"""

import logging
import sqlite3
import threading
import weakref
from collections.abc import Collection, Iterable, Iterator, Sequence
from enum import IntEnum, StrEnum
from pathlib import Path
from typing import Any, Final

from facechain.node.base.sqlite_files import connect, delete_database, is_damage, start_writing, version_of

VERSION: Final = 1
ROWS_PER_STEP: Final = 512
"""Maximum number of files in one query, and in one step of a scan of the list."""
ATTACHING_MAX: Final = 16
REPLACEMENT_TABLE: Final = "replaces_damaged_1"
"""The name of an empty table whose presence shows that this list replaced a damaged list.

Such a list may not know of files that were lost before it was created.
"""

_SCHEMA: Final = f"""
BEGIN;
CREATE TABLE files (digest BLOB PRIMARY KEY, location INTEGER NOT NULL, size INTEGER NOT NULL) WITHOUT ROWID;
CREATE INDEX lost ON files (digest) WHERE location = 2;
CREATE TABLE totals (count INTEGER, size INTEGER, lost INTEGER, is_complete INTEGER);
INSERT INTO totals VALUES (0, 0, 0, 0);
CREATE TRIGGER added AFTER INSERT ON files BEGIN
    UPDATE totals SET count = count + (new.location = 0), size = size + new.size, lost = lost + (new.location = 2);
END;
CREATE TRIGGER removed AFTER DELETE ON files BEGIN
    UPDATE totals SET count = count - (old.location = 0), size = size - old.size, lost = lost - (old.location = 2);
END;
PRAGMA user_version = {VERSION};
COMMIT;
"""  # noqa: S608 - only a constant is inserted
_ATTACHMENTS_SCHEMA: Final = """
CREATE TABLE IF NOT EXISTS labels (batch BLOB PRIMARY KEY, digest BLOB NOT NULL, is_lost INTEGER NOT NULL) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS attachments (
    batch BLOB, digest BLOB, is_lost INTEGER NOT NULL, PRIMARY KEY (batch, digest)
) WITHOUT ROWID;
CREATE INDEX IF NOT EXISTS attachments_by_digest ON attachments (digest);
CREATE INDEX IF NOT EXISTS lost_attachments ON attachments (batch) WHERE is_lost;
INSERT OR REPLACE INTO attachments SELECT * FROM labels;
DELETE FROM labels WHERE batch IS NOT NULL;
CREATE TABLE IF NOT EXISTS rehashing_1 (id INTEGER PRIMARY KEY, section INTEGER NOT NULL);
CREATE TABLE IF NOT EXISTS mirrored_1 (batch BLOB PRIMARY KEY) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS set_notes_1 (note TEXT, batch BLOB, PRIMARY KEY (note, batch)) WITHOUT ROWID;
"""
"""Creates the tables for attached files, and moves the rows of `labels` into `attachments`.

Some stored lists have only `labels`, with the same schema version. The other tables are added on opening.
"""
# Without recursive triggers, a row that INSERT OR REPLACE deletes would stay in the totals.
_SETTINGS: Final = "PRAGMA recursive_triggers = ON;"

_log = logging.getLogger(__name__)


class Location(IntEnum):
    """Where an uploaded file was last seen."""

    FOLDER = 0
    BUCKET = 1
    LOST = 2


class SetNote(StrEnum):
    """What a running node has found out about a set, for its next start and for backups."""

    DROPPED = "dropped"
    """The node has mirrored the set, and no longer does."""
    AT_NO_PEER = "at-no-peer"
    """The node never had a file of the set, and its peers have answered that they have none."""


class UploadList:
    """The hashes of a node's uploads. It is empty and stores nothing before `open` and after `close`."""

    def __init__(self, path: Path | None) -> None:
        """Keep the list in the file `path`, or in memory if that is None."""
        self._path = path
        self._lock = threading.RLock()
        self._database: sqlite3.Connection | None = None
        self._unsaved: list[tuple[bytes, int, int]] = []
        self._last_error = ""
        self.count = 0
        """Number of files in the folder."""
        self.size_bytes = 0
        """Total size of the files in the folder."""
        self.lost_count = 0
        self.is_complete = False
        """Whether the list has been compared with all the files at least once."""

    def open(self) -> None:
        """Read the totals, in a time that does not depend on the number of files."""
        with self._lock:
            self.close()
            try:
                self._connect(self._path)
            except sqlite3.Error as error:
                self._recover(error)

    def open_copy(self, source: sqlite3.Connection) -> None:
        """Work on a copy in memory of another list, which stays unchanged. Raises sqlite3.Error."""
        self._connect(None)
        if self._database is not None:
            source.backup(self._database)
            self._database.executescript(_ATTACHMENTS_SCHEMA)

    def close(self) -> None:
        with self._lock:
            self.save()
            self._disconnect()

    @property
    def is_open(self) -> bool:
        return self._database is not None

    def add(self, digest: bytes, location: Location, size_bytes: int = 0) -> None:
        """Buffer a file's location and its size in the folder. `save` writes the buffered rows."""
        with self._lock:
            self._unsaved.append((digest, int(location), size_bytes))
            self.count += location is Location.FOLDER
            self.size_bytes += size_bytes

    def save(self) -> None:
        """Write the rows that `add` has buffered, in one transaction."""
        with self._lock:
            rows, self._unsaved = self._unsaved, []
            self._change("INSERT OR REPLACE INTO files VALUES (?, ?, ?)", rows)

    def forget(self, digests: Iterable[bytes]) -> None:
        """Remove files from the list, so that they are not reported as lost."""
        with self._lock:
            self.save()
            self._change("DELETE FROM files WHERE digest = ?", [(digest,) for digest in digests])

    def mark_complete(self) -> None:
        """Record that the list has been compared with all the files."""
        self._change("UPDATE totals SET is_complete = 1 WHERE NOT is_complete", [()])

    def locations(self, digests: Collection[bytes]) -> dict[bytes, int]:
        """Return the `Location` of each of these files that is listed."""
        return self._column("location", digests)

    def sizes(self, digests: Collection[bytes]) -> dict[bytes, int]:
        """Return the recorded size of each listed file, or 0 if it is not in the local folder."""
        return self._column("size", digests)

    def _column(self, name: str, digests: Collection[bytes]) -> dict[bytes, int]:
        asked, found = list(digests), dict[bytes, int]()
        for start in range(0, len(asked), ROWS_PER_STEP):
            chunk = asked[start : start + ROWS_PER_STEP]
            query = f"SELECT digest, {name} FROM files WHERE digest IN ({','.join('?' * len(chunk))})"  # noqa: S608 - no input is inserted
            found.update(self._rows(query, *chunk))
        return found

    def starting_with(self, first: int) -> dict[bytes, int]:
        """Return the `Location` of each file whose hash starts with the byte `first`."""
        query = "SELECT digest, location FROM files WHERE digest BETWEEN ? AND ?"
        return dict(self._rows(query, bytes([first]), bytes([first]) + b"\xff" * 32))

    def lost_after(self, digest: bytes) -> list[bytes]:
        """Return the next few hashes of lost files, in ascending order."""
        query = "SELECT digest FROM files INDEXED BY lost WHERE location = 2 AND digest > ? ORDER BY digest LIMIT ?"
        return [row[0] for row in self._rows(query, digest, ROWS_PER_STEP)]

    def note_attachments(self, batch: bytes, digests: Iterable[bytes], *, is_lost: bool) -> None:
        """Note that a batch's attached files were uploaded, and whether the node still has them."""
        rows = [(batch, digest, is_lost) for digest in digests]
        self._change("INSERT OR REPLACE INTO attachments VALUES (?, ?, ?)", rows)

    def forget_attachments(self, batch: bytes, digests: Iterable[bytes] | None = None) -> None:
        """Remove these attached files of a batch from the list. If `digests` is None, remove all of them."""
        if digests is None:
            self._change("DELETE FROM attachments WHERE batch = ?", [(batch,)])
        else:
            rows = [(batch, digest) for digest in digests]
            self._change("DELETE FROM attachments WHERE batch = ? AND digest = ?", rows)

    def is_attachment_lost(self, batch: bytes, digest: bytes) -> bool | None:
        """Return whether an attached file is noted as missing or damaged, or None if it is not listed."""
        rows = self._rows("SELECT is_lost FROM attachments WHERE batch = ? AND digest = ?", batch, digest)
        return bool(rows[0][0]) if rows else None

    def has_lost_attachments(self, batch: bytes) -> bool:
        query = "SELECT 1 FROM attachments INDEXED BY lost_attachments WHERE is_lost AND batch = ? LIMIT 1"
        return bool(self._rows(query, batch))

    def attachments_of(self, batch: bytes) -> Iterator[bytes]:
        """Yield the hashes of a batch's attached files, reading a few at a time."""
        query, last = "SELECT digest FROM attachments WHERE batch = ? AND digest > ? ORDER BY 1 LIMIT ?", b""
        while rows := self._rows(query, batch, last, ROWS_PER_STEP):
            yield from (row[0] for row in rows)
            last = rows[-1][0]

    def attachments_starting_with(self, first: int) -> list[tuple[bytes, bytes]]:
        """Return the batch's id and the hash of each attached file whose hash starts with the byte `first`."""
        query = "SELECT batch, digest FROM attachments WHERE digest BETWEEN ? AND ?"
        return self._rows(query, bytes([first]), bytes([first]) + b"\xff" * 32)

    def rehash_section(self) -> int:
        """Return the section at which `rehashing` continues. A section is the first byte of a file's hash."""
        return next((int(row[0]) for row in self._rows("SELECT section FROM rehashing_1")), 0)

    def note_rehash_section(self, first: int) -> None:
        self._change("INSERT OR REPLACE INTO rehashing_1 VALUES (0, ?)", [(first,)])

    def note_mirrored(self, batch: bytes) -> None:
        """Note that files of a batch came from a peer, so its author does not count as a client of this node."""
        self._change("INSERT OR IGNORE INTO mirrored_1 VALUES (?)", [(batch,)])

    def mirrored_batches(self) -> set[bytes]:
        return {row[0] for row in self._rows("SELECT batch FROM mirrored_1")}

    def is_mirrored(self, batch: bytes) -> bool:
        return bool(self._rows("SELECT 1 FROM mirrored_1 WHERE batch = ?", batch))

    def noted(self, note: SetNote) -> set[bytes]:
        """Return the ids of the sets that have a note."""
        return {row[0] for row in self._rows("SELECT batch FROM set_notes_1 WHERE note = ?", note.value)}

    def replace_noted(self, note: SetNote, batches: set[bytes]) -> None:
        """Give a note to exactly these sets."""
        before, name = self.noted(note), note.value
        self._change(
            "INSERT OR IGNORE INTO set_notes_1 VALUES (?, ?)", [(name, item) for item in batches - before]
        )
        self._change(
            "DELETE FROM set_notes_1 WHERE note = ? AND batch = ?",
            [(name, item) for item in before - batches],
        )

    def attaching_batches(self) -> list[bytes]:
        """Return the ids of the batches that have attached files."""
        return [row[0] for row in self._rows("SELECT DISTINCT batch FROM attachments")]

    def batches_attaching(self, digest: bytes, *, with_lost: bool = False) -> list[bytes]:
        """Return the ids of up to `ATTACHING_MAX` batches that have an attachment with this hash.

        A batch whose copy of the file has gone missing from this node is included only if `with_lost` is set.
        """
        query = "SELECT batch FROM attachments WHERE digest = ? AND (? OR NOT is_lost) LIMIT ?"
        return [row[0] for row in self._rows(query, digest, with_lost, ATTACHING_MAX)]

    def attached_among(self, digests: Sequence[bytes]) -> set[bytes]:
        """Return those of the hashes that some batch attaches, whether or not its copy is lost."""
        attached = set[bytes]()
        for start in range(0, len(digests), ROWS_PER_STEP):
            some = digests[start : start + ROWS_PER_STEP]
            query = f"SELECT DISTINCT digest FROM attachments WHERE digest IN ({','.join('?' * len(some))})"  # noqa: S608 - no input is inserted
            attached.update(row[0] for row in self._rows(query, *some))
        return attached

    def is_longer_than(self, count: int) -> bool:
        return bool(self._rows("SELECT 1 FROM files LIMIT 1 OFFSET ?", count))

    def _rows(self, query: str, *values: object) -> list[Any]:
        with self._lock:
            self.save()
            try:
                return [] if self._database is None else self._database.execute(query, values).fetchall()
            except sqlite3.Error as error:
                self._on_error(error)
                return []

    def _change(self, query: str, rows: Sequence[Sequence[object]]) -> None:
        with self._lock:
            if self._database is None or not rows:
                return
            try:
                with self._database:
                    self._database.executemany(query, rows)
                self._read_totals(self._database)
            except sqlite3.Error as error:
                self._on_error(error)

    def _on_error(self, error: sqlite3.Error) -> None:
        if is_damage(error):
            self._recover(error)
        elif str(error) != self._last_error:
            self._last_error = str(error)
            _log.warning("%s could not be used, and will be corrected later: %s", self._path, error)

    def _recover(self, error: Exception) -> None:
        """Replace a damaged list. After any other error, such as a full disk, keep the file and work in memory."""
        self._disconnect()
        if self._path is not None and is_damage(error):
            _log.warning("%s is damaged, so the list of uploads will be rebuilt: %s", self._path, error)
            try:
                delete_database(self._path)
                self._connect(self._path, replaces_damaged=True)
            except (OSError, sqlite3.Error) as failure:
                error = failure
            else:
                return
        _log.warning("%s cannot be used, so the list of uploads is kept in memory: %s", self._path, error)
        self._connect(None)

    def _connect(self, path: Path | None, *, replaces_damaged: bool = False) -> None:
        self._disconnect()
        self._database = database = connect(path)
        weakref.finalize(self, database.close)  # a caller without a list file need not close its store
        version = version_of(database)
        if version > VERSION:
            raise sqlite3.NotSupportedError("it was written by a newer release")
        start_writing(database)
        if replaces_damaged:
            database.execute(f"CREATE TABLE IF NOT EXISTS {REPLACEMENT_TABLE} (unused INTEGER)")
        database.executescript(_SETTINGS + ("" if version else _SCHEMA) + _ATTACHMENTS_SCHEMA)
        self._read_totals(database)

    def _disconnect(self) -> None:
        if self._database is not None:
            self._database.close()
            self._database = None

    def _read_totals(self, database: sqlite3.Connection) -> None:
        row = database.execute("SELECT count, size, lost, is_complete FROM totals").fetchone()
        self.count, self.size_bytes, self.lost_count, self.is_complete = row[0], row[1], row[2], bool(row[3])
