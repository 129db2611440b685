"""A chain state that keeps few headers in memory does what one does that keeps them all."""

import random

import pytest

from facechain.consensus.base.errors import RuleViolation, Temporary
from facechain.consensus.block import Block
from facechain.consensus.header_tree_node import StoredHeaderNode
from facechain.node.chain import evicted_headers, header_load
from facechain.node.chain.active_chain import ActiveChain
from facechain.node.chain.tip_changes import InvalidBlock
from facechain.node.maintenance.verify import Level, VerifyReport, verify_reader
from facechain.node.store.memory import MemoryStore
from facechain.node.store.meta_keys import WORK_PREFIX
from facechain.node.store.schema import Table
from support.chain import GENESIS_TIME_MS, ChainBuilder, make_genesis
from support.whole_steps import accept_block, add_header

NOW_MS = GENESIS_TIME_MS * 2
KEPT = 4


@pytest.fixture
def builder(monkeypatch: pytest.MonkeyPatch) -> ChainBuilder:
    """A builder, in a process whose chain states keep few headers when they are told to."""
    monkeypatch.setattr(evicted_headers, "MARK_EVERY", 3)
    monkeypatch.setattr(header_load, "LOADED_AT_ONCE", 5)
    return ChainBuilder(make_genesis())


def opened(store: MemoryStore, builder: ChainBuilder, monkeypatch: pytest.MonkeyPatch) -> ActiveChain:
    with monkeypatch.context() as patch:
        patch.setattr(evicted_headers, "HEADERS_KEPT", KEPT)
        return ActiveChain.open(store, builder.genesis)


def give(chain: ActiveChain, builder: ChainBuilder, block: Block) -> None:
    """Hand over a block, and first those below it that are not known, as a peer does."""
    try:
        accept_block(chain, block, now_ms=NOW_MS)
    except Temporary:
        give(chain, builder, builder.blocks[block.header.previous])
        accept_block(chain, block, now_ms=NOW_MS)


def late(builder: ChainBuilder, parent: Block, by_ms: int = 1) -> Block:
    """Mine a block that is no copy of another child of its parent."""
    return builder.mine(parent=parent, time_ms=parent.header.time_ms + builder.params.spacing_ms + by_ms)


def same(few: ActiveChain, every: ActiveChain) -> None:
    """Compare all that the two trees say of the active chain."""
    ours, theirs = few.tree, every.tree
    assert ours.tip.hash == theirs.tip.hash
    assert len(ours.active) == len(theirs.active)
    for found, wanted in zip(ours.active, theirs.active, strict=True):
        assert (found.hash, found.height, found.time_ms) == (wanted.hash, wanted.height, wanted.time_ms)
        assert (found.chainwork, found.producer) == (wanted.chainwork, wanted.producer)
        assert found.anchor_time_ms == wanted.anchor_time_ms
        assert ours.context(found) == theirs.context(wanted)
        assert ours.is_active(wanted)
        assert theirs.is_active(found)
        assert ours.is_ancestor(found, ours.tip)
    assert ours.locator(ours.tip) == theirs.locator(theirs.tip)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(3))
def test_forks_at_any_depth_and_restarts_change_nothing(
    builder: ChainBuilder, monkeypatch: pytest.MonkeyPatch, seed: int
) -> None:
    rng = random.Random(seed)
    store = MemoryStore.open()
    every, few = ActiveChain.open(MemoryStore.open(), builder.genesis), opened(store, builder, monkeypatch)
    deepest = first = 0
    for _ in range(12):
        line = every.tree.active
        back = rng.choice((0, 0, 0, 2, KEPT + 3, len(line) - 1))
        block = builder.blocks[line[max(len(line) - 1 - back, 0)].hash]
        for _ in range(rng.randint(1, 6) + (back if rng.random() < 0.6 else 0)):
            block = late(builder, block, rng.randint(1, 50))
            moved = accept_block(every, block, now_ms=NOW_MS)
            give(few, builder, block)
            deepest = max(deepest, len(moved.disconnected))
        if rng.random() < 0.4:
            few = opened(store, builder, monkeypatch)
        same(few, every)
        first = max(first, few.tree.active.first)
    assert deepest > KEPT
    assert first > KEPT


def test_old_headers_leave_the_memory_and_are_still_known(
    builder: ChainBuilder, monkeypatch: pytest.MonkeyPatch
) -> None:
    chain = opened(MemoryStore.open(), builder, monkeypatch)
    blocks = builder.mine_many(40)
    side = late(builder, blocks[2])
    for block in (*blocks[:5], side, *blocks[5:]):
        accept_block(chain, block, now_ms=NOW_MS)
        assert len(chain.tree.nodes) <= 2 * KEPT + 4
    old = chain.tree.get(blocks[2].hash)
    assert isinstance(old, StoredHeaderNode)
    assert chain.tree.get(side.hash) is None
    assert chain.tree.get(b"") is None, "the tip of a peer that named none yet"
    assert chain.block(side.hash) == side, "its body is in the store"
    assert chain.accept_header(blocks[2].sealed, now_ms=NOW_MS).hash == old.hash
    assert chain.tree.locate((bytes(32), old.hash)).height == 3
    assert [node.hash for node in chain.tree.after(old, limit=50)] == [item.hash for item in blocks[3:]]
    assert [node.height for node in chain.tree.active[1:30:7]] == [1, 8, 15, 22, 29]
    with pytest.raises(IndexError):
        chain.tree.active[41]


def test_a_store_with_marks_is_sound(builder: ChainBuilder, monkeypatch: pytest.MonkeyPatch) -> None:
    store = MemoryStore.open()
    chain = opened(store, builder, monkeypatch)
    for block in builder.mine_many(30):
        accept_block(chain, block, now_ms=NOW_MS)
    with store.read() as reader:
        assert next(reader.scan(Table.META, start=WORK_PREFIX))[0].startswith(WORK_PREFIX)
        report = VerifyReport(level=Level.STATE)
        verify_reader(reader, report, lambda *_: None, name="memory")
    assert report.height == 30


def test_a_refused_block_far_below_stays_refused(
    builder: ChainBuilder, monkeypatch: pytest.MonkeyPatch
) -> None:
    store = MemoryStore.open()
    chain = opened(store, builder, monkeypatch)
    blocks = builder.mine_many(30)
    side = late(builder, blocks[1])
    for block in (*blocks[:3], side):
        accept_block(chain, block, now_ms=NOW_MS)
    rule = RuleViolation("bad-state-root", expected="another", got="this")
    chain.keep_refusal(side.hash, chain.mark_refused(InvalidBlock(chain.tree.nodes[side.hash], rule)))
    for block in blocks[3:]:
        accept_block(chain, block, now_ms=NOW_MS)
    for again in (chain, opened(store, builder, monkeypatch)):
        assert side.hash not in again.tree.nodes
        for item in (side, builder.mine(parent=side)):
            with pytest.raises(RuleViolation, match="bad-prevblk"):
                again.accept_header(item.sealed, now_ms=NOW_MS)


def test_a_store_without_marks_is_read_once_and_marked(
    builder: ChainBuilder, monkeypatch: pytest.MonkeyPatch
) -> None:
    store = MemoryStore.open()
    every = ActiveChain.open(store, builder.genesis)
    for block in builder.mine_many(31):
        accept_block(every, block, now_ms=NOW_MS)
    few = opened(store, builder, monkeypatch)
    with store.read() as reader:
        marks = [key for key, _ in reader.scan(Table.META, start=WORK_PREFIX, stop=WORK_PREFIX + b"\xff")]
    assert len(marks) >= 5
    same(few, every)
    again = opened(store, builder, monkeypatch)
    assert again.tree.active.first > 20
    same(again, every)


def test_a_tree_goes_back_below_what_it_holds(builder: ChainBuilder, monkeypatch: pytest.MonkeyPatch) -> None:
    store = MemoryStore.open()
    chain = opened(store, builder, monkeypatch)
    for block in builder.mine_many(12):
        give(chain, builder, block)
    tree = opened(store, builder, monkeypatch).tree
    old, below_tip = tree.active[1], builder.blocks[tree.active[11].hash]
    assert tree.active.first > 1
    beside = add_header(tree, late(builder, below_tip).sealed)
    assert tree.is_ancestor(old, beside)
    assert not tree.is_ancestor(tree.tip, beside)
    assert not hasattr(old, "colour")
    with pytest.raises(KeyError):
        tree.set_tip(StoredHeaderNode(tree.active.past, height=1, block_hash=bytes(32)))
    tree.set_tip(old)
    assert (tree.tip.hash, tree.tip.height) == (old.hash, 1)
