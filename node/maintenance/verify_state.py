"""Implements levels 3 and 4 of `db verify` for the ledger state, its Merkle trees and the undo data.

Level 3 rewinds a copy of the state with the stored undo data. It compares every value that the undo data
names, checks the state root at every height, and rebuilds the oldest state's trees from its entries. Level 4
replays all blocks from block 0 instead.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from itertools import chain
from typing import Final

import lmdb

from facechain.consensus import pixel_hash_index as rules
from facechain.consensus.base import history_tree, merkle, sparse_merkle
from facechain.consensus.base.hashing import HASH_BYTES
from facechain.consensus.base.kv import Bucket, Delta
from facechain.consensus.block import Header, SealedHeader
from facechain.consensus.payloads import ImageBatch
from facechain.consensus.pixel_hash_index import Run, run_root, sorted_hashes
from facechain.consensus.state import TREES, state_root, sub_roots, tree_key
from facechain.consensus.state_transition import genesis_block
from facechain.consensus.validation import connect_block
from facechain.node.store.errors import NOTHING
from facechain.node.store.interface import Reader
from facechain.node.store.lmdb_store import NEW_FORMAT
from facechain.node.store.record_runs.absence_proof_trees import rows_of
from facechain.node.store.schema import Table
from facechain.system.files.temporary import temporary_folder

from .errors import StoreDamage, check_same, compare_rows, damage_at
from .progress import STEP_ROWS, with_progress
from .verify_index import read_body
from .verify_report import Level, VerifyContext

MAP_BYTES: Final = 1 << 38
"""The largest map that is tried. A map takes address space, which `ulimit -v` may limit, even while it is empty."""
MAP_BYTES_MIN: Final = 16 << 20
MAP_BYTES_PER_ROW: Final = 512
"""About three times what a row of the ledger state usually takes in LMDB."""

KEPT_ROWS_MAX: Final = rules.MAX_RUN_ROWS // rules.MERGE_FAN_IN
"""While `db verify` replays the chain, it keeps a sorted list of pixel hashes in memory only up to this length.

A list is needed again when it is merged with newer ones, which is unlikely for longer lists.
"""

_HISTORY_SIZE = b"size"


class ScratchState:
    """A temporary ledger state on which `db verify` applies and undoes blocks without changing the store.

    It is kept in an LMDB file, so that its size is not limited by memory. Create it with :func:`scratch_state`.
    """

    def __init__(self, transaction: lmdb.Transaction[bytes], databases: dict[str, lmdb._Database]) -> None:
        self._transaction = transaction
        self._databases = databases

    def get(self, bucket: Bucket, key: bytes, /) -> bytes | None:
        """Return the value under `key`, None when there is none."""
        return self._transaction.get(key, db=self._databases[bucket])

    def put(self, bucket: Bucket, key: bytes, value: bytes, /) -> None:
        """Store `value` under `key`."""
        self._transaction.put(key, value, db=self._databases[bucket])

    def rows(self, bucket: Bucket, /) -> Iterator[tuple[bytes, bytes]]:
        """Yield every (key, value) pair in one table of the state, in ascending order of keys."""
        with self._transaction.cursor(self._databases[bucket]) as cursor:
            yield from cursor

    def apply(self, delta: Delta) -> None:
        """Apply a block's state changes. Raises ValueError if a change's old value differs from the current one."""
        for change in delta:
            if self.get(change.bucket, change.key) != change.old:
                raise ValueError(f"change of {change.bucket} {change.key.hex()}: it replaces another value")
            if change.new is None:
                self._transaction.delete(change.key, db=self._databases[change.bucket])
            else:
                self.put(change.bucket, change.key, change.new)


@contextmanager
def scratch_state(map_bytes: int = MAP_BYTES) -> Iterator[ScratchState]:
    """Open an empty temporary state of at most `map_bytes`, which is deleted when the `with` block ends."""
    with (
        temporary_folder() as folder,
        lmdb.Environment(
            str(folder),
            map_size=map_bytes,
            max_dbs=len(Bucket),
            sync=False,
            lock=False,
            lib_version=NEW_FORMAT,
        ) as environment,
    ):
        databases = {str(bucket): environment.open_db(bucket.encode()) for bucket in Bucket}
        transaction = environment.begin(write=True)
        try:
            yield ScratchState(transaction, databases)
        finally:
            transaction.abort()


def with_scratch_state[ResultT](reader: Reader, work: Callable[[ScratchState], ResultT]) -> ResultT:
    """Call `work` with an empty temporary state that is sized for the store of `reader`, and return its result.

    If the state fills up, `work` is called again with a larger, empty one.
    """
    map_bytes = MAP_BYTES_MIN + MAP_BYTES_PER_ROW * sum(reader.count(bucket) for bucket in Bucket)
    while map_bytes < MAP_BYTES:
        with suppress(lmdb.MapFullError), scratch_state(map_bytes) as state:
            return work(state)
        map_bytes *= 2
    with scratch_state(map_bytes) as state:
        return work(state)


class ReplayedRuns:
    """The index of registered pixel hashes as it was at the block that `db verify` is replaying.

    It implements `consensus.pixel_hash_index.RunSource`.

    The replay needs the index because blocks commit to its Merkle roots. It consists of *runs*, sorted lists that
    each cover a range of blocks. To limit memory, large runs are dropped, and are read from the store being checked
    if they are needed again.
    """

    def __init__(self, reader: Reader) -> None:
        """Start with an empty index of pixel hashes. `reader` reads the store that is being verified."""
        self._reader = reader
        self._live: list[Run] = []
        self._hashes: dict[int, bytes] = {}
        """The pixel hashes of each sorted list (run) that is in memory, concatenated.

        The key is the height of the first block that the run covers.
        """

    def add(self, height: int, pixel_hashes: Iterable[bytes]) -> None:
        """Add a newly connected block's pixel hashes to the index, as a new sorted list (run).

        The newest runs are then merged if the consensus rules require it.
        """
        hashes = sorted_hashes(pixel_hashes)
        if not hashes:
            return
        self._evict_large_run()
        self._live.append(Run.of_block(height, len(hashes) // HASH_BYTES))
        self._hashes[height] = hashes
        while rules.is_merge_due(group := self._live[-rules.MERGE_FAN_IN :]):
            parts = [self._take(run) for run in group]
            self._live[-rules.MERGE_FAN_IN :] = [Run.over(group)]
            self._hashes[group[0].first] = sorted_hashes(
                part[at : at + HASH_BYTES] for part in parts for at in range(0, len(part), HASH_BYTES)
            )

    def runs(self) -> Sequence[Run]:
        """Return the sorted lists of pixel hashes (runs) for the blocks replayed so far, oldest first."""
        return tuple(self._live)

    def root(self, run: Run) -> bytes:
        """Return the Merkle root of `run`, one of the sorted lists of pixel hashes that make up the index."""
        return run_root(self._hashes.get(run.first) or self._read(run))

    def _evict_large_run(self) -> None:
        if self._live and self._live[-1].rows > KEPT_ROWS_MAX:
            self._hashes.pop(self._live[-1].first, None)

    def _take(self, run: Run) -> bytes:
        return self._hashes.pop(run.first, b"") or self._read(run)

    def _read(self, run: Run) -> bytes:
        hashes: bytes = rows_of(self._reader, run)[:, :HASH_BYTES].tobytes()
        return hashes


class AllVerified:
    """A stand-in for the cache of verified statements, which claims to contain every statement.

    It lets `db verify` replay blocks without checking signatures again, which its level 2 has already done.
    """

    def __contains__(self, leaf: object, /) -> bool:
        return True

    def get(self, _leaf: bytes, /) -> None:
        """Return None, which makes the caller decode the statement itself."""


class DictNodes:
    """An in-memory store of Merkle tree nodes."""

    def __init__(self) -> None:
        self.rows: dict[bytes, bytes] = {}

    def get(self, key: bytes, /) -> bytes | None:
        return self.rows.get(key)

    def put(self, key: bytes, value: bytes, /) -> None:
        self.rows[key] = value

    def delete(self, key: bytes, /) -> None:
        self.rows.pop(key, None)


def check_state(job: VerifyContext) -> None:
    """Undo block after block on a copy of the ledger state, checking the undo data and every state root.

    This goes from the tip down to the lowest height that the stored undo data can reach.
    """
    base, tip = job.report.base_height, job.report.height
    size = with_scratch_state(job.reader, partial(_rewind, job))
    has_genesis_undo = base == 0
    expected, got = tip - base + has_genesis_undo, job.reader.count(Table.UNDO)
    if expected != got:
        raise StoreDamage("table 'undo'", expected=f"{expected} rows", got=f"{got} rows")
    what = "undo data: applied block by block, checking every value and state root"
    job.report.note(Level.INDEXES, what, got, size)
    rows = sum(job.reader.count(bucket) for bucket in Bucket)
    job.report.note(Level.INDEXES, "state: every entry and tree node, by undo data and state roots", rows)


def _rewind(job: VerifyContext, state: ScratchState) -> int:
    """Copy the ledger state into `state`, and undo its blocks there. Return the size of their undo data in bytes."""
    base, tip = job.report.base_height, job.report.height
    for bucket in Bucket:
        for key, value in job.reader.scan(bucket):
            state.put(bucket, key, value)
    size = 0
    for height in range(tip, base, -1):
        block_hash = job.active[height]
        with damage_at(f"state after block {block_hash.hex()} at height {height}"):
            _check_root(job, state, block_hash)
        with damage_at(f"undo data of block {block_hash.hex()} at height {height}"):
            undo = job.reader.get(Table.UNDO, block_hash) or b""
            state.apply(Delta.decode(undo).inverse())
        size += len(undo)
        if height % STEP_ROWS == 0:
            job.progress("undo data", tip - height, tip - base)
    job.progress("undo data", tip - base, tip - base)
    _check_base(job, state, base)
    return size


def _check_root(job: VerifyContext, state: ScratchState, block_hash: bytes) -> None:
    check_same("state root", _header(job, block_hash).state_root, state_root(sub_roots(state)))


def _header(job: VerifyContext, block_hash: bytes) -> Header:
    row = job.reader.get(Table.HEADERS, block_hash) or b""
    return SealedHeader.decode(row[:-1]).header


def _check_base(job: VerifyContext, state: ScratchState, base: int) -> None:
    """Check the ledger state after it was rewound to `base`, the lowest height that undo data can reach.

    At height 0 the state must match the genesis. At any other height, the state's Merkle trees are rebuilt
    from its entries and compared with the rewound trees.
    """
    place = f"state at height {base}"
    if base == 0:
        delta = genesis_block(job.genesis)[1]
        check_same("undo data of block 0", delta.encode(), job.reader.get(Table.UNDO, job.active[0]))
        with damage_at(place):
            state.apply(delta.inverse())
        for bucket in Bucket:
            for key, _ in state.rows(bucket):
                raise StoreDamage(f"{place}, {bucket} {key.hex()}", expected=NOTHING, got="a row")
        return
    with damage_at(place):
        rebuilt = rebuild_trees({bucket: dict(state.rows(bucket)) for bucket in TREES}, job.active[:base])
        check_same(
            f"{place}: size of history", base.to_bytes(8, "big"), state.get(Bucket.META_STATE, _HISTORY_SIZE)
        )
        for bucket, nodes in rebuilt.items():
            compare_rows(f"{place}, {bucket}", sorted(nodes.rows.items()), state.rows(bucket))
        _check_root(job, state, job.active[base])


def rebuild_trees(
    entries: dict[Bucket, dict[bytes, bytes]], ancestors: list[bytes]
) -> dict[Bucket, DictNodes]:
    """Build the ledger state's Merkle trees from scratch, and return the nodes of each.

    One tree covers each table in `entries`. Another covers `ancestors`, the hashes of all earlier blocks.
    """
    nodes = {tree: DictNodes() for tree in (*TREES.values(), Bucket.HISTORY)}
    for bucket, tree in TREES.items():
        sparse_merkle.update(nodes[tree], {tree_key(key): value for key, value in entries[bucket].items()})
    for size, block_hash in enumerate(ancestors):
        history_tree.append(nodes[Bucket.HISTORY], size, merkle.leaf_hash(block_hash))
    return nodes


def replay_state(job: VerifyContext) -> None:
    """Replay every block from block 0, and compare the undo data, state roots and final state with the store."""
    with_scratch_state(job.reader, partial(_replay, job))
    rows = sum(job.reader.count(bucket) for bucket in Bucket)
    job.report.note(
        Level.STATE, "blocks: connected again from block 0, undo data compared", job.report.height
    )
    job.report.note(Level.STATE, "state: recomputed, compared byte for byte in both directions", rows)


def _replay(job: VerifyContext, state: ScratchState) -> None:
    genesis, tip = job.genesis, job.report.height
    state.apply(genesis_block(genesis)[1])
    records = ReplayedRuns(job.reader)
    for height in with_progress(range(1, tip + 1), job.progress, "state", tip):
        block_hash = job.active[height]
        header = _header(job, block_hash)
        body = read_body(job.reader, block_hash)
        with damage_at(f"block {block_hash.hex()} at height {height}"):
            delta, checked = connect_block(
                state,
                header,
                body,
                genesis.params,
                genesis.network_id,
                verified=AllVerified(),
                records=records,
            )
        batches = (item.payload for item in checked if isinstance(item.payload, ImageBatch))
        records.add(height, chain.from_iterable(batch.records.pixel_hashes() for batch in batches))
        if height > job.report.base_height:
            stored = job.reader.get(Table.UNDO, block_hash)
            check_same(f"undo data of block {block_hash.hex()}", delta.encode(), stored)
        state.apply(delta)
    for bucket in Bucket:
        compare_rows(f"state, {bucket}", state.rows(bucket), job.reader.scan(bucket))
