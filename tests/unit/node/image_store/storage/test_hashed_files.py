"""A file is in the folder whole or not at all."""

import errno
import os

import pytest

from facechain.consensus.base.hashing import sha256
from facechain.node.image_store.storage import hashed_files
from facechain.node.image_store.storage.hashed_files import HashedFiles

DATA = bytes(range(256)) * 40


def test_a_file_is_written_whole_though_the_system_takes_a_part_at_a_time(tmp_path, monkeypatch):
    write = os.write
    monkeypatch.setattr(os, "write", lambda descriptor, data: write(descriptor, data[:1_000]))
    files = HashedFiles(tmp_path)
    files.write(sha256(DATA), DATA)
    assert files.get(sha256(DATA)) == DATA


def test_nothing_is_left_of_a_file_for_which_there_is_no_room(tmp_path, monkeypatch):
    def write(_descriptor, _data):
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    monkeypatch.setattr(os, "write", write)
    files = HashedFiles(tmp_path)
    with pytest.raises(OSError, match="No space"):
        files.write(sha256(DATA), DATA)
    assert sha256(DATA) not in files
    assert not list(tmp_path.glob("??/*")) + list(tmp_path.glob("??/.*"))


def test_many_files_are_found_as_single_ones_are(tmp_path, monkeypatch):
    files = HashedFiles(tmp_path)
    names = [bytes([number // 4]) + sha256(bytes([number]))[1:] for number in range(40)]
    for number in range(0, 40, 2):
        files.write(names[number], bytes([number]))
    assert files.among(names) == set(names[::2])
    monkeypatch.setattr(hashed_files, "LISTED_FROM", 1)
    assert files.among(names) == set(names[::2])
    assert HashedFiles(tmp_path / "none").among(names) == set()
