"""Which file of labels a node accepts, and when it stops serving it or deletes it."""

import asyncio
import shutil
import sqlite3
from contextlib import closing
from dataclasses import asdict
from io import BytesIO

import pytest

from facechain.cli.main import run
from facechain.consensus.enums_and_permissions import StageType
from facechain.consensus.payloads import Retract, Stage
from facechain.consensus.statement import group_id
from facechain.media.dataset.attachments import RecordedFile
from facechain.media.dataset.published_labels import FILE_BYTES_MAX
from facechain.node.api import upload_cleanup
from facechain.node.keys.keystore import Keystore
from facechain.node.maintenance.doctor_status_checks import examine_status
from support.api import TOKEN, serve
from support.chain import STRANGER, SUBMITTER
from support.file_requests import Authors, ask, offer, shows
from support.live import live_node
from support.live_folders import contents_in
from support.pictures import make_picture, picture_batch

PICTURES = [make_picture(number) for number in range(3)]
LABELS = b"<script>Ann</script>"


def stage_of(data):
    details = tuple(sorted(RecordedFile.of(data).details().items()))
    return Stage(stage_type=StageType.CLUSTERING, artifact=bytes(32), inputs=(), name="c", details=details)


def labelled(authors, key, *parts, data=LABELS, **header):
    """Return the clustering stage and the parts of a batch."""
    stage = authors.builder.statement(key, stage_of(data))
    group = group_id(picture_batch(part)[1].records_root for part in parts)
    header |= {"clustering": stage.id, "group": group, "part_count": len(parts)}
    return stage, *(authors.batch(key, part, part_index=at, **header) for at, part in enumerate(parts))


async def labels(node, batch, data=None):
    method = "GET" if data is None else "PUT"
    return await ask(node, f"/v1/batches/{batch.id.hex()}/labels", data, method=method)


def stored(folder):
    return list(contents_in(folder, "objects/labels/*/*").values())


async def test_only_the_recorded_file_is_accepted_until_the_batch_is_withdrawn(tmp_path):
    authors = Authors()
    stage, batch = labelled(authors, SUBMITTER, PICTURES[:1])
    private, plain = (
        labelled(authors, SUBMITTER, PICTURES[1:2], public=False),
        authors.batch(SUBMITTER, PICTURES[2:]),
    )
    async with live_node(tmp_path, authors.genesis) as node:
        await authors.mine(node, stage, batch, *private, plain)
        for statement in (stage, private[1], plain):
            assert (await labels(node, statement, LABELS))[0] == 404
        sent = (None, LABELS.upper(), BytesIO(bytes(FILE_BYTES_MAX + 1)), LABELS, LABELS)
        assert [(await labels(node, batch, data))[0] for data in sent] == [404, 422, 413, 201, 200]
        assert await labels(node, batch) == (200, LABELS)
        assert node.node.peering.images.uploaded.size_bytes == len(LABELS)
        assert (await ask(node, f"/v1/objects/{RecordedFile.of(LABELS).digest.hex()}"))[0] == 404
        await authors.mine(
            node, authors.builder.statement(SUBMITTER, Retract(target=batch.id, record=None, reason=""))
        )
        assert [(await labels(node, batch, data))[0] for data in (None, LABELS)] == [410, 410]


async def test_erasure_in_any_part_deletes_the_file_also_after_a_restore(tmp_path):
    authors, own, backup = Authors(), tmp_path / "own", tmp_path / "backup"
    stage, first, second = labelled(authors, SUBMITTER, PICTURES[:1], PICTURES[1:2])

    async def db(*arguments):
        assert await asyncio.to_thread(run, ["db", *map(str, arguments), "--data-dir", str(own)]) == 0

    async with live_node(own, authors.genesis) as node:
        await authors.mine(node, stage, first, second)
        assert (await labels(node, first, LABELS))[0] == 201
    await db("backup", "--out", backup)
    async with live_node(own, authors.genesis) as node:
        assert await labels(node, second) == (200, LABELS)
        assert node.node.peering.images.uploaded.size_bytes == len(LABELS)
        await authors.mine(node, authors.erasure(SUBMITTER, second, 0))
        assert [(await labels(node, first, data))[0] for data in (None, LABELS)] == [410, 410]
        await node.until(lambda: not node.node.peering.images.uploaded.size_bytes)
        assert stored(own) == []
    await db("restore", backup, "--replace")
    assert stored(own) == [LABELS]
    async with live_node(own, authors.genesis) as node:
        assert (await labels(node, first))[0] == 410
        await node.until(lambda: not stored(own))


async def test_erasure_counts_through_the_authors_other_batch_but_not_a_strangers(tmp_path):
    authors, image = Authors(), PICTURES[0]
    stage, batch = labelled(authors, SUBMITTER, [image])
    again = authors.batch(SUBMITTER, [image, PICTURES[1]])
    theirs = labelled(authors, STRANGER, [image], data=image.data)
    async with live_node(tmp_path, authors.genesis) as node:
        await authors.mine(node, stage, batch, again)
        await authors.mine(node, *theirs)
        assert await offer(node, image) == 200
        assert [(await labels(node, *sent))[0] for sent in ((batch, LABELS), (theirs[1], image.data))] == [
            201
        ] * 2
        await authors.mine(node, authors.erasure(STRANGER, theirs[1]))
        await node.until(lambda: len(list(tmp_path.glob("objects/labels/*"))) == 1)
        assert await shows(node, image)
        assert await labels(node, batch) == (200, LABELS)
        await authors.mine(node, authors.erasure(SUBMITTER, again, 0))
        assert (await labels(node, batch))[0] == 410
        await node.until(lambda: not list(tmp_path.glob("objects/labels/*")))


async def test_pending_batch_has_its_labels_as_a_download_and_only_strays_are_swept(tmp_path, monkeypatch):
    monkeypatch.setattr(upload_cleanup, "KEPT_SECONDS", -(2**32))
    digest, stray, suspects = RecordedFile.of(LABELS).digest, bytes(32), {}
    async with serve(objects=tmp_path) as served:
        stage = await served.node.put(SUBMITTER, stage_of(LABELS))
        batch = await served.node.put(SUBMITTER, *picture_batch(PICTURES, clustering=stage.id))
        context, path = served.server._context, f"{served.server.url}/v1/batches/{batch.id.hex()}/labels"
        async with served.session.put(
            path, data=LABELS, headers={"Authorization": f"Bearer {TOKEN}"}
        ) as answer:
            assert answer.status == 201
        async with served.session.get(path) as answer:
            assert answer.content_type == "application/octet-stream"
            assert answer.headers["Content-Disposition"].startswith("attachment")
            assert answer.headers["X-Content-Type-Options"] == "nosniff"
        context.objects.keep_labels(stray, digest, LABELS)
        for expected in (0, 1, 0, 0):
            firsts = {stray[0], batch.id[0]}
            assert (
                sum(
                    [
                        await upload_cleanup.sweep_labels(context, context.objects, first, suspects)
                        for first in firsts
                    ]
                )
                == expected
            )
            if expected:  # the batch's labels stay before and after its block
                await served.node.seal(1)
        assert context.objects.files.attached.batches() == [batch.id]


async def lost_labels(node):
    """Return what `doctor` says about lost files, after the node has looked at its own."""
    upkeep = node.node.hub.images.upkeep
    await upkeep.survey()
    await upkeep.rehash()
    missing = await upkeep.count()
    assert missing.lost == missing.lost_labels
    findings = examine_status({"missing_files": asdict(missing)})
    return [finding.found for finding in findings if finding.name.startswith("lost")]


@pytest.mark.parametrize("fault", ["lost", "damaged", "listed by 0.7.0"])
async def test_lost_labels_are_reported_until_they_are_back_or_withdrawn(tmp_path, fault, capsys):
    authors = Authors()
    stage, batch = labelled(authors, SUBMITTER, PICTURES[:1])
    async with live_node(tmp_path, authors.genesis) as node:
        await authors.mine(node, stage, batch)
        assert (await labels(node, batch, LABELS))[0] == 201
        assert await lost_labels(node) == []
    (file,) = tmp_path.glob("objects/labels/*/*")
    if fault == "lost":
        shutil.rmtree(tmp_path / "objects/labels")
    else:
        file.write_bytes(LABELS.upper())
        assert await asyncio.to_thread(run, ["db", "verify", "--data-dir", str(tmp_path)]) == 2
        assert "published labels of these batches are damaged" in capsys.readouterr().err
    if fault == "listed by 0.7.0":
        with closing(sqlite3.connect(tmp_path / "uploads.sqlite")) as database:
            database.execute("DROP TABLE labels")
    async with live_node(tmp_path, authors.genesis) as node:
        (found,) = await lost_labels(node)
        assert batch.id.hex() in found
        assert [(await labels(node, batch, data))[0] for data in (None, LABELS, None)] == [404, 201, 200]
        assert await lost_labels(node) == []
        file.unlink()
        assert await lost_labels(node) == [found]
        withdrawal = Retract(target=batch.id, record=None, reason="")
        await authors.mine(node, authors.builder.statement(SUBMITTER, withdrawal))
        assert await lost_labels(node) == []


@pytest.mark.parametrize("author", ["own key", "uploaded before", "stranger"])
async def test_labels_that_are_newer_than_the_list_of_uploads_are_missed(tmp_path, author):
    """After a restore, the batch and its images come back from a peer, and nothing on the node mentions its labels."""
    authors = Authors()
    older, newer = (
        labelled(authors, SUBMITTER, [picture], data=picture.file_hash) for picture in PICTURES[:2]
    )
    async with live_node(tmp_path, authors.genesis) as node:
        await authors.mine(node, *older, *newer)
        never_uploaded = await node.node.hub.images.upkeep.count()
        assert (never_uploaded.lost_labels, never_uploaded.labels_elsewhere) == (0, 0)
        node.node.peering.images.fetched.keep({item.file_hash: item.data for item in PICTURES[:2]}, 1)
        if author == "own key":
            Keystore(tmp_path / "keys").add("publisher", SUBMITTER, None)
        elif author == "uploaded before":
            assert (await labels(node, older[1], PICTURES[0].file_hash))[0] == 201
        missing = await node.node.hub.images.upkeep.count()
        expected = {"own key": (2, 0), "uploaded before": (1, 0), "stranger": (0, 2)}[author]
        assert (missing.lost_labels, missing.labels_elsewhere) == expected
        finding = list(examine_status({"missing_files": asdict(missing)}))[-1]
        assert (finding.name, finding.state) == (
            ("lost labels", "warning") if expected[0] else ("labels", "good")
        )
        alone = list(examine_status({"missing_files": asdict(missing), "mined_recent_blocks": True}))[-1]
        assert (alone.state, newer[1].id.hex() in alone.found) == ("warning", True)
        if author == "uploaded before":
            options = ["--data-dir", str(tmp_path), "--api", f"http://{node.addresses.api}"]
            for verb, left in (("hide", []), ("show", [finding.found])):
                words = ["node", "picture", verb, finding.advice.commands[-1].split()[-1], *options]
                assert await asyncio.to_thread(run, words) == 0
                assert await lost_labels(node) == left
