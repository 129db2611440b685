"""What the commitment to records costs under protocol version 2, and how large a proof of absence is; prints a JSON line.

Run: PYTHONPATH=tests python tests/bench/bench_record_index.py [RECORDS] [RECORDS_PER_BLOCK] [FOLDER]

Random records go straight into the sorted runs of a store on disk, and into the state's record index as a block's
transition does it. `start` are the blocks up to 200,000 records, `end` is the last whole cycle of merges; `cpu` is the
time of the thread alone. Signatures, bodies and the commit are the matter of `bench_growth.py`.
"""

from __future__ import annotations

import json
import statistics
import sys
import tempfile
import time
from pathlib import Path
from typing import Any

import numpy as np

from facechain.consensus.audit.absence import AbsenceProof
from facechain.consensus.base.encoding import pack
from facechain.consensus.base.kv import Bucket, Overlay
from facechain.consensus.image_records import RECORD_BYTES, Records
from facechain.consensus.pixel_hash_index import MAX_RUN_ROWS, MERGE_FAN_IN, RunStack, sorted_hashes
from facechain.node.index.block_store import apply_delta
from facechain.node.store.interface import Writer
from facechain.node.store.lmdb_store import LmdbStore
from facechain.node.store.record_runs.absence_proof_trees import RunTrees, StoredRuns
from facechain.node.store.record_runs.row_layout import PlacedRecords
from facechain.node.store.record_runs.update_and_lookup import add_block
from facechain.node.store.schema import Table, height_key

SMALL_RECORDS = 200_000
PROOFS = 200


def connect(writer: Writer, trees: RunTrees, height: int, packed: bytes) -> tuple[float, float]:
    """Commit to a block's records and index them; return the seconds of each."""
    started = time.thread_time()
    state = Overlay(writer)
    hashes = sorted_hashes(Records(packed).pixel_hashes())
    RunStack(state.bucket(Bucket.RECORD_INDEX)).add(height, hashes, StoredRuns(writer, trees))
    committed = time.thread_time()
    apply_delta(writer, state.delta())
    writer.put(Table.ACTIVE, height_key(height), height.to_bytes(32, "big"))
    indexed = time.thread_time()
    add_block(writer, height, [PlacedRecords(0, packed)])
    return committed - started, time.thread_time() - indexed


def window(costs: list[tuple[float, float]], per_block: int) -> dict[str, float]:
    committed, indexed = zip(*costs, strict=True)
    return {
        "commit_cpu_us_per_record": round(statistics.fmean(committed) / per_block * 1e6, 3),
        "index_cpu_us_per_record": round(statistics.fmean(indexed) / per_block * 1e6, 3),
        "slowest_commit_ms": round(max(committed) * 1e3, 1),
    }


def prove(store: LmdbStore, trees: RunTrees, pixel_hash: bytes) -> tuple[float, int]:
    """Prove and check that a hash is absent; return seconds of processor time and the bytes of the proof."""
    started = time.thread_time()
    with store.read() as reader:
        stack = RunStack(Overlay(reader).bucket(Bucket.RECORD_INDEX))
        runs, root = stack.runs(), stack.root()
        gaps = tuple(gap for item in runs if (gap := trees.gap(reader, item.run, pixel_hash)) is not None)
    proof = AbsenceProof(runs=runs, gaps=gaps)
    spent = time.thread_time() - started
    proof.check(root, pixel_hash)
    return spent, len(pack(proof.values()))


def measure(place: Path, records: int, per_block: int) -> dict[str, Any]:
    random, trees = np.random.default_rng(1), RunTrees()
    blocks, cycle = -(-records // per_block), 1
    while cycle * MERGE_FAN_IN * per_block <= MAX_RUN_ROWS:
        cycle *= MERGE_FAN_IN
    costs = []
    with LmdbStore.open(place) as store:
        for height in range(1, blocks + 1):
            packed = random.bytes(per_block * RECORD_BYTES)
            costs.append(store.transact(lambda writer, at=(height, packed): connect(writer, trees, *at)))  # type: ignore[misc]
        first = prove(store, RunTrees(), random.bytes(32))
        proofs = [prove(store, trees, random.bytes(32)) for _ in range(PROOFS)]
        with store.read() as reader:
            runs = RunStack(Overlay(reader).bucket(Bucket.RECORD_INDEX)).size
    return {
        "bench": "record-index",
        "records": blocks * per_block,
        "records_per_block": per_block,
        "start": window(costs[: max(SMALL_RECORDS // per_block, 1)], per_block),
        "end": window(costs[-cycle:], per_block),
        "runs": runs,
        "proof_bytes": max(size for _, size in proofs),
        "first_proof_after_start_s": round(first[0], 2),
        "proof_ms": round(statistics.median(spent for spent, _ in proofs[1:]) * 1e3, 2),
    }


def main(records: int, per_block: int, place: str | None) -> None:
    with tempfile.TemporaryDirectory(prefix="facechain-records-", dir=place) as folder:
        print(json.dumps(measure(Path(folder), records, per_block)))


if __name__ == "__main__":
    main(
        int(sys.argv[1]) if len(sys.argv) > 1 else 1_000_000,
        int(sys.argv[2]) if len(sys.argv) > 2 else 10_000,
        sys.argv[3] if len(sys.argv) > 3 else None,
    )
