"""Uploads and anonymised photographs in S3-compatible storage, against a real server that is healthy or down."""

import asyncio
import gc
import json

import pytest

from facechain.client import AsyncNodeClient, UnreachableError
from facechain.consensus.base.hashing import sha256
from facechain.gan.base.errors import ImageStoreError
from facechain.gan.producing.imagestore import ImageStore
from facechain.media.anonymization import ALIGNED, anonymize_files
from facechain.node.api import s3_monitor
from facechain.node.api.base.c2pa_manifest_index import ManifestIndex, manifest_of
from facechain.node.image_store.storage.s3_bucket import StorageUnavailable
from facechain.node.image_store.storage.uploaded import UploadedFiles
from facechain.node.maintenance.backups.backup import back_up
from facechain.node.maintenance.doctor_checks import examine_uploads
from facechain.node.maintenance.doctor_findings import CheckSeverity
from facechain.node.service import clock_ms
from facechain.node.settings.config import load_config
from facechain.system.data_dir import DataDir
from facechain.system.files.s3_folders import S3Client, location_of
from support import buckets
from support.buckets import ONE, THREE, TWO, fetch, key, settle, stored
from support.chain import PRODUCER, SUBMITTER, make_genesis
from support.commands import failure, output
from support.file_requests import Authors
from support.live import TOKEN, live_node
from support.marking import marker
from support.mirrors import publish
from support.output_folder import write_decisions
from support.photographs import file_of, scene
from support.pictures import describe, make_picture

pytestmark = buckets.NEEDS_S3
open_files, running, s3, url = buckets.open_files, buckets.running, buckets.s3, buckets.url


@pytest.fixture
def server(running):
    yield running
    running.is_down = False


def test_files_are_found_after_a_restart_and_without_the_index(open_files, s3, url, tmp_path):
    first = open_files()
    for picture in (ONE, TWO, ONE):
        first.write(picture.file_hash, picture.data)
    first.close()
    assert s3.cat_file(key(url, ONE)) == ONE.data
    assert not list((tmp_path / "objects").iterdir())
    second = open_files()
    assert (second.count, second.size_bytes) == (2, len(ONE.data) + len(TWO.data))
    second.close()

    (tmp_path / "index").unlink()
    s3.pipe_file(f"{url}/notes.txt", b"not an image")
    third = open_files()
    assert third.get(ONE.file_hash) == ONE.data, "before the bucket is listed"
    third.remove([TWO.file_hash])
    settle(third)
    assert list(third.digests()) == [ONE.file_hash]
    assert third.get(ONE.file_hash, size=4) == ONE.data[:4]
    assert not s3.exists(key(url, TWO))


def test_an_outage_loses_neither_a_file_nor_a_deletion(open_files, server, s3, url):
    files = open_files()
    settle(files)
    for picture in (ONE, TWO):
        files.write(picture.file_hash, picture.data)
    server.is_down = True
    with pytest.raises(StorageUnavailable):
        files.write(THREE.file_hash, THREE.data)
    with pytest.raises(StorageUnavailable):
        files.get(ONE.file_hash)
    assert files.get(ONE.file_hash, size=8) == ONE.data[:8]
    assert files.remove([TWO.file_hash]) == 1
    assert files.get(TWO.file_hash) is None
    assert files.among([ONE.file_hash, TWO.file_hash, THREE.file_hash]) == {ONE.file_hash}
    files.close()

    server.is_down = False
    again = open_files()
    settle(again)
    assert s3.find(url) == [key(url, ONE).removeprefix("s3://")]
    assert (again.count, again.get(ONE.file_hash)) == (1, ONE.data)


def test_a_write_that_arrived_without_its_confirmation_counts(open_files, s3, url):
    files = open_files()
    settle(files)
    files.remote.index.begin_write(ONE.file_hash, ONE.data)
    s3.pipe_file(key(url, ONE), ONE.data)
    settle(files)
    assert (files.count, files.get(ONE.file_hash)) == (1, ONE.data)


def test_a_lost_or_damaged_object_can_be_uploaded_again(open_files, s3, url):
    files = open_files()
    for picture in (ONE, TWO):
        files.write(picture.file_hash, picture.data)
    s3.rm_file(key(url, ONE))
    s3.pipe_file(key(url, TWO), b"damaged")
    assert (files.get(ONE.file_hash), files.get(TWO.file_hash), files.count) == (None, None, 0)
    files.write(TWO.file_hash, TWO.data)
    s3.pipe_file(key(url, ONE), ONE.data)  # the server had only mislaid it
    settle(files)
    assert (files.get(ONE.file_hash), files.get(TWO.file_hash), files.count) == (ONE.data, TWO.data, 2)


def test_a_missing_bucket_or_a_wrong_key_is_an_outage(open_files, monkeypatch, caplog):
    with pytest.raises(StorageUnavailable):
        open_files("s3://mistyped").get(ONE.file_hash)
    assert "s3://mistyped failed" in caplog.text
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "wrong")
    files = open_files()
    with pytest.raises(StorageUnavailable):
        settle(files)
    assert not files.remote.bucket.is_available


def test_earlier_uploads_move_to_the_bucket_and_their_manifests_are_found(open_files, s3, url, tmp_path):
    with marker() as mark:
        marked = describe(mark(make_picture(1, side=64).data))
    UploadedFiles(tmp_path / "objects").write(marked.file_hash, marked.data)
    files = open_files()
    assert files.get(marked.file_hash) == marked.data
    settle(files)
    assert (files.count, s3.cat_file(key(url, marked))) == (1, marked.data)
    assert not list((tmp_path / "objects").glob("??/*"))
    index = ManifestIndex(files.root, files.remote)
    assert index.catch_up()
    assert index.named(manifest_of(marked.data)[1].id) == [marked.file_hash]


def test_a_damaged_object_waits_for_a_good_copy(open_files, s3, url):
    files = open_files()
    files.write(ONE.file_hash, ONE.data)
    s3.pipe_file(key(url, ONE), b"damaged")
    assert files.get(ONE.file_hash) is None
    assert files.damaged.digests == {ONE.file_hash}
    files.write(ONE.file_hash, ONE.data)
    assert (files.damaged.digests, s3.cat_file(key(url, ONE))) == (set(), ONE.data)


def test_uploads_count_as_lost_once_an_empty_bucket_was_listed(open_files, url):
    files = open_files()
    files.write(ONE.file_hash, ONE.data)
    files.close()
    files = open_files(f"{url}-new")
    assert not files.listed.lost_count
    settle(files)
    list(files.survey())
    assert files.awaited([ONE.file_hash]) == {ONE.file_hash}
    files.write(ONE.file_hash, ONE.data)
    assert (files.count, files.awaited([ONE.file_hash])) == (1, set())


def test_a_producer_stores_its_images(url):
    store = ImageStore(url)
    store.check()
    assert store.get(store.put(ONE.data)) == ONE.data
    with pytest.raises(ImageStoreError, match=r"bucket .* does not exist"):
        ImageStore("s3://mistyped/faces").check()


async def test_a_node_serves_from_its_bucket_and_gets_over_an_outage(server, url, tmp_path, monkeypatch):
    monkeypatch.setattr(s3_monitor, "STEP_SECONDS", 0.05)
    genesis, path = make_genesis(time_ms=clock_ms(), heartbeat_ms=0), f"/v1/objects/{ONE.file_hash.hex()}"
    async with (
        live_node(tmp_path / "a", genesis, mining=PRODUCER, image_store=url) as node,
        live_node(tmp_path / "b", genesis, peers=[node]) as peer,
        AsyncNodeClient(
            str(node.addresses.api), token=TOKEN, network=genesis.network_id.hex(), patience_seconds=0
        ) as client,
    ):
        assert (await client.submit([ONE.data, TWO.data], key=SUBMITTER, wait=1)).objects == {"sent": 2}
        assert await fetch(node, path) == (200, ONE.data)
        await peer.until(lambda: peer.height == node.height)
        assert await peer.node.hub.images.fetch(ONE.file_hash) == ONE.data

        server.is_down = True
        status, body = await fetch(node, path)
        assert (status, json.loads(body)["error"]["code"]) == (503, "storage-unavailable")
        assert server.url.encode() not in body
        assert [(await fetch(node, page))[0] for page in ("/", "/healthz")] == [200, 200]
        assert b"facechain_uploads_available 0.0" in (await fetch(node, "/metrics"))[1]
        uploads = (await client.api.status()).content["uploads"]
        assert [item.state for item in examine_uploads(uploads)] == [
            CheckSeverity.GOOD,
            CheckSeverity.PROBLEM,
        ]
        with pytest.raises(UnreachableError, match="storage-unavailable"):
            await client.submit([THREE.data], key=SUBMITTER)

        server.is_down = False
        await node.until(lambda: node.node.peering.images.uploaded.remote.bucket.is_available)
        assert await fetch(node, path) == (200, ONE.data)
        assert (await client.submit([THREE.data], key=SUBMITTER)).objects == {"sent": 1}
    backup = await asyncio.to_thread(back_up, DataDir(root=tmp_path / "a"), tmp_path / "backup")
    assert backup.image_store == url
    for folder in (tmp_path / "a", tmp_path / "backup"):
        assert load_config(overrides={"data_dir": folder}).image_store == url, "the bucket is remembered"
    (tmp_path / "a" / "config.toml").write_text('image_store = ""')
    assert load_config(overrides={"data_dir": tmp_path / "a"}).image_store == ""
    assert not [name for name in backup.left_out if "sqlite" in name]


def test_photographs_are_anonymised_from_and_to_s3_and_a_second_run_continues(s3, url, tmp_path, capsys):
    crop, out = file_of(scene(64, 64)), f"{url}/public"
    files = {
        "a.png": crop,
        "trip/[ü] #1+.png": crop,
        "no-suffix": crop,
        "empty.png": b"",
        "names.txt": b"Erika",
    }
    for name, data in (files | {".DS_Store": b"x", "trip/@Recycle/old.png": crop}).items():
        s3.pipe_file(f"{url}/{name}", data)
    arguments = ("anonymize", url, "--out", out, "--aligned")
    first = output(capsys, *arguments, code=3)
    names = ["a.png", "no-suffix", "trip/[ü] #1+.png"]
    assert [image["result"] for image in first["images"]] == [f"{out}/{name}" for name in names]
    assert [item["image"] for item in first["failed"]] == [f"{url}/empty.png"]
    before = stored(s3, out)
    assert before.keys() == {*names, "anonymization.json", "contact-sheet.html"}
    assert crop not in before.values()

    s3.rm_file(f"{url}/empty.png")
    s3.pipe_file(f"{url}/b.png", crop)
    assert [image["from_earlier_run"] for image in output(capsys, *arguments)["images"]] == [
        True,
        False,
        True,
        True,
    ]
    assert all(stored(s3, out)[name] == before[name] for name in names)

    (tmp_path / "decisions.json").write_text(
        json.dumps(
            {
                "format": "facechain-decisions-1",
                "photographs": {"a.png": {"boxes": [{"box": [0, 0, 9, 9], "action": "fill"}]}},
            }
        )
    )
    corrected = anonymize_files(f"{url}/a.png", out, ALIGNED, decisions=tmp_path / "decisions.json")
    assert [file.is_rewritten for file in corrected.files] == [True]
    after = stored(s3, out)
    assert (
        json.loads(after["anonymization.json"])["images"]["a.png"]["sha256"] == sha256(after["a.png"]).hex()
    )

    assert "contains other files" in failure(capsys, "anonymize", out, "--out", url, "--aligned")[1]
    assert "No such bucket" in failure(capsys, "anonymize", "s3://typo/a", "--out", out, "--aligned")[1]


def test_results_have_media_types_and_old_versions_and_changes_are_warned_of(s3, tmp_path):
    s3.mkdir("versioned")
    s3.call_s3("put_bucket_versioning", Bucket="versioned", VersioningConfiguration={"Status": "Enabled"})
    photo, out = tmp_path / "a.png", "s3://versioned/public"
    photo.write_bytes(file_of(scene(64, 64)))
    assert anonymize_files(photo, out, ALIGNED).warnings == ()
    types = [
        s3.info(f"{out}/{name}")["ContentType"]
        for name in ("a.png", "anonymization.json", "contact-sheet.html")
    ]
    assert types == ["image/png", "application/json", "text/html"]
    decisions = write_decisions(
        tmp_path / "decisions.json", "a.png", {"boxes": [{"box": [0, 0, 9, 9], "action": "fill"}]}
    )
    (warning,) = anonymize_files(photo, out, ALIGNED, decisions=decisions).warnings
    assert f"an earlier {out}/a.png can still be read" in warning
    for name in ("a.png", "late.png"):
        s3.pipe_file(f"{out}/{name}", photo.read_bytes())
    report = anonymize_files(photo, out, ALIGNED)
    assert (report.folder.changed, report.folder.other_files, len(report.failed)) == (
        ("a.png",),
        ("late.png",),
        2,
    )


def test_no_result_is_in_s3_before_it_is_listed_there(s3, url, tmp_path, monkeypatch):
    write, checked = S3Client.write, []

    def check_and_write(client, file, data, *others):
        if file.name.endswith(".png"):
            listings = (s3.cat_file(f"{url}/{name}") for name in ("anonymization.json", "contact-sheet.html"))
            checked.append(all(file.name.encode() in listing for listing in listings))
        return write(client, file, data, *others)

    monkeypatch.setattr(S3Client, "write", check_and_write)
    for number in range(3):
        (tmp_path / f"{number}.png").write_bytes(file_of(scene(64, 64)))
    anonymize_files(tmp_path, url, ALIGNED)
    assert checked == [True, True, True]


def test_a_listing_marks_files_as_lost_until_they_are_back_and_a_failed_one_changes_nothing(
    open_files, s3, url, server
):
    files, hashes = open_files(), [picture.file_hash for picture in (ONE, TWO, THREE)]
    settle(files)
    for picture in (ONE, TWO, THREE):
        files.write(picture.file_hash, picture.data)
    s3.rm_file(key(url, ONE))
    s3.pipe_file(key(url, TWO), b"short")
    server.is_down = True
    with pytest.raises(StorageUnavailable):
        list(files.compare_with_bucket())
    assert (files.count, files.awaited(hashes), files.remote.bucket.is_available) == (3, set(), True)
    server.is_down = False
    settle(files)
    for lost in (hashes[:2], hashes[1:2]):
        list(files.compare_with_bucket())
        settle(files)
        assert (files.count, files.awaited(hashes)) == (3 - len(lost), set(lost))
        s3.pipe_file(key(url, ONE), ONE.data)
    files.remove([TWO.file_hash])
    settle(files)
    assert (files.get(ONE.file_hash), s3.exists(key(url, TWO))) == (ONE.data, False)


async def test_a_mirror_fills_its_emptied_bucket_after_a_start_and_while_it_runs(
    s3, url, tmp_path, monkeypatch
):
    authors = Authors()
    async with live_node(tmp_path / "lab", authors.genesis) as lab:
        await publish(lab, authors, [ONE])
        for seconds, losses in ((86_400, 0), (86_400, 0), (0.2, 1)):
            monkeypatch.setattr(s3_monitor, "COMPARE_SECONDS", seconds)
            async with live_node(
                tmp_path / "mirror", authors.genesis, peers=[lab], mirror=True, image_store=url
            ) as node:
                for left in range(losses, -1, -1):
                    await node.until(
                        lambda: s3.exists(key(url, ONE)) and node.node.peering.images.uploaded.count
                    )
                    if left:
                        s3.rm_file(key(url, ONE))
            s3.rm_file(key(url, ONE))


def test_an_erasure_does_not_wait_for_the_checks_of_lost_files(open_files, s3, url, monkeypatch):
    files = open_files()
    settle(files)
    for picture in (ONE, TWO):
        files.write(picture.file_hash, picture.data)
    s3.rm_file(key(url, ONE))
    list(files.compare_with_bucket())
    files.remove([TWO.file_hash])
    monkeypatch.setattr("facechain.node.image_store.storage.s3_files.FILES_PER_STEP", 1)
    files.maintain()
    assert not s3.exists(key(url, TWO))


def test_a_store_may_be_an_access_point(running, monkeypatch):
    access_point, written = "arn:aws:s3:us-east-1:123456789012:accesspoint/faces", []
    monkeypatch.setattr(S3Client, "write", lambda _client, file, _data: written.append(file))
    ImageStore(f"s3://{access_point}/batch").put(ONE.data)
    assert [(file.bucket, file.key) for file in written] == [(access_point, key("batch", ONE))]


async def test_a_discarded_session_is_closed_in_its_own_event_loop(url):
    client = S3Client()
    await asyncio.to_thread(client.page, location_of(url), None)
    tasks = asyncio.all_tasks()
    del client
    gc.collect()
    assert asyncio.all_tasks() == tasks
