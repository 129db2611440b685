"""Adds a block's images to the index of image hashes, removes them again, and looks up hashes.

The index consists of *runs*, sorted lists that each cover a range of blocks.

All functions work inside the caller's transaction. The tables depend only on the active chain: connecting and
then disconnecting a block restores them byte for byte.
"""

from bisect import bisect_left
from collections.abc import Iterable, Iterator, Sequence
from typing import TYPE_CHECKING, Final

from facechain.consensus import pixel_hash_index as rules
from facechain.consensus.pixel_hash_index import Run as RunShape
from facechain.node.store.errors import NOTHING
from facechain.node.store.interface import Reader, Writer
from facechain.node.store.schema import Table, height_key, prefix_stop

from .row_layout import CHUNK_ROWS, HASH_BYTES, ROW_BYTES, PlacedRecords, count_rows, plain_rows
from .run_directory_and_merges import (
    DirectoryRun,
    RunsDamaged,
    due_runs,
    live_runs,
    newest_runs,
    put_live,
    put_merged,
    take_parts,
)

if TYPE_CHECKING:
    from .row_arrays import RowArray

RUN_TABLES: Final[tuple[tuple[Table, int], ...]] = ((Table.PIXEL_RUNS, 0), (Table.FILE_RUNS, 32))
"""The two database tables that find images, by pixel hash and by file hash.

Each table is paired with the byte offset of its hash within an image's record.
"""
FEW_ROWS: Final = 32
"""If a block has at most this many images, their index rows are sorted in plain Python instead of with numpy."""
LOGICAL_NAMES: Final = {Table.PIXEL_RUNS: Table.PIXELS, Table.FILE_RUNS: Table.FILES}
"""Maps each table of the image index to its predecessor in version 1 of the database layout.

The stored checksum over the rows of pruned blocks is still computed with the old tables' names.
"""


def add_block(writer: Writer, height: int, batches: Sequence[PlacedRecords]) -> None:
    """Add a newly connected block's images to the index, as a new sorted run. Merge runs if enough have piled up."""
    count = count_rows(batches)
    if not count:
        return
    group = newest_runs(writer, rules.MERGE_FAN_IN - 1)
    if group and group[-1].last >= height:
        raise RunsDamaged("record index", expected=f"runs below height {height}", got=str(group[-1]))
    for table, column in RUN_TABLES:
        writer.put_many(table, _block_chunks(height, batches, column, count))
    group.append(DirectoryRun.of_block(height, count))
    put_live(writer, group[-1])
    due = group if rules.is_merge_due(group) else []
    while due:
        _merge(writer, due)
        due = due_runs(writer)


def _block_chunks(
    height: int, batches: Sequence[PlacedRecords], column: int, count: int
) -> Iterable[tuple[bytes, bytes]]:
    """Return the (key, value) pairs to store so that one block's images can be found by hash."""
    if count <= FEW_ROWS:
        rows = sorted(plain_rows(height, batches, column))
        return ((height_key(height) + rows[-1], b"".join(rows)),)
    from .row_arrays import block_rows, chunks  # noqa: PLC0415 - numpy

    return chunks(height, block_rows(height, batches, column))


def remove_block(writer: Writer, height: int) -> None:
    """Remove the tip block's images from the index of image hashes.

    Any merges of sorted lists that adding the block caused are undone. Raises RunsDamaged if the index is
    damaged.
    """
    newest = newest_runs(writer, 1)
    if not newest or newest[0].last != height:
        raise RunsDamaged(
            "the record index's newest run",
            expected=f"a run that ends at height {height}",
            got=str(newest[0]) if newest else NOTHING,
        )
    run = newest[0]
    while run.level:
        run = _split(writer, run)
    for table, _ in RUN_TABLES:
        for key in _chunk_keys(writer, table, run):
            writer.delete(table, key)
    writer.delete(Table.RUNS, run.live_key)


def checked_live_runs(reader: Reader, table: Table) -> list[DirectoryRun]:
    """Return the sorted runs that the image index consists of, oldest first, after a quick check for lost data.

    Raises RunsDamaged if `table` does not have the number of stored values that these runs require.
    """
    runs = live_runs(reader)
    chunks = sum(-(-run.rows // CHUNK_ROWS) for run in runs)
    if (found := reader.count(table)) != chunks:
        raise RunsDamaged(f"table '{table}'", expected=f"{chunks} chunks", got=str(found))
    return runs


def find(
    reader: Reader, table: Table, digest: bytes, *, limit: int, runs: Sequence[DirectoryRun] | None = None
) -> list[bytes]:
    """Find where an image hash is registered, and return up to `limit` positions, oldest first.

    A position is 16 bytes: the block height, the statement's number in the block, and the image's number in
    the statement.

    `runs` limits the search to those parts of the index, and must come from the same transaction. By default,
    all are searched. Raises RunsDamaged if part of the index is missing, because it could have contained the
    hash.
    """
    places: list[bytes] = []
    for run in checked_live_runs(reader, table) if runs is None else runs:
        if len(places) >= limit:
            break
        places.extend(_find_in(reader, table, run, digest, limit - len(places)))
    return places


def read_run(reader: Reader, table: Table, run: DirectoryRun) -> RowArray:
    """Return all rows of one sorted list (run) of the image index. Raises RunsDamaged if their number is wrong."""
    import numpy as np  # noqa: PLC0415

    if run.rows > reader.count(table) * CHUNK_ROWS:
        raise _miscounted(table, run, f"at most {reader.count(table)} chunks in the table")
    rows = np.empty((run.rows, ROW_BYTES), np.uint8)
    _read_into(reader, table, run, rows)
    return rows


def _read_into(reader: Reader, table: Table, run: DirectoryRun, target: RowArray) -> list[bytes]:
    """Copy the rows of `run`, one sorted part of the image index, into the array `target`.

    Return the store keys under which the rows were found.
    """
    import numpy as np  # noqa: PLC0415

    keys, start = [], 0
    for key, value in chunk_rows(reader, table, run):
        part = np.frombuffer(value, np.uint8)
        stop = start + len(value) // ROW_BYTES
        if len(value) % ROW_BYTES or stop > len(target):
            raise _miscounted(table, run, f"a chunk of {len(value)} bytes after {start} rows")
        target[start:stop] = part.reshape(-1, ROW_BYTES)
        keys.append(key)
        start = stop
    if start != len(target):
        raise _miscounted(table, run, f"{start} rows")
    return keys


def _merge(writer: Writer, group: Sequence[DirectoryRun]) -> None:
    """Merge adjacent sorted runs of the image index into one.

    The pixel-hash and file-hash tables are processed one after the other, to limit memory.
    """
    import numpy as np  # noqa: PLC0415

    from .row_arrays import chunks, order_of  # noqa: PLC0415

    whole = put_merged(writer, group)
    for table, _ in RUN_TABLES:
        rows = np.empty((whole.rows, ROW_BYTES), np.uint8)
        start = 0
        for run in group:
            for key in _read_into(writer, table, run, rows[start : start + run.rows]):
                writer.delete(table, key)
            start += run.rows
        writer.put_many(table, chunks(whole.first, rows, order_of(rows)))


def _split(writer: Writer, whole: DirectoryRun) -> DirectoryRun:
    """Undo a merge in the image index: split the sorted list `whole` into its parts, and return the newest part."""
    from .row_arrays import chunks, heights_of  # noqa: PLC0415

    parts = take_parts(writer, whole)
    for table, _ in RUN_TABLES:
        rows = read_run(writer, table, whole)
        for key in _chunk_keys(writer, table, whole):
            writer.delete(table, key)
        heights = heights_of(rows)
        for part in parts:
            mine = rows[(heights >= part.first) & (heights <= part.last)]
            if len(mine) != part.rows:
                raise _miscounted(table, part, f"{len(mine)} rows")
            writer.put_many(table, chunks(part.first, mine))
    return parts[-1]


def pixel_hashes_from(reader: Reader, whole: DirectoryRun, part: RunShape, start: bytes, count: int) -> bytes:
    """Read up to `count` consecutive pixel hashes from the image index, and return them concatenated.

    The index consists of sorted lists (runs) that each cover a range of blocks. Reading begins at the row
    `start` of the stored run `whole`. Only images in the blocks that `part` covers are included. `part` is
    `whole` itself, or a smaller run that was merged into it.
    """
    import numpy as np  # noqa: PLC0415

    from .row_arrays import heights_of  # noqa: PLC0415

    found: list[bytes] = []
    missing, prefix = count, height_key(whole.first)
    for key, value in reader.scan(Table.PIXEL_RUNS, start=prefix + start, stop=prefix_stop(prefix)):
        if len(value) % ROW_BYTES or key[8:] != value[-ROW_BYTES:]:
            raise _miscounted(Table.PIXEL_RUNS, whole, "a chunk under the wrong key")
        at = 0
        if not found:
            places = range(0, len(value), ROW_BYTES)
            at = bisect_left(places, start, key=lambda place: value[place : place + ROW_BYTES])
        rows = np.frombuffer(value, np.uint8).reshape(-1, ROW_BYTES)[at:]
        heights = heights_of(rows)
        rows = rows[(heights >= part.first) & (heights <= part.last)][:missing]
        found.append(rows[:, :HASH_BYTES].tobytes())
        missing -= len(rows)
        if not missing:
            break
    return b"".join(found)


def chunk_rows(reader: Reader, table: Table, run: DirectoryRun) -> Iterator[tuple[bytes, bytes]]:
    """Yield the stored (key, value) pairs of `run`, one sorted part of the image index. A value packs many rows."""
    prefix = height_key(run.first)
    return reader.scan(table, start=prefix, stop=prefix_stop(prefix))


def _chunk_keys(reader: Reader, table: Table, run: DirectoryRun) -> list[bytes]:
    return [key for key, _ in chunk_rows(reader, table, run)]


def _find_in(reader: Reader, table: Table, run: DirectoryRun, digest: bytes, limit: int) -> Iterator[bytes]:
    prefix = height_key(run.first)
    start, stop = prefix + digest, prefix_stop(prefix)
    while limit > 0 and (found := next(reader.scan(table, start=start, stop=stop, limit=1), None)):
        key, value = found
        count = len(value) // ROW_BYTES
        if len(value) % ROW_BYTES or key[8:] != value[-ROW_BYTES:]:
            raise _miscounted(table, run, "a chunk under the wrong key")
        low = bisect_left(
            range(count), digest, key=lambda at: value[at * ROW_BYTES : at * ROW_BYTES + HASH_BYTES]
        )
        for at in range(low, min(count, low + limit)):
            row = value[at * ROW_BYTES : (at + 1) * ROW_BYTES]
            if row[:HASH_BYTES] != digest:
                return
            yield row[HASH_BYTES:]
        limit -= count - low
        start = key + b"\x00"


def _miscounted(table: Table, run: DirectoryRun, got: str) -> RunsDamaged:
    return RunsDamaged(f"table '{table}', {run}", expected=f"{run.rows} rows in order", got=got)
