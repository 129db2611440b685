"""Hosts that share a file system keep out of each other's way, even where `flock` works only within one host."""

import errno
import fcntl
import os
import re
import subprocess
import sys
import time
from itertools import product

import pytest

from facechain.consensus.base.hashing import sha256
from facechain.node.image_store.storage.combined_store import ImageFolders
from facechain.node.image_store.storage.comparison_thumbnails import References
from facechain.node.image_store.storage.fetched_cache import FetchedImages
from facechain.node.image_store.storage.uploaded import UploadedFiles
from facechain.system.files import temporary
from facechain.system.files.locks import file_lock
from facechain.system.files.temporary import OTHER_HOST_SECONDS, is_temporary, temporary_folder

TRY_ON_ANOTHER_HOST = """
import fcntl, pathlib, sys
from facechain.system.files.locks import file_lock
fcntl.flock = lambda *_: None
try:
    with file_lock(pathlib.Path(sys.argv[1])):
        print("free")
except BlockingIOError:
    print("taken")
"""
OLD_NAME = ".facechain-0123456789abcdef.tmp"


def leave_behind(parent, monkeypatch, host):
    """Create what a process on `host` leaves if it is killed with a temporary folder, and return that folder."""
    with monkeypatch.context() as patch:
        patch.setattr(temporary, "host_name", lambda: host)
        with temporary_folder(parent) as folder:
            pass
    folder.with_suffix("").touch()
    (folder / "inner").mkdir(parents=True)
    (folder / "inner/part").write_bytes(b"half")
    return folder


def age(*paths):
    for path in paths:
        os.utime(path, (time.time() - OTHER_HOST_SECONDS - 60,) * 2)


def clean_up(parent):
    temporary.remove_abandoned.__wrapped__(str(parent))


def test_leftovers_of_this_host_and_of_earlier_releases_go_at_once(tmp_path, monkeypatch):
    leave_behind(tmp_path, monkeypatch, temporary.host_name())
    (tmp_path / OLD_NAME).touch()
    clean_up(tmp_path)
    assert list(tmp_path.iterdir()) == []


def test_leftovers_of_another_host_go_after_a_day_without_any_change(tmp_path, monkeypatch):
    folder = leave_behind(tmp_path, monkeypatch, "another-host")
    for path in (folder.with_suffix(""), folder, folder / "inner", folder / "inner/part"):
        clean_up(tmp_path)
        assert (folder / "inner/part").exists()
        age(path)
    clean_up(tmp_path)
    assert list(tmp_path.iterdir()) == []


def test_an_old_folder_stays_if_its_lock_is_visible(tmp_path, monkeypatch):
    with temporary_folder(tmp_path) as folder:
        age(folder, folder.with_suffix(""))
        monkeypatch.setattr(temporary, "host_name", lambda: "another-host")
        clean_up(tmp_path)
        assert folder.exists()


def test_earlier_releases_recognise_the_name_but_do_not_remove_it(tmp_path):
    released = re.compile(r"\.facechain-[0-9a-f]{16}\.tmp")
    with temporary_folder(tmp_path) as folder:
        assert is_temporary(str(folder))
        assert released.search(folder.stem)
        assert not released.fullmatch(folder.stem)


def test_an_erasure_removes_the_images_leftovers_of_any_host(tmp_path, monkeypatch):
    uploaded, fetched, thumbnails = roots = [
        tmp_path / name for name in ("uploaded", "fetched", "thumbnails")
    ]
    erased, other = sha256(b"erased"), sha256(b"other")
    for root, digest in product(roots, (erased, other)):
        (root / digest.hex()[:2]).mkdir(parents=True)
        leave_behind(root / digest.hex()[:2], monkeypatch, "another-host")
    ImageFolders(
        uploaded=UploadedFiles(uploaded),
        fetched=FetchedImages(fetched, quota_bytes=0),
        references=References(thumbnails, quota_bytes=0),
    ).erase([erased])
    assert [path.parent.name for path in tmp_path.rglob("*.tmp")] == [other.hex()[:2]] * len(roots)


def seen_from_another_host(path):
    return subprocess.check_output([sys.executable, "-c", TRY_ON_ANOTHER_HOST, path], text=True).strip()


def test_a_lock_keeps_out_another_host_even_after_a_failed_attempt_of_its_own_process(tmp_path):
    path = tmp_path / "run.lock"
    with file_lock(path):
        with pytest.raises(BlockingIOError), file_lock(path):
            pass
        assert seen_from_another_host(path) == "taken"
    assert seen_from_another_host(path) == "free"


def test_the_two_kinds_of_lock_are_on_different_files(tmp_path, monkeypatch):
    files = []
    for name in ("flock", "lockf"):
        monkeypatch.setattr(fcntl, name, lambda descriptor, *_: files.append(os.fstat(descriptor).st_ino))
    with file_lock(tmp_path / "run.lock"):
        assert files == [(tmp_path / name).stat().st_ino for name in ("run.lock", "run.hosts.lock")]


@pytest.mark.parametrize("number", [errno.ENOLCK, errno.ENOSYS, errno.EOPNOTSUPP])
def test_flock_alone_is_used_where_fcntl_is_unsupported(tmp_path, monkeypatch, number):
    def refuse(*_):
        raise OSError(number, os.strerror(number))

    monkeypatch.setattr(fcntl, "lockf", refuse)
    with file_lock(tmp_path / "lock"), pytest.raises(BlockingIOError), file_lock(tmp_path / "lock"):
        pass


def test_a_waiting_lock_waits_for_another_host(tmp_path, monkeypatch):
    refusals = [errno.EACCES, errno.EAGAIN]

    def lock_later(*_):
        if refusals:
            raise OSError(refusals.pop(), "taken")

    monkeypatch.setattr(fcntl, "lockf", lock_later)
    with file_lock(tmp_path / "lock", wait=True):
        assert refusals == []
