"""Founding a test network: keys, genesis, data directories, modes."""

import stat
from pathlib import Path

import pytest

from facechain.cli.errors import RefusedError
from facechain.cli.main import run
from facechain.cli.testnet.control_nodes import TrialNetwork
from facechain.cli.testnet.create import PRODUCER, SUBMITTER, WALLET_KEYS, create_testnet
from facechain.cli.testnet.state_file import NetworkRecord
from facechain.consensus.enums_and_permissions import Role
from facechain.node.api.auth.named_tokens import Scope, Tokens
from facechain.node.keys.keystore import Keystore
from facechain.node.settings.genesis_file import read_genesis
from support.chain import STRANGER


def test_the_genesis_names_the_people_of_the_wallet(tmp_path: Path) -> None:
    record = create_testnet(tmp_path / "net", count=3, mines=True)
    genesis = read_genesis(record.genesis_file)
    keys = {name: Keystore(record.wallet.keys).info(name).public for name in WALLET_KEYS}
    assert genesis.network_id == record.network_id
    assert read_genesis(record.wallet.genesis_file) == genesis
    assert genesis.administrators == (keys["admin"],)
    assert {(grant.role, grant.subject) for grant in genesis.grants} == {
        (Role.PRODUCER, keys[PRODUCER]),
        (Role.SUBMITTER, keys[PRODUCER]),
        (Role.SUBMITTER, keys[SUBMITTER]),
    }
    assert NetworkRecord.load(record.root) == record


def test_two_networks_are_never_the_same(tmp_path: Path) -> None:
    first, second = (create_testnet(tmp_path / name, count=1, mines=False) for name in ("a", "b"))
    assert first.network_id != second.network_id


def test_only_the_first_node_mines_and_only_it_has_the_key(tmp_path: Path) -> None:
    record = create_testnet(tmp_path / "net", count=3, mines=True)
    assert [node.mines for node in record.nodes.values()] == [True, False, False]
    held = [Keystore(record.data_dir(name).keys).names() for name in record.nodes]
    assert held == [(PRODUCER,), (), ()]
    idle = create_testnet(tmp_path / "idle", count=1, mines=False)
    assert Keystore(idle.data_dir("node-1").keys).names() == ()


def test_one_token_opens_every_node(tmp_path: Path) -> None:
    record = create_testnet(tmp_path / "net", count=2, mines=False)
    tokens = {record.data_dir(name).api_token_file.read_text() for name in record.nodes}
    assert tokens == {record.wallet.api_token_file.read_text()}
    admins = {record.data_dir(name).admin_token_file.read_text() for name in record.nodes}
    assert admins == {record.wallet.admin_token_file.read_text()} != tokens


def test_every_node_takes_the_named_tokens_of_the_wallet(tmp_path: Path) -> None:
    record = create_testnet(tmp_path / "net", count=2, mines=False)
    nodes = [Tokens(record.data_dir(name).tokens) for name in record.nodes]
    token = Tokens(record.wallet.tokens).add("museum", Scope.SUBMIT)
    assert [node.open(f"Bearer {token}", Scope.SUBMIT) for node in nodes] == [True, True]


def test_keys_are_for_their_owner_only(tmp_path: Path) -> None:
    record = create_testnet(tmp_path / "net", count=2, mines=True)
    secrets = [*record.root.rglob("*.pem"), *record.root.rglob("api-token")]
    secrets.append(record.signing_token_file)
    certificate_files = 3 * len(record.nodes)
    assert len(secrets) == len(WALLET_KEYS) + 1 + 3 + certificate_files + 1
    for path in secrets:
        assert stat.S_IMODE(path.stat().st_mode) == 0o600
    for folder in (record.root, *record.root.rglob("keys")):
        assert stat.S_IMODE(folder.stat().st_mode) == 0o700


def test_a_folder_with_other_files_is_refused_and_left_alone(tmp_path: Path) -> None:
    (tmp_path / "thesis.txt").write_text("years of work")
    with pytest.raises(RefusedError, match=r"already contains other files \(thesis.txt\); move"):
        create_testnet(tmp_path, count=1, mines=False)
    assert [path.name for path in tmp_path.iterdir()] == ["thesis.txt"]


def test_a_variable_left_from_an_earlier_network_is_named(tmp_path: Path, monkeypatch, capsys) -> None:
    (tmp_path / "wallet").mkdir()
    monkeypatch.setenv("FACECHAIN_DATA_DIR", str(tmp_path / "wallet"))
    with pytest.raises(RefusedError, match=r"\(wallet\); .* `unset FACECHAIN_API FACECHAIN_DATA_DIR`"):
        create_testnet(tmp_path, count=1, mines=False)
    assert run(["testnet", "down", "--dir", str(tmp_path)]) == 1
    assert "run: unset FACECHAIN_API FACECHAIN_DATA_DIR\n" in capsys.readouterr().err


def test_a_folder_with_a_network_is_refused(tmp_path: Path) -> None:
    record = create_testnet(tmp_path, count=1, mines=False)
    with pytest.raises(
        RefusedError, match="already contains a test network; stop it with `facechain testnet down"
    ):
        create_testnet(tmp_path, count=1, mines=False)
    assert NetworkRecord.load(tmp_path) == record


def test_removing_takes_what_was_made_and_leaves_the_rest(tmp_path: Path) -> None:
    network = TrialNetwork.found(tmp_path / "net", count=2, mines=True)
    assert network.remove()
    assert list(tmp_path.iterdir()) == []
    network = TrialNetwork.found(tmp_path / "net", count=2, mines=True)
    (network.record.root / "my-batch").mkdir()
    assert not network.remove()
    assert [path.name for path in network.record.root.iterdir()] == ["my-batch"]


def test_taking_down_an_untouched_network_keeps_nothing(tmp_path: Path) -> None:
    TrialNetwork.found(tmp_path / "net", count=2, mines=True, miners=2, produces=True).take_down()
    assert list(tmp_path.iterdir()) == []


def test_taking_down_moves_the_users_secrets_beside_the_network(tmp_path: Path) -> None:
    (tmp_path / "net-kept").mkdir()
    network = TrialNetwork.found(tmp_path / "net", count=1, mines=True)
    wallet = network.record.wallet
    for layout in (wallet, network.record.data_dir("node-1")):
        Keystore(layout.keys).add("mine", STRANGER, None)
    for file in (wallet.seeds / "batch.json", wallet.certificate / "key.pem"):
        file.parent.mkdir()
        file.touch()
    (wallet.root / "viewer.pem").touch()
    _, kept, is_gone = network.take_down()
    assert is_gone
    assert kept == tmp_path / "net-kept-2"
    files = {path.relative_to(kept).as_posix() for path in kept.rglob("*.*")}
    assert files == {
        "keys/mine.pem",
        "node-1/keys/mine.pem",
        "seeds/batch.json",
        "certificate/key.pem",
        "viewer.pem",
    }
