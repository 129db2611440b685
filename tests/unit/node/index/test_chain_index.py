"""A reader of the chain decodes a block once for an answer that asks for it often, and says the same each time."""

from collections import Counter

from facechain.node.chain.active_chain import ActiveChain
from facechain.node.index.chain_index import BODIES_KEPT, ChainReader
from facechain.node.maintenance.prune import prune_store
from facechain.node.store.memory import MemoryStore
from facechain.node.store.schema import Table
from support.chain import PRODUCER, SUBMITTER, ChainBuilder, make_stage
from support.whole_steps import accept_block


class CountingReader:
    """A store's reader that counts what is asked for."""

    def __init__(self, reader):
        self.reader = reader
        self.asked = Counter()

    def get(self, table, key):
        self.asked[table, key] += 1
        return self.reader.get(table, key)


def test_a_block_is_decoded_once_and_few_are_kept():
    builder, store = ChainBuilder(), MemoryStore()
    chain, blocks = ActiveChain.open(store, builder.genesis), []
    for number in range(BODIES_KEPT + 3):
        statements = [builder.batch(PRODUCER, name=f"{number}"), builder.statement(SUBMITTER, make_stage())]
        blocks.append(builder.mine(statements))
        accept_block(chain, blocks[-1], now_ms=blocks[-1].header.time_ms)
    prune_store(store, keep=BODIES_KEPT)
    with store.read() as reader:
        counting = CountingReader(reader)
        view = ChainReader(counting)
        for _ in range(2):
            pruned = view.statements_at(1)
            assert (pruned[0], pruned[1]) == (None, blocks[0].body.statements[1])
            assert view.body(blocks[0].hash) is None
            assert view.statements_at(7) == view.body(blocks[6].hash).statements == blocks[6].body.statements
        assert counting.asked[Table.PRUNED, blocks[0].hash] == 1
        assert counting.asked[Table.BODIES, blocks[6].hash] == 1
        for block in blocks[3:]:
            assert view.body(block.hash) == block.body
        view.statements_at(1)
        assert counting.asked[Table.PRUNED, blocks[0].hash] == 2
