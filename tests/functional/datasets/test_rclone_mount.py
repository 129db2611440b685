"""`fetch` and `db backup` work on `rclone mount`, as they do on bindfs.

On a busy machine, rclone 1.60 can lose track of a file whose folder is renamed just after the file was closed.
"""

import pytest

from functional.datasets import test_other_disks as fetching
from functional.operations import test_backups_on_shares as backups

data = backups.data


@pytest.mark.usefixtures("image_node")
def test_fetch(capsys, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    fetching.test_fetch_continues_verifies_and_deletes_on_a_real_mount(capsys, tmp_path, "rclone")


def test_backup(data, capsys, tmp_path):
    backups.test_backup_on_a_fuse_mount_is_whole_and_does_not_rely_on_syncfs(data, capsys, tmp_path, "rclone")
