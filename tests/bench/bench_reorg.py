"""Memory of a reorganisation whose blocks are full of records; prints a JSON line.

Run: PYTHONPATH=tests python tests/bench/bench_reorg.py [BLOCKS] [RECORDS_PER_BLOCK] [FOLDER]

A store on disk follows one chain, takes the blocks of another one as a side branch, and moves there with the last of them.
`rss_anon_mb` is the most memory of its own that the process had during that move, `before_mb` what it had before.
"""

import json
import sys
import tempfile
import time
from pathlib import Path

import numpy as np

from facechain.consensus.block import Block, seal_header
from facechain.consensus.image_records import RECORD_BYTES
from facechain.node.chain.active_chain import ActiveChain
from facechain.node.store.lmdb_store import LmdbStore
from support.chain import PRODUCER, ChainBuilder, make_genesis, pack_batch, seed, solve
from support.memory import resident_kib, sampled
from support.whole_steps import accept_block

SAMPLE_SECONDS = 0.02


class Chain:
    """A chain whose blocks have one batch of random records each."""

    def __init__(self, store: LmdbStore, per_block: int, records_seed: int) -> None:
        self.builder = ChainBuilder(make_genesis())
        self.chain = ActiveChain.open(store, self.builder.genesis)
        self.per_block = per_block
        self.random = np.random.default_rng(records_seed)

    def next_block(self, number: int) -> Block:
        packed = self.random.bytes(self.per_block * RECORD_BYTES)
        payload, header = pack_batch(packed, batch_seed=seed(f"batch {number}"))
        statement = self.builder.statement(PRODUCER, payload, batch=header, sequence=number)
        genesis = self.builder.genesis
        now_ms = genesis.time_ms + (number + 1) * genesis.params.spacing_ms
        template = self.chain.make_template([statement], producer=PRODUCER.public, now_ms=now_ms)
        return Block(seal_header(PRODUCER, genesis.network_id, solve(template.header)), template.body)


def megabytes(kib: int) -> float:
    return round(kib * 1_024 / 1e6, 1)


def measure(place: Path, depth: int, per_block: int) -> dict[str, float]:
    samples_kib = []
    with LmdbStore.open(place / "ours") as ours, LmdbStore.open(place / "theirs") as theirs:
        chain, other = Chain(ours, per_block, 1), Chain(theirs, per_block, 2)
        for number in range(depth):
            block = chain.next_block(number)
            accept_block(chain.chain, block, now_ms=block.header.time_ms)
        for number in range(depth):
            block = other.next_block(number)
            for state in (other.chain, chain.chain):
                accept_block(state, block, now_ms=block.header.time_ms)
        block = other.next_block(depth)
        before, started = resident_kib()["RssAnon"], time.perf_counter()
        with sampled(lambda: samples_kib.append(resident_kib()["RssAnon"]), seconds=SAMPLE_SECONDS):
            update = accept_block(chain.chain, block, now_ms=block.header.time_ms)
        seconds = time.perf_counter() - started
    if len(update.disconnected) != depth:
        raise ValueError(f"expected {depth} blocks that go, got {len(update.disconnected)}")
    return {
        "bench": "reorg",
        "blocks": depth,
        "records": depth * per_block,
        "seconds": round(seconds, 1),
        "before_mb": megabytes(before),
        "rss_anon_mb": megabytes(max(samples_kib, default=before)),
    }


def main(depth: int, per_block: int, place: str | None) -> None:
    with tempfile.TemporaryDirectory(prefix="facechain-reorg-", dir=place) as folder:
        print(json.dumps(measure(Path(folder), depth, per_block)))


if __name__ == "__main__":
    main(
        int(sys.argv[1]) if len(sys.argv) > 1 else 240,
        int(sys.argv[2]) if len(sys.argv) > 2 else 10_000,
        sys.argv[3] if len(sys.argv) > 3 else None,
    )
