"""Opens the SQLite files that a node can rebuild: the catalogue, the list of uploads and the S3 index.

This module defines for all three what counts as damage, and which files are then deleted. Each caller decides
how to continue without its database.
"""

import sqlite3
from pathlib import Path
from typing import Final, Literal

_DAMAGE: Final = ("SQLITE_CORRUPT", "SQLITE_NOTADB")


def connect(
    path: Path | None, *, isolation_level: Literal["DEFERRED"] | None = "DEFERRED"
) -> sqlite3.Connection:
    """Open a database for several threads, in memory if `path` is None. This changes nothing in the file."""
    return sqlite3.connect(path or ":memory:", isolation_level=isolation_level, check_same_thread=False)


def start_writing(database: sqlite3.Connection, *, is_durable: bool = False) -> None:
    """Switch to a write-ahead log. Only a durable database syncs each transaction."""
    database.executescript(
        f"PRAGMA journal_mode = WAL; PRAGMA synchronous = {'FULL' if is_durable else 'NORMAL'};"
    )


def version_of(database: sqlite3.Connection) -> int:
    """Return the version of a database's tables. It is 0 for a new file."""
    return int(database.execute("PRAGMA user_version").fetchone()[0])


def is_damage(error: Exception) -> bool:
    """Return whether an error means that the database file is damaged.

    A full or read-only disk does not count, because the file is intact and must not be deleted.
    """
    return getattr(error, "sqlite_errorname", "").startswith(_DAMAGE)


def delete_database(path: Path) -> None:
    """Delete a database that is not open, with its write-ahead log."""
    for suffix in ("-wal", "-shm", ""):
        path.with_name(path.name + suffix).unlink(missing_ok=True)
