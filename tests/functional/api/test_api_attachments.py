"""Which attachments a node accepts and shares, and when it stops serving them or deletes them."""

import asyncio
import json
import shutil
from dataclasses import replace

import aiohttp
import pytest

from facechain.cli.main import run
from facechain.consensus.base.hashing import sha256
from facechain.consensus.payloads import Retract
from facechain.media.dataset.attachments import ATTACHMENTS_RECORD, PIECE_BYTES, RecordedFile
from facechain.node.api.base.error_responses import ApiProblem
from facechain.node.api.base.image_file_storage import ImageFileStore
from facechain.node.image_store.storage.operator_hidden import hide, hide_statement
from facechain.node.wire.length_prefixed_files import join_objects
from support.chain import ADMIN, STRANGER, SUBMITTER
from support.file_requests import Authors, ask, offer, on_disk, path, put, register, shows
from support.live import live_node
from support.pictures import make_picture

PICTURES = [make_picture(number) for number in range(6)]
TABLE = b"<script>Ann</script>"
LARGE = b"0123456789" * (PIECE_BYTES // 8)


async def get(node, batch, data):
    """Return the status for a file, on which both routes must agree."""
    status, body = await ask(node, path(batch, f"/{sha256(data).hex()}"))
    assert (body == data) == (status == 200)
    if len(data) <= PIECE_BYTES:
        assert (data in (await ask(node, path(batch, "/download"), sha256(data)))[1]) == (status == 200)
    return status


async def missing(node, batch, data):
    _, body = await ask(node, path(batch, "/missing"), RecordedFile.of(data).packed())
    return list(json.loads(body)["missing"].values())


def withdrawal(authors, batch, record=None, *, key=SUBMITTER):
    return authors.builder.statement(key, Retract(target=batch.id, record=record, reason=""))


async def test_only_listed_files_are_taken_and_pieces_survive_a_restart(tmp_path):
    authors = Authors()
    async with live_node(tmp_path, authors.genesis) as node:
        await register(node, authors, SUBMITTER, PICTURES[1:2], TABLE, public=False)
        batch = await register(node, authors, SUBMITTER, PICTURES[:1], TABLE, LARGE)
        assert [await put(node, batch, data) for data in (b"other", PICTURES[0].data, TABLE)] == [
            422,
            422,
            200,
        ]
        assert await put(node, batch, TABLE, TABLE.upper()) == 422
        assert [await put(node, batch, LARGE, LARGE[:100], offset) for offset in (100, 1, 0)] == [
            409,
            400,
            200,
        ]
        assert await get(node, batch, LARGE) == 404
    async with live_node(tmp_path, authors.genesis) as node:
        assert await missing(node, batch, LARGE) == [100]
        assert await put(node, batch, LARGE, LARGE[100:], 100) == 200
        async with aiohttp.ClientSession(f"http://{node.addresses.api}") as visitor:
            for data in (TABLE, LARGE):
                async with visitor.get(path(batch, f"/{sha256(data).hex()}")) as answer:
                    assert await answer.read() == data
                    names = ("Content-Type", "Content-Disposition", "X-Content-Type-Options")
                    assert [answer.headers[name] for name in names] == [
                        "application/octet-stream",
                        "attachment",
                        "nosniff",
                    ]
            for rest, status in (("/download", 200), ("/missing", 401), ("", 401)):
                async with visitor.post(path(batch, rest), data=sha256(TABLE)) as answer:
                    assert answer.status == status
        hide_statement(tmp_path / "hidden", batch.id)
        assert await get(node, batch, TABLE) == 404


@pytest.mark.parametrize("record", [None, ATTACHMENTS_RECORD])
async def test_shared_file_counts_once_and_outlives_the_other_batch(tmp_path, record):
    authors, own = Authors(), tmp_path / "own"

    async def db(*arguments):
        assert await asyncio.to_thread(run, ["db", *map(str, arguments), "--data-dir", str(own)]) == 0

    async with live_node(own, authors.genesis) as node:
        first = await register(node, authors, SUBMITTER, PICTURES[:2], LARGE)
        second = await register(node, authors, SUBMITTER, PICTURES[2:4], LARGE)
        assert (await put(node, first, LARGE), await offer(node, PICTURES[0])) == (200, 200)
        assert await missing(node, second, LARGE) == []
    await db("backup", "--out", tmp_path / "backup")
    shutil.rmtree(own / "objects")
    await db("restore", tmp_path / "backup", "--replace")
    async with live_node(own, authors.genesis) as node:
        assert node.node.peering.images.uploaded.size_bytes // len(LARGE) == 1
        await authors.mine(
            node, authors.erasure(SUBMITTER, second, 0), authors.erasure(SUBMITTER, first, record)
        )
        assert (await get(node, first, LARGE), await put(node, first, LARGE)) == (410, 410)
        await node.until(lambda: not (own / "objects/labels" / first.id.hex()).exists())
        assert await get(node, second, LARGE) == 200
        assert await shows(node, PICTURES[0]) == (record is not None)
        assert node.node.peering.images.uploaded.size_bytes // len(LARGE) == 1


async def test_stranger_can_neither_erase_a_table_nor_take_a_withdrawn_one(tmp_path):
    authors = Authors()
    async with live_node(tmp_path, authors.genesis) as node:
        claim = await register(node, authors, STRANGER, [replace(PICTURES[1], file_hash=sha256(TABLE))])
        batch = await register(node, authors, SUBMITTER, PICTURES[:1], TABLE)
        assert await put(node, batch, TABLE) == 200
        await authors.mine(
            node, authors.erasure(STRANGER, claim), authors.erasure(STRANGER, batch, ATTACHMENTS_RECORD)
        )
        await node.until(lambda: not (tmp_path / "objects/labels" / claim.id.hex()).exists())
        assert await get(node, batch, TABLE) == 200
        await authors.mine(node, withdrawal(authors, batch))
        assert await get(node, batch, TABLE) == 410
        for key, expected in ((STRANGER, [0]), (SUBMITTER, [])):
            assert (
                await missing(node, await register(node, authors, key, PICTURES[2:3], TABLE), TABLE)
                == expected
            )


async def test_later_registration_takes_a_mask_only_by_an_erasure_or_an_administrator(tmp_path):
    authors, masks = Authors(), PICTURES[1:5]
    files = [mask.data for mask in masks]
    async with live_node(tmp_path, authors.genesis) as node:
        first = await register(node, authors, SUBMITTER, PICTURES[:1], *files)
        assert [await put(node, first, data) for data in files] == [200] * 4
        await authors.mine(node, claim := authors.batch(STRANGER, masks[:3]))
        await authors.mine(node, *authors.unpublished(STRANGER, masks[3:]))
        await authors.mine(node, authors.erasure(STRANGER, claim, 0), authors.erasure(ADMIN, claim, 1))
        await node.until(lambda: not on_disk(tmp_path, masks[1]))
        for batch in (first, await register(node, authors, SUBMITTER, PICTURES[5:], *files)):
            assert [await put(node, batch, data) for data in files] == [403, 403, 200, 200]
            assert [await get(node, batch, data) for data in files] == [404, 404, 200, 200]
        for key, expected in ((STRANGER, 200), (ADMIN, 404)):
            await authors.mine(node, withdrawal(authors, claim, 2, key=key))
            assert await get(node, first, files[2]) == expected
        assert on_disk(tmp_path, masks[0]), "a stranger deletes nothing"
        await authors.mine(node, authors.erasure(ADMIN, claim, 0))
        await node.until(lambda: not on_disk(tmp_path, masks[0]))


def test_failed_sync_discards_the_unsynced_images_too(tmp_path, monkeypatch):
    def fail(_paths):
        raise OSError("the disk failed")

    store = ImageFileStore(tmp_path).open()
    store.files.write(PICTURES[0].file_hash, PICTURES[0].data)
    monkeypatch.setattr("facechain.node.image_store.storage.attached_files.sync_files", fail)
    with pytest.raises(OSError, match="the disk failed"):
        store.keep_attachments(bytes(32), {sha256(TABLE): TABLE})
    assert not any(path.is_file() for path in tmp_path.rglob("*"))


async def test_withheld_images_are_neither_taken_nor_served(tmp_path):
    authors, files = Authors(), [item.data for item in PICTURES[1:]]
    async with live_node(tmp_path, authors.genesis) as node:
        await authors.mine(node, faces := authors.batch(SUBMITTER, PICTURES[1:4]))
        batch = await register(node, authors, STRANGER, PICTURES[:1], *files)
        assert [await put(node, batch, data) for data in files] == [200] * 5
        hide(tmp_path / "hidden", PICTURES[3].file_hash)
        await authors.mine(
            node,
            authors.erasure(SUBMITTER, faces, 0),
            withdrawal(authors, faces, 1),
            *authors.unpublished(STRANGER, PICTURES[4:5]),
            authors.batch(STRANGER, PICTURES[5:], public=False),
        )
        assert [(await get(node, batch, data), await put(node, batch, data)) for data in files] == [
            (404, 403)
        ] * 5
        assert len(json.loads((await ask(node, path(batch), join_objects(files)))[1])["refused"]) == 5
        await node.until(lambda: not on_disk(tmp_path, PICTURES[1]))


async def test_only_an_uploaded_attachment_is_reported_as_lost(tmp_path):
    authors = Authors()
    async with live_node(tmp_path, authors.genesis) as node:

        async def lost():
            await node.node.hub.images.upkeep.survey()
            await node.node.hub.images.upkeep.rehash()
            return (await node.node.hub.images.upkeep.count()).lost_label_batches

        batch = await register(node, authors, SUBMITTER, PICTURES[:1], TABLE, LARGE)
        for damage in (lambda file: file.unlink(), lambda file: file.write_bytes(LARGE[::-1])):
            assert (await put(node, batch, LARGE), await lost()) == (200, ())
            damage(next(tmp_path.rglob(sha256(LARGE).hex())))
            assert (await lost(), await get(node, batch, LARGE)) == ((batch.id.hex(),), 404)
    assert await asyncio.to_thread(run, ["db", "verify", "--data-dir", str(tmp_path)]) == 2


def test_file_beyond_the_quota_is_refused_at_its_first_piece(tmp_path):
    store = ImageFileStore(tmp_path, quota_bytes=PIECE_BYTES).open()
    with pytest.raises(ApiProblem, match="no space"):
        store.keep_piece(bytes(32), RecordedFile.of(LARGE), 0, LARGE[:100])
