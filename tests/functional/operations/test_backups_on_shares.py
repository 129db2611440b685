"""`db backup` works on mounts that can do no more than `cp -r` needs."""

import errno
import os
import shutil
import sqlite3
from contextlib import closing

import pytest

from facechain.consensus.base.hashing import sha256
from facechain.media.dataset.attachments import PIECE_BYTES
from facechain.system.data_dir import DataDir
from facechain.system.file_access import sync_file_system
from support.commands import output
from support.folder_trees import read_tree, write_tree
from support.mounts import fuse_mount
from support.stored_chain import fill_store

LARGE = b"large" * (PIECE_BYTES // 4)
FILES = {f"objects/labels/{'ab' * 32}/{sha256(LARGE).hex()}": LARGE, "keys/admin.pem": b"secret"}


@pytest.fixture(scope="module")
def data(tmp_path_factory):
    layout = DataDir(root=tmp_path_factory.mktemp("data")).create()
    fill_store(layout.store)
    write_tree(layout.root, FILES)
    with closing(sqlite3.connect(layout.upload_list)) as database:
        database.executescript("PRAGMA journal_mode = WAL; CREATE TABLE files (digest, location)")
    return layout


def back_up(capsys, data, out):
    output(capsys, "db", "backup", "--out", str(out), "--with-keys", "--data-dir", str(data.root))


def check_restores(capsys, backup, new):
    output(capsys, "db", "restore", str(backup), "--data-dir", str(new))
    assert FILES.items() <= read_tree(new).items()
    assert DataDir(root=new).upload_list.exists()


@pytest.mark.parametrize("kind", ["bindfs"])
def test_backup_on_a_fuse_mount_is_whole_and_does_not_rely_on_syncfs(data, capsys, tmp_path, kind):
    with fuse_mount(kind, tmp_path) as share:
        assert not sync_file_system(share)
        back_up(capsys, data, share / "backup")
        output(capsys, "db", "verify", "--data-dir", str(share / "backup"))
    with fuse_mount(kind, tmp_path) as share:
        check_restores(capsys, share / "backup", tmp_path / "new")
    assert not list(tmp_path.rglob("*.facechain-*"))


def test_backup_needs_no_times_links_modes_or_known_free_space(data, capsys, tmp_path, monkeypatch):
    def refuse(*_, **__):
        raise OSError(errno.EPERM, os.strerror(errno.EPERM))

    with monkeypatch.context() as patch:
        for call in ("utime", "link", "chmod", "fchmod"):
            patch.setattr(os, call, refuse)
        patch.setattr(os, "statvfs", lambda _: os.statvfs_result((512, *[0] * 9)))
        assert shutil.disk_usage(tmp_path).free == 0
        back_up(capsys, data, tmp_path / "backup")
    check_restores(capsys, tmp_path / "backup", tmp_path / "new")
