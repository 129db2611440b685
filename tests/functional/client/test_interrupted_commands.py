"""The same command finishes what a power cut has left. These states are made by hand, and need no loop device."""

import shutil
from pathlib import Path

import pytest

from facechain.cli.main import run
from facechain.cli.production import produce
from facechain.client.fetching import data_set_files
from facechain.consensus.base.exit_codes import ExitCode
from facechain.node.keys.keystore import Keystore
from facechain.node.maintenance.backups import non_store_files, restore
from facechain.node.settings.genesis_file import read_genesis
from facechain.node.store.backup_marker import BackupMarker, BackupState, write_marker
from support.cluster_charts import skip_charts
from support.commands import failure, output
from support.emptied_folders import contents, empty_unsynced
from support.node_processes import WarmNodeProcess
from support.onnx_generators import write_portraits

INIT = (
    "network",
    "init",
    "--name=Lab",
    "--single-server",
    "--no-passphrase",
    "--param=pow-limit-bits=0x2000ffff",
)
PRODUCE = (
    "produce",
    "--generator=p.onnx",
    "--count=4",
    "--clusters=1",
    "--cluster-by=pixels",
    "--out=out",
    "--wait=final",
)
RESTORE = ("db", "restore", "backup", "--data-dir=new")
LAB = Path("lab")


@pytest.fixture(autouse=True)
def _with_a_network(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("FACECHAIN_DATA_DIR", str(tmp_path / LAB))
    output(capsys, *INIT)


@pytest.fixture
def node(monkeypatch):
    skip_charts(monkeypatch)
    write_portraits(Path("p.onnx"))
    with WarmNodeProcess(LAB, LAB / "genesis.json") as started:
        monkeypatch.setenv("FACECHAIN_API", started.api)
        yield started


def interrupt(capsys, module, function, *command):
    def stop(*_):
        raise RuntimeError("the power is cut")

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(module, function, stop)
        assert run(list(command)) == ExitCode.INTERNAL
    return capsys.readouterr().out


@pytest.mark.parametrize("written", range(4))
def test_init_sets_an_unfinished_attempt_aside(capsys, written):
    files = [LAB / name for name in ("keys/admin.pem", "keys/publisher.pem", "config.toml")]
    (LAB / "genesis.json").rename(LAB / "genesis.unfinished")
    for file in files[written:]:
        file.unlink()
    earlier = {file.read_bytes() for file in files[:written]}
    output(capsys, *INIT)
    assert read_genesis(LAB / "genesis.json").administrators == (Keystore(LAB / "keys").info("admin").public,)
    assert {file.read_bytes() for file in LAB.glob("keys/unused-*/*")} == earlier


def test_init_keeps_a_key_that_the_unfinished_attempt_did_not_make(capsys):
    (LAB / "genesis.json").rename(LAB / "genesis.unfinished")
    (LAB / "keys/admin.pem").unlink()
    Keystore(LAB / "keys").new("admin", None)
    before = contents(LAB)
    assert "admin.pem already exists" in failure(capsys, *INIT)[1]
    assert contents(LAB) == before


@pytest.mark.parametrize("options", [(), ("--encrypt",)])
def test_produce_keeps_its_batch_after_a_stopped_wait_and_an_emptied_folder(node, capsys, options):
    printed = interrupt(capsys, produce, "await_final", *PRODUCE, *options, "--json")
    batches = output(capsys, *PRODUCE, *options)["receipt"]["batches"]
    assert batches[0] in printed
    whole = contents(Path("out")), contents(LAB / "objects")
    empty_unsynced(Path("out"), keeps_description=False)
    for upload in whole[1]:
        upload.write_bytes(b"")
    if options:  # the cut came before the delivery had ended
        Path("out/registration.json").unlink()
    run(["doctor", "--json"])
    assert f"power cut: {Path('out').absolute()}" in capsys.readouterr().out
    assert output(capsys, *PRODUCE, *options)["receipt"]["batches"] == batches
    assert (contents(Path("out")), contents(LAB / "objects")) == whole


def test_fetch_keeps_its_folder_and_leaves_no_empty_image(node, capsys):
    link = output(capsys, *PRODUCE, "--title=People")["link"]
    interrupt(capsys, data_set_files, "write_registration", "fetch", link)
    output(capsys, "fetch", link)
    whole = contents(Path("people/images"))
    erased = min(whole)
    output(capsys, "erase", str(erased), "--key=publisher", "--wait=1")
    empty_unsynced(Path("people"), keeps_description=True)
    run(["fetch", link])
    del whole[erased]
    assert contents(Path("people/images")) == whole


def test_restore_finishes_the_keys_the_settings_and_the_genesis(node, capsys):
    with (LAB / "config.toml").open("a") as settings:
        settings.write(f'api_token_file = "{LAB.resolve()}/api-token"\n')
    output(capsys, "db", "backup", "--with-keys", "--out=backup")
    unbroken, whole = output(capsys, *RESTORE), contents(Path("new/keys"))
    shutil.rmtree("new")
    interrupt(capsys, restore, "move_settings", *RESTORE)
    interrupt(capsys, restore, "mark_behind", *RESTORE)
    assert not Path("new/genesis.json").exists(), "a node would start without the chain"
    assert output(capsys, *RESTORE)["warnings"] == unbroken["warnings"] != []
    assert "new/api-token" in Path("new/config.toml").read_text()
    Path("new/keys/admin.pem").write_bytes(b"")
    output(capsys, *RESTORE)
    assert contents(Path("new/keys")) == whole


def test_backup_replaces_an_unfinished_one_with_the_journal_of_a_database(node, capsys):
    Path("backup/store").mkdir(parents=True)
    write_marker(Path("backup/store"), BackupMarker(state=BackupState.UNFINISHED))
    Path("backup/uploads.sqlite-journal").write_bytes(bytes(512))
    output(capsys, "db", "backup", "--out=backup")
    assert not Path("backup/uploads.sqlite-journal").exists()


def test_backup_follows_a_batch_that_is_archived_meanwhile(monkeypatch):
    batch, write = LAB / "outbox/groups/ab", non_store_files.write_file
    batch.mkdir(parents=True)
    for name in ("batch.json", "records.bin"):
        (batch / name).write_text(name)

    def write_and_archive(path, *arguments, **options):
        write(path, *arguments, **options)
        if path.parent.name == batch.name:
            batch.rename(LAB / "outbox/archived")

    monkeypatch.setattr(non_store_files, "write_file", write_and_archive)
    Path("backup").mkdir()
    non_store_files.save_files(LAB, Path("backup"))
    saved = sorted(str(path.relative_to("backup/outbox")) for path in Path("backup/outbox").glob("*/*"))
    assert saved == ["archived/batch.json", "archived/records.bin"]
