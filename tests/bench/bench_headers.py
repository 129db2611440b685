"""Headers of a long chain at a node's start: processor time and memory; prints a JSON line for each length.

The store holds the headers of so many blocks, without work, bodies or state, and is opened twice: without the marks
that a node leaves in it, as one of an older release, and with them. Memory is the process's own (`RssAnon`).
The figures are medians of three rounds, each with a new store.

Run: PYTHONPATH=tests python tests/bench/bench_headers.py [BLOCKS …]
"""

import gc
import json
import subprocess
import sys
import tempfile
import time
from dataclasses import replace
from pathlib import Path
from typing import Final

from rounds import medians

from facechain.consensus.block import SEAL_BYTES
from facechain.consensus.chain import BlockTree
from facechain.consensus.state_transition import genesis_block
from facechain.node.chain.evicted_headers import HEADERS_KEPT, EvictedHeaderReader
from facechain.node.chain.header_load import load_headers
from facechain.node.index.chain_index import HEADER_FLAG_BODY
from facechain.node.store.lmdb_store import LmdbStore
from facechain.node.store.schema import Table, height_key
from support.chain import make_genesis
from support.memory import resident_kib

BLOCKS: Final = (100_000, 1_000_000)
GROUP: Final = 100_000
ROUNDS: Final = 3


def fill(folder: Path, blocks: int) -> None:
    """Write the headers of a chain."""
    genesis = genesis_block(make_genesis())[0].sealed
    header, tail = genesis.header, bytes(SEAL_BYTES) + bytes([HEADER_FLAG_BODY])
    headers, active = [(genesis.hash, genesis.encode() + tail[-1:])], [(height_key(0), genesis.hash)]
    with LmdbStore.open(folder) as store:
        for height in range(1, blocks + 1):
            header = replace(
                header, height=height, previous=header.hash, time_ms=header.time_ms + 60_000, bits=0x1B7FFFFF
            )
            headers.append((header.hash, header.encode() + tail))
            active.append((height_key(height), header.hash))
            if len(headers) >= GROUP or height == blocks:
                rows = {Table.HEADERS: sorted(headers), Table.ACTIVE: active}
                store.transact(lambda writer, rows=rows: [writer.put_many(*item) for item in rows.items()])
                headers, active = [], []


def load(folder: Path) -> dict[str, float]:
    """Read the headers as a node does."""
    genesis = make_genesis()
    with LmdbStore.open(folder) as store:
        gc.collect()
        before, started = resident_kib()["RssAnon"], time.process_time()
        tree = BlockTree(genesis_block(genesis)[0].sealed, genesis.params)
        with store.read() as reader:
            marks = load_headers(reader, tree, EvictedHeaderReader(store), keep=HEADERS_KEPT)
        store.transact(lambda writer: writer.put_many(Table.META, marks))
        seconds = time.process_time() - started
        return {
            "cpu_seconds": round(seconds, 2),
            "mib": round((resident_kib()["RssAnon"] - before) / 1024, 1),
            "headers": len(tree.nodes),
        }


def open_twice(blocks: int) -> dict[str, dict[str, float]]:
    """Fill a new store and open it twice, each time in a process of its own."""
    with tempfile.TemporaryDirectory() as scratch:
        fill(Path(scratch), blocks)
        command = [sys.executable, __file__, "--load", scratch]
        return {name: json.loads(subprocess.check_output(command)) for name in ("first", "again")}


def main(words: list[str]) -> None:
    """Measure and print."""
    if words[:1] == ["--load"]:
        print(json.dumps(load(Path(words[1]))))
        return
    for blocks in map(int, words or BLOCKS):
        found = medians([open_twice(blocks) for _ in range(ROUNDS)])
        print(json.dumps({"bench": "headers", "blocks": blocks, "rounds": ROUNDS, **found}), flush=True)


if __name__ == "__main__":
    main(sys.argv[1:])
