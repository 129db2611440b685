"""Quick looks at the chain: which thread takes them."""

import threading

import pytest

from facechain.node.api.base import batched_store_reads
from facechain.node.api.base.chain_snapshot import ChainSnapshot, SnapshotReader
from facechain.node.chain.active_chain import ActiveChain
from facechain.node.store.memory import MemoryStore
from support.chain import ChainBuilder, make_genesis
from support.whole_steps import accept_block


async def test_the_first_look_after_a_block_does_not_hold_up_the_loop(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(batched_store_reads, "QUICK_BEFORE", 1)
    monkeypatch.setattr(batched_store_reads, "QUICK_SECONDS", 60.0)
    builder = ChainBuilder(make_genesis())
    chain = ActiveChain.open(MemoryStore.open(), builder.genesis)
    reader = SnapshotReader(chain)

    def where(snapshot: ChainSnapshot) -> tuple[int, bool]:
        return snapshot.height, threading.current_thread() is threading.main_thread()

    try:
        assert [await reader.quick_view(where) for _ in range(3)] == [(0, False), (0, True), (0, True)]
        accept_block(chain, builder.mine(), now_ms=2 * builder.genesis.time_ms)
        assert [await reader.quick_view(where) for _ in range(2)] == [(1, False), (1, True)]
    finally:
        reader.close()
