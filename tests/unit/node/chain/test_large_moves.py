"""Reorganisations too large for one transaction: done in steps, they end as others do."""

import pytest

from facechain.consensus.block import Block
from facechain.node.chain import connect_blocks
from facechain.node.chain.active_chain import ActiveChain
from facechain.node.store.errors import StoreFull
from facechain.node.store.memory import MemoryStore
from facechain.node.store.schema import BUCKETS
from support.chain import SUBMITTER, ChainBuilder, make_genesis, make_stage
from support.whole_steps import accept_block

NOW_MS = 2 * make_genesis().time_ms


@pytest.fixture
def builder() -> ChainBuilder:
    return ChainBuilder(make_genesis())


@pytest.fixture(autouse=True)
def small_steps(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let each transaction take one block with statements."""
    monkeypatch.setattr(connect_blocks, "STEP_BODY_BYTES", 1)


def branch(builder: ChainBuilder, count: int, name: str) -> list[Block]:
    """Mine blocks with a statement each on block 0."""
    blocks = [builder.genesis_block]
    for number in range(count):
        stage = builder.statement(SUBMITTER, make_stage(name=f"{name} {number}"), parent=blocks[-1])
        blocks.append(builder.mine([stage], parent=blocks[-1]))
    return blocks[1:]


def accept_all(chain: ActiveChain, blocks: list[Block]) -> None:
    for block in blocks:
        accept_block(chain, block, now_ms=NOW_MS)


def contents(store: MemoryStore) -> dict[str, dict[bytes, bytes]]:
    with store.read() as reader:
        return {bucket: dict(reader.scan(bucket)) for bucket in BUCKETS}


def test_steps_add_up_to_one_move(builder: ChainBuilder, monkeypatch: pytest.MonkeyPatch) -> None:
    short, long = branch(builder, 2, "short"), branch(builder, 3, "long")
    chain = ActiveChain.open(MemoryStore.open(), builder.genesis)
    accept_all(chain, [*short, *long[:2]])
    settled = []
    settle = chain.settle
    monkeypatch.setattr(chain, "settle", lambda done: settled.append(done.target.hash) or settle(done))
    update = accept_block(chain, long[2], now_ms=NOW_MS)
    assert settled == [short[0].hash, builder.genesis_block.hash, *(block.hash for block in long)]
    assert (update.disconnected, update.connected) == (tuple(short), tuple(long))
    monkeypatch.undo()
    whole = ActiveChain.open(MemoryStore.open(), builder.genesis)
    accept_all(whole, [*short, *long])
    assert contents(chain.store) == contents(whole.store)


@pytest.mark.parametrize("steps", range(5))
def test_a_move_that_was_broken_off_ends_when_the_store_is_opened(
    builder: ChainBuilder, monkeypatch: pytest.MonkeyPatch, steps: int
) -> None:
    monkeypatch.setattr("facechain.node.chain.active_chain.MOVE_BYTES_MAX", 0)
    short, long = branch(builder, 2, "short"), branch(builder, 3, "long")
    store = MemoryStore.open()
    chain = ActiveChain.open(store, builder.genesis)
    accept_all(chain, [*short, *long[:2]])
    execute, left = chain.execute, steps

    def execute_some(plan, **options):
        nonlocal left
        left -= 1
        if left < 0:
            raise StoreFull("no room")
        return execute(plan, **options)

    monkeypatch.setattr(chain, "execute", execute_some)
    with pytest.raises(StoreFull):
        accept_block(chain, long[2], now_ms=NOW_MS)
    assert ActiveChain.open(store.reopen(), builder.genesis).tree.tip.hash == long[2].hash


def test_an_invalid_block_half_way_leads_back(builder: ChainBuilder) -> None:
    short, good = branch(builder, 3, "short"), branch(builder, 1, "long")
    bad = builder.forge(parent=good[0], state_root=bytes(32))
    above = [bad]
    for _ in range(2):
        parent = above[-1].header
        time_ms = parent.time_ms + builder.params.spacing_ms
        changes = {"height": parent.height + 1, "previous": above[-1].hash}
        above.append(builder.forge(parent=good[0], time_ms=time_ms, **changes))
    chain = ActiveChain.open(MemoryStore.open(), builder.genesis)
    accept_all(chain, [*short, *good, *above[:-1]])
    update = accept_block(chain, above[-1], now_ms=NOW_MS)
    assert [block_hash for block_hash, _ in update.refused] == [bad.hash]
    assert not update.changed
    assert chain.tree.tip.hash == short[-1].hash
