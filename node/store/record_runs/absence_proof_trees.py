"""Builds the Merkle trees with which a node proves that an image is *not* registered.

There is one tree for each *run*, a sorted list of the pixel hashes in a range of blocks. Blocks commit to the
roots since protocol version 2. To save memory, each tree is divided into small subtrees. Only the root and
the first index row of each subtree are cached. The rest is recomputed from the store for a proof.

As the chain grows, adjacent runs are merged into larger ones. The store does this one block earlier than the
ledger state does. A run that the state commits to may therefore already be part of a larger stored run.
"""

from bisect import bisect_left
from collections import OrderedDict
from collections.abc import Sequence
from dataclasses import dataclass
from threading import Lock
from typing import TYPE_CHECKING, Final

from facechain.consensus.audit.absence import Gap, find_gap
from facechain.consensus.base import merkle
from facechain.consensus.base.kv import MissingNode
from facechain.consensus.pixel_hash_index import LEAF_HASHES, Run, leaf_hashes
from facechain.node.base.bounded_dict import put_bounded
from facechain.node.store.errors import NOTHING
from facechain.node.store.interface import Reader
from facechain.node.store.schema import Table, height_key

from .row_layout import HASH_BYTES
from .run_directory_and_merges import DirectoryRun as StoredRun
from .run_directory_and_merges import RunsDamaged, live_runs
from .update_and_lookup import pixel_hashes_from, read_run

if TYPE_CHECKING:
    from .row_arrays import RowArray

GROUP_LEAVES: Final = 32
"""Size, in leaves, of the small subtrees into which each Merkle tree over image hashes is divided.

To save memory, only the root of each subtree is cached. The size is a power of two, so that this root is also
a node of the whole tree.
"""

GROUP_ROWS: Final = GROUP_LEAVES * LEAF_HASHES

TREES_KEPT: Final = 16_384
"""Maximum number of Merkle trees over the image index that are cached. Those for 10 million images take 2 MB."""


@dataclass(frozen=True, slots=True)
class RunTree:
    """The upper levels of the Merkle tree over one run, a sorted list of the pixel hashes in a range of blocks."""

    tops: tuple[bytes, ...]
    """The roots of the small subtrees into which the leaves are grouped, from left to right."""
    starts: tuple[bytes, ...]
    """The first index row under each small subtree, used to find the subtree in which a pixel hash belongs."""

    @classmethod
    def of(cls, rows: RowArray) -> RunTree:
        """Build the Merkle tree over the pixel hashes in `rows`, the sorted index rows of a range of blocks."""
        leaves = leaf_hashes(rows[:, :HASH_BYTES].tobytes())
        groups = range(0, len(leaves), GROUP_LEAVES)
        return cls(
            tops=tuple(merkle.root(leaves[start : start + GROUP_LEAVES]) for start in groups),
            starts=tuple(row.tobytes() for row in rows[::GROUP_ROWS]),
        )

    @property
    def root(self) -> bytes:
        """The root of the whole Merkle tree, computed from the cached roots of its subtrees."""
        return merkle.root(self.tops)


class RunTrees:
    """A thread-safe LRU cache of Merkle trees, each over the sorted pixel hashes in one range of blocks."""

    def __init__(self) -> None:
        self._lock = Lock()
        self._kept: OrderedDict[bytes, RunTree] = OrderedDict()

    def tree(self, reader: Reader, run: Run) -> RunTree:
        """Return the Merkle tree over the pixel hashes in the range of blocks `run`, building it if it is not cached.

        Raises RunsDamaged if the stored index is damaged.
        """
        # The hash of the run's last block identifies all its records.
        key = height_key(run.first) + (reader.get(Table.ACTIVE, height_key(run.last)) or b"")
        with self._lock:
            found = self._kept.get(key)
            if found is not None:
                self._kept.move_to_end(key)
                return found
        made = RunTree.of(rows_of(reader, run))
        with self._lock:
            put_bounded(self._kept, key, made, TREES_KEPT)
        return made

    def gap(self, reader: Reader, run: Run, pixel_hash: bytes) -> Gap | None:
        """Return a Merkle proof that `pixel_hash` is not registered in the range of blocks `run`.

        Return None if it is registered there. Raises RunsDamaged if the stored index is damaged.
        """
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
    """Gives the consensus rules access to the stored index of registered images, to validate the next block.

    It implements `consensus.pixel_hash_index.RunSource`.
    """

    def __init__(self, reader: Reader, trees: RunTrees) -> None:
        """Read the index of registered images through `reader`, which must stay open. `trees` caches its Merkle trees."""
        self._reader = reader
        self._trees = trees

    def runs(self) -> Sequence[Run]:
        """Return the block ranges ("runs") into which the stored index of pixel hashes is divided, oldest first."""
        return live_runs(self._reader)

    def root(self, run: Run) -> bytes:
        """Return the Merkle root over the sorted pixel hashes in the range of blocks `run`.

        Raises MissingNode if one of those blocks is not stored yet.
        """
        if self._reader.get(Table.ACTIVE, height_key(run.last)) is None:
            raise MissingNode(f"record index: the stored chain ends below the {run}")
        return self._trees.tree(self._reader, run).root


def rows_of(reader: Reader, run: Run) -> RowArray:
    """Return the index rows for the pixel hashes in the range of blocks `run`, sorted.

    This also works if the store has already merged those rows with the rows of neighbouring blocks.
    """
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
    raise RunsDamaged(f"the record index's {run}", expected=f"the {run}", got=NOTHING)
