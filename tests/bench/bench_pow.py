"""Nonces a second of each backend on one core, in turns, and of a node's worker processes; prints a JSON line.

`ratio` is the best backend against the plain loop over `hashlib`, the median of ROUNDS (default 5). Where there is a
graphics card, `graphics_hashes_per_second` is the median of as many runs on it.

Run: PYTHONPATH=tests python tests/bench/bench_pow.py [ROUNDS] [WORKERS]
"""

import asyncio
import json
import os
import sys
import time
from contextlib import suppress
from statistics import median
from typing import Final

from facechain.node.mining.backends import (
    MiningBackend,
    NonceSearchFunction,
    has_graphics_card,
    open_search,
    resolve_backend,
)
from facechain.node.mining.hashlib_nonce_search import PREFIX_BYTES
from facechain.node.mining.worker import REPORT_SECONDS
from facechain.node.mining.worker_pool import MiningWorkerPool

PREFIX: Final = bytes(range(PREFIX_BYTES))
CHUNKS: Final = {MiningBackend.HASHLIB: 50_000, MiningBackend.COMPILED: 2_000_000}
GRAPHICS_CHUNK: Final = 2**32
NEVER: Final = 1
"""A target that no hash of this bench meets."""
SECONDS: Final = 0.5
WARM_SECONDS: Final = 5.0
"""In which the workers go over to the best backend."""


def hashes_per_second(search: NonceSearchFunction, chunk: int) -> float:
    """Return what one core does, by its processor time: the machine's other work does not count."""
    done, begun = 0, time.thread_time()
    while time.thread_time() - begun < SECONDS:
        search(PREFIX, NEVER, done, chunk)
        done += chunk
    return done / (time.thread_time() - begun)


def graphics_hashes_per_second(rounds: int) -> int:
    """Return what a graphics card does, by the clock."""
    search, rates = open_search(MiningBackend.CUDA), []
    for number in range(rounds):
        begun = time.perf_counter()
        search(PREFIX, NEVER, number * GRAPHICS_CHUNK, GRAPHICS_CHUNK)
        rates.append(GRAPHICS_CHUNK / (time.perf_counter() - begun))
    return round(median(rates))


async def workers_hashes_per_second(count: int) -> float:
    async with MiningWorkerPool(count, MiningBackend.AUTO) as workers:
        with suppress(TimeoutError):
            await asyncio.wait_for(workers.mine(PREFIX, NEVER), WARM_SECONDS + 2 * REPORT_SECONDS)
        return workers.hashes_per_second


async def interruptions_ms() -> list[float]:
    """Return the times from giving up a search until a worker has answered the next one, which any nonce meets."""
    spent = []
    async with MiningWorkerPool(1, MiningBackend.AUTO) as workers:
        for seconds in (WARM_SECONDS, *(0.1 + number / 1_000 for number in range(30))):
            with suppress(TimeoutError):
                await asyncio.wait_for(workers.mine(PREFIX, NEVER), seconds)
            begun = time.perf_counter()
            await workers.mine(PREFIX, 2**256 - 1)
            spent.append(round(1_000 * (time.perf_counter() - begun), 1))
    return spent


def main(words: list[str]) -> None:
    numbers = [int(word) for word in words]
    rounds, workers = [*numbers, *(5, os.cpu_count() or 1)[len(numbers) :]]
    searches = {
        item: open_search(item) for item in {MiningBackend.HASHLIB, resolve_backend(MiningBackend.AUTO)}
    }
    turns = [
        {item: hashes_per_second(find, CHUNKS[item]) for item, find in searches.items()}
        for _ in range(rounds)
    ]
    best = max(searches, key=lambda item: median(turn[item] for turn in turns))
    interruptions = asyncio.run(interruptions_ms())
    result = {
        "bench": "pow",
        "backend": best.value,
        "ratio": round(median(turn[best] / turn[MiningBackend.HASHLIB] for turn in turns), 1),
        "hashes_per_second": {item.value: round(median(turn[item] for turn in turns)) for item in searches},
        "workers": workers,
        "workers_hashes_per_second": round(asyncio.run(workers_hashes_per_second(workers))),
        "interrupt_ms": {"median": median(interruptions), "most": max(interruptions)},
        "cores": os.cpu_count(),
    }
    if has_graphics_card():
        result["graphics_hashes_per_second"] = graphics_hashes_per_second(rounds)
    print(json.dumps(result))


if __name__ == "__main__":
    main(sys.argv[1:])
