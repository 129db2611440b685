"""Implements the node's store on disk with LMDB. Each key-value table is one named LMDB database.

Every commit is fully synced (LMDB's `sync` and `metasync` are on, `writemap` is off). Once `transact`
returns, its changes survive SIGKILL and power loss, and a crash at any point leaves the last commit intact.
The memory map grows as needed. An open store must not be used across a fork.
"""

import errno
import os
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from typing import Final

import lmdb

from facechain.consensus.base.display import size_text
from facechain.node.repair_advice import FULL_STORE
from facechain.system.files.atomic_write import staged
from facechain.system.files.synced import make_folders
from facechain.system.new_file_owner import creating_files

from .backup_marker import release_backup
from .errors import StoreError, StoreFull, StoreLost, StoreSchema
from .instance_lock import InstanceLock
from .interface import Reader, Store, Writer
from .lmdb_errors import store_error
from .lmdb_file_check import DATA_NAME, check_file
from .lmdb_transaction import LmdbReader, LmdbWriter, MapIsFull
from .meta_keys import stored_number
from .schema import BUCKETS, OLDEST_SCHEMA, RETIRED, SCHEMA_KEY, SCHEMA_VERSION, Table
from .thread_locks import StoreLocks

MAP_BYTES_INITIAL: Final = 64 << 20
"""Size of a new store's memory map. The file itself grows only as data is written."""
MAP_STEP_BYTES_MAX: Final = 16 << 30
"""Largest single increase of the memory map. Below this size, the map doubles each time."""
MAP_BYTES_MAX: Final = 1 << 40
"""Largest size of the memory map. A transaction that needs more fails with StoreFull."""
OPEN_ROOM_BYTES: Final = 1 << 20
"""When the database is opened, LMDB's memory map is made at least this many bytes larger than the data file.

Opening writes to the database, and needs that room.
"""
READERS_MAX: Final = 512
"""Maximum number of reads that can be open at once, over all threads."""
DATABASES_MAX: Final = 64
"""Maximum number of named databases in the LMDB environment."""
NEW_FORMAT: Final = 0
"""Major LMDB version whose file format new stores use. An existing file keeps its format."""
_PAGE_BYTES: Final = 64 << 10
"""The size of LMDB's memory map is rounded up to a multiple of this, the largest page size on any platform."""
_SCHEMA_BYTES: Final = 4
_NEW_ENVIRONMENT: Final = partial(lmdb.Environment, lib_version=NEW_FORMAT)


class LmdbStore(Store):
    """The LMDB implementation of `interface.Store`. Create it with `open`."""

    def __init__(
        self,
        *,
        folder: Path,
        environment: lmdb.Environment,
        databases: dict[str, lmdb._Database],
        lock: InstanceLock,
    ) -> None:
        self._folder = folder
        self._environment = environment
        self._databases = databases
        self._lock = lock
        self._gate = StoreLocks()

    @classmethod
    def open(cls, folder: Path, *, map_bytes: int = MAP_BYTES_INITIAL) -> LmdbStore:
        """Open the store in `folder`, creating it if it is missing and migrating it if its schema is older.

        Raises StoreLocked, StoreCorrupt, StoreSchema (a newer schema), StoreFull or StoreError.
        """
        try:
            make_folders(folder, mode=0o700)
        except OSError as error:
            raise StoreError(f"cannot create the folder {folder}: {error.strerror}") from error
        with ExitStack() as undo:
            lock = undo.enter_context(InstanceLock.acquire(folder))
            release_backup(folder)
            try:
                check_file(folder)
                environment = undo.enter_context(_environment(folder, map_bytes))
                databases = _databases(folder, environment)
            except lmdb.Error as error:
                raise store_error(error, folder) from error
            except OSError as error:
                raise StoreError(f"cannot read the store in {folder}: {error.strerror}") from error
            store = cls(folder=folder, environment=environment, databases=databases, lock=lock)
            store._migrate()
            undo.pop_all()
        return store

    @property
    def map_bytes(self) -> int:
        """Current size of LMDB's memory map, which limits the file's size until the map is enlarged."""
        return self._environment.info()["map_size"]

    @contextmanager
    def read(self) -> Iterator[Reader]:
        """Open a consistent, read-only snapshot of the store for the duration of a `with` block."""
        with self._gate.reading():
            try:
                transaction = self._environment.begin()
            except lmdb.Error as error:
                raise store_error(error, self._folder) from error
            reader = LmdbReader(transaction, self._databases, self._folder)
            try:
                yield reader
            finally:
                reader.end()
                transaction.abort()

    def transact[T](self, change: Callable[[Writer], T], /) -> T:
        """Run `change` in a write transaction, commit it to disk, and return its result.

        If LMDB's memory map fills up, the map is enlarged and `change` runs again from the start.
        """
        with self._gate.writing():
            while True:
                writer: LmdbWriter | None = None
                try:
                    # The snapshot of a killed reader would keep every later write from reusing pages.
                    self._environment.reader_check()
                    with self._environment.begin(write=True) as transaction:
                        writer = LmdbWriter(transaction, self._databases, self._folder)
                        return self._attempt(change, writer)
                except MapIsFull, lmdb.MapFullError:
                    self._grow(writer.written_bytes if writer else 0)
                except lmdb.Error as error:
                    raise store_error(error, self._folder) from error

    def close(self) -> None:
        """Wait for open transactions to end, then close the store and release its lock."""
        if self._gate.close():
            self._environment.close()
            self._lock.release()

    def _migrate(self) -> None:
        with self.read() as reader:
            found = stored_number(reader, SCHEMA_KEY)
            is_current = found == SCHEMA_VERSION and not any(map(reader.count, RETIRED))
        if not is_current:
            from .migrations import bring_up_to_date  # noqa: PLC0415 - only older stores need it

            bring_up_to_date(self)

    def _attempt[T](self, change: Callable[[Writer], T], writer: LmdbWriter) -> T:
        """Run the transaction function `change` once, and return its result.

        Raises MapIsFull if LMDB ran out of mapped space, even if `change` caught that error or raised
        another.
        """
        try:
            result = change(writer)
        except Exception as error:
            if writer.map_is_full and not isinstance(error, MapIsFull):
                raise MapIsFull("the map is full") from error
            raise
        finally:
            writer.end()
        if writer.map_is_full:
            raise MapIsFull("the map is full")
        return result

    def _grow(self, written_bytes: int) -> None:
        """Enlarge the memory map, after waiting for this process's open reads to end."""
        now = self.map_bytes
        if now >= MAP_BYTES_MAX:
            raise StoreFull(
                f"{self._folder} has reached its limit of {MAP_BYTES_MAX} bytes", advice=FULL_STORE
            )
        step = max(min(now, MAP_STEP_BYTES_MAX), written_bytes)
        wanted = min(_round_up(now + step), MAP_BYTES_MAX)
        with self._gate.alone():
            try:
                self._environment.set_mapsize(wanted)
            except lmdb.Error as error:  # the old map is gone by then
                cause = store_error(error, self._folder)
                message = f"cannot enlarge the store's memory map to {size_text(wanted)}: {cause.args[0]}"
                self._gate.lost = StoreLost(message, advice=cause.advice)
                raise self._gate.lost from error


def _create_file(folder: Path) -> None:
    """Create the LMDB data file atomically.

    LMDB itself syncs neither the new file's directory entry nor its first pages. If a crash loses them, the
    store cannot be read.
    """
    try:
        with staged(folder / DATA_NAME) as new, creating_files(new.parent, DATA_NAME, "lock.mdb"):
            _NEW_ENVIRONMENT(str(new.parent), map_size=OPEN_ROOM_BYTES, mode=0o600).close()
    except OSError as error:
        kind = StoreFull if error.errno in {errno.ENOSPC, errno.EDQUOT} else StoreError
        raise kind(f"cannot create the store in {folder}: {error.strerror}") from error


def _environment(folder: Path, map_bytes: int) -> lmdb.Environment:
    data = folder / DATA_NAME
    stored_bytes = data.stat().st_size if data.exists() else 0
    environment = lmdb.Environment if stored_bytes else _NEW_ENVIRONMENT
    if not os.path.lexists(data):
        _create_file(folder)
    with creating_files(folder, DATA_NAME, "lock.mdb"):
        return environment(
            str(folder),
            map_size=_round_up(max(map_bytes, stored_bytes + OPEN_ROOM_BYTES)),
            mode=0o600,
            max_readers=READERS_MAX,
            max_dbs=DATABASES_MAX,
        )


def _databases(folder: Path, environment: lmdb.Environment) -> dict[str, lmdb._Database]:
    """Check that the store's schema version is supported, then open its tables by name, creating missing ones."""
    is_new = environment.stat()["entries"] == 0
    with environment.begin(write=True) as transaction:
        meta = environment.open_db(Table.META.encode(), txn=transaction)
        current = SCHEMA_VERSION.to_bytes(_SCHEMA_BYTES, "big")
        if is_new:
            transaction.put(SCHEMA_KEY, current, db=meta)
        found = transaction.get(SCHEMA_KEY, db=meta)
        got = None if found is None else int.from_bytes(found, "big")
        if got is None or not OLDEST_SCHEMA <= got <= SCHEMA_VERSION:
            raise StoreSchema(folder, expected=SCHEMA_VERSION, got=got, oldest=OLDEST_SCHEMA)
        return {bucket: environment.open_db(bucket.encode(), txn=transaction) for bucket in BUCKETS}


def _round_up(size: int) -> int:
    return -(-size // _PAGE_BYTES) * _PAGE_BYTES
