"""A store whose chain commits to its records: checked, carried away as a snapshot, and checked again."""

from pathlib import Path

import pytest

from facechain.consensus import pixel_hash_index as rules
from facechain.node.chain.active_chain import ActiveChain
from facechain.node.maintenance.snapshot import export_snapshot, import_snapshot
from facechain.node.maintenance.verify import Level, verify_store
from facechain.node.store.lmdb_store import LmdbStore
from support.chain import SUBMITTER, ChainBuilder, make_batch, make_genesis
from support.whole_steps import accept_block


@pytest.mark.slow
def test_a_snapshot_start_takes_the_record_index_over(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(rules, "MERGE_FAN_IN", 3)
    builder = ChainBuilder(make_genesis(version=2))
    with LmdbStore.open(tmp_path / "a") as store:
        chain = ActiveChain.open(store, builder.genesis)
        for number in range(11):
            payload, header = make_batch(number + 1, name=f"batch {number}")
            block = builder.mine([builder.statement(SUBMITTER, payload, batch=header)])
            accept_block(chain, block, now_ms=block.header.time_ms)
    verify_store(tmp_path / "a", Level.STATE)
    export_snapshot(tmp_path / "a", tmp_path / "snapshot")
    import_snapshot(tmp_path / "b", tmp_path / "snapshot", expected=builder.tip.hash)
    verify_store(tmp_path / "b", Level.STATE)
    with LmdbStore.open(tmp_path / "b") as store:
        chain = ActiveChain.open(store, builder.genesis)
        payload, header = make_batch(5, name="later")
        block = builder.mine([builder.statement(SUBMITTER, payload, batch=header)])
        assert accept_block(chain, block, now_ms=block.header.time_ms).connected
