"""No `db` command harms a store of a later protocol version, or calls it damaged."""

from dataclasses import replace

import pytest

from facechain.cli.main import run
from facechain.consensus import params
from facechain.consensus.payloads import ProtocolUpgrade
from facechain.consensus.upgrade import UpgradeNeeded
from facechain.node.chain.active_chain import ActiveChain
from facechain.node.maintenance.snapshot import export_snapshot
from facechain.node.maintenance.snapshot_file import SnapshotFrame, SnapshotWriter
from facechain.node.store.lmdb_store import LmdbStore
from facechain.node.store.schema import Table
from support.chain import ADMIN, ChainBuilder, make_genesis
from support.stored_chain import NOW_MS, fill_store, stored_rows
from support.whole_steps import accept_block

LATER = 4


@pytest.fixture
def later(tmp_path):
    """Write a data directory whose chain has switched to a later version at block 3, as a newer release would."""
    builder = ChainBuilder(make_genesis())
    first = builder.mine([builder.statement(ADMIN, ProtocolUpgrade(version=LATER, activation_height=3))])
    (tmp_path / "data").mkdir(mode=0o700)
    with LmdbStore.open(tmp_path / "data" / "store") as store:
        chain = ActiveChain.open(store, builder.genesis, versions=(1, LATER))
        accept_block(chain, first, now_ms=NOW_MS)
        for height in range(2, 6):
            time_ms = first.header.time_ms + height * builder.params.spacing_ms
            template = chain.make_template((), producer=first.header.producer, now_ms=time_ms)
            accept_block(chain, builder.seal(template.header, template.body), now_ms=NOW_MS)
        store.transact(lambda writer: writer.put(Table.META, b"of a newer release", b"1"))
        return chain


def db(capsys, line, folder):
    return run(["db", *line.split(), "--data-dir", str(folder)]), " ".join(capsys.readouterr().err.split())


@pytest.mark.parametrize(
    "line", ["verify", "verify --level 0", "verify --level 4", "reindex", "prune --keep 1"]
)
def test_store_of_a_later_version_is_left_alone(later, tmp_path, capsys, monkeypatch, line):
    monkeypatch.setattr("facechain.node.maintenance.prune.KEEP_MIN", 1)
    before = stored_rows(tmp_path / "data" / "store")
    code, text = db(capsys, line, tmp_path / "data")
    assert code == 6
    assert "protocol version 4 from block 3 on" in text
    assert "newer release" in text
    assert stored_rows(tmp_path / "data" / "store") == before


def test_node_does_not_start_on_a_later_version(later, tmp_path):
    with LmdbStore.open(tmp_path / "data" / "store") as store, pytest.raises(UpgradeNeeded, match="block 3 "):
        ActiveChain.open(store, later.genesis)


def test_later_version_is_backed_up_and_restored(later, tmp_path, capsys):
    (tmp_path / "data" / "genesis.json").write_text('{"of": "a newer release"}')
    before = stored_rows(tmp_path / "data" / "store")
    assert db(capsys, f"backup --out {tmp_path / 'backup'}", tmp_path / "data")[0] == 0
    assert db(capsys, f"restore {tmp_path / 'backup'} --replace", tmp_path / "data")[0] == 0
    assert stored_rows(tmp_path / "data" / "store") == before


def test_snapshot_of_a_later_version_is_not_imported(later, tmp_path, capsys):
    tip = export_snapshot(tmp_path / "data" / "store", tmp_path / "file").block_hash.hex()
    code, text = db(capsys, f"snapshot import {tmp_path / 'file'} --expect {tip}", tmp_path / "new")
    assert (code, "from block 3 on" in text) == (6, True)
    assert not list((tmp_path / "new").rglob("*.mdb"))


def test_snapshot_of_a_network_that_began_later_is_not_imported(tmp_path, capsys, monkeypatch):
    with monkeypatch.context() as newer, (tmp_path / "file").open("wb") as file:
        newer.setattr(params, "DRAFTS", {**params.DRAFTS, LATER: LATER + 1})
        writer = SnapshotWriter(file)
        writer.put(SnapshotFrame.GENESIS, replace(make_genesis(), version=LATER).encode())
        writer.end()
    code, text = db(capsys, f"snapshot import {tmp_path / 'file'} --expect {'0' * 64}", tmp_path / "new")
    assert (code, "version 4 from block 0 on" in text) == (6, True)


def test_flipped_bit_in_a_version_is_damage(tmp_path, capsys):
    tip = fill_store(tmp_path / "store").active[-1].hash
    with LmdbStore.open(tmp_path / "store") as store:
        store.transact(
            lambda writer: writer.put(Table.HEADERS, tip, b"\1" + writer.get(Table.HEADERS, tip)[1:])
        )
    assert db(capsys, "verify", tmp_path)[0] == 2
