"""The batches that a watermark names are found by their seed, also after a reorganisation and after pruning."""

from facechain.media.watermark.registration_code import watermark_code
from facechain.node.chain.active_chain import ActiveChain
from facechain.node.index.chain_index import ChainReader, Place
from facechain.node.index.watermark_index import WatermarkIndex, records_with
from facechain.node.maintenance.prune import prune_store
from facechain.node.store.memory import MemoryStore
from support.chain import PRODUCER, SUBMITTER, ChainBuilder, make_genesis, make_records, seed
from support.whole_steps import accept_block


def code(name, index):
    return watermark_code(seed(f"{name} seed"), index)


def find(commitments, store, name, index=2):
    with store.read() as reader:
        return commitments.batches_of(ChainReader(reader), code(name, index))


def test_batches_are_found_by_seed_and_index_and_leave_with_their_block():
    builder, found = ChainBuilder(make_genesis()), WatermarkIndex()
    first = builder.mine([builder.batch(PRODUCER, 3, name="first")])
    stale = builder.mine([builder.batch(PRODUCER, 3, name="stale")])
    longer = [builder.mine([], parent=first)]
    longer.append(builder.mine([builder.batch(SUBMITTER, 3, name="late")], parent=longer[0]))
    store = MemoryStore()
    chain = ActiveChain.open(store, builder.genesis)
    for block in (first, stale):
        accept_block(chain, block, now_ms=block.header.time_ms)
    assert find(found, store, "first") == (Place(1, 0),)
    assert find(found, store, "first", 3) == ()
    assert find(found, store, "stale") == (Place(2, 0),)
    for block in longer:
        accept_block(chain, block, now_ms=block.header.time_ms)
    assert find(found, store, "stale") == ()
    assert find(found, store, "late") == (Place(3, 0),)


def test_a_pruned_batch_may_have_any_picture():
    builder, store = ChainBuilder(make_genesis()), MemoryStore()
    chain = ActiveChain.open(store, builder.genesis)
    for number in range(3):
        block = builder.mine([builder.batch(PRODUCER, 3, name=f"batch {number}")])
        accept_block(chain, block, now_ms=block.header.time_ms)
    prune_store(store, keep=1)
    assert find(WatermarkIndex(), store, "batch 0", 99) == (Place(1, 0),)
    assert find(WatermarkIndex(), store, "batch 2", 99) == ()


def test_records_are_found_by_their_index_alone():
    records = make_records(400)
    assert list(records_with(records, code("any", 258))) == [258]
    assert list(records_with(records, code("any", 400))) == []
