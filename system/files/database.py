"""Opens a private SQLite database that the commands of one user share, also between hosts.

SQLite's own locks are `fcntl` locks, which some cluster file systems lack or keep to one host, and Ctrl-C cannot
interrupt a wait for them. They are therefore switched off, and every connection holds facechain's file lock instead.
The journal is a rollback journal, since a write-ahead log does not work between hosts either.
"""

import errno
import os
import sqlite3
import threading
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager, nullcontext, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from facechain.consensus.base.exit_codes import ExitCode
from facechain.system.data_dir import PRIVATE_MODE
from facechain.system.errors import ExplainedError
from facechain.system.file_access import open_descriptor
from facechain.system.file_locks import RETRY_SECONDS, lock
from facechain.system.fork_barrier import lock_that_delays_forks
from facechain.system.new_file_owner import creating_for
from facechain.system.users import is_root

from .lock_waits import QUIET_SECONDS, wait_for_lock
from .locks import file_lock
from .synced import make_folders

_DAMAGE: Final = ("SQLITE_CORRUPT", "SQLITE_NOTADB")
_ERRNOS: Final = {"SQLITE_FULL": errno.ENOSPC, "SQLITE_READONLY": errno.EACCES}


class DatabaseError(ExplainedError):
    """A database is damaged, or has a format that this release does not know."""

    exit_code = ExitCode.FAILED


@dataclass(frozen=True, slots=True, kw_only=True)
class Schema:
    """One kind of database."""

    application_id: bytes
    """SQLite keeps these four bytes in the file's header."""
    version: int
    tables: str
    """The statements that create the tables and indexes."""
    turn: threading.Lock = field(default_factory=lock_that_delays_forks)
    """Held while a thread has a database of this kind open, so that no child process inherits a connection."""

    def create(self, connection: sqlite3.Connection) -> None:
        connection.executescript(
            f"BEGIN; {self.tables} PRAGMA application_id = {int.from_bytes(self.application_id)};"
            f"PRAGMA user_version = {self.version}; COMMIT;"
        )


@dataclass(frozen=True, slots=True)
class Database:
    """A database file. No connection stays open, so any thread or child process may use this object."""

    path: Path
    schema: Schema
    has_lock_file: bool = field(default=True, kw_only=True)
    """False for a file that other programs wrote or nothing shares, such as a backup. SQLite then locks it."""

    def exists(self) -> bool:
        """Return whether there is anything to read. A folder that this user cannot enter has nothing."""
        with suppress(
            FileNotFoundError, NotADirectoryError, PermissionError
        ):  # a failing disk is no empty one
            return self.path.stat().st_size > 0
        return False

    def uri(self, mode: str) -> str:
        return f"{self.path.absolute().as_uri()}?mode={mode}&nolock={self.has_lock_file:d}"

    @contextmanager
    def writing(self) -> Iterator[sqlite3.Connection]:
        """Yield a connection, and commit what was written through it to the disk. A missing file is created.

        Raises:
            DatabaseError: the file is damaged, or of a later release.
            OSError: it cannot be locked, opened or written.
        """
        make_folders(self.path.parent, mode=PRIVATE_MODE)
        with self.locked(to_write=True), self._connected() as connection, connection:
            # Otherwise a power cut could bring back the journal, which would undo the last transaction.
            connection.execute("PRAGMA synchronous = EXTRA")
            connection.execute("PRAGMA secure_delete = ON")
            if not self._has_tables(connection):
                self.schema.create(connection)
            yield connection

    @contextmanager
    def reading(self) -> Iterator[sqlite3.Connection | None]:
        """Yield a connection, or None if nothing was ever written. This also works in a read-only folder."""
        if not self.exists():
            yield None
            return
        with self.locked(to_write=False), self._connected() if self.exists() else nullcontext() as connection:
            yield connection if connection is not None and self._has_tables(connection) else None

    def check(self) -> None:
        """Read the whole file, and raise DatabaseError if it is damaged."""
        with self.reading() as connection:
            if connection is not None and connection.execute("PRAGMA quick_check(1)").fetchone() != ("ok",):
                raise DatabaseError(f"{self.path} is damaged")

    def delete(self) -> None:
        with self.locked(to_write=False):
            self.path.unlink(missing_ok=True)
            Path(f"{self.path}-journal").unlink(missing_ok=True)

    @contextmanager
    def locked(self, *, to_write: bool) -> Iterator[None]:
        """Keep other threads and processes away from the file, and report SQLite's errors as those of `writing`."""
        with wait_for_lock(self.path, lambda: self._take_locks(to_write=to_write)):
            try:
                yield
            except sqlite3.Error as error:
                name = getattr(error, "sqlite_errorname", "")
                if name.startswith(_DAMAGE) or str(error).startswith("no such "):
                    raise DatabaseError(f"{self.path} is damaged") from error
                if number := _ERRNOS.get(name):
                    raise OSError(number, os.strerror(number), str(self.path)) from error
                raise OSError(f"cannot use {self.path}: {error}") from error

    def _take_locks(self, *, to_write: bool) -> ExitStack:
        if not self.schema.turn.acquire(timeout=RETRY_SECONDS):
            raise BlockingIOError
        with ExitStack() as held:
            held.callback(self.schema.turn.release)
            with self._creating_for_owner():
                if self.has_lock_file:
                    self._lock_file(held, to_write=to_write)
                if to_write and not self.path.exists():
                    os.close(open_descriptor(self.path, os.O_CREAT | os.O_WRONLY, 0o600))
            return held.pop_all()

    def _lock_file(self, held: ExitStack, *, to_write: bool) -> None:
        path = self.path.with_suffix(".lock")
        try:
            held.enter_context(file_lock(path))
        except OSError as error:
            if to_write or isinstance(error, BlockingIOError):
                raise
            # Another host or container may write to a folder that is read-only here.
            try:
                lock(held.enter_context(path.open("rb")).fileno(), wait=False, shared=True)
            except BlockingIOError:
                raise
            except OSError, ExplainedError:
                pass  # without a lock file, or without locks, nothing can write

    @contextmanager
    def _creating_for_owner(self) -> Iterator[None]:
        """Give the files that root creates to the folder's owner. SQLite gives the journal to the file's owner."""
        folder = self.path.parent
        if not (is_root() and folder.is_dir() and (found := folder.stat()).st_uid):
            yield
            return
        for suffix in (self.path.suffix, ".lock", ".hosts.lock"):
            if (path := self.path.with_suffix(suffix)).is_symlink() and path.lstat().st_uid:
                raise OSError(f"{path} is another user's symbolic link, which root does not follow")
        with creating_for(found.st_uid, found.st_gid, [folder]):
            yield

    def _connected(self) -> closing[sqlite3.Connection]:
        # A reader may have to undo a write that was cut short. SQLite opens a read-only file in this mode too.
        return closing(sqlite3.connect(self.uri("rw"), timeout=QUIET_SECONDS, uri=True))

    def _has_tables(self, connection: sqlite3.Connection) -> bool:
        (version,) = connection.execute("PRAGMA user_version").fetchone()
        if version not in {0, self.schema.version}:
            raise DatabaseError(f"{self.path} was written by a later release", advice="upgrade facechain")
        return bool(version)
