"""A node that stands before an unknown version: it ends, unless the network is on another branch."""

import asyncio
from types import SimpleNamespace

import pytest

from facechain.consensus.payloads import ProtocolUpgrade
from facechain.consensus.upgrade import UpgradeNeeded
from facechain.node.chain import protocol_version_watch
from facechain.node.chain.active_chain import ActiveChain
from facechain.node.chain.protocol_version_watch import VersionWatch
from facechain.node.store.memory import MemoryStore
from support.chain import ADMIN, PRODUCER, ChainBuilder, keys, make_genesis
from support.whole_steps import accept_block

OTHER = keys(1, start=90)[0]
NOW_MS = 2 * make_genesis().time_ms


@pytest.fixture
def builder() -> ChainBuilder:
    return ChainBuilder(make_genesis(producers=(PRODUCER, OTHER), spacing_ms=100, heartbeat_ms=0))


def stopped(builder: ChainBuilder) -> ActiveChain:
    """Return a chain whose next block would have version 7."""
    chain = ActiveChain.open(MemoryStore.open(), builder.genesis)
    asked = builder.statement(ADMIN, ProtocolUpgrade(version=7, activation_height=3))
    for block in (builder.mine(), builder.mine([asked])):
        accept_block(chain, block, now_ms=NOW_MS)
    assert chain.upgrade_needed() is not None
    return chain


async def test_it_ends_when_nothing_better_comes(builder: ChainBuilder) -> None:
    with pytest.raises(UpgradeNeeded, match="block 3 needs protocol version 7"):
        await VersionWatch(stopped(builder)).run()


async def test_it_goes_on_when_the_network_is_on_another_branch(builder: ChainBuilder) -> None:
    chain = stopped(builder)
    watch = VersionWatch(chain)
    task = asyncio.create_task(watch.run())
    await asyncio.sleep(0)
    parent = builder.blocks[chain.tree.active[1].hash]
    for _ in range(3):
        parent = builder.mine(parent=parent, key=OTHER)
        watch.on_blocks()
        accept_block(chain, parent, now_ms=NOW_MS)
    watch.on_tip()
    assert chain.tree.tip.hash == parent.hash
    done, _ = await asyncio.wait([task], timeout=0.5)
    assert not done
    task.cancel()


async def test_it_waits_while_the_bodies_of_a_better_branch_come(
    builder: ChainBuilder, monkeypatch: pytest.MonkeyPatch
) -> None:
    now = [0.0]
    monkeypatch.setattr(protocol_version_watch, "time", SimpleNamespace(monotonic=lambda: now[0]))
    chain = stopped(builder)
    parent = builder.blocks[chain.tree.active[1].hash]
    for _ in range(3):
        parent = builder.mine(parent=parent, key=OTHER)
        chain.accept_header(parent.sealed, now_ms=NOW_MS)
    watch = VersionWatch(chain)
    task = asyncio.create_task(watch.run())
    for _ in range(5):
        watch.on_blocks()
        now[0] += 0.15
        await asyncio.sleep(0.02)
        assert not task.done()
    now[0] += 1
    with pytest.raises(UpgradeNeeded):
        await task
