"""Opens an existing store for maintenance: either read-only, which works while a node runs, or locked for sole use."""

from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Final, Self

import lmdb

from facechain.consensus.base.kv import Bucket
from facechain.consensus.base.steps import Step
from facechain.node.repair_advice import command_in
from facechain.node.settings.last_start import belongs_to_node
from facechain.node.store.backup_marker import BackupState, read_marker
from facechain.node.store.errors import StoreCorrupt, StoreSchema
from facechain.node.store.instance_lock import InstanceLock
from facechain.node.store.lmdb_errors import translated_errors
from facechain.node.store.lmdb_file_check import DATA_NAME, check_file
from facechain.node.store.lmdb_store import DATABASES_MAX, READERS_MAX
from facechain.node.store.lmdb_transaction import LmdbReader
from facechain.node.store.schema import BUCKETS, OLDEST_SCHEMA, SCHEMA_KEY, SCHEMA_VERSION, Table
from facechain.system.data_dir import DataDir
from facechain.system.new_file_owner import creating_files

from .errors import MaintenanceRefused

SPARE_MAP_BYTES: Final = 1 << 30
"""Extra address space to map, beyond twice the data file's size, because a running node may grow the file."""
ADDED_LATER: Final = frozenset(
    table.value for table in (Table.PRUNED, Table.RUNS, Table.PIXEL_RUNS, Table.FILE_RUNS)
) | {Bucket.RECORD_INDEX.value}
"""Tables that a store may lack. A node creates them when it opens the store."""


class TolerantReader(LmdbReader):
    """A store reader that treats a missing table as empty, because a store may lack some."""

    def get(self, bucket: str, key: bytes, /) -> bytes | None:
        """Return the value under `key`, or None if the key or its whole table is missing."""
        return super().get(bucket, key) if bucket in self._databases else None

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
        """Yield the (key, value) pairs in a range of keys, or nothing if this store lacks the table."""
        if bucket not in self._databases:
            return iter(())
        return super().scan(bucket, start=start, stop=stop, reverse=reverse, limit=limit)

    def count(self, bucket: str, /) -> int:
        """Return the number of keys in a table, or 0 if this store lacks the table."""
        return super().count(bucket) if bucket in self._databases else 0


class ReadOnlyStore:
    """A store opened read-only. Create it with :meth:`open` and use it as a context manager."""

    def __init__(
        self, folder: Path, environment: lmdb.Environment, databases: dict[str, lmdb._Database]
    ) -> None:
        self.folder = folder
        self.environment = environment
        self.databases = databases

    @classmethod
    def open(cls, folder: Path, *, oldest: int = SCHEMA_VERSION) -> Self:
        """Open the store in `folder`. `oldest` is the oldest schema version that the caller can read.

        Raises MaintenanceRefused (no store there), StoreCorrupt, StoreSchema or StoreError.
        """
        path = require_store(folder)
        check_file(folder)
        open_environment = partial(
            lmdb.Environment,
            str(folder),
            map_size=2 * path.stat().st_size + SPARE_MAP_BYTES,
            readonly=True,
            create=False,
            max_readers=READERS_MAX,
            max_dbs=DATABASES_MAX,
        )
        with translated_errors(folder), creating_files(folder, "lock.mdb"):
            try:
                environment = open_environment()
            except lmdb.Error:
                marker = read_marker(folder)
                if marker is None or marker.state is BackupState.IN_USE:
                    raise
                # Some mounts cannot map LMDB's lock file into memory. Nothing writes to a backup, so it needs none.
                environment = open_environment(lock=False)
        try:
            return cls(folder, environment, _databases(folder, environment, oldest))
        except BaseException:
            environment.close()
            raise

    @contextmanager
    def read(self) -> Iterator[LmdbReader]:
        """Open a consistent snapshot of all tables."""
        with translated_errors(self.folder):
            transaction = self.environment.begin()
        reader = TolerantReader(transaction, self.databases, self.folder)
        try:
            yield reader
        finally:
            reader.end()
            transaction.abort()

    def copy_to(self, folder: Path) -> None:
        """Write a compacted, consistent copy of the store into an empty folder. Raises StoreError."""
        with translated_errors(folder), creating_files(folder, DATA_NAME):
            self.environment.copy(str(folder), compact=True)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.environment.close()


def require_store(folder: Path) -> Path:
    """Return the path of the store's data file, or raise MaintenanceRefused if there is no store."""
    path = folder / DATA_NAME
    if path.is_file() and path.stat().st_size:
        return path
    check_mounted(folder)
    layout = DataDir(root=folder.parent)
    advice = Step("no node has run in that directory, so specify the node's data directory with --data-dir")
    if belongs_to_node(layout):
        advice = Step("run ", command_in(layout.root, "doctor"), " to see what the node has lost")
    raise MaintenanceRefused(f"there is no store at {path}", advice=advice)


def check_mounted(folder: Path) -> None:
    """Raise MaintenanceRefused if a folder is a link whose target is missing, as when its disk is not mounted."""
    if folder.is_symlink() and not folder.exists():
        raise MaintenanceRefused(
            f"{folder} is a link to {folder.readlink()}, which does not exist",
            advice="mount its disk, or remove the link if that disk is lost",
        )


@contextmanager
def exclusive_access(folder: Path) -> Iterator[None]:
    """Keep other processes from opening the store during a `with` block. Raises StoreLocked if one has it open."""
    require_store(folder)
    with InstanceLock.acquire(folder):
        yield


def _databases(folder: Path, environment: lmdb.Environment, oldest: int) -> dict[str, lmdb._Database]:
    found: dict[str, lmdb._Database] = {}
    with translated_errors(folder):
        if environment.stat()["entries"] == 0:
            raise no_chain_error(folder)
        for bucket in BUCKETS:
            try:
                found[bucket] = environment.open_db(bucket.encode(), create=False)
            except lmdb.NotFoundError:
                if bucket not in ADDED_LATER:
                    expected = f"the table {bucket!r}"
                    raise StoreCorrupt(
                        folder / DATA_NAME, expected=expected, got="a file without it"
                    ) from None
        with environment.begin() as transaction:
            schema = transaction.get(SCHEMA_KEY, db=found[Table.META])
    got = None if schema is None else int.from_bytes(schema, "big")
    if got is None or not oldest <= got <= SCHEMA_VERSION:
        raise StoreSchema(folder, expected=SCHEMA_VERSION, got=got, oldest=OLDEST_SCHEMA)
    return found


def no_chain_error(folder: Path | str) -> MaintenanceRefused:
    """Return the error for a store that has no chain, because the node's first start was interrupted."""
    return MaintenanceRefused(
        f"the store in {folder} has no chain yet", advice="start the node once to create the chain"
    )
