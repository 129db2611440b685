"""Which notes are erasure requests, and the file in which a node keeps those that it has found."""

import pytest

from facechain.consensus.payloads import Cancel
from facechain.consensus.withhold_or_erase_requests import Erasure
from facechain.node.chain.active_chain import ActiveChain
from facechain.node.index.erasure_requests import ErasureIndex
from facechain.node.store.memory import MemoryStore
from support.chain import SUBMITTER, ChainBuilder, make_genesis
from support.gossip import FAR_FUTURE_MS
from support.whole_steps import accept_block

BATCH = "ab" * 32


@pytest.mark.parametrize(
    "note, expected",
    [
        (f"facechain-erase/1 {BATCH}", Erasure(batch=bytes.fromhex(BATCH))),
        (f"facechain-erase/1 {BATCH} 0", Erasure(batch=bytes.fromhex(BATCH), record=0)),
        (f"facechain-erase/1 {BATCH} 07", None),
        (f"facechain-erase/1 {BATCH} 4294967295", None),
        (f"facechain-erase/1 {BATCH}\n", None),
        (f"facechain-erase/2 {BATCH}", None),
        ("", None),
    ],
)
def test_a_request_has_one_spelling(note, expected):
    assert Erasure.read(Cancel(note=note)) == expected
    assert expected is None or expected.payload().note == note


@pytest.mark.parametrize(
    "damage",
    [lambda data: data, lambda data: data[:-5], lambda data: bytes(10) + data[10:]],
    ids=["whole", "cut short", "zeroed"],
)
def test_requests_outlast_a_restart_a_damaged_file_and_a_reorganisation(tmp_path, damage):
    builder, path = ChainBuilder(make_genesis()), tmp_path / "erasures"
    chain = ActiveChain.open(MemoryStore.open(), builder.genesis)

    def mine(*statements, **where):
        block = builder.mine(statements, **where)
        accept_block(chain, block, now_ms=FAR_FUTURE_MS)
        return block

    def records_after_a_start():
        index = ErasureIndex()
        index.keep_in(path)
        with chain.snapshot() as reader:
            return set(index.of_batch(reader, batch.id))

    batch = builder.batch(count=3)
    fork = mine(batch)
    mine(builder.statement(SUBMITTER, Erasure(batch=batch.id, record=1).payload()))
    assert records_after_a_start() == {1}
    path.write_bytes(damage(path.read_bytes()))
    mine(builder.statement(SUBMITTER, Erasure(batch=batch.id, record=2).payload()))
    assert records_after_a_start() == {1, 2}
    for _ in range(3):
        fork = mine(parent=fork)
    assert chain.tree.tip.hash == fork.hash
    assert records_after_a_start() == {1, 2}
