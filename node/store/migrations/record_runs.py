"""Migrates a store from schema 1 to 2, which changes how images are indexed by hash.

Schema 1 has one key per registered image. Schema 2 packs the same bytes into *runs*, sorted lists that each
cover a range of blocks. The data comes from the old tables instead of block bodies, so pruned stores can be
migrated too. The tables are read in several passes to limit memory, and each run of each table is written in
one transaction. An interrupted migration starts over if an older release has changed the tip since.
"""

import logging
from collections.abc import Iterable, Iterator
from itertools import islice
from typing import TYPE_CHECKING, Final

import numpy as np
from numpy.typing import NDArray

from facechain.node.store.interface import Reader, Store, Writer
from facechain.node.store.record_runs.row_arrays import chunks, heights_of
from facechain.node.store.record_runs.row_layout import ROW_BYTES
from facechain.node.store.record_runs.run_directory_and_merges import (
    LIVE,
    DirectoryRun,
    RunsDamaged,
    directory_of,
)
from facechain.node.store.record_runs.update_and_lookup import RUN_TABLES
from facechain.node.store.schema import RETIRED, SCHEMA_KEY, Table, height_key, prefix_stop

if TYPE_CHECKING:
    from facechain.node.store.record_runs.row_arrays import RowArray

PASS_ROWS: Final = 3 << 19
"""Maximum number of rows of the image index that the migration holds in memory at a time.

The rows are converted in sorted lists. A list that is longer than this by itself is still held whole.
"""
STEP_ROWS: Final = 1 << 16
"""Number of database rows that the migration reads, writes or deletes in one step."""

MARK: Final = b"\x02"
"""The database key under which the migration records the hash of the chain's newest block when it begins.

An interrupted migration can be resumed only if that block is still the newest.
"""

_TIP_KEY: Final = b"tip"
_SCHEMA_2: Final = (2).to_bytes(4, "big")
_SOURCES: Final = {Table.PIXEL_RUNS: Table.PIXELS, Table.FILE_RUNS: Table.FILES}

_log = logging.getLogger(__name__)


def build_runs(store: Store) -> None:
    """Convert the index of image hashes to schema 2, and mark the store as migrated.

    Schema 2 packs the hashes into sorted lists (runs) that each cover a range of blocks. Raises StoreError.
    """
    _begin(store)
    with store.read() as reader:
        leaves = _block_runs(reader)
    directory = directory_of(leaves)
    live = [DirectoryRun.decode(key, value) for key, value in directory if key.startswith(LIVE)]
    total, done = sum(run.rows for run in live), 0
    for group in _passes(live):
        for table, _ in RUN_TABLES:
            _write_pass(store, table, group)
        done += sum(run.rows for run in group)
        _log.info("record index: %d of %d records", done, total)
    for rows in _steps(directory):
        store.transact(lambda writer, rows=rows: writer.put_many(Table.RUNS, rows))  # type: ignore[misc]
    store.transact(_finish)


def remove_retired(store: Store) -> None:
    """Empty the tables that the current schema no longer uses, in small transactions. Raises StoreError."""
    for table in RETIRED:
        _empty(store, table)


def _begin(store: Store) -> None:
    """Keep the output of an interrupted migration if the chain's tip is unchanged; otherwise delete that output."""
    with store.read() as reader:
        tip = reader.get(Table.META, _TIP_KEY) or b""
        mark = reader.get(Table.RUNS, MARK)
    if mark != tip:
        store.transact(lambda writer: writer.delete(Table.RUNS, MARK))
        for table in (Table.RUNS, *_SOURCES):
            _empty(store, table)
        store.transact(lambda writer: writer.put(Table.RUNS, MARK, tip))


def _finish(writer: Writer) -> None:
    writer.delete(Table.RUNS, MARK)
    writer.put(Table.META, SCHEMA_KEY, _SCHEMA_2)


def _empty(store: Store, table: Table) -> None:
    def delete_chunk(writer: Writer) -> int:
        keys = [key for key, _ in writer.scan(table, limit=STEP_ROWS)]
        for key in keys:
            writer.delete(table, key)
        return len(keys)

    while store.transact(delete_chunk):
        pass


def _block_runs(reader: Reader) -> list[DirectoryRun]:
    """Describe one run (sorted list of hashes) for each block that has images. The old index gives each run's length.

    Raises RunsDamaged if the old tables of pixel hashes and of file hashes disagree.
    """
    pixels, files = (_counts(reader, source) for source in _SOURCES.values())
    if not np.array_equal(pixels, files):
        height = int(np.argmax(pixels != files))
        raise _damaged(Table.FILES, f"{pixels[height]} rows at height {height}", str(files[height]))
    return [DirectoryRun.of_block(int(height), int(pixels[height])) for height in np.flatnonzero(pixels)]


def _counts(reader: Reader, source: Table) -> NDArray[np.int64]:
    """Return an array that gives, for each block height, the number of its images in the old index table `source`."""
    top = reader.count(Table.ACTIVE)
    counts = np.zeros(top, np.int64)
    for rows in _old_rows(reader, source):
        heights = heights_of(rows)
        if heights.max() >= top:
            raise _damaged(source, f"heights below {top}", str(heights.max()))
        counts += np.bincount(heights.astype(np.int64), minlength=top)
    return counts


def _old_rows(reader: Reader, source: Table) -> Iterator[RowArray]:
    """Yield the entries of the old image index table `source`, in arrays of up to `STEP_ROWS` rows."""
    for step in _steps(reader.scan(source)):
        text = b"".join(key for key, _ in step)
        if len(text) != len(step) * ROW_BYTES:
            raise _damaged(source, f"keys of {ROW_BYTES} bytes", "other keys")
        yield np.frombuffer(text, np.uint8).reshape(-1, ROW_BYTES)


def _steps(rows: Iterable[tuple[bytes, bytes]]) -> Iterator[list[tuple[bytes, bytes]]]:
    source = iter(rows)
    while step := list(islice(source, STEP_ROWS)):
        yield step


def _passes(live: list[DirectoryRun]) -> Iterator[list[DirectoryRun]]:
    """Split the runs (sorted lists of hashes) that are to be written into groups small enough to build in memory."""
    group: list[DirectoryRun] = []
    for run in live:
        if group and sum(item.rows for item in group) + run.rows > PASS_ROWS:
            yield group
            group = []
        group.append(run)
    if group:
        yield group


def _write_pass(store: Store, table: Table, group: list[DirectoryRun]) -> None:
    """Write the runs (sorted lists of hashes) that `group` describes to `table`, taking the hashes from the old index.

    Runs that an interrupted migration has already written are skipped.
    """
    with store.read() as reader:
        missing = [run for run in group if not _is_written(reader, table, run)]
        found = _select(reader, _SOURCES[table], missing) if missing else None
    if found is None:
        return
    heights = heights_of(found)
    for run in missing:
        mine = found[(heights >= run.first) & (heights <= run.last)]
        if len(mine) != run.rows:
            raise _damaged(_SOURCES[table], f"{run.rows} rows of the {run}", str(len(mine)))
        store.transact(lambda writer, run=run, mine=mine: writer.put_many(table, chunks(run.first, mine)))  # type: ignore[misc]


def _is_written(reader: Reader, table: Table, run: DirectoryRun) -> bool:
    prefix = height_key(run.first)
    return next(reader.scan(table, start=prefix, stop=prefix_stop(prefix), limit=1), None) is not None


def _select(reader: Reader, source: Table, runs: list[DirectoryRun]) -> RowArray:
    """Return the sorted rows of the old index table `source` for the consecutive blocks that `runs` cover."""
    first, last = runs[0].first, runs[-1].last
    parts = [np.empty((0, ROW_BYTES), np.uint8)]
    for rows in _old_rows(reader, source):
        heights = heights_of(rows)
        parts.append(rows[(heights >= first) & (heights <= last)])
    return np.concatenate(parts)


def _damaged(source: Table, expected: str, got: str) -> RunsDamaged:
    return RunsDamaged(f"table '{source}' of schema 1", expected=expected, got=got)
