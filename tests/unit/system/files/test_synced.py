"""Groups of files and new folders reach the disk, with few waits."""

import errno
import os

import pytest

from facechain.system import file_access
from facechain.system.files.atomic_write import write_atomically, write_durably, write_file
from facechain.system.files.synced import sync_output, sync_tree
from support.sync_log import SyncLog


@pytest.mark.parametrize("count, is_linux, calls", [(2, True, 5), (100, True, 2), (20, False, 23)])
def test_tree_is_synced_as_a_group_where_the_system_can(tmp_path, monkeypatch, count, is_linux, calls):
    log, folder = SyncLog(tmp_path, monkeypatch), tmp_path / "batch/images"
    monkeypatch.setattr(file_access, "IS_LINUX", is_linux)
    folder.mkdir(parents=True)
    for number in range(count):
        (folder / str(number)).write_bytes(b"x")
    assert len(log.at_risk(folder)) == count
    sync_tree(folder.parent)
    assert (log.at_risk(folder), log.calls) == ([], calls)


def test_single_writes_sync_their_names_and_new_folders(tmp_path, monkeypatch):
    log = SyncLog(tmp_path, monkeypatch)
    write_durably(tmp_path / "a/b/c", b"1")
    write_atomically(tmp_path / "d/e/f", lambda path: path.write_bytes(b"2"))
    write_file(tmp_path / "g", b"3")
    assert log.at_risk(tmp_path) == []


def test_linux_syncs_a_file_system_and_reports_a_failure(tmp_path):
    assert file_access.sync_file_system(tmp_path)
    with pytest.raises(OSError, match="Bad file descriptor"):
        file_access._syncfs(-1)


def test_folder_that_cannot_be_synced_is_accepted_but_a_failing_disk_is_not(tmp_path, monkeypatch):
    errors = [errno.EIO, errno.EINVAL]

    def fail(_descriptor):
        raise OSError(errors.pop(), "failed")

    monkeypatch.setattr(os, "fsync", fail)
    file_access.sync_folder(tmp_path)
    with pytest.raises(OSError, match=tmp_path.name):
        file_access.sync_folder(tmp_path)


def test_output_to_a_pipe_is_not_synced(tmp_path, monkeypatch):
    log = SyncLog(tmp_path, monkeypatch)
    os.mkfifo(tmp_path / "pipe")
    sync_output(tmp_path / "pipe")
    assert log.calls == 0
