"""Files are written whole or not at all, and what a killed process left is removed by the next one."""

import os
import resource
import signal
import stat
import subprocess
import sys

import pytest

from facechain.system.files.atomic_write import Durability, write_atomically, write_file
from facechain.system.files.temporary import temporary_folder

WRITER = """
import sys
from pathlib import Path
from facechain.system.files.atomic_write import write_atomically

def write(path):
    path.write_bytes(b"half")
    print(flush=True)
    sys.stdin.read()

write_atomically(Path(sys.argv[1]), write)
"""


def start_writer(path):
    process = subprocess.Popen(
        [sys.executable, "-c", WRITER, path], stdin=subprocess.PIPE, stdout=subprocess.PIPE
    )
    process.stdout.readline()
    return process


def test_the_next_writer_removes_what_a_killed_one_left_and_spares_a_running_one(tmp_path):
    (tmp_path / ".notes.tmp").write_text("the user's")
    with start_writer(tmp_path / "slow") as running:
        with start_writer(tmp_path / "lost") as killed:
            killed.send_signal(signal.SIGKILL)
        assert len(list(tmp_path.glob("*.facechain-*/*"))) == 2
        write_file(tmp_path / "next", b"whole")
    assert running.returncode == 0
    assert sorted(path.name for path in tmp_path.iterdir()) == [".notes.tmp", "next", "slow"]


@pytest.mark.parametrize("durability", Durability)
def test_a_file_has_the_mode_and_time_that_were_asked_for(tmp_path, durability):
    write_file(tmp_path / "key", b"secret", mode=0o600, modified_s=1_000, durability=durability)
    found = (tmp_path / "key").stat()
    assert (stat.S_IMODE(found.st_mode), found.st_mtime) == (0o600, 1_000)


@pytest.mark.parametrize("durability", Durability)
def test_a_file_is_replaced_and_a_missing_folder_is_reported(tmp_path, durability):
    for content in (b"the old one", b"new"):
        write_file(tmp_path / "a", content, durability=durability)
    assert [path.read_bytes() for path in tmp_path.iterdir()] == [b"new"]
    with pytest.raises(FileNotFoundError) as caught:
        write_file(tmp_path / "missing" / "a", b"x", durability=durability)
    assert caught.value.filename == str(tmp_path / "missing" / "a")


@pytest.mark.parametrize("durability", Durability)
def test_a_write_that_fails_half_way_leaves_no_file(tmp_path, durability):
    before = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (1_000, before[1]))
    try:
        with pytest.raises(OSError, match="File too large"):
            write_file(tmp_path / "a", bytes(2_000), durability=durability)
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, before)
    assert not list(tmp_path.iterdir())


@pytest.mark.parametrize("durability", Durability)
def test_a_file_that_must_not_be_replaced_stays_and_is_named(tmp_path, durability):
    write_file(tmp_path / "key", b"old", replace=False, durability=durability)
    with pytest.raises(FileExistsError) as caught:
        write_file(tmp_path / "key", b"new", replace=False, durability=durability)
    assert caught.value.filename == str(tmp_path / "key")
    assert [path.read_bytes() for path in tmp_path.iterdir()] == [b"old"]


@pytest.mark.parametrize(
    "durability, expected",
    [
        (Durability.NONE, []),
        (Durability.CONTENT, [("file", False)]),
        (Durability.NAME, [("file", False), ("folder", True)]),
    ],
)
def test_the_content_is_synced_before_the_rename_and_the_folder_after(
    tmp_path, monkeypatch, durability, expected
):
    synced, sync = [], os.fsync

    def note(descriptor):
        synced.append(
            ("folder" if stat.S_ISDIR(os.fstat(descriptor).st_mode) else "file", (tmp_path / "a").exists())
        )
        sync(descriptor)

    monkeypatch.setattr(os, "fsync", note)
    write_file(tmp_path / "a", b"x", durability=durability)
    assert synced == expected


def test_the_longest_name_can_be_written(tmp_path):
    path = tmp_path / "new" / ("a" * 255)
    write_atomically(path, lambda temporary: temporary.write_bytes(b"x"))
    assert list(path.parent.iterdir()) == [path]


def test_a_temporary_folder_is_private_and_goes_with_its_content(tmp_path):
    with temporary_folder(tmp_path) as folder:
        (folder / "a").write_text("x")
        assert stat.S_IMODE(folder.stat().st_mode) == 0o700
    assert list(tmp_path.iterdir()) == []
