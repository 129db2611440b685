"""Defines the tables of the SQLite database in which images wait to be registered once labelled as AI-generated."""

import sqlite3
from pathlib import Path
from typing import Final

from facechain.client.base.errors import CheckFailedError
from facechain.system.files.atomic_write import sync_folder

VERSION: Final = 1

_SETTINGS: Final = """
PRAGMA auto_vacuum = FULL;
PRAGMA journal_mode = WAL;
PRAGMA synchronous = FULL;
PRAGMA fullfsync = ON;
PRAGMA wal_autocheckpoint = 64;
PRAGMA journal_size_limit = 262144;
"""
_SCHEMA: Final = f"""
BEGIN IMMEDIATE;
CREATE TABLE counter (seed BLOB, free INTEGER, inode TEXT, images INTEGER, file_bytes INTEGER);
CREATE TABLE runs (kind TEXT PRIMARY KEY, seed BLOB, free INTEGER) WITHOUT ROWID;
CREATE TABLE images (
    id INTEGER PRIMARY KEY AUTOINCREMENT, kind TEXT, seed BLOB, number INTEGER, width INTEGER, height INTEGER,
    pixel_hash BLOB, file_hash BLOB, look BLOB, time_ms INTEGER, batch INTEGER, statement BLOB, record INTEGER
);
CREATE INDEX images_by_file ON images (file_hash);
CREATE INDEX images_by_batch ON images (batch);
CREATE TABLE files (image INTEGER PRIMARY KEY, content BLOB);
INSERT INTO counter VALUES (NULL, 0, NULL, 0, 0);
PRAGMA user_version = {VERSION};
COMMIT;
"""  # noqa: S608 - a constant
_LATER_TABLES: Final = """
CREATE TABLE IF NOT EXISTS counter_use (id INTEGER PRIMARY KEY, uses INTEGER, time_ms INTEGER);
CREATE TABLE IF NOT EXISTS signed_in_advance (first INTEGER, last INTEGER, images INTEGER, slot TEXT, content BLOB);
CREATE TABLE IF NOT EXISTS results (
    end_bytes INTEGER PRIMARY KEY, name BLOB UNIQUE, file_hash BLOB, time_ms INTEGER, box BLOB
);
CREATE INDEX IF NOT EXISTS results_by_time ON results (time_ms);
CREATE INDEX IF NOT EXISTS images_by_pixels ON images (pixel_hash);
"""
"""SQL that creates the tables and indexes which a stored queue may lack.

They are created when missing, so they don't change the database's version number.
"""


def prepare_database(connection: sqlite3.Connection, database: Path) -> None:
    """Create the tables that a queue's database lacks. Raise CheckFailedError if a later release wrote it."""
    connection.executescript(_SETTINGS)
    version = connection.execute("PRAGMA user_version").fetchone()[0]
    if version == 0:
        connection.executescript(_SCHEMA)
        sync_folder(database.parent)
    elif version != VERSION:
        raise CheckFailedError(
            f"{database} has format {version}, but this release reads only {VERSION}",
            advice="upgrade facechain",
        )
    connection.executescript(_LATER_TABLES)
