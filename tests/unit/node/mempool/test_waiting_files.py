"""The mempool finds the batches that register a file, and forgets those that have left."""

from facechain.consensus.enums_and_permissions import Kind
from facechain.node.mempool import Mempool
from facechain.node.mempool import pool as pool_module
from support.chain import make_batch, make_records, pack_batch, seed
from support.ledger import Ledger, ledger_key

AUTHOR = ledger_key(11)


def add(pool, ledger, sequence, batch):
    payload, header = batch
    statement = ledger.sign(AUTHOR, sequence, payload=payload, kind=Kind.IMAGE_BATCH, batch=header)
    pool.add(statement, ledger.tip())
    return statement


def test_each_batch_gives_its_first_record_of_a_file():
    ledger = Ledger(authors=(AUTHOR,))
    pool, records = Mempool(ledger.params, ledger.network_id), make_records(300)
    first = add(pool, ledger, 0, make_batch(300))
    other_pixels = seed("other pixels") + records.raw(7)[32:]
    second = add(pool, ledger, 1, pack_batch(other_pixels + records.raw(7), batch_seed=seed("seed")))
    assert all(pool.batches_with(record.file_hash)[0] == (first, record) for record in records)
    assert [(batch, record.pixel_hash) for batch, record in pool.batches_with(records[7].file_hash)] == [
        (first, records[7].pixel_hash),
        (second, seed("other pixels")),
    ]
    assert pool.batches_with(records[7].pixel_hash) == []


def test_index_follows_blocks_and_reorganisations_and_shrinks(monkeypatch):
    monkeypatch.setattr(pool_module, "STALE_INDEX_BYTES", 0)
    ledger = Ledger(authors=(AUTHOR,))
    pool, digest = Mempool(ledger.params, ledger.network_id), make_records(1)[0].file_hash
    mined = add(pool, ledger, 0, make_batch(50))
    waiting = add(pool, ledger, 1, make_batch(1))
    block = ledger.mine(mined)
    pool.on_update(connected=[block], disconnected=[], tip=ledger.tip())
    assert [batch for batch, _ in pool.batches_with(digest)] == [waiting]
    assert pool._files.indexed_bytes == waiting.size_bytes
    pool.on_update(connected=[], disconnected=[ledger.disconnect()], tip=ledger.tip())
    assert {batch.id for batch, _ in pool.batches_with(digest)} == {mined.id, waiting.id}
