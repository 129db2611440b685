"""Implements `db stats`, which reports a store's contents and size. It only reads, so a node may be running."""

from dataclasses import dataclass
from pathlib import Path

from facechain.node.index.chain_index import TIP_KEY
from facechain.node.store.lmdb_file_check import DATA_NAME
from facechain.node.store.meta_keys import BASE_KEY, PRUNED_KEY, stored_number
from facechain.node.store.record_runs.run_directory_and_merges import live_runs
from facechain.node.store.schema import SCHEMA_VERSION, Table

from .open_store import ReadOnlyStore


@dataclass(frozen=True, slots=True, kw_only=True)
class TableStats:
    """The row count, size and B-tree depth of one table."""

    name: str
    rows: int
    size_bytes: int
    depth: int


@dataclass(frozen=True, slots=True, kw_only=True)
class StoreStats:
    """Statistics on the contents and size of a store."""

    schema: int
    height: int
    tip: bytes
    pruned_below: int
    base_height: int
    bodies: int
    records: int
    """Number of image registrations."""
    runs: int
    """Number of separately sorted parts (runs) of the image index. A look-up may have to search each one."""
    file_bytes: int
    used_bytes: int
    """Bytes of the LMDB database file that are in use, including LMDB's own bookkeeping pages."""
    free_bytes: int
    """Bytes of the LMDB database file that are unused. Later writes reuse this space."""
    map_bytes: int
    """Size of LMDB's memory map. When the data file reaches it, the node enlarges the map."""
    readers: int
    """Number of entries in use in LMDB's table of readers. The process that reports this number has one too."""
    tables: tuple[TableStats, ...]


def read_stats(folder: Path) -> StoreStats:
    """Return statistics on the store in `folder`. Raises the same errors as `ReadOnlyStore.open`."""
    with ReadOnlyStore.open(folder) as store, store.read() as reader:
        tables = []
        with store.environment.begin() as transaction:
            page = transaction.stat(store.databases[Table.META])["psize"]
            for name in sorted(store.databases):
                stat = transaction.stat(store.databases[name])
                pages = stat["branch_pages"] + stat["leaf_pages"] + stat["overflow_pages"]
                tables.append(
                    TableStats(name=name, rows=stat["entries"], size_bytes=pages * page, depth=stat["depth"])
                )
        info = store.environment.info()
        runs = live_runs(reader)
        file_bytes = (folder / DATA_NAME).stat().st_size
        total = (info["last_pgno"] + 1) * page
        used = sum(table.size_bytes for table in tables) + 2 * page
        return StoreStats(
            schema=SCHEMA_VERSION,
            height=reader.count(Table.ACTIVE) - 1,
            tip=reader.get(Table.META, TIP_KEY) or b"",
            pruned_below=stored_number(reader, PRUNED_KEY),
            base_height=stored_number(reader, BASE_KEY),
            bodies=reader.count(Table.BODIES),
            records=sum(run.rows for run in runs),
            runs=len(runs),
            file_bytes=file_bytes,
            used_bytes=used,
            free_bytes=max(total - used, 0),
            map_bytes=info["map_size"],
            readers=info["num_readers"],
            tables=tuple(tables),
        )
