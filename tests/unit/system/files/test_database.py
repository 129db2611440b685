"""A shared database is protected by facechain's own lock, for which a command neither waits silently nor for ever."""

import asyncio
import logging
import os
import sqlite3
from concurrent.futures import CancelledError
from contextlib import closing

import pytest

from facechain.client.base.asyncio_bridge import in_thread
from facechain.system.files import lock_waits
from facechain.system.files.database import Database, DatabaseError, Schema
from facechain.system.files.locks import file_lock

SCHEMA = Schema(application_id=b"TEST", version=1, tables="CREATE TABLE notes (text TEXT);")
SERVICE = 1234
as_root = pytest.mark.skipif(os.geteuid() != 0, reason="only root can create files for another user")


@pytest.fixture
def file(tmp_path, monkeypatch):
    monkeypatch.setattr(lock_waits, "QUIET_SECONDS", 0)
    return Database(tmp_path / "notes.sqlite", SCHEMA)


def write(file):
    with file.writing() as database:
        database.execute("INSERT INTO notes VALUES ('a')")


def read(file):
    with file.reading() as database:
        return database and database.execute("SELECT * FROM notes").fetchall()


def test_reading_creates_nothing(file):
    assert read(file) is None
    assert list(file.path.parent.iterdir()) == []


def test_sqlite_s_own_locks_are_not_used(file):
    write(file)
    with closing(sqlite3.connect(file.path, isolation_level=None)) as other:
        other.execute("BEGIN EXCLUSIVE")
        assert read(file) == [("a",)]


@pytest.mark.parametrize("use", [read, write])
def test_a_wait_for_the_lock_ends(file, monkeypatch, use):
    write(file)
    monkeypatch.setattr(lock_waits, "WAIT_SECONDS_MAX", 0)
    with file_lock(file.path.with_suffix(".lock")), pytest.raises(TimeoutError, match="end that process"):
        use(file)
    assert read(file) == [("a",)]


def test_a_wait_prints_one_line_and_goes_on_when_the_lock_is_free(file, caplog):
    attempts = iter([False, False, False, True])

    def take():
        if not next(attempts):
            raise BlockingIOError
        return "taken"

    assert lock_waits.wait_for_lock(file.path, take) == "taken"
    assert caplog.messages == [f"Waiting for another facechain process to finish using {file.path}"]


def test_cancelling_ends_the_wait_of_a_worker_thread(file):
    async def interrupt():
        loop, task = asyncio.get_running_loop(), asyncio.current_task()
        handler = logging.Handler()
        handler.emit = lambda _: loop.call_soon_threadsafe(task.cancel)
        (log := logging.getLogger(lock_waits.__name__)).addHandler(handler)
        try:
            await in_thread(attempt)
        finally:
            log.removeHandler(handler)

    def attempt():
        try:
            write(file)
        except (CancelledError, TimeoutError) as error:
            errors.append(type(error))

    errors = []
    with file_lock(file.path.with_suffix(".lock")), pytest.raises(asyncio.CancelledError):
        asyncio.run(interrupt())
    assert errors == [CancelledError]


def test_a_full_disk_is_named(file):
    write(file)
    with pytest.raises(OSError, match="No space left"), file.writing() as database:
        database.executescript("PRAGMA max_page_count = 2; INSERT INTO notes VALUES (zeroblob(100000));")
    assert read(file) == [("a",)]


def test_a_check_finds_damage_beyond_the_header(file):
    write(file)
    file.check()
    file.path.write_bytes(file.path.read_bytes()[:4096] + b"\xff" * 4096)
    with pytest.raises(DatabaseError, match="is damaged"):
        file.check()


def test_a_later_version_is_refused(file):
    with file.writing() as database:
        database.execute("PRAGMA user_version = 2")
    with pytest.raises(DatabaseError, match="later release"):
        read(file)


@as_root
def test_root_creates_every_file_for_the_owner_of_the_folder(file):
    os.chown(folder := file.path.parent, SERVICE, SERVICE)
    with file.writing() as database:
        database.execute("INSERT INTO notes VALUES ('a')")
        owners = {path.name: path.stat().st_uid for path in folder.iterdir()}
    names = ("notes.sqlite", "notes.sqlite-journal", "notes.lock", "notes.hosts.lock")
    assert owners == dict.fromkeys(names, SERVICE)


@as_root
def test_root_follows_no_link_of_the_owner(file):
    os.chown(file.path.parent, SERVICE, SERVICE)
    file.path.symlink_to(target := file.path.with_name("elsewhere"))
    os.lchown(file.path, SERVICE, SERVICE)
    with pytest.raises(OSError, match="symbolic link"):
        write(file)
    assert not target.exists()
