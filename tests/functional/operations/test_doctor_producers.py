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
    assert ["role propose producer" in cure for cure in running] == ([True] if warns else [])
