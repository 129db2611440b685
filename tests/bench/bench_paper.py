"""The paper's mode: one image in each block, four leading zeros, one producer; prints a JSON line.

A real node mines BLOCKS (default 20,000) blocks, each with one statement of one image. `minutes_for_celeba` is what the
paper's 202,599 images take at that rate, `cpu_ms` the node's processor time a block, without the search.
Both are medians of ROUNDS (default 5).

Run: PYTHONPATH=tests python tests/bench/bench_paper.py [BLOCKS] [ROUNDS]
"""

import asyncio
import json
import sys
import tempfile
import time
from pathlib import Path
from statistics import median
from typing import Final

from facechain.consensus.params import Retarget
from facechain.consensus.statement import Statement
from facechain.node.service import clock_ms
from support.chain import PRODUCER, SUBMITTER, ChainBuilder, make_batch, make_genesis
from support.live import live_node
from support.trial import synced_write_ms

CELEBA_IMAGES: Final = 202_599
OFFERED: Final = 64
"""Statements in a request. The node refuses those beyond what one author may have waiting; they are offered again."""
WARM_BLOCKS: Final = 500
"""Before the clock starts: the search goes over to machine code meanwhile."""


async def mined(folder: Path, blocks: int) -> tuple[float, float]:
    """Return the seconds and the node's processor time that the blocks took."""
    genesis = make_genesis(
        time_ms=clock_ms() - 60_000,
        retarget=Retarget.FIXED,
        fixed_digits=4,
        max_statements=1,
        spacing_ms=100,
        heartbeat_ms=99,
    )
    builder = ChainBuilder(genesis)

    def statement(number: int) -> Statement:
        payload, header = make_batch(1, name=str(number))
        return builder.statement(SUBMITTER, payload, batch=header, sequence=number)

    wanted = [statement(number) for number in range(WARM_BLOCKS + blocks)]
    async with live_node(folder, genesis, mining=PRODUCER) as miner:
        begun, given = (0.0, 0.0), 0
        while miner.height < len(wanted):
            offered = wanted[given : given + OFFERED]
            given += sum(answer.queued for answer in await miner.node.submit(offered)) if offered else 0
            goal = min(given - OFFERED, len(wanted)) if given < len(wanted) else len(wanted)
            await miner.until(lambda goal=goal: miner.height >= goal, seconds=600)
            if not begun[0] and miner.height >= WARM_BLOCKS:
                begun = (time.perf_counter(), time.process_time())
                counted = len(wanted) - miner.height
        return (time.perf_counter() - begun[0]) / counted * blocks, time.process_time() - begun[1]


def main(words: list[str]) -> None:
    blocks, rounds = [*map(int, words), *(20_000, 5)[len(words) :]]
    with tempfile.TemporaryDirectory(prefix="facechain-paper-") as name:
        turns = [asyncio.run(mined(Path(name, str(number)), blocks)) for number in range(rounds)]
        seconds, cpu = map(median, zip(*turns, strict=True))
        synced = synced_write_ms(Path(name))
    result = {
        "bench": "paper",
        "blocks": blocks,
        "blocks_per_second": round(blocks / seconds, 1),
        "cpu_ms": round(1_000 * cpu / blocks, 2),
        "minutes_for_celeba": round(CELEBA_IMAGES * seconds / blocks / 60, 1),
        "rounds": rounds,
        "synced_write_ms": synced,
    }
    print(json.dumps(result))


if __name__ == "__main__":
    main(sys.argv[1:])
