"""`facechain doctor` on a machine without a node."""

import sys

import pytest

from facechain.cli.main import run
from facechain.node.maintenance import doctor_installation
from facechain.node.settings.config import NodeConfig
from support.commands import output


@pytest.fixture(autouse=True)
def root(tmp_path, monkeypatch):
    monkeypatch.setattr(doctor_installation, "SERVICE_DATA_DIR", tmp_path / "service")
    monkeypatch.setenv("FACECHAIN_DATA_DIR", str(tmp_path / "data"))
    return tmp_path / "data"


def test_doctor_checks_the_installation_and_asks_for_no_network(root, capsys, monkeypatch):
    monkeypatch.delenv("FACECHAIN_DATA_DIR")
    monkeypatch.setenv("XDG_DATA_HOME", str(root))
    found = {item["name"]: item["state"] for item in output(capsys, "doctor")}
    assert found == dict.fromkeys(("Python", "packages", "ONNX Runtime", "node"), "good")
    assert not root.exists()
    monkeypatch.setitem(sys.modules, "PIL.Image", None)
    (advice,) = filter(None, (item["cure"] for item in output(capsys, "doctor", code=2)))
    assert advice.endswith("--force-reinstall Pillow`")


def test_empty_folder_in_the_variable_is_checked_as_a_node(root, monkeypatch):
    examined = []
    # The checks themselves would try the default ports.
    monkeypatch.setattr(
        "facechain.cli.operate.doctor._examine", lambda settings: examined.append(settings) or []
    )
    root.mkdir()
    run(["doctor"])
    assert [settings.data_dir for settings in examined] == [root]


@pytest.mark.parametrize(
    "folders, is_named, expected",
    [
        (["data/keys"], False, False),
        (["data/fetched", "service"], True, False),
        (["data/fetched", "data/store"], False, False),
        (["data/fetched", "data/store/data.mdb"], False, True),
        (["data/votes", "data/store", "data/genesis.json"], True, False),
        (["data/keys/admin.pem", "data/store", "service"], True, False),
        (["data/votes", "data/config.toml"], False, True),
        (["data/votes", "data/node-key.pem"], False, True),
        (["data/votes", "data/final-block.json"], False, True),
        (["service"], False, True),
        ([], True, True),
    ],
)
def test_any_sign_of_a_node_keeps_its_checks(root, folders, is_named, expected):
    for folder in folders:
        (root.parent / folder).mkdir(parents=True)
    assert doctor_installation.expects_node(NodeConfig(data_dir=root), is_named=is_named) is expected


def test_doctor_expects_a_configured_node_unless_the_folder_has_only_fetched_batches(root):
    config = NodeConfig(data_dir=root, mine=True)
    assert doctor_installation.expects_node(config, is_named=False)
    (root / "fetched").mkdir(parents=True)
    assert not doctor_installation.expects_node(config, is_named=False)
