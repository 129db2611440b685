"""Proofs, look-ups and the explorer's first page from one node, against a bare aiohttp handler; prints a JSON line.

One batch of RECORDS images (default 10,273) names every type of stage. Every image is asked for once, over 16
kept connections, in turns with a server that answers with the same bytes and does nothing else. Medians of ROUNDS
(default 5); `ratio_to_bare` is of proofs.

Run: PYTHONPATH=tests python tests/bench/bench_audit.py [RECORDS] [ROUNDS]
"""

import json
import subprocess
import sys
import tempfile
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from statistics import median
from typing import Any, Final

from facechain.consensus.enums_and_permissions import StageType
from facechain.node.chain.active_chain import ActiveChain
from facechain.node.service import clock_ms
from facechain.node.settings.genesis_file import GenesisDocument, write_document
from facechain.node.store.lmdb_store import LmdbStore
from support.chain import SUBMITTER, ChainBuilder, make_genesis, make_stage, seed
from support.http_load import gets_per_second
from support.long_chain import connect_all
from support.node_processes import NodeProcess

RECORDS: Final = 10_273
ROUNDS: Final = 5
PAGES: Final = 500
BLOCKS_AFTER: Final = 20
BLOCKS_MS: Final = 3_600_000

BARE: Final = """
import sys
from aiohttp import web
body = open(sys.argv[1], "rb").read()
async def answer(request):
    return web.Response(body=body, content_type="application/octet-stream")


async def main():
    app = web.Application()
    app.router.add_get("/v1/evidence/{hash}", answer)
    runner = web.AppRunner(app, access_log=None)
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", 0).start()
    print(runner.addresses[0][1], flush=True)
    await asyncio.Event().wait()
import asyncio
asyncio.run(main())
"""


def build(folder: Path, records: int) -> None:
    """Write the store of a node whose chain has one batch with every type of stage."""
    chain = ChainBuilder(make_genesis(name="audit", time_ms=clock_ms() - BLOCKS_MS))
    ids: dict[StageType, bytes] = {}
    statements = []
    for stage_type, parent in (
        (StageType.DATASET, None),
        (StageType.TRAINING, StageType.DATASET),
        (StageType.PRIVACY, StageType.TRAINING),
        (StageType.GENERATION, StageType.TRAINING),
        (StageType.FILTER, StageType.GENERATION),
        (StageType.CLUSTERING, StageType.GENERATION),
    ):
        inputs = () if parent is None else (ids[parent],)
        statements.append(
            chain.statement(SUBMITTER, make_stage(stage_type, *inputs, name=stage_type.name.lower()))
        )
        ids[stage_type] = statements[-1].id
    blocks = [chain.mine(statements)]
    named = {
        "model": ids[StageType.TRAINING],
        "clustering": ids[StageType.CLUSTERING],
        "filter": ids[StageType.FILTER],
    }
    blocks.append(chain.mine([chain.batch(count=records, **named)]))
    blocks += chain.mine_many(BLOCKS_AFTER)
    with LmdbStore.open(folder / "node" / "store") as store:
        connect_all(ActiveChain.open(store, chain.genesis), blocks, now_ms=clock_ms())
    write_document(folder / "genesis.json", GenesisDocument.of(chain.genesis))


@contextmanager
def bare_server(body: Path) -> Iterator[str]:
    """Serve the same bytes from an aiohttp handler that does nothing else."""
    with subprocess.Popen(
        [sys.executable, "-c", BARE, str(body)], stdout=subprocess.PIPE, text=True
    ) as process:
        try:
            assert process.stdout is not None
            yield f"http://127.0.0.1:{int(process.stdout.readline())}"
        finally:
            process.kill()


def measure(folder: Path, records: int, rounds: int) -> dict[str, Any]:
    build(folder, records)
    digests = [seed(f"batch pixels {number}").hex() for number in range(records)]
    proofs = [f"/v1/evidence/{digest}" for digest in digests]
    looks = [f"/v1/images/{digest}" for digest in digests]
    with NodeProcess(folder / "node", folder / "genesis.json") as node:
        with urllib.request.urlopen(node.api + proofs[0]) as answer:
            (folder / "proof").write_bytes(answer.read())
        with bare_server(folder / "proof") as bare:
            asked = {
                "evidence": (node.api, proofs),
                "lookups": (node.api, looks),
                "first_page": (node.api, ["/"] * PAGES),
                "bare": (bare, proofs),
            }
            rates: dict[str, list[float]] = {name: [] for name in asked}
            for _ in range(rounds):
                for name, (url, paths) in asked.items():
                    rates[name].append(gets_per_second(url, paths))
    found = {f"{name}_per_second": round(median(each)) for name, each in rates.items()}
    ratios = [ours / floor for ours, floor in zip(rates["evidence"], rates["bare"], strict=True)]
    return {
        "bench": "audit",
        "records": records,
        "proof_bytes": (folder / "proof").stat().st_size if (folder / "proof").exists() else 0,
        **found,
        "ratio_to_bare": round(median(ratios), 3),
    }


def main(words: list[str]) -> None:
    numbers = [int(word) for word in words]
    records, rounds = [*numbers, *(RECORDS, ROUNDS)[len(numbers) :]]
    with tempfile.TemporaryDirectory(prefix="facechain-audit-") as folder:
        print(json.dumps(measure(Path(folder), records, rounds)))


if __name__ == "__main__":
    main(sys.argv[1:])
