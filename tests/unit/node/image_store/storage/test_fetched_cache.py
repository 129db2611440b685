"""Images from peers within a quota: who stays, who goes, and what a restart finds."""

from types import SimpleNamespace

import pytest

from facechain.consensus.base.hashing import sha256
from facechain.node.image_store.storage import fetched_cache
from facechain.node.image_store.storage.fetched_cache import FetchedImages


def images(first, count=4):
    return {sha256(data): data for number in range(first, first + count) if (data := b"%010d" % number)}


def make(root, quota_bytes=100, free_disk_bytes=0):
    folder = FetchedImages(root, quota_bytes=quota_bytes, free_disk_bytes=free_disk_bytes)
    folder.count_files()
    return folder


def held(folder, *groups):
    return [sum(name in folder for name in group) for group in groups]


def test_the_images_of_the_newest_blocks_stay(tmp_path):
    folder = make(tmp_path)
    old, middle, new, older = (images(first) for first in (0, 10, 20, 30))
    assert folder.keep(middle, 2_000)
    assert folder.keep(old, 1_000)
    assert folder.room_for(1)
    assert folder.keep(new, 3_000)
    assert held(folder, old, middle, new) == [1, 4, 4]
    assert folder.keep(images(40, 2), 1_500)
    assert not folder.room_for(1_400)
    assert not folder.keep(older, 1_400)
    assert folder.room_for(1_600)
    assert (folder.count, folder.size_bytes) == (10, 100)


def test_a_restart_finds_them_and_goes_on_in_order(tmp_path):
    old, new, newest = images(0), images(10), images(20)
    before = make(tmp_path)
    before.keep(new, 2_000)
    before.keep(old, 1_000)
    again = make(tmp_path)
    assert (again.count, again.size_bytes) == (8, 80)
    assert again.keep(newest, 3_000)
    assert held(again, old, new, newest) == [1, 4, 4]


@pytest.mark.parametrize("quota_bytes", [0, 45])
def test_a_smaller_quota_is_kept_at_the_next_start(tmp_path, quota_bytes):
    old, new = images(0), images(10)
    before = make(tmp_path)
    before.keep(old, 1_000)
    before.keep(new, 2_000)
    again = make(tmp_path, quota_bytes)
    again.fit()
    assert held(again, old, new) == ([0, 0] if quota_bytes == 0 else [0, 4])
    assert again.is_wanted == bool(quota_bytes)


def test_a_disk_that_gets_full_gets_room(tmp_path, monkeypatch):
    folder = make(tmp_path, free_disk_bytes=1_000)
    free = 1_040
    monkeypatch.setattr(fetched_cache.shutil, "disk_usage", lambda _: SimpleNamespace(free=free))
    assert folder.keep(images(0), 1_000)
    assert not folder.keep(images(10, 5), 900)
    free = 980
    folder.fit()
    assert folder.size_bytes <= 20
    free = 900
    folder.fit()
    assert folder.count == 0
    assert not folder.room_for(5_000)


def test_what_is_removed_is_not_counted(tmp_path):
    folder = make(tmp_path)
    known = images(0)
    folder.keep(known, 1_000)
    folder.keep(known, 1_000)
    name = next(iter(known))
    assert folder.remove([name, name]) == 1
    assert (folder.get(name), folder.count, folder.size_bytes) == (None, 3, 30)


def test_an_image_of_an_earlier_run_is_removed_before_and_after_all_are_counted(tmp_path):
    left = images(0)
    make(tmp_path).keep(left, 1_000)
    folder = FetchedImages(tmp_path, quota_bytes=100)
    assert folder.remove(list(left)[:1]) == 1
    folder.count_files()
    assert folder.remove(left) == 3
    assert folder.remove(left) == folder.count == 0
