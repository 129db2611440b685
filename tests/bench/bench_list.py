"""The processor time of listing and searching data sets, on chains of several lengths. Prints a JSON line for each.

Each block has one titled batch of 24 images with its own stages, and all batches name one model. The API server runs
in this process on LMDB, so the times include the HTTP client. They are medians of 21 rounds, and a new batch is mined
before each. `first_ms` is the first request after the start, which builds the index. The node has no image files.

Run: PYTHONPATH=tests python tests/bench/bench_list.py [BATCHES ...]
"""

from __future__ import annotations

import asyncio
import json
import sys
import tempfile
import time
from collections import defaultdict
from pathlib import Path
from statistics import median
from typing import Any, Final

from facechain.consensus.enums_and_permissions import StageType
from facechain.node.store.lmdb_store import LmdbStore
from support.api import Served, serve
from support.chain import SUBMITTER, make_batch, make_stage
from support.lone_node import LoneNode

DEFAULT_BATCHES: Final = (1_000, 10_000)
ROUNDS: Final = 21


async def mine_batch(node: LoneNode, model: bytes, number: int) -> bytes:
    generation = node.sign(SUBMITTER, make_stage(StageType.GENERATION, model))
    stage = node.sign(
        SUBMITTER, make_stage(StageType.CLUSTERING, generation.id, title=f"Test people {number}")
    )
    batch = node.sign(SUBMITTER, *make_batch(24, name=str(number), model=model, clustering=stage.id))
    await node.submit([generation, stage, batch])
    await node.seal()
    return batch.id


async def cpu_ms(served: Served, path: str) -> float:
    started = time.process_time()
    async with served.session.get(served.server.url + path, raise_for_status=True) as answer:
        await answer.read()
    return (time.process_time() - started) * 1e3


async def measure(folder: Path, batches: int) -> dict[str, Any]:
    async with serve(LoneNode(open_store=lambda: LmdbStore.open(folder))) as served:
        model = (await served.node.put(SUBMITTER, make_stage(StageType.TRAINING))).id
        for number in range(batches):
            await mine_batch(served.node, model, number)
        first_ms, times = await cpu_ms(served, "/v1/datasets"), defaultdict(list)
        for number in range(batches, batches + ROUNDS):
            batch = (await mine_batch(served.node, model, number)).hex()
            paths = {
                "page_after_block": "/v1/datasets",
                "page": "/v1/datasets",
                "oldest_page": "/v1/datasets?before=21",
                "search_matching_all": "/v1/datasets?q=test+people",
                "search_matching_none": "/v1/datasets?q=nobody",
                "short_id": f"/v1/batch-ids?prefix={batch[:12]}",
                "explorer_home": "/",
                "explorer_list": "/datasets",
                "explorer_batch": f"/statement/{batch}",
            }
            for name, path in paths.items():
                times[name].append(await cpu_ms(served, path))
        listed = (await served.get("/v1/datasets"))["total"]
    medians = {name: round(median(each), 1) for name, each in times.items()}
    return {"bench": "list", "batches": listed - ROUNDS, "first_ms": round(first_ms), "cpu_ms": medians}


def main(words: list[str]) -> None:
    for batches in [int(word) for word in words] or DEFAULT_BATCHES:
        with tempfile.TemporaryDirectory(prefix="facechain-list-") as folder:
            print(json.dumps(asyncio.run(measure(Path(folder) / "store", batches))), flush=True)


if __name__ == "__main__":
    main(sys.argv[1:])
