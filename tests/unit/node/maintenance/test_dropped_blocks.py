"""The summary of the blocks that a restore would drop."""

from facechain.consensus.withhold_or_erase_requests import Erasure
from facechain.node.chain.active_chain import ActiveChain
from facechain.node.chain.chain_writer import ChainWriter
from facechain.node.maintenance.lost_blocks import count_dropped
from facechain.node.store.memory import MemoryStore
from support.chain import SUBMITTER, ChainBuilder, make_genesis


async def test_erasures_are_counted(tmp_path):
    builder, old, new = ChainBuilder(make_genesis()), MemoryStore.open(), MemoryStore.open()
    first = builder.mine([batch := builder.batch(count=2)])
    erasures = [Erasure(batch=batch.id, record=record).payload() for record in range(2)]
    second = builder.mine([builder.statement(SUBMITTER, payload) for payload in erasures])
    for store, blocks in ((old, [first, second]), (new, [first])):
        async with ChainWriter.open(
            ActiveChain.open(store, builder.genesis), lambda: second.header.time_ms
        ) as writer:
            await writer.add_blocks(blocks, lambda _: None)
    with old.read() as dropped, new.read() as kept:
        assert "data sets: 0, withdrawals: 0, erasures: 2" in str(count_dropped(tmp_path, dropped, kept))
