"""`doctor` warns if several administrators depend on one producer, whether the node runs or not."""

import json

import pytest

from facechain.cli.main import run
from facechain.node.settings.genesis_file import GenesisDocument, write_document
from support.chain import ADMIN, PRODUCER, STRANGER, SUBMITTER, make_genesis
from support.node_processes import ANY_PORT, WarmNodeProcess


@pytest.mark.slow
@pytest.mark.parametrize(
    "administrators, producers, warns",
    [
        ((ADMIN, STRANGER), (PRODUCER,), True),
        ((ADMIN, STRANGER), (PRODUCER, SUBMITTER), False),
        ((ADMIN,), (PRODUCER,), False),
    ],
)
def test_several_administrators_need_a_second_producer(
    tmp_path, capsys, monkeypatch, *, administrators, producers, warns
):
    def warnings():
        run(["doctor", "--data-dir", str(tmp_path), "--json"])
        return [item["cure"] for item in json.loads(capsys.readouterr().out) if item["name"] == "producers"]

    for name in ("LISTEN", "API"):
        monkeypatch.setenv(f"FACECHAIN_NODE_{name}", ANY_PORT)
    genesis = make_genesis(administrators=administrators, producers=producers)
    write_document(tmp_path / "genesis.json", GenesisDocument.of(genesis))
    with WarmNodeProcess(tmp_path, tmp_path / "genesis.json") as node:
        running = warnings()
        assert node.end() == 0
    assert warnings() == running
    assert ["role propose producer" in advice for advice in running] == ([True] if warns else [])


@pytest.mark.slow
def test_mining_key_without_the_role_and_hasty_witness_are_named(data_dir, capsys, monkeypatch):
    def advice_by_name():
        run(["doctor", "--json"])
        found = json.loads(capsys.readouterr().out)
        return {item["name"]: item["cure"] for item in found if item["name"] == "mining role"}

    for name in ("LISTEN", "API"):
        monkeypatch.setenv(f"FACECHAIN_NODE_{name}", ANY_PORT)
    write_document(
        data_dir / "genesis.json", GenesisDocument.of(make_genesis(producers=(PRODUCER, SUBMITTER)))
    )
    config, settings = data_dir / "config.toml", 'mine = true\nwitness_key = "sam"\n'
    with WarmNodeProcess(data_dir, data_dir / "genesis.json") as node:
        config.write_text(f'{settings}mining_key = "stranger"\n')
        running = advice_by_name()
        assert node.end() == 0
    assert advice_by_name() == running
    assert f"role propose producer {STRANGER.public.hex()} --grant" in running["mining role"]
    config.write_text(f'{settings}mining_key = "sam"\n')
    assert advice_by_name() == {}
