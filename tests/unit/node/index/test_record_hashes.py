"""One pass over the index finds every image that a look-up of each would find."""

from facechain.consensus.image_records import Records
from facechain.node.index import record_hashes
from facechain.node.index.record_hashes import maybe_registered, maybe_shared
from support.chain import SUBMITTER, ChainBuilder, make_genesis, make_records, pack_batch, seed
from support.registry import follow, open_chain


def test_repeated_pixels_and_files_are_found(monkeypatch):
    builder, old = ChainBuilder(make_genesis()), make_records(400)
    chain = open_chain(builder.genesis)
    follow(chain, builder.mine([builder.batch(count=400)]))
    fresh = make_records(42, name="fresh")
    same_pixels, same_file = old.raw(5)[:32] + fresh.raw(0)[32:], fresh.raw(1)[:32] + old.raw(399)[32:]
    new = Records(fresh.raw(2) + same_pixels + same_file + b"".join(map(fresh.raw, range(3, 42))))
    with chain.snapshot() as reader:
        assert maybe_shared(reader, old) == []
        assert maybe_registered(reader, new) == [1]
    payload, header = pack_batch(new.packed, batch_seed=seed("seed"))
    follow(chain, builder.mine([builder.statement(SUBMITTER, payload, batch=header)]))
    with chain.snapshot() as reader:
        assert maybe_shared(reader, old) == [5, 399]
        assert maybe_shared(reader, new) == [1, 2]
        monkeypatch.setattr(record_hashes, "ROWS_PER_LOOK_UP", 1)  # the index is too large for a pass
        assert list(maybe_shared(reader, new)) == list(maybe_registered(reader, new)) == list(range(42))
