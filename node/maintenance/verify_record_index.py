"""Checks the index that finds images by pixel or file hash, for `db verify` level 3.

The index consists of *runs*, sorted lists that each cover a range of blocks. Each run is rebuilt from the
block bodies and compared with the stored one. Rows of pruned bodies cannot be rebuilt, so only their order
and their stored checksum are checked.
"""

from typing import TYPE_CHECKING

from facechain.consensus.base.kv import Bucket
from facechain.consensus.pixel_hash_index import RootedRun, stack_rows
from facechain.consensus.state import record_index
from facechain.node.index.pruned_body import RowSum
from facechain.node.store.errors import INTACT
from facechain.node.store.interface import Reader
from facechain.node.store.record_runs.absence_proof_trees import RunTrees
from facechain.node.store.record_runs.row_layout import ROW_BYTES, PlacedRecords, count_rows
from facechain.node.store.record_runs.run_directory_and_merges import (
    DirectoryRun,
    RunsDamaged,
    directory_of,
    live_runs,
)
from facechain.node.store.record_runs.update_and_lookup import LOGICAL_NAMES, RUN_TABLES, chunk_rows, read_run
from facechain.node.store.schema import Table

from .errors import StoreDamage, check_same, compare_rows, damage_at
from .verify_report import Level, VerifyContext

if TYPE_CHECKING:
    from facechain.node.store.record_runs.row_arrays import RowArray


class RunsCheck:
    """Checks the stored index that finds images by hash. The caller feeds it the active chain, block by block."""

    def __init__(self, job: VerifyContext) -> None:
        self._job = job
        self._live = live_runs(job.reader)
        self._next = 0
        self._leaves: list[DirectoryRun] = []
        self._rows: dict[Table, list[RowArray]] = {table: [] for table, _ in RUN_TABLES}
        self._waiting = 0
        self._chunks = dict.fromkeys(self._rows, 0)
        self.dropped = RowSum()
        """Checksum of the index rows for images in pruned blocks. Those rows cannot be rebuilt for comparison."""

    def add(self, height: int, batches: tuple[PlacedRecords, ...]) -> None:
        """Compute the index rows for the images of the next block, to be compared with the stored rows.

        For a pruned block, call `add_dropped` instead.
        """
        from facechain.node.store.record_runs.row_arrays import block_rows  # noqa: PLC0415 - numpy

        if not batches:
            return
        for table, column in RUN_TABLES:
            self._rows[table].append(block_rows(height, batches, column))
        self._end_block(height, count_rows(batches))

    def add_dropped(self, height: int, count: int) -> None:
        """Take the next block of the chain, which was pruned, so that only its number of images (`count`) is known.

        The stored image index must have that many rows for the block.
        """
        if count:
            self._end_block(height, count)

    def finish(self) -> int:
        """Finish checking the image index after the last block, and return the number of rows checked.

        The index consists of sorted lists of rows ("runs"). Its stored directory of those runs must match the
        blocks, and its tables must contain nothing but the runs.
        """
        rows = self._job.reader.scan(Table.RUNS)
        compare_rows("directory of runs", directory_of(self._leaves), rows)
        for table, chunks in self._chunks.items():
            if chunks != (got := self._job.reader.count(table)):
                raise StoreDamage(f"table '{table}'", expected=f"{chunks} chunks", got=f"{got} chunks")
        return len(RUN_TABLES) * sum(leaf.rows for leaf in self._leaves)

    def _end_block(self, height: int, count: int) -> None:
        self._leaves.append(DirectoryRun.of_block(height, count))
        self._waiting += count
        run = self._live[self._next] if self._next < len(self._live) else None
        if run is None or self._waiting > run.rows:
            got = "no run" if run is None else f"{run.rows} rows in the {run}"
            raise StoreDamage(f"record index at height {height}", expected=f"{self._waiting} rows", got=got)
        if run.last <= height:
            for table in self._rows:
                self._compare(table, run)
            self._next += 1
            self._waiting = 0

    def _compare(self, table: Table, run: DirectoryRun) -> None:
        """Check one part of the stored image index against the images of the blocks that this part covers.

        The part (`run`) is a sorted list of rows, stored in chunks. The chunks must also be divided exactly
        as a node would divide them.
        """
        import numpy as np  # noqa: PLC0415

        from facechain.node.store.record_runs.row_arrays import chunks, heights_of, is_ascending, order_of  # noqa: PLC0415

        place = f"table '{table}', {run}"
        try:
            stored = read_run(self._job.reader, table, run)
        except RunsDamaged as damaged:
            raise StoreDamage(place, expected=INTACT, got=str(damaged)) from damaged
        if not is_ascending(stored):
            raise StoreDamage(place, expected="ascending rows", got="rows out of order")
        held = np.concatenate([np.empty((0, ROW_BYTES), np.uint8), *self._rows[table]])
        self._rows[table].clear()
        is_held = heights_of(stored) >= self._job.report.pruned_below
        ours, theirs = held[order_of(held)], stored[is_held]
        if not np.array_equal(ours, theirs):
            shared = min(len(ours), len(theirs))
            wrong = int(np.argmax(np.append((ours[:shared] != theirs[:shared]).any(axis=1), True)))
            sides = [rows[wrong : wrong + 1].tobytes() or None for rows in (ours, theirs)]
            check_same(f"{place}, row {wrong}", *sides)
        name = LOGICAL_NAMES[table]
        self.dropped = self.dropped.add((name, row.tobytes(), b"") for row in stored[~is_held])
        cut = list(chunks(run.first, stored))
        compare_rows(place, cut, chunk_rows(self._job.reader, table, run))
        self._chunks[table] += len(cut)


def check_committed(reader: Reader) -> int:
    """Check that the image index matches the Merkle roots with which the ledger state commits to it.

    Returns the number of roots checked, which is 0 under protocol version 1. Raises StoreDamage.
    """
    with damage_at("record index of the state"):
        runs = [rooted.run for rooted in record_index(reader).runs()]
    trees = RunTrees()
    try:
        made = [RootedRun(run, trees.tree(reader, run).root) for run in runs]
    except RunsDamaged as damaged:
        raise StoreDamage("record index of the state", expected=INTACT, got=str(damaged)) from damaged
    compare_rows("record index of the state,", stack_rows(made), reader.scan(Bucket.RECORD_INDEX))
    return len(runs)


def note_runs(job: VerifyContext, rows: int) -> None:
    """Check the index of image hashes against the Merkle roots in the ledger state, and note that in `job.report`.

    The report also gets `rows`, the number of index rows that the caller has already compared with the
    blocks.
    """
    what = "record index: every run rebuilt from the bodies and compared, its directory, no extra rows"
    job.report.note(Level.INDEXES, what, rows)
    committed = "record index: the root of every run that the chain commits to"
    job.report.note(Level.INDEXES, committed, check_committed(job.reader))
    left = job.reader.count(Table.PIXELS) + job.reader.count(Table.FILES)
    if left:
        job.report.not_checked.append(
            f"{left} rows of schema 1: they are unused, and are removed when the node starts"
        )
