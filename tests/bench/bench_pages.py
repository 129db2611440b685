"""How long a node with many records needs for each page of the explorer; prints a JSON line.

The chain has RECORDS images (default 1,000,000), PER_BATCH of them (default 10,000) in each block, all made with one
model. Each round asks for every kind of page once, one after the other, with another block, batch or image each time.
`first_byte_ms` is the time until a page begins to arrive, `cpu_ms` the node's processor time for it, both medians, and
`cold_ms` what the first of its kind took after the start. `home_kilobytes` is the first page without its pictures.

Run: PYTHONPATH=tests python tests/bench/bench_pages.py [RECORDS] [PER_BATCH] [ROUNDS]
"""

from __future__ import annotations

import json
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Iterator
from http.client import HTTPConnection
from pathlib import Path
from statistics import median
from typing import Any, Final

from facechain.consensus.enums_and_permissions import StageType
from facechain.node.chain.active_chain import ActiveChain
from facechain.node.service import clock_ms
from facechain.node.settings.genesis_file import GenesisDocument, write_document
from facechain.node.store.lmdb_store import LmdbStore
from support.chain import SUBMITTER, ChainBuilder, make_genesis, make_stage, seed
from support.long_chain import connect_all
from support.node_processes import NodeProcess

DEFAULTS: Final = (1_000_000, 10_000, 20)
STAGES: Final = (StageType.DATASET, StageType.TRAINING, StageType.GENERATION, StageType.CLUSTERING)


def build(folder: Path, batches: int, per_batch: int) -> list[bytes]:
    """Write the store of a node with so many batches, the first in block 2; return the batches' ids."""
    spacing_ms = make_genesis().params.spacing_ms
    chain = ChainBuilder(make_genesis(name="pages", time_ms=clock_ms() - (batches + 2) * spacing_ms))
    stages, inputs = [], ()
    for stage_type in STAGES:
        stages.append(chain.statement(SUBMITTER, make_stage(stage_type, *inputs, name=stage_type.label)))
        inputs = (stages[-1].id,)
    ids = []
    with LmdbStore.open(folder / "node" / "store") as store:
        state = ActiveChain.open(store, chain.genesis)
        connect_all(state, [chain.mine(stages)], now_ms=clock_ms())
        for number in range(batches):
            batch = chain.batch(
                count=per_batch, name=f"batch {number}", model=stages[1].id, clustering=stages[3].id
            )
            connect_all(state, [chain.mine([batch])], now_ms=clock_ms())
            ids.append(batch.id)
    write_document(folder / "genesis.json", GenesisDocument.of(chain.genesis))
    return ids


def pages(ids: list[bytes], per_batch: int, round_: int) -> Iterator[tuple[str, str]]:
    """Yield every kind of page with an address of it, others in each round."""
    at = round_ * 7 % len(ids)
    batch, last = ids[at].hex(), -(-per_batch // 100)
    pixels = seed(f"batch {at} pixels {round_}").hex()
    yield "home", "/"
    yield "blocks", f"/?before={at + 2}"
    yield "gallery", f"/gallery?page={round_ % max(len(ids) // 6, 1) + 1}"
    yield "clusters", f"/gallery/{batch}"
    yield "cluster", f"/gallery/{batch}?cluster={round_ % 125}"
    yield "models", "/models"
    yield "producers", "/producers"
    yield "network", "/network"
    yield "block", f"/block/{at + 2}"
    yield "block-end", f"/block/{at + 2}?page={last}"
    yield "batch", f"/statement/{batch}"
    yield "account", f"/account/{SUBMITTER.public.hex()}"
    yield "image", f"/image/{pixels}"
    yield "image-unknown", f"/image/{seed(f'unknown {round_}').hex()}"
    yield "search", f"/search?q={pixels[:8]}"
    yield "search-nothing", f"/search?q=nobody{round_}"
    yield "audit", "/audit"
    yield "detect", "/detect"


def cpu_seconds(pid: int) -> float:
    """Return the processor time that all threads of a process had."""
    spent = 0
    for task in Path(f"/proc/{pid}/task").iterdir():
        spent += int((task / "schedstat").read_text().split()[0])
    return spent / 1e9


def measure(folder: Path, ids: list[bytes], per_batch: int, rounds: int) -> dict[str, Any]:
    first_byte, cpu = defaultdict[str, list[float]](list), defaultdict[str, list[float]](list)
    home = 0
    with NodeProcess(folder / "node", folder / "genesis.json") as node:
        connection = HTTPConnection(node.api.removeprefix("http://"))
        for round_ in range(rounds + 1):
            for name, path in pages(ids, per_batch, round_):
                spent, started = cpu_seconds(node.pid), time.perf_counter()
                connection.request("GET", path)
                answer = connection.getresponse()
                first_byte[name].append((time.perf_counter() - started) * 1e3)
                body = answer.read()
                cpu[name].append((cpu_seconds(node.pid) - spent) * 1e3)
                if answer.status >= 500 or (answer.status == 404) != (
                    name in {"image-unknown", "search-nothing"}
                ):
                    raise ValueError(f"{path}: {answer.status}")
                home = len(body) if name == "home" else home
    return {
        "bench": "pages",
        "records": len(ids) * per_batch,
        "first_byte_ms": {name: round(median(each[1:]), 1) for name, each in first_byte.items()},
        "cpu_ms": {name: round(median(each[1:]), 1) for name, each in cpu.items()},
        "cold_ms": {name: round(each[0], 1) for name, each in first_byte.items()},
        "home_kilobytes": round(home / 1e3, 1),
    }


def main(words: list[str]) -> None:
    numbers = [int(word) for word in words]
    records, per_batch, rounds = [*numbers, *DEFAULTS[len(numbers) :]]
    with tempfile.TemporaryDirectory(prefix="facechain-pages-") as place:
        folder = Path(place)
        ids = build(folder, records // per_batch, per_batch)
        print(json.dumps(measure(folder, ids, per_batch, rounds)))


if __name__ == "__main__":
    main(sys.argv[1:])
