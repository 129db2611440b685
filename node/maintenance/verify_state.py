"""Implements levels 3 and 4 of `db verify` for the ledger state, its Merkle trees and the undo data.

Level 3 rewinds a copy of the state with the stored undo data. It compares every value that the undo data
names, checks the state root at every height, and rebuilds the oldest state's trees from its entries. Level 4
replays all blocks from block 0 instead.
"""

from functools import partial
from itertools import chain

from facechain.consensus.base import history_tree, merkle, sparse_merkle
from facechain.consensus.base.kv import Bucket, Delta
from facechain.consensus.block import Header, SealedHeader
from facechain.consensus.payloads import ImageBatch
from facechain.consensus.state import TREES, state_root, sub_roots, tree_key
from facechain.consensus.state_transition import genesis_block
from facechain.consensus.validation import connect_block
from facechain.node.store.errors import NOTHING
from facechain.node.store.schema import Table

from .errors import StoreDamage, check_same, compare_rows, damage_at
from .progress import STEP_ROWS, with_progress
from .verify_index import read_body
from .verify_replayed_pixel_index import ReplayedRuns
from .verify_report import Level, VerifyContext
from .verify_temporary_state import ScratchState, with_scratch_state

_HISTORY_SIZE = b"size"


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
