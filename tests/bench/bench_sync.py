"""Catch-up of a new node from one peer over TLS; prints a JSON line, with medians of five rounds.

The floor is plain `accept_block` for the same blocks; `ratio_to_floor` is the lower one of empty blocks and
of blocks with statements. `ratio_to_peer` compares the empty blocks a second with those of a `litecoind` on regtest
that catches up from another, null where that is not installed (Debian: apt-get install litecoind).

Run: PYTHONPATH=tests python tests/bench/bench_sync.py [EMPTY_BLOCKS] [BUSY_BLOCKS] [STATEMENTS_PER_BLOCK]
"""

import asyncio
import json
import sys
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path
from statistics import median

from facechain.consensus.block import Block, seal_header
from facechain.consensus.params import Genesis
from facechain.consensus.payloads import Cancel
from facechain.consensus.statement import Statement
from facechain.node.chain.active_chain import ActiveChain
from facechain.node.service import clock_ms
from facechain.node.store.lmdb_store import LmdbStore
from facechain.node.store.memory import MemoryStore
from support.chain import PRODUCER, SUBMITTER, ChainBuilder, make_genesis, solve
from support.litecoin import INSTALLED, STEP_SECONDS_MAX, TRUSTING, daemon
from support.live import live_node
from support.trial import synced_write_ms
from support.whole_steps import accept_block

ROUNDS = 5
SECONDS_MAX = 300.0
PEER_BLOCKS = 400
"""A regtest network without payments makes no more than 431: the next one would need one."""


def build(genesis: Genesis, empty: int, busy: int, statements: int) -> tuple[list[Block], list[Block]]:
    """Mine `empty` blocks without and then `busy` blocks with statements."""
    chain = ActiveChain.open(MemoryStore.open(), genesis)
    builder = ChainBuilder(genesis)

    def mine(number: int, offered: list[Statement]) -> Block:
        now_ms = genesis.time_ms + (number + 1) * genesis.params.spacing_ms
        template = chain.make_template(offered, producer=PRODUCER.public, now_ms=now_ms)
        block = Block(seal_header(PRODUCER, genesis.network_id, solve(template.header)), template.body)
        if not accept_block(chain, block, now_ms=clock_ms()).connected:
            raise ValueError(f"block {number}: expected it to be connected")
        return block

    def offer(number: int) -> list[Statement]:
        first = number * statements
        return [
            builder.statement(SUBMITTER, Cancel(note=str(item)), sequence=item)
            for item in range(first, first + statements)
        ]

    idle = [mine(number, []) for number in range(empty)]
    return idle, [mine(empty + number, offer(number)) for number in range(busy)]


def accept(chain: ActiveChain, blocks: list[Block]) -> float:
    """Return the seconds that accepting blocks one by one takes."""
    started = time.perf_counter()
    for block in blocks:
        accept_block(chain, block, now_ms=clock_ms())
    return time.perf_counter() - started


async def catch_up(folder: Path, genesis: Genesis, blocks: list[Block]) -> tuple[float, float]:
    """Return the seconds of a catch-up, and the longest time that the loop of both nodes stood still."""
    async with live_node(folder / "full", genesis) as full:
        await full.node.chain_writer.add_blocks(blocks, lambda _block: None)
        started = time.perf_counter()
        worst = asyncio.create_task(longest_stall())
        async with live_node(folder / "new", genesis, peers=[full]) as new:
            await new.until(lambda: new.tip == blocks[-1].hash, SECONDS_MAX)
            seconds = time.perf_counter() - started
        worst.cancel()
        await asyncio.wait((worst,))
        return seconds, STALLS.pop()


STALLS = [0.0]


async def longest_stall() -> None:
    """Note how late the loop comes back to a task that only yields."""
    while True:
        before = time.perf_counter()
        await asyncio.sleep(0.001)
        STALLS[-1] = max(STALLS[-1], time.perf_counter() - before - 0.001)


def peer_blocks_per_second() -> float | None:
    """Return how fast `litecoind` takes in empty blocks from another one."""
    if not INSTALLED:
        return None
    with tempfile.TemporaryDirectory() as name, ExitStack() as stack:
        first, port = stack.enter_context(daemon(Path(name, "first"), "-connect=0", "-listen=1", TRUSTING))
        first("createwallet", "miner")
        first("generatetoaddress", PEER_BLOCKS, first("getnewaddress"))
        second, _ = stack.enter_context(daemon(Path(name, "second"), "-listen=0", "-connect=0"))
        started = time.perf_counter()
        second("addnode", f"127.0.0.1:{port}", "onetry")
        found = second("waitforblockheight", PEER_BLOCKS, int(1_000 * STEP_SECONDS_MAX))["height"]
        if found != PEER_BLOCKS:
            raise RuntimeError(f"litecoind: expected height {PEER_BLOCKS}, got {found}")
        return PEER_BLOCKS / (time.perf_counter() - started)


def measure(genesis: Genesis, name: str, first: list[Block], blocks: list[Block]) -> dict[str, float]:
    """Compare both ways for `blocks`, which come after `first`."""
    with tempfile.TemporaryDirectory() as folder:
        with LmdbStore.open(Path(folder) / "plain") as store:
            chain = ActiveChain.open(store, genesis)
            accept(chain, first)
            plain = accept(chain, blocks)
        STALLS[:] = [0.0]
        synced, stall = asyncio.run(catch_up(Path(folder), genesis, [*first, *blocks]))
    rate, plain_rate = (len(first) + len(blocks)) / synced, len(blocks) / plain
    return {
        f"{name}_blocks": len(blocks),
        f"{name}_sync_blocks_per_second": round(rate, 1),
        f"{name}_plain_blocks_per_second": round(plain_rate, 1),
        f"{name}_ratio": round(rate / plain_rate, 2),
        f"{name}_longest_loop_stall_ms": round(1_000 * stall, 1),
    }


def main() -> None:
    """Measure and print."""
    numbers = [int(item) for item in sys.argv[1:4]]
    empty, busy, statements = [*numbers, *(2_000, 200, 50)[len(numbers) :]]
    genesis = make_genesis(time_ms=clock_ms() - (empty + busy + 100) * 10_000)
    idle, full = build(genesis, empty, 0, statements)[0], build(genesis, 0, busy, statements)[1]
    turns = [measure(genesis, "empty", [], idle) | measure(genesis, "busy", [], full) for _ in range(ROUNDS)]
    report = {name: median(turn[name] for turn in turns) for name in turns[0]}
    report |= {"statements_per_block": statements, "rounds": ROUNDS}
    with tempfile.TemporaryDirectory() as folder:
        report["synced_write_ms"] = synced_write_ms(Path(folder))
    peers = [rate for _ in range(ROUNDS) if (rate := peer_blocks_per_second()) is not None]
    peer = median(peers) if peers else None
    ratios = {
        "ratio_to_floor": min(report["empty_ratio"], report["busy_ratio"]),
        "ratio_to_peer": None if peer is None else round(report["empty_sync_blocks_per_second"] / peer, 3),
    }
    print(
        json.dumps({"bench": "sync", **ratios, **report, "peer_blocks_per_second": peer and round(peer, 1)})
    )


if __name__ == "__main__":
    main()
