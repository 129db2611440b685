"""A backup is complete or recognisably not, and `db verify` and `db restore` both check which."""

import errno
import hashlib
import os
import shutil
import signal
import sqlite3
import subprocess
import sys
from contextlib import closing

import pytest

from facechain.cli.main import run
from facechain.node.maintenance.backups import non_store_files
from facechain.node.maintenance.backups.backup import back_up
from facechain.node.maintenance.errors import MaintenanceRefused
from facechain.node.maintenance.reindex import reindex
from facechain.node.maintenance.rollback import roll_back
from facechain.node.store.backup_marker import BackupUnusable
from facechain.node.store.errors import StoreLocked
from facechain.node.store.lmdb_store import LmdbStore
from facechain.system.data_dir import DataDir
from support.commands import failure, output
from support.stored_chain import fill_store

CONTENTS = {hashlib.sha256(content).hexdigest(): content for content in (b"one", b"two", b"three")}
IMAGES = [f"objects/{name[:2]}/{name}" for name in CONTENTS]
LIST, MARKER, STORE = "backup-contents.jsonl", "store/backup.json", "store/data.mdb"

KILLED_AT_THE_SECOND_IMAGE = """
import os, signal, sys
from pathlib import Path
from facechain.node.maintenance.backups import backup, non_store_files

def write_and_die(path, *arguments, write=non_store_files.write_file, **options):
    write(path, *arguments, **options)
    if len(list(Path(sys.argv[2]).glob("objects/*/*"))) == 2:
        os.kill(os.getpid(), signal.SIGKILL)

non_store_files.write_file = write_and_die
backup.back_up(backup.DataDir(root=Path(sys.argv[1])), Path(sys.argv[2]))
"""


@pytest.fixture(scope="module")
def original(tmp_path_factory):
    layout = DataDir(root=tmp_path_factory.mktemp("data")).create()
    fill_store(layout.store)
    files = {"config.toml": b"max_inbound = 32\n", "tokens/a.json": b"{}"}
    for name, content in (*zip(IMAGES, CONTENTS.values(), strict=True), *files.items()):
        (layout.root / name).parent.mkdir(parents=True, exist_ok=True)
        (layout.root / name).write_bytes(content)
    return layout.root


@pytest.fixture
def data(original, tmp_path):
    return DataDir(root=shutil.copytree(original, tmp_path / "data"))


@pytest.fixture
def backup(data, tmp_path):
    return back_up(data, tmp_path / "backup").out


def verify(capsys, folder):
    return output(capsys, "db", "verify", "--level", "1", "--data-dir", str(folder))


def restore(capsys, folder, *options):
    return output(capsys, "db", "restore", str(folder), "--data-dir", str(folder.parent / "new"), *options)


def refusal(capsys, folder):
    """Return the error with which both commands refuse a backup."""
    target = folder.parent / "new"
    checked = failure(capsys, "db", "verify", "--data-dir", str(folder))
    assert failure(capsys, "db", "restore", str(folder), "--data-dir", str(target)) == checked
    assert (checked[0], target.exists()) == (2, False)
    return checked[1]


def damage(path, how):
    content = path.read_bytes()
    if how == "missing":
        path.unlink()
    else:
        path.write_bytes(content[:-2] if how == "truncated" else content[:-1] + bytes([content[-1] ^ 1]))


@pytest.mark.parametrize("how", ["missing", "truncated", "changed"])
@pytest.mark.parametrize("name", [IMAGES[0], "saved-config.toml", STORE, LIST, MARKER])
def test_a_damaged_file_is_named(backup, capsys, name, how):
    damage(backup / name, how)
    assert name in refusal(capsys, backup)


def test_a_killed_backup_is_refused_and_can_be_made_again(data, tmp_path, capsys):
    out = tmp_path / "backup"
    killed = subprocess.run([sys.executable, "-c", KILLED_AT_THE_SECOND_IMAGE, data.root, out], check=False)
    assert killed.returncode == -signal.SIGKILL
    assert "unfinished" in refusal(capsys, out)
    assert failure(capsys, "db", "backup", "--data-dir", str(out), "--out", str(tmp_path / "second"))[0] == 2
    with pytest.raises(BackupUnusable, match="never finished"):
        LmdbStore.open(out / "store")
    (out / "notes.txt").write_text("not the backup's")
    with pytest.raises(MaintenanceRefused, match="not empty"):
        back_up(data, out)
    (out / "notes.txt").unlink()
    back_up(data, out)
    (tokens,) = restore(capsys, out)["warnings"]
    assert ("API tokens" in tokens, ": a;" in tokens) == (True, True)
    assert all((tmp_path / "new" / name).exists() for name in (*IMAGES, "config.toml"))


def test_a_second_backup_disturbs_neither_a_running_one_nor_a_complete_one(data, tmp_path, capsys):
    out = tmp_path / "backup"

    def meanwhile(*_):
        with pytest.raises(StoreLocked):
            back_up(data, out)

    back_up(data, out, meanwhile)
    with pytest.raises(MaintenanceRefused, match="not empty"):
        back_up(data, out)
    assert verify(capsys, out)["damage"] is None


def test_a_full_volume_is_left_as_it_was(data, tmp_path, monkeypatch):
    found = tmp_path / "volume" / "lost+found"
    (found / "#12").mkdir(parents=True)

    def full(*_, **__):
        raise OSError(errno.ENOSPC, "No space left on device")

    with monkeypatch.context() as patch:
        patch.setattr(non_store_files, "write_file", full)
        with pytest.raises(OSError, match="No space"):
            back_up(data, found.parent)
    assert sorted(found.parent.rglob("*")) == [found, found / "#12"]
    assert back_up(data, found.parent).height == 8


def test_a_copy_elsewhere_is_whole_and_added_files_are_named(backup, tmp_path, capsys):
    copy = shutil.copytree(backup, tmp_path / "copy", copy_function=shutil.copyfile)
    shutil.rmtree(backup)
    (copy / "tokens" / "b.json").write_text("{}")
    report = verify(capsys, copy)
    assert [item["count"] for item in report["checks"] if "backup" in item["what"]] == [6]
    assert "tokens/b.json" in report["not_checked"][-1]


def test_an_image_that_the_node_erases_meanwhile_is_not_missed(data, tmp_path, capsys, monkeypatch):
    def write_and_erase(*arguments, write=non_store_files.write_file, **options):
        write(*arguments, **options)
        shutil.rmtree(data.objects, ignore_errors=True)

    monkeypatch.setattr(non_store_files, "write_file", write_and_erase)
    done = back_up(data, tmp_path / "backup")
    assert (done.files[0].name, done.files[0].files) == ("objects", 1)
    assert verify(capsys, done.out)["damage"] is None


def test_linked_folders_are_copied_and_unreadable_ones_are_an_error(data, tmp_path, monkeypatch):
    folder = (data.root / IMAGES[0]).parent
    folder.symlink_to(folder.rename(tmp_path / "other-disk"))
    (folder / "loop").symlink_to(data.objects)
    assert back_up(data, tmp_path / "backup").files[0].files == len(IMAGES)

    def scandir(path, scan=os.scandir):
        if path == str(folder):
            raise PermissionError(errno.EACCES, "Permission denied", path)
        return scan(path)

    monkeypatch.setattr(os, "scandir", scandir)  # root could read any folder
    with pytest.raises(PermissionError):
        back_up(data, tmp_path / "second")


def test_an_image_folder_on_a_disk_that_is_not_mounted_stops_the_backup(data, tmp_path):
    shutil.rmtree(data.objects)
    data.objects.symlink_to(tmp_path / "other-disk")
    with pytest.raises(MaintenanceRefused, match="other-disk, which does not exist"):
        back_up(data, tmp_path / "backup")
    assert not (tmp_path / "backup").exists()


def test_other_links_without_a_target_are_named(data, tmp_path, capsys):
    for name in ("objects/00", "api-token", "not-the-nodes"):
        (data.root / name).symlink_to(tmp_path / "gone")
    done = back_up(data, tmp_path / "backup")
    (warning,) = done.warnings
    assert all(name in warning for name in ("objects/00", "api-token"))
    assert verify(capsys, done.out)["damage"] is None


def test_a_restore_repairs_damaged_images_and_harms_no_intact_one(data, tmp_path, capsys):
    damage(data.root / IMAGES[2], "changed")
    backup = back_up(data, tmp_path / "backup").out
    (data.root / IMAGES[2]).write_bytes(b"three")
    damage(data.root / IMAGES[0], "truncated")
    damage(data.root / IMAGES[1], "changed")
    output(capsys, "db", "restore", str(backup), "--replace", "--data-dir", str(data.root))
    assert [(data.root / name).read_bytes() for name in IMAGES] == list(CONTENTS.values())


def test_the_bucket_and_images_that_were_damaged_before_are_named(data, tmp_path, capsys):
    with closing(sqlite3.connect(data.bucket_index)) as index:
        index.executescript("CREATE TABLE bucket (url); INSERT INTO bucket VALUES ('s3://faces/a')")
    damage(data.root / IMAGES[0], "truncated")
    done = back_up(data, tmp_path / "backup")
    assert IMAGES[0] in done.warnings[0]
    assert "s3://faces/a" in verify(capsys, done.out)["not_checked"][-1]
    assert "s3://faces/a" in restore(capsys, done.out)["warnings"][0]


def test_the_intact_files_of_a_damaged_backup_can_be_restored(backup, tmp_path, capsys):
    for name in (IMAGES[0], "saved-config.toml"):
        damage(backup / name, "changed")
    assert IMAGES[0] in restore(capsys, backup, "--allow-damaged")["warnings"][0]
    restored = [(tmp_path / "new" / name).exists() for name in (*IMAGES, "config.toml", "tokens/a.json")]
    assert restored == [False, True, True, False, True]
    damage(backup / STORE, "changed")
    assert run(["db", "restore", str(backup), "--allow-damaged", "--data-dir", str(tmp_path / "other")]) == 2


def test_a_backup_without_a_list_opens_unless_an_image_is_damaged(backup, tmp_path, capsys):
    for name in (LIST, MARKER):
        (backup / name).unlink()
    assert "list of contents" in verify(capsys, backup)["not_checked"][-1]
    assert "list of contents" in restore(capsys, backup)["warnings"][0]
    shutil.rmtree(tmp_path / "new")
    damage(backup / IMAGES[1], "truncated")
    assert IMAGES[1] in refusal(capsys, backup)


@pytest.mark.parametrize("change", [lambda store: roll_back(store, 7), reindex])
def test_a_backup_that_is_used_as_a_data_directory_is_not_damaged(backup, capsys, change):
    change(backup / "store")
    (backup / IMAGES[0]).unlink()
    assert verify(capsys, backup)["damage"] is None


def test_a_backup_of_a_later_format_is_refused(backup, capsys):
    (backup / MARKER).write_text('{"format": "facechain-backup-2"}')
    assert "use the release that made the backup" in refusal(capsys, backup)


def test_many_damaged_files_are_counted(backup, capsys):
    for name in ("objects", "tokens"):
        shutil.rmtree(backup / name)
    assert "4 files are missing or damaged" in refusal(capsys, backup)
