"""A reorganisation of 2,000 blocks on disk: as one transaction, in bounded memory, and no statement is lost."""

import random
from collections.abc import Sequence
from pathlib import Path

import pytest

from facechain.consensus.block import Block, seal_header
from facechain.consensus.payloads import Cancel
from facechain.consensus.statement import Statement
from facechain.node.chain.active_chain import ActiveChain
from facechain.node.chain.chain_writer import ChainWriter
from facechain.node.chain.tip_changes import ChainUpdate
from facechain.node.index import lazy_block
from facechain.node.index.lazy_block import StoredBlock, blocks_in_memory
from facechain.node.store.interface import Store
from facechain.node.store.lmdb_store import LmdbStore
from facechain.node.store.memory import MemoryStore
from facechain.node.store.schema import BUCKETS, SCHEMA_KEY, Table
from support.chain import PRODUCER, SUBMITTER, ChainBuilder, make_genesis, solve
from support.long_chain import LongChain, connect_all

GENESIS = make_genesis()
NOW_MS = 2 * GENESIS.time_ms
DEPTH = 2_000
STATEMENT_EVERY = 20
GROUP = 250


def nobody(_block: Block) -> None:
    """Relay to nobody."""


def statements() -> list[Statement]:
    builder = ChainBuilder(GENESIS)
    return [
        builder.statement(SUBMITTER, Cancel(note=str(number)), sequence=number)
        for number in range(DEPTH // STATEMENT_EVERY)
    ]


def mine_with(chain: LongChain, waiting: Sequence[Statement]) -> list[Block]:
    """Mine `DEPTH` blocks, every twentieth with one of the statements."""
    queue = list(waiting)
    return [chain.mine([queue.pop(0)] if number % STATEMENT_EVERY == 0 else ()) for number in range(DEPTH)]


async def add(chain_writer: ChainWriter, blocks: Sequence[Block]) -> ChainUpdate:
    """Hand blocks over in groups; return the last move."""
    update = ChainUpdate()
    for start in range(0, len(blocks), GROUP):
        update, refused = await chain_writer.add_blocks(blocks[start : start + GROUP], nobody)
        assert not refused
    return update


def contents(store: Store) -> dict[str, dict[bytes, bytes]]:
    """Return all rows but kept blocks and promises."""
    left_out = {Table.HEADERS, Table.BODIES, Table.MEMPOOL}
    with store.read() as reader:
        rows = {bucket: dict(reader.scan(bucket)) for bucket in BUCKETS if bucket not in left_out}
    rows[Table.META].pop(SCHEMA_KEY, None)
    return rows


async def test_two_thousand_blocks_go_off_and_their_statements_are_mined_again(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    made = statements()
    monkeypatch.setattr(lazy_block, "HELD_BODY_BYTES", sum(item.size_bytes for item in made[:30]))
    trunk = LongChain(GENESIS)
    common = list(trunk.mine_many(3))
    losing_end, winning_end = trunk.fork(), trunk.fork()
    losing = mine_with(losing_end, made)
    winning = list(winning_end.mine_many(DEPTH + 1, delay_ms=GENESIS.params.spacing_ms + 1))
    told: list[ChainUpdate] = []
    with LmdbStore.open(tmp_path) as store:
        async with ChainWriter.open(ActiveChain.open(store, GENESIS), lambda: NOW_MS) as chain_writer:
            chain_writer.moved.subscribe(lambda update, _drops: told.append(update))
            assert all(answer.queued for answer in await chain_writer.submit(made[:10]))
            await add(chain_writer, [*common, *losing])
            assert not len(chain_writer.mempool.pool)
            assert not (await add(chain_writer, winning[:-1])).changed
            assert chain_writer.chain.tree.tip.hash == losing[-1].hash
            update = await add(chain_writer, winning[-1:])
            assert told[-1] == update
            assert [block.hash for block in update.disconnected] == [block.hash for block in losing]
            assert [block.hash for block in update.connected] == [block.hash for block in winning]
            held = list(blocks_in_memory(update.disconnected))
            assert 0 < sum(len(block.body.statements) for block in held) <= 30
            left = random.Random(1).sample(
                [item for item in update.disconnected if isinstance(item, StoredBlock)], 60
            )
            by_hash = {block.hash: block for block in losing}
            assert [item.body for item in left] == [by_hash[item.hash].body for item in left]
            assert any(item.body.statements for item in left)
            block = await mine_next(chain_writer)
            assert block.body.statements == tuple(made), "all statements came back, in order"
            await add(chain_writer, [block])
            assert not len(chain_writer.mempool.pool)
        again = ActiveChain.open(store, GENESIS)
        assert again.tree.tip.hash == block.hash
        clean = MemoryStore.open()
        connect_all(ActiveChain.open(clean, GENESIS), [*common, *winning, block], now_ms=NOW_MS)
        assert contents(store) == contents(clean)


async def mine_next(chain_writer: ChainWriter) -> Block:
    template = await chain_writer.template(PRODUCER.public, NOW_MS)
    assert not template.dropped
    return Block(seal_header(PRODUCER, GENESIS.network_id, solve(template.header)), template.body)
