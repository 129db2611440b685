"""The miner on a real chain: store on disk, chain state, durable mempool and worker processes together."""

import asyncio
from collections.abc import AsyncIterator, Sequence
from dataclasses import replace
from pathlib import Path

import pytest

from facechain.consensus.block import Block, SealedHeader
from facechain.node.chain import chain_writer as chain_writer_module
from facechain.node.chain.active_chain import ActiveChain
from facechain.node.chain.block_template import Template
from facechain.node.chain.chain_writer import ChainWriter
from facechain.node.mining import controller as controller_module
from facechain.node.mining.controller import MinerController, MiningSituation, mining_situation
from facechain.node.mining.worker_pool import MiningWorkerPool
from facechain.node.service import SystemClock, clock_ms
from facechain.node.store.lmdb_store import LmdbStore
from support.deadline import eventually
from support.ledger import EASY, PRODUCER, Ledger, ledger_key

AUTHOR = ledger_key(11)
SECONDS = 60.0


class WrittenChain:
    """The miner's chain over the node's own chain writer."""

    def __init__(self, chain_writer: ChainWriter) -> None:
        self.chain_writer = chain_writer

    async def mining_situation(self, producer: bytes) -> MiningSituation:
        chain = self.chain_writer.chain
        with chain.view() as view:
            return mining_situation(
                chain.tree,
                view,
                chain.params,
                producer=producer,
                has_statements=len(self.chain_writer.mempool.pool) > 0,
                takes_several=True,
            )

    async def build_template(self, *, producer: bytes, now_ms: int) -> Template:
        return await self.chain_writer.template(producer, now_ms)

    async def build_next(self, before: Template, sealed: SealedHeader, *, now_ms: int) -> Template | None:
        return await self.chain_writer.next_template(before, sealed, now_ms)

    async def submit_block(self, block: Block) -> None:
        await self.submit_blocks([block])

    async def submit_blocks(self, blocks: Sequence[Block]) -> None:
        _, refused = await self.chain_writer.add_blocks(blocks, lambda _: None)
        for _, error in refused:
            raise error


@pytest.fixture
def ledger() -> Ledger:
    return Ledger(authors=(AUTHOR,))


@pytest.fixture
async def chain_writer(ledger: Ledger, tmp_path: Path) -> AsyncIterator[ChainWriter]:
    with LmdbStore.open(tmp_path / "store") as store:
        async with ChainWriter.open(ActiveChain.open(store, ledger.genesis), clock_ms) as started:
            yield started


def miner(ledger: Ledger, chain_writer: ChainWriter, workers: MiningWorkerPool) -> MinerController:
    """A miner that hears of new tips."""
    controller = MinerController(
        key=PRODUCER,
        network_id=ledger.network_id,
        params=ledger.params,
        chain=WrittenChain(chain_writer),
        search=workers,
        clock=SystemClock(),
    )
    chain_writer.moved.subscribe(lambda update, _: controller.on_new_tip(update.connected[-1].hash))
    return controller


async def test_submitted_statements_are_mined_and_leave_the_pool(
    ledger: Ledger, chain_writer: ChainWriter
) -> None:
    statements = [ledger.stage(AUTHOR, sequence) for sequence in range(3)]
    assert all(answer.queued for answer in await chain_writer.submit(statements[:2]))
    async with MiningWorkerPool(2) as workers:
        controller = miner(ledger, chain_writer, workers)
        mining = asyncio.create_task(controller.run())
        pool = chain_writer.mempool.pool
        await eventually(lambda: not len(pool) or mining.done(), seconds=SECONDS, what="an empty pool")
        assert (await chain_writer.submit(statements[2:]))[0].queued
        controller.on_statements()
        await eventually(lambda: not len(pool) or mining.done(), seconds=SECONDS, what="an empty pool again")
        sealed = len(chain_writer.chain.tree.active) - 1
        await eventually(lambda: controller.blocks_mined == sealed, seconds=SECONDS, what="the miner's count")
        mining.cancel()
        with pytest.raises(asyncio.CancelledError):
            await mining
    blocks = [chain_writer.chain.block(node.hash) for node in chain_writer.chain.tree.active[1:]]
    mined = [item.id for block in blocks if block is not None for item in block.body.statements]
    assert mined == [item.id for item in statements]
    assert controller.blocks_mined == len(blocks)


@pytest.mark.parametrize(
    "seconds, at_once, expected",
    [
        (SECONDS, 1, [1, 19]),  # nobody is known to seal alone before the first block
        (SECONDS, 0, [1, 19]),
        (0.0, 1, [1] * 20),
    ],
)
async def test_full_blocks_that_are_found_at_once_are_written_together(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, seconds: float, at_once: int, expected: list[int]
) -> None:
    monkeypatch.setattr(controller_module, "TOGETHER_SECONDS", seconds)
    monkeypatch.setattr(chain_writer_module, "INLINE_STATEMENTS_MAX", at_once)
    ledger, moves = Ledger(authors=(AUTHOR,), params=replace(EASY, max_statements=1)), []
    with LmdbStore.open(tmp_path / "store") as store:
        async with ChainWriter.open(ActiveChain.open(store, ledger.genesis), clock_ms) as chain_writer:
            await chain_writer.submit([ledger.stage(AUTHOR, sequence) for sequence in range(20)])
            chain_writer.moved.subscribe(lambda update, _: moves.append(len(update.connected)))
            async with MiningWorkerPool(1) as workers:
                mining = asyncio.create_task(miner(ledger, chain_writer, workers).run())
                await eventually(lambda: sum(moves) == 20 or mining.done(), seconds=SECONDS, what="20 blocks")
                mining.cancel()
                await asyncio.wait([mining])
    assert moves == expected
