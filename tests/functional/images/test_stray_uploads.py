"""Uploaded images go when nothing registers them, and only then."""

import asyncio
import os
import time
from dataclasses import replace

import pytest

from facechain.node.api import upload_cleanup
from facechain.node.api.base.image_file_storage import ImageFileStore
from support.api import register, serve, write_objects
from support.chain import SUBMITTER
from support.pictures import make_picture, picture_batch

SEALED, WAITING, STRAY, NEXT = PICTURES = tuple(make_picture(number) for number in range(4))


def let_the_week_end(served, monkeypatch, *, seconds_from_now):
    """The date that counts cannot be set, so the week is shortened."""
    tip_s = served.node.chain.tree.tip.time_ms / 1_000
    monkeypatch.setattr(upload_cleanup, "KEPT_SECONDS", tip_s - time.time() + seconds_from_now)


async def sweep(served, suspects):
    context = served.server._context
    return sum(
        [await upload_cleanup.sweep_part(context, context.objects, first, suspects) for first in range(256)]
    )


async def test_only_old_uploads_without_a_batch_make_room(tmp_path, monkeypatch):
    write_objects(tmp_path, PICTURES[:3])
    (stray,) = tmp_path.glob(f"*/{STRAY.file_hash.hex()}")
    os.utime(stray, (0, 0))  # as some backups give files back
    others = {stray.with_name(name) for name in ("x" * 64, f".{stray.name}.unfinished")}
    async with serve(
        objects=tmp_path, object_quota_bytes=sum(len(item.data) for item in PICTURES) - 1
    ) as served:
        for other in others:
            other.touch()
        await register(served.node, 1)
        await served.node.put(SUBMITTER, *picture_batch([WAITING, NEXT]))
        assert len(served.server._context.pooled_batches()) == 1
        assert (await served.put_object(NEXT.file_hash, NEXT.data))[0] == 507
        let_the_week_end(served, monkeypatch, seconds_from_now=3_600)
        suspects = {}
        assert [await sweep(served, suspects) for _ in range(2)] == [0, 0]
        let_the_week_end(served, monkeypatch, seconds_from_now=-3_600)
        with monkeypatch.context() as patch:
            behind = replace(served.node.status(), syncing=True)
            patch.setattr(served.node, "status", lambda: behind)
            assert [await sweep(served, suspects) for _ in range(2)] == [0, 0]
        assert [await sweep(served, suspects) for _ in range(2)] == [0, 1]
        assert (await served.put_object(NEXT.file_hash, NEXT.data))[0] == 201
    left = {path.name for path in set(tmp_path.glob("??/*")) ^ others}
    assert left == {item.file_hash.hex() for item in (SEALED, WAITING, NEXT)}


async def test_files_of_a_private_batch_stay_before_and_after_its_block(tmp_path, monkeypatch):
    write_objects(tmp_path, (WAITING,))
    async with serve(objects=tmp_path) as served:
        await served.node.put(SUBMITTER, *picture_batch([WAITING], public=False))
        for waiting in (1, 0):
            assert len(served.server._context.pooled_batches(public=False)) == waiting
            let_the_week_end(served, monkeypatch, seconds_from_now=-3_600)
            suspects = {}
            assert [await sweep(served, suspects) for _ in range(2)] == [0, 0]
            await served.node.seal(1)


async def test_a_node_sweeps_by_itself(tmp_path, monkeypatch):
    write_objects(tmp_path, (STRAY,))
    monkeypatch.setattr(upload_cleanup, "PART_SECONDS", 0.001)
    async with serve(objects=tmp_path) as served, asyncio.timeout(120):
        let_the_week_end(served, monkeypatch, seconds_from_now=-3_600)
        while served.server._context.objects.count:
            await served.get("/v1/status")
    assert not list(tmp_path.glob("??/*"))


@pytest.mark.parametrize(
    "offer",
    [
        lambda folder: folder.uploaded([STRAY.file_hash]),
        lambda folder: folder.put(STRAY.file_hash, STRAY.data),
    ],
)
def test_an_image_stays_that_is_offered_again_during_a_sweep(offer, tmp_path):
    write_objects(tmp_path, (STRAY,))
    folder = ImageFileStore(tmp_path).open()
    before = folder.promises
    offer(folder)
    assert folder.remove([STRAY.file_hash], promises=before) == 0
    assert folder.get(STRAY.file_hash) == STRAY.data


@pytest.mark.parametrize("days_since_restore, deleted", [(29, 0), (31, 1)])
async def test_uploads_stay_for_30_days_after_a_restore(tmp_path, monkeypatch, days_since_restore, deleted):
    write_objects(tmp_path, (STRAY,))
    (restored := tmp_path / "last-restore").touch()
    async with serve(objects=tmp_path, last_restore_file=restored) as served:
        restored_s = served.node.chain.tree.tip.time_ms / 1_000 - days_since_restore * 86_400
        os.utime(restored, (restored_s, restored_s))
        let_the_week_end(served, monkeypatch, seconds_from_now=-3_600)
        suspects = {}
        assert sum([await sweep(served, suspects) for _ in range(2)]) == deleted
