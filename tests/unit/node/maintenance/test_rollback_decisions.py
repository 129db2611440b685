"""Getting a chain over a decision that ends it: the statement does not come back into the next block."""

from collections.abc import Callable

import pytest

from facechain.consensus.block import Block, seal_header
from facechain.consensus.enums_and_permissions import Kind, Role
from facechain.consensus.payloads import AnyPayload, Cancel, ProtocolUpgrade
from facechain.consensus.statement import sign_statement
from facechain.node.chain.active_chain import ActiveChain
from facechain.node.chain.chain_writer import ChainWriter
from facechain.node.maintenance.errors import MaintenanceRefused
from facechain.node.maintenance.rollback import Rollback, roll_back_store
from facechain.node.store.memory import MemoryStore
from support.chain import ADMIN, PRODUCER, ChainBuilder, make_genesis, seed, solve
from support.statements import revoke
from support.whole_steps import accept_block

NOW_MS = 2 * make_genesis().time_ms

Undo = Callable[[MemoryStore, bytes], Rollback]


def refusing(store: MemoryStore, _decision: bytes) -> Rollback:
    return roll_back_store(store, 3, refuse=True)


def dropping(store: MemoryStore, decision: bytes) -> Rollback:
    return roll_back_store(store, 3, drop=[decision])


@pytest.mark.parametrize("undo", [refusing, dropping])
@pytest.mark.parametrize(
    "payload",
    [revoke(Role.PRODUCER, PRODUCER), ProtocolUpgrade(version=4_000_000_000, activation_height=5)],
    ids=["last producer", "unknown version"],
)
async def test_the_chain_goes_on_without_the_decision(payload: AnyPayload, undo: Undo) -> None:
    builder, store = ChainBuilder(make_genesis(heartbeat_ms=0)), MemoryStore.open()
    decision, batch = builder.statement(ADMIN, payload), builder.batch()
    blocks = [*builder.mine_many(3), builder.mine([decision, batch])]
    chain = ActiveChain.open(store, builder.genesis)
    for block in blocks:
        accept_block(chain, block, now_ms=NOW_MS)
    done = undo(store, decision.id)
    assert (done.blocks, done.statements, done.dropped) == (1, 1, (decision.id,))
    chain = ActiveChain.open(store, builder.genesis)
    async with ChainWriter.open(chain, lambda: NOW_MS) as chain_writer:
        instead = sign_statement(
            ADMIN,
            builder.network_id,
            payload=Cancel(note="instead"),
            kind=Kind.CANCEL,
            sequence=decision.sequence,
            claimed_time_ms=0,
        )
        assert (await chain_writer.submit([instead]))[0].queued
        for _ in range(2):
            template = await chain_writer.template(PRODUCER.public, NOW_MS)
            sealed = seal_header(PRODUCER, builder.network_id, solve(template.header))
            _, refused = await chain_writer.add_blocks([Block(sealed, template.body)], lambda _block: None)
            assert refused == []
    assert chain.tree.tip.height == 5
    with chain.snapshot() as reader:
        assert reader.place_of(decision.id) is None
        assert None not in (reader.place_of(batch.id), reader.place_of(instead.id))


def test_a_statement_that_waits_can_be_dropped_alone_and_an_unknown_one_is_named() -> None:
    builder, store = ChainBuilder(make_genesis(heartbeat_ms=0)), MemoryStore.open()
    chain = ActiveChain.open(store, builder.genesis)
    accept_block(chain, builder.mine(), now_ms=NOW_MS)
    waiting = builder.batch()
    ChainWriter.open(chain, lambda: NOW_MS).mempool.submit([waiting])
    with pytest.raises(MaintenanceRefused, match=f"--drop .* mempool: {seed('nothing').hex()}"):
        roll_back_store(store, 0, drop=[waiting.id, seed("nothing")])
    assert roll_back_store(store, 1, drop=[waiting.id]).dropped == (waiting.id,)
    reopened = ChainWriter.open(ActiveChain.open(store, builder.genesis), lambda: NOW_MS)
    assert len(reopened.mempool.pool) == 0
