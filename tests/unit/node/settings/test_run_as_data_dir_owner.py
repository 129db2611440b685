"""Root's commands on another user's data directory leave files of that user, and follow none of its links."""

import os
import shutil
import sqlite3
import subprocess
import tempfile
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path

import pytest

from facechain.cli.main import run
from facechain.consensus.base.signing import LedgerKey
from facechain.node.keys.external_signer_key import CommandPrivateKey
from facechain.node.keys.keystore import KeyRefused, Keystore
from facechain.node.maintenance.doctor_checks import examine_files, examine_owner
from facechain.node.settings import run_as_data_dir_owner
from facechain.node.settings.config import NodeConfig, load_config
from facechain.node.settings.run_as_data_dir_owner import acting_for_owner
from facechain.system.files.atomic_write import Durability, write_file
from support.chain import SUBMITTER
from support.commands import failure, output
from support.stored_chain import fill_store

SERVICE = 10_001

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="only root can act for another user")


def give(path: Path) -> Path:
    for item in (path, *path.rglob("*")):
        os.chown(item, SERVICE, SERVICE, follow_symlinks=False)
    return path


def of_root(folder: Path) -> list[str]:
    return sorted(str(path.relative_to(folder)) for path in folder.rglob("*") if path.lstat().st_uid == 0)


def maintain(capsys, data: Path, private: Path) -> None:
    """Run the maintenance commands, with their other files in a folder that only root can enter."""
    there, backup, snapshot = ("--data-dir", str(data)), str(private / "backup"), str(private / "snapshot")
    assert run(["key", "new", "alice", "--no-passphrase", *there]) == 0
    assert run(["node", "token", "new", "museum", "--key", "alice", *there]) == 0
    capsys.readouterr()
    output(capsys, "db", "backup", "--out", backup, *there)
    shutil.rmtree(data / "tokens")
    shutil.rmtree(data / "outbox")
    output(capsys, "db", "restore", backup, "--replace", *there)
    output(capsys, "db", "reindex", *there)
    tip = output(capsys, "db", "snapshot", "export", "--out", snapshot, *there)["hash"]
    shutil.rmtree(data / "store")
    output(capsys, "db", "snapshot", "import", snapshot, "--expect", tip, *there)


def fill(data: Path) -> Path:
    (data / "outbox").mkdir(parents=True)
    fill_store(data / "store")
    with closing(sqlite3.connect(data / "outbox" / "queue.sqlite")) as queue:
        queue.executescript("PRAGMA journal_mode = WAL; CREATE TABLE waiting (name)")
    return data


@pytest.fixture
def data(tmp_path: Path, capsys, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    """A data directory that its owner can reach, unlike `tmp_path`."""
    maintain(
        capsys, fill(tmp_path / "rehearsal"), tmp_path / "rehearsal"
    )  # imports what the owner may not read
    monkeypatch.setattr(run_as_data_dir_owner, "INSTALLATION", ())
    with tempfile.TemporaryDirectory(dir="/tmp") as folder:
        yield give(fill(Path(folder)))


@pytest.mark.parametrize("can_switch", [True, False])
def test_new_files_belong_to_the_owner(data: Path, tmp_path: Path, capsys, monkeypatch, can_switch) -> None:
    if not can_switch:
        monkeypatch.setattr(run_as_data_dir_owner, "INSTALLATION", (tmp_path,))
    (data / "config.toml").write_text("# root keeps this file\n")
    with acting_for_owner(data, switch=True):
        assert os.geteuid() == (SERVICE if can_switch else 0)
    maintain(capsys, data, tmp_path)
    assert of_root(data) == ["config.toml"]
    assert (data / "tokens" / "museum.json").exists()
    assert (data / "outbox" / "queue.sqlite").exists()
    assert {path.stat().st_uid for path in (tmp_path / "backup").rglob("*")} == {0}
    assert (os.geteuid(), os.getegid()) == (0, 0)


@pytest.mark.parametrize("can_switch", [True, False])
def test_the_owners_links_are_not_followed(
    data: Path, tmp_path: Path, capsys, monkeypatch, can_switch
) -> None:
    if not can_switch:
        monkeypatch.setattr(run_as_data_dir_owner, "INSTALLATION", (tmp_path,))
    secrets, there = tmp_path / "secrets", ("--data-dir", str(data))
    secrets.mkdir(mode=0o700)
    (secrets / "secret").write_text("only for root")
    (data / "objects").mkdir()
    (data / "objects" / "image").symlink_to(secrets / "secret")
    (data / "keys").symlink_to(secrets)
    (data / "tokens").symlink_to(secrets)
    give(data)
    for command in (
        ("db", "backup", "--out", str(tmp_path / "copy")),
        ("node", "token", "new", "museum"),
        ("key", "new", "alice", "--no-passphrase"),
    ):
        assert failure(capsys, *command, *there)[0] == 5
    assert not (tmp_path / "copy" / "objects" / "image").exists()
    assert of_root(secrets) == [path.name for path in secrets.iterdir()] == ["secret"]


def test_the_owners_signing_command_is_not_run_by_root_in_its_name(data: Path) -> None:
    keys = Keystore(data / "keys")
    keys.add("planted", LedgerKey(CommandPrivateKey(SUBMITTER.public, ["true"])), None)
    with (
        acting_for_owner(give(data), switch=True),
        pytest.raises(KeyRefused, match="belongs to another user"),
    ):
        keys.open("planted", lambda _name: b"")


def test_root_starts_no_node_with_a_signing_command_from_the_owners_settings(tmp_path: Path, capsys) -> None:
    settings = tmp_path / "config.toml"
    settings.write_text('mark_sign_command = "true"')
    assert load_config(config_file=settings, runs_commands=True).mark_sign_command == "true"
    give(settings)
    for option in (("--data-dir", str(tmp_path)), ("--config", str(settings))):
        assert run(["node", "start", *option]) != 0
        assert "will not be run as root" in capsys.readouterr().err
    assert load_config(config_file=settings).mark_sign_command == "true", "as doctor reads it"
    own = {"FACECHAIN_NODE_MARK_SIGN_COMMAND": "sign"}
    assert load_config(config_file=settings, environment=own, runs_commands=True).mark_sign_command == "sign"


def test_only_what_root_made_meanwhile_is_handed_over(tmp_path: Path) -> None:
    data = tmp_path / "data"
    data.mkdir()
    give(data)
    for path in (data / "passphrase", tmp_path / "outside"):
        path.touch()
    with acting_for_owner(data):
        (data / "passphrase").rename(data / "moved")
        (data / "hard").hardlink_to(tmp_path / "outside")
        (data / "soft").symlink_to(tmp_path / "outside")
        subprocess.run(["touch", data / "new"], check=True)
    assert of_root(data) == ["hard", "moved", "soft"]
    assert (tmp_path / "outside").stat().st_uid == 0


def test_doctor_names_the_files_that_the_owner_cannot_use(tmp_path: Path) -> None:
    config = NodeConfig(data_dir=give(fill(tmp_path / "data")))
    config.layout.config_file.touch()
    config.layout.config_file.chmod(0o644)
    assert "owner" not in {item.name for item in examine_files(config)}
    os.chown(config.layout.store / "data.mdb", 0, 0)
    (finding,) = (item for item in examine_files(config) if item.name == "owner")
    assert (finding.state, finding.found.endswith("store/data.mdb")) == ("problem", True)
    assert finding.advice.command == f"chown -R {SERVICE}:{SERVICE} {config.data_dir}"


@pytest.fixture
def linked(tmp_path: Path) -> Path:
    """Root's link to a data directory, in a folder that the owner cannot enter."""
    (tmp_path / "link").symlink_to(give(fill(tmp_path / "state")))
    return tmp_path / "link"


def create_in(folder: Path) -> None:
    (folder / "a/b").mkdir(parents=True)
    (folder / "a/b/text").write_text("")
    for durability in Durability:
        write_file(folder / durability.name, b"", durability=durability)
    with closing(sqlite3.connect(folder / "list.sqlite")) as database:
        database.execute("CREATE TABLE rows (name)")
    fill_store(folder / "store")


def test_new_files_have_their_owner_before_the_command_ends(linked: Path, tmp_path: Path) -> None:
    for name in ("disk", "elsewhere"):
        (tmp_path / name).mkdir()
        give(tmp_path / name)
    (linked / "objects").symlink_to(tmp_path / "disk")
    with ThreadPoolExecutor(1) as thread, acting_for_owner(linked):
        for folder in (linked / "new", tmp_path / "elsewhere", linked / "objects"):
            create_in(folder)
            thread.submit(create_in, folder / "thread").result()
        assert (of_root(linked), of_root(tmp_path / "disk")) == (["objects"], [])
        assert {path.stat().st_gid for path in (linked / "new").rglob("*")} == {SERVICE}
        assert {path.stat().st_uid for path in (tmp_path / "elsewhere").rglob("*")} == {0}


def test_maintenance_through_the_link_leaves_nothing_to_hand_over(linked, tmp_path, capsys, monkeypatch):
    left = []
    monkeypatch.setattr(run_as_data_dir_owner, "_hand_over", lambda *_: left.extend(of_root(linked)))
    (linked / "store/lock.mdb").unlink()
    maintain(capsys, linked, tmp_path)
    output(capsys, "db", "prune", "--yes", "--keep", "2000", "--compact", "--data-dir", str(linked))
    assert left == []


def test_root_keeps_its_rights_over_its_own_files(linked: Path, tmp_path: Path) -> None:
    (linked / "old").mkdir(mode=0o700)
    (linked / "node.log").touch(mode=0o600)
    with acting_for_owner(linked):
        (linked / "node.log").write_text("more")
        (linked / "old/new").touch()
        (linked / "first").mkdir()
        (linked / "old").rename(tmp_path / "moved")
        (linked / "last").mkdir()
    os.mkfifo(tmp_path / "moved/pipe")  # raises no audit event
    assert of_root(tmp_path / "moved") == ["new", "pipe"]


def test_root_removes_the_temporary_file_of_its_killed_command(linked: Path) -> None:
    abandoned = linked / ".facechain-0123456789abcdef.tmp"
    with acting_for_owner(linked):
        abandoned.touch()
        write_file(linked / "next", b"")
    assert not abandoned.exists()


@pytest.mark.parametrize("has_second_disk", [False, True])
def test_doctors_advice_repairs_through_links(linked: Path, tmp_path: Path, has_second_disk) -> None:
    (linked / "objects/13").mkdir(parents=True)
    give(linked / "objects")
    if has_second_disk:
        (linked / "objects").symlink_to((linked / "objects").rename(tmp_path / "second disk"))
    (linked / "objects/13/upload").touch(mode=0o600)
    (linked / "images/0e").mkdir(parents=True)
    (finding,) = examine_owner(NodeConfig(data_dir=linked))
    assert (finding.state, "objects/13/upload" in finding.found) == ("problem", True)
    subprocess.run(["sh", "-c", finding.advice.command], check=True)
    assert list(examine_owner(NodeConfig(data_dir=linked))) == []
    assert run(["db", "backup", "--out", str(tmp_path / "copy"), "--data-dir", str(linked)]) == 0


@pytest.mark.parametrize("folder_mode, code", [(0o700, 0), (0o770, 5)])
def test_a_link_that_only_root_can_have_made_is_followed_after_chown(linked: Path, folder_mode, code) -> None:
    linked.parent.chmod(folder_mode)
    os.lchown(linked, SERVICE, SERVICE)
    assert run(["key", "list", "--data-dir", str(linked)]) == code
