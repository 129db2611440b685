"""Builds the Merkle trees over each run's pixel hashes, which blocks commit to since protocol version 2.

The trees prove that an image is *not* registered. Only the root and first row of each group of leaves are
cached in memory; the rest of a group is recomputed from the store for a proof. A run that the state commits
to may already be part of a larger stored run, because the tables merge one block earlier than the state.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import OrderedDict
from collections.abc import Sequence
from dataclasses import dataclass
from threading import Lock
from typing import TYPE_CHECKING, Final

from ....consensus.audit.absence import Gap, find_gap
from ....consensus.base import merkle
from ....consensus.base.kv import MissingNode
from ....consensus.record_runs import LEAF_HASHES, Run, leaf_hashes
from ..interface import Reader
from ..schema import Table, height_key
from .directory import DirectoryRun as StoredRun
from .directory import RunsDamaged, live_runs
from .row_layout import HASH_BYTES
from .table import pixel_hashes_from, read_run

if TYPE_CHECKING:
    from .row_arrays import RowArray

GROUP_LEAVES: Final = 32
"""Leaves per group. It is a power of two, so that a group's root is a node of the run's Merkle tree."""

GROUP_ROWS: Final = GROUP_LEAVES * LEAF_HASHES

TREES_KEPT: Final = 16_384
"""Size of the LRU cache of run trees. All trees for 10 million records take 2 MB."""


@dataclass(frozen=True, slots=True)
class RunTree:
    """The cached upper levels of one run's Merkle tree."""

    tops: tuple[bytes, ...]
    """The Merkle root of each group of `GROUP_LEAVES` consecutive leaves."""
    starts: tuple[bytes, ...]
    """The first record-index row of each group of `GROUP_LEAVES` consecutive leaves."""

    @classmethod
    def of(cls, rows: RowArray) -> RunTree:
        """Build the Merkle tree over a run's sorted rows."""
        leaves = leaf_hashes(rows[:, :HASH_BYTES].tobytes())
        groups = range(0, len(leaves), GROUP_LEAVES)
        return cls(
            tops=tuple(merkle.root(leaves[start : start + GROUP_LEAVES]) for start in groups),
            starts=tuple(row.tobytes() for row in rows[::GROUP_ROWS]),
        )

    @property
    def root(self) -> bytes:
        """The Merkle root of the whole run."""
        return merkle.root(self.tops)


class RunTrees:
    """A thread-safe LRU cache of the runs' Merkle trees."""

    def __init__(self) -> None:
        self._lock = Lock()
        self._kept: OrderedDict[bytes, RunTree] = OrderedDict()

    def tree(self, reader: Reader, run: Run) -> RunTree:
        """Return the tree of a run of the active chain; raises RunsDamaged."""
        # The hash of the run's last block identifies all its records.
        key = height_key(run.first) + (reader.get(Table.ACTIVE, height_key(run.last)) or b"")
        with self._lock:
            found = self._kept.get(key)
            if found is not None:
                self._kept.move_to_end(key)
                return found
        made = RunTree.of(rows_of(reader, run))
        with self._lock:
            self._kept[key] = made
            if len(self._kept) > TREES_KEPT:
                self._kept.popitem(last=False)
        return made

    def gap(self, reader: Reader, run: Run, pixel_hash: bytes) -> Gap | None:
        """Return a proof that `run` does not contain `pixel_hash`, or None if it does. Raises RunsDamaged."""
        tree = self.tree(reader, run)
        above = bisect_left(tree.starts, pixel_hash, key=lambda row: row[:HASH_BYTES])
        group = max(above - 1, 0)
        hashes = pixel_hashes_from(reader, _containing(reader, run), run, tree.starts[group], GROUP_ROWS + 1)
        inside = find_gap(hashes, pixel_hash)
        if inside is None:
            return None
        leaves = leaf_hashes(hashes)[:GROUP_LEAVES]
        return Gap(
            index=group * GROUP_LEAVES + inside.index,
            leaf=inside.leaf,
            path=merkle.inclusion_proof(leaves, inside.index) + merkle.inclusion_proof(tree.tops, group),
        )


class StoredRuns:
    """Implements `consensus.record_runs.RunSource` on the store, for connecting the block after its tip."""

    def __init__(self, reader: Reader, trees: RunTrees) -> None:
        """`reader` must stay open while this object is used."""
        self._reader = reader
        self._trees = trees

    def runs(self) -> Sequence[Run]:
        """See `RunSource.runs`."""
        return live_runs(self._reader)

    def root(self, run: Run) -> bytes:
        """Return the Merkle root of a sorted run. Raises MissingNode if one of its blocks is not stored yet."""
        if self._reader.get(Table.ACTIVE, height_key(run.last)) is None:
            raise MissingNode(f"record index: the stored chain ends below the {run}")
        return self._trees.tree(self._reader, run).root


def rows_of(reader: Reader, run: Run) -> RowArray:
    """Return the sorted pixel-hash rows of a run, even if it has been merged into a larger stored run."""
    from .row_arrays import heights_of  # noqa: PLC0415 - numpy

    whole = _containing(reader, run)
    rows = read_run(reader, Table.PIXEL_RUNS, whole)
    if (whole.first, whole.last) != (run.first, run.last):
        heights = heights_of(rows)
        rows = rows[(heights >= run.first) & (heights <= run.last)]
    if len(rows) != run.rows:
        raise RunsDamaged(
            f"table '{Table.PIXEL_RUNS}', {run}", expected=f"{run.rows} rows", got=f"{len(rows)}"
        )
    return rows


def _containing(reader: Reader, run: Run) -> StoredRun:
    for whole in live_runs(reader):
        if whole.first <= run.first and run.last <= whole.last:
            return whole
    raise RunsDamaged("record index", expected=f"the {run}", got="nothing")
