"""What happens when an S3 provider throttles, refuses or stalls some requests, or keeps old versions."""

import math
import re
import socket
import threading
import zlib
from base64 import b64encode
from dataclasses import asdict, replace
from functools import partial
from types import SimpleNamespace

import pytest

from facechain.client import AsyncNodeClient, read_link
from facechain.gan.base.errors import ImageStoreError
from facechain.gan.producing.imagestore import ImageStore
from facechain.media.anonymization import ALIGNED, anonymize_files
from facechain.media.anonymization.anonymization_json import AnonymizationRecord
from facechain.node.api.base.c2pa_manifest_index import ManifestIndex
from facechain.node.api.handlers import batch_downloads
from facechain.node.image_store.storage import s3_bucket, s3_files
from facechain.node.image_store.storage.s3_bucket import ObjectUnreadable, StorageUnavailable
from facechain.node.maintenance.doctor_bucket_checks import examine_bucket
from facechain.node.maintenance.doctor_findings import CheckSeverity
from facechain.node.service import clock_ms
from facechain.system.errors import FileRejected
from facechain.system.files import s3_folders
from facechain.system.files.s3_errors import CHECKSUM_SETTING, S3Error, S3Trouble
from facechain.system.files.s3_folders import S3Client, S3Source, location_of
from support import buckets
from support.buckets import ONE, THREE, TWO, fetch, key, settle, stored
from support.chain import PRODUCER, SUBMITTER, make_genesis
from support.live import TOKEN, live_node
from support.photographs import file_of, scene
from support.pictures import make_picture
from support.s3_server import ACCESS_KEY, CUT, SECRET_KEY, SILENT, FaultyProxy, environment

pytestmark = buckets.NEEDS_S3
open_files, running, s3, url = buckets.open_files, buckets.running, buckets.s3, buckets.url

SLOW_DOWN = 503, "SlowDown", "Please reduce your request rate."
DENIED = 403, "AccessDenied", "Access Denied"
ARCHIVED = 403, "InvalidObjectState", "The operation is not valid for the object's storage class"
BROKEN = 500, "InternalError", "We encountered an internal error."


@pytest.fixture
def proxy(running, s3, monkeypatch):
    with FaultyProxy(running.target) as proxy:
        threading.Thread(target=proxy.serve_forever, args=(0.01,), daemon=True).start()
        for name, value in environment(proxy.url).items():
            monkeypatch.setenv(name, value)
        yield proxy
        proxy.shutdown()


def failing(kind, fault, name="", times=10**6):
    """Return a fault for the first requests of one kind whose path has `name` in it."""
    left = iter(range(times))
    return lambda request: request.kind == kind and name in request.path and next(left, -1) >= 0 and fault


def filled(files):
    settle(files)
    for picture in (ONE, TWO, THREE):
        files.write(picture.file_hash, picture.data)
    return files


def findings(files):
    uploads = {"available": files.remote.bucket.is_available, "bucket": asdict(files.remote.health())}
    return {item.name: item.state for item in examine_bucket(uploads)}


@pytest.mark.parametrize("fault", [SLOW_DOWN, (429, "TooManyRequests", ""), BROKEN, CUT])
def test_a_passing_fault_is_retried_and_a_lasting_one_leaves_the_store_open(proxy, open_files, fault):
    files = filled(open_files())
    proxy.fault = failing("GET", fault, times=2)
    assert files.get(ONE.file_hash) == ONE.data
    proxy.fault = failing("GET", fault, ONE.file_hash.hex())
    with pytest.raises(StorageUnavailable) as raised:
        files.get(ONE.file_hash)
    assert raised.value.wait_seconds == s3_bucket.SHORT_WAIT_SECONDS
    assert files.get(TWO.file_hash) == TWO.data
    assert files.count == 3


def test_an_empty_object_is_damaged_and_affects_no_other(open_files, s3, url, caplog):
    files = filled(open_files())
    s3.pipe_file(key(url, ONE), b"")
    assert files.get(ONE.file_hash) is None
    settle(files)
    assert "is empty in the image store" in caplog.text
    assert files.damaged.digests == {ONE.file_hash}
    assert files.get(TWO.file_hash) == TWO.data


@pytest.mark.parametrize(
    "fault",
    [
        ARCHIVED,
        DENIED,
        (400, "KMS.DisabledException", "The key is disabled."),
        (403, "SignatureDoesNotMatch", "The request signature does not match."),
    ],
)
def test_an_unreadable_object_is_reported_until_it_can_be_read(proxy, open_files, caplog, fault):
    files = filled(open_files())
    proxy.fault = failing("GET", fault, ONE.file_hash.hex())
    with pytest.raises(ObjectUnreadable):
        files.get(ONE.file_hash)
    assert fault[1] in caplog.text
    assert files.get(TWO.file_hash) == TWO.data
    assert ManifestIndex(files.root, files.remote).catch_up()
    files.remote.check_reads()
    assert findings(files) == {"bucket reads": CheckSeverity.WARNING}
    proxy.fault = lambda _: None
    files.remote.check_reads()
    assert findings(files) == {}


def test_a_bucket_that_refuses_reads_is_noticed_without_a_visitor(proxy, open_files):
    files = filled(open_files())
    proxy.fault = failing("GET", DENIED)
    files.remote.check_reads()
    assert findings(files) == {"bucket reads": CheckSeverity.PROBLEM}
    proxy.fault = lambda _: None
    files.remote.check_reads()
    assert findings(files) == {}


@pytest.mark.parametrize("fault", [DENIED, BROKEN, (400, "InvalidRequest", "Object is WORM protected")])
def test_refused_deletions_are_reported_and_hold_up_no_other(
    proxy, open_files, s3, url, monkeypatch, *, fault
):
    files = filled(open_files())
    first, second, last = sorted((ONE, TWO, THREE), key=lambda picture: picture.file_hash)
    monkeypatch.setattr(s3_files, "FILES_PER_STEP", 1)
    proxy.fault = lambda request: (
        request.kind == "DELETE" and second.file_hash.hex() not in request.path and fault
    )
    files.remove([first.file_hash, second.file_hash, last.file_hash])
    assert findings(files) == {"erasures": CheckSeverity.GOOD}
    settle(files)
    assert not s3.exists(key(url, second))
    assert files.remote.health().deletions_failed == 2
    assert findings(files) == {"erasures": CheckSeverity.PROBLEM}

    proxy.fault = lambda _: None
    monkeypatch.setattr(s3_files, "time", SimpleNamespace(monotonic=lambda: math.inf))
    settle(files)
    assert not s3.exists(key(url, first))
    assert not s3.exists(key(url, last))
    assert findings(files) == {}


def test_old_versions_of_erased_files_are_reported_until_they_are_gone(proxy, open_files, s3, caplog):
    s3.mkdir("history")
    s3.call_s3("put_bucket_versioning", Bucket="history", VersioningConfiguration={"Status": "Enabled"})
    caplog.set_level("INFO")
    files = filled(open_files("s3://history/node"))
    assert findings(files) == {"old versions": CheckSeverity.GOOD}
    files.remove([ONE.file_hash])
    settle(files)
    assert "erased files remain in the bucket as old versions" in caplog.text
    assert "deleted files" not in caplog.text
    files.close()

    files = open_files("s3://history/node")
    files.remote.check_old_versions()
    assert findings(files) == {"old versions": CheckSeverity.WARNING}
    name = location_of(key("s3://history/node", ONE)).key
    (version,) = s3.call_s3("list_object_versions", Bucket="history", Prefix=name)["Versions"]
    s3.call_s3("delete_object", Bucket="history", Key=name, VersionId=version["VersionId"])
    proxy.fault = failing("LIST", DENIED)
    files.remote.check_old_versions()
    assert findings(files) == {"old versions": CheckSeverity.WARNING}
    proxy.fault = lambda _: None
    files.remote.check_old_versions()
    assert findings(files) == {}


@pytest.mark.parametrize(
    "listing, remaining", [(DENIED, 1), ((501, "NotImplemented", "Not implemented"), 0), (None, 0)]
)
def test_a_deletion_is_checked_if_only_uploads_show_versions(proxy, open_files, listing, remaining):
    files = filled(open_files())
    files.remote.bucket.keeps_versions = True
    proxy.fault = lambda request: "versions" in request.path and listing
    files.remove([ONE.file_hash])
    settle(files)
    assert files.remote.health().old_versions == remaining


def test_an_old_version_stays_reported_if_the_provider_cannot_list_versions(proxy, open_files):
    files = filled(open_files())
    files.remote.bucket.keeps_versions = True
    proxy.fault = lambda request: "versions" in request.path and DENIED
    files.remove([ONE.file_hash])
    settle(files)
    proxy.fault = lambda request: "versions" in request.path and (501, "NotImplemented", "Not implemented")
    files.remote.check_old_versions()
    assert files.remote.health().old_versions == 1


def test_versions_from_before_a_suspension_are_reported_with_one_warning(open_files, s3, caplog):
    s3.mkdir("suspended")
    versioning = partial(s3.call_s3, "put_bucket_versioning", Bucket="suspended")
    versioning(VersioningConfiguration={"Status": "Enabled"})
    files = filled(open_files("s3://suspended/node"))
    versioning(VersioningConfiguration={"Status": "Suspended"})
    for number, picture in enumerate((ONE, TWO), 3):
        new = make_picture(number)
        files.write(new.file_hash, new.data)
        files.remove([picture.file_hash])
        settle(files)
    files.remote.check_old_versions()
    assert files.remote.health().old_versions == 2
    assert caplog.text.count("until a lifecycle rule") == 1


def test_a_throttled_deletion_is_reported_only_if_it_fails_again(proxy, open_files, monkeypatch):
    files = filled(open_files())
    proxy.fault = failing("DELETE", SLOW_DOWN)
    files.remove([ONE.file_hash])
    files.maintain()
    assert findings(files) == {"erasures": CheckSeverity.GOOD}
    monkeypatch.setattr(s3_files, "time", SimpleNamespace(monotonic=lambda: math.inf))
    files.maintain()
    assert findings(files) == {"erasures": CheckSeverity.PROBLEM}


def test_a_stalled_upload_holds_up_no_deletion(proxy, open_files, s3, url, monkeypatch):
    monkeypatch.setattr(s3_files, "LOCK_SECONDS", 0)
    files = filled(open_files())
    first, last = sorted((ONE, TWO), key=lambda picture: picture.file_hash)
    files.remove([first.file_hash, last.file_hash])
    with files.remote._locks[first.file_hash[0]]:
        settle(files)
    assert not s3.exists(key(url, last))
    assert files.remote.health().deletions_pending == 1


def test_a_store_deletes_the_other_images_if_one_is_refused(proxy, s3, url):
    store = ImageStore(url)
    store.put_all([ONE.data, TWO.data])
    proxy.fault = failing("DELETE", DENIED, ONE.file_hash.hex())
    with pytest.raises(ImageStoreError, match="AccessDenied"):
        store.remove([ONE.file_hash, TWO.file_hash])
    assert not s3.exists(key(url, TWO))


def test_a_bucket_without_versions_is_never_asked_for_them(proxy, open_files):
    paths = []
    proxy.fault = lambda request: paths.append(request.path)
    files = filled(open_files())
    files.remove([ONE.file_hash])
    settle(files)
    files.remote.check_old_versions()
    assert findings(files) == {}
    assert not [path for path in paths if "version" in path]


def test_renewed_credentials_are_read_again(open_files, url, tmp_path, monkeypatch):
    file = tmp_path / "credentials"
    file.write_text("[default]\naws_access_key_id = expired\naws_secret_access_key = expired\n")
    monkeypatch.delenv("AWS_ACCESS_KEY_ID")
    monkeypatch.delenv("AWS_SECRET_ACCESS_KEY")
    monkeypatch.setenv("AWS_SHARED_CREDENTIALS_FILE", str(file))
    monkeypatch.setattr(s3_folders, "RENEWAL_SECONDS", 0)
    files, store = open_files(), ImageStore(url)
    with pytest.raises(StorageUnavailable):
        settle(files)
    with pytest.raises(ImageStoreError, match="renew the credentials"):
        store.put(TWO.data)
    file.write_text(f"[default]\naws_access_key_id = {ACCESS_KEY}\naws_secret_access_key = {SECRET_KEY}\n")
    assert filled(files).get(ONE.file_hash) == ONE.data
    assert store.get(TWO.file_hash) == TWO.data


@pytest.mark.parametrize(
    "refusal",
    [
        (
            400,
            "InvalidArgument",
            "Unsupported header 'x-amz-sdk-checksum-algorithm' received for this API call.",
        ),
        (501, "NotImplemented", "A header you provided implies functionality that is not implemented"),
        (403, "SignatureDoesNotMatch", "Invalid argument."),
    ],
)
def test_a_refused_checksum_names_the_setting_that_helps(proxy, open_files, url, monkeypatch, refusal):
    proxy.fault = lambda request: "x-amz-sdk-checksum-algorithm" in request.headers and refusal
    files = open_files()
    with pytest.raises(StorageUnavailable, match=CHECKSUM_SETTING):
        files.write(ONE.file_hash, ONE.data)
    assert files.remote.bucket.is_available
    with pytest.raises(ImageStoreError, match=CHECKSUM_SETTING):
        ImageStore(url).put(ONE.data)
    monkeypatch.setenv(*CHECKSUM_SETTING.split("="))
    assert ImageStore(url).put(ONE.data) == ONE.file_hash


def test_intact_object_is_read_whatever_checksum_comes_with_a_range(proxy, url):
    client, file = S3Client(), location_of(f"{url}/file")
    client.write(file, ONE.data)
    for checksum in (zlib.crc32(ONE.data), 0):  # that of the whole object, and one of its parts' checksums
        proxy.headers["x-amz-checksum-crc32"] = b64encode(checksum.to_bytes(4, "big")).decode()
        assert client.read(file, 16) == ONE.data[:16]
        assert client.read(file, len(ONE.data) + 1) == ONE.data


def test_whole_object_is_compared_with_its_checksum_unless_the_user_turns_that_off(proxy, url, monkeypatch):
    file = location_of(f"{url}/file")
    S3Client().write(file, ONE.data)
    right = b64encode(zlib.crc32(ONE.data).to_bytes(4, "big")).decode()
    for checksum in (right, "AAAAAA==-2"):  # the second is that of an upload in two parts
        proxy.headers["x-amz-checksum-crc32"] = checksum
        assert S3Client().read(file, None) == ONE.data
    proxy.headers["x-amz-checksum-crc32"] = "AAAAAA=="
    with pytest.raises(S3Error, match="The object is damaged"):
        S3Client().read(file, None)
    monkeypatch.setenv("AWS_RESPONSE_CHECKSUM_VALIDATION", "when_required")
    assert S3Client().read(file, None) == ONE.data


def test_damaged_photograph_is_not_anonymised(proxy, s3, url, tmp_path):
    s3.pipe_file(f"{url}/a.png", file_of(scene(64, 64)))
    proxy.headers["x-amz-checksum-crc32"] = "AAAAAA=="
    report = anonymize_files(url, tmp_path / "out", ALIGNED, workers=1)
    assert report.files == ()
    assert "The object is damaged" in str(report.failed[0].error)


def test_object_that_has_grown_since_the_listing_is_refused(s3, url):
    s3.pipe_file(f"{url}/a.png", b"small")
    source = S3Source(location_of(url))
    s3.pipe_file(f"{url}/a.png", bytes(100))
    with pytest.raises(FileRejected, match="larger than the limit of 10 bytes"):
        source.read("a.png", max_bytes=10)


def test_a_silent_server_is_asked_only_twice(proxy, url):
    requests = []
    proxy.fault = lambda request: requests.append(request) or SILENT
    with pytest.raises(S3Error) as raised:
        S3Client({"read_timeout": 0.5}).page(location_of(url), None)
    assert raised.value.trouble is S3Trouble.OUTAGE
    assert len(requests) <= 2


def test_an_upload_ends_if_the_server_never_takes_it(url, monkeypatch):
    monkeypatch.setattr(s3_folders, "QUESTION_SECONDS", 0.1)
    with socket.create_server(("127.0.0.1", 0)) as silent:
        for name, value in environment(f"http://127.0.0.1:{silent.getsockname()[1]}").items():
            monkeypatch.setenv(name, value)
        with pytest.raises(S3Error, match="did not accept the upload") as raised:
            S3Client({"read_timeout": 0.1}).write(location_of(f"{url}/file"), ONE.data)
    assert raised.value.trouble is S3Trouble.OUTAGE


@pytest.mark.parametrize("listing", [None, DENIED])
def test_a_slow_upload_goes_on_while_the_server_answers(proxy, s3, url, monkeypatch, listing):
    monkeypatch.setattr(s3_folders, "UPLOAD_TIMEOUTS", 1_000)
    asked, uploads = threading.Event(), []

    def hold_upload_until_asked(request):
        if request.kind == "LIST":
            asked.set()
            return listing
        uploads.append(request)
        asked.wait()
        return None

    proxy.fault = hold_upload_until_asked
    list_first = s3_folders._list_first
    monkeypatch.setattr(s3_folders, "_list_first", lambda files, file, _: list_first(files, file, 60))
    client = S3Client({"read_timeout": 0.1, "max_pool_connections": 1})
    client._spare = S3Client({"read_timeout": 60})._spare  # so that a busy machine cannot miss the answer
    client.write(location_of(f"{url}/file"), ONE.data)
    assert len(uploads) == 1
    assert s3.cat_file(f"{url}/file") == ONE.data


def test_a_long_download_that_breaks_off_is_repeated(proxy, s3, url, monkeypatch):
    monkeypatch.setattr(s3_folders, "PATIENCE_SECONDS", 0)
    s3.pipe_file(f"{url}/file", ONE.data)
    proxy.fault = failing("GET", CUT, times=1)
    assert S3Client().read(location_of(f"{url}/file"), None) == ONE.data


def test_an_unfinished_listing_does_not_make_a_forbidden_object_missing(proxy, url, monkeypatch):
    monkeypatch.setattr(s3_folders, "_list_first", lambda *_: {"IsTruncated": True})
    proxy.fault = failing("GET", DENIED)
    with pytest.raises(PermissionError):
        S3Client().read(location_of(f"{url}/file"), None)


def test_a_refused_read_of_a_missing_key_counts_as_missing(proxy, url):
    proxy.fault = failing("GET", DENIED)
    with pytest.raises(FileNotFoundError):
        S3Client().read(location_of(f"{url}/absent"), None)


def test_anonymize_needs_only_its_prefixes_and_skips_only_unreadable_photographs(proxy, s3, url):
    for name in ("archived", "cut", "plain"):
        s3.pipe_file(f"{url}/raw/{name}.png", file_of(scene(64, 64)))
    faults = (
        failing("GET", ARCHIVED, "archived.png"),
        failing("GET", CUT, "cut.png", times=2),
        failing("PUT", SLOW_DOWN, "plain.png", times=2),
        lambda request: request.kind == "LIST" and not re.search("(raw|public)%2F", request.path) and DENIED,
    )
    proxy.fault = lambda request: next(filter(None, (fault(request) for fault in faults)), None)
    report = anonymize_files(f"{url}/raw", f"{url}/public", ALIGNED)
    assert {"cut.png", "plain.png"} < stored(s3, f"{url}/public").keys()
    (failed,) = report.failed
    assert "The object is archived" in str(failed)


def test_an_archived_result_is_not_called_changed_and_keeps_its_review(proxy, s3, url):
    for name in ("old", "new"):
        s3.pipe_file(f"{url}/{name}/{name}.png", file_of(scene(64, 64)))
    anonymize_files(f"{url}/old", f"{url}/public", ALIGNED)
    path = f"{url}/public/anonymization.json"
    record = AnonymizationRecord.decode(s3.cat_file(path), path)
    reviewed = {"old.png": replace(record.images["old.png"], is_checked=True)}
    s3.pipe_file(path, replace(record, images=reviewed).encode())

    proxy.fault = failing("GET", ARCHIVED, "public/old.png")
    report = anonymize_files(f"{url}/new", f"{url}/public", ALIGNED)
    assert list(report.folder.problems()) == [("old.png", "cannot be read")]
    assert report.folder.checked == 0
    (failed,) = report.failed
    assert "The object is archived" in str(failed)
    assert AnonymizationRecord.decode(s3.cat_file(path), path).images["old.png"].is_checked


@pytest.mark.parametrize("fault", [BROKEN, (400, "ExpiredToken", "The provided token has expired.")])
def test_anonymize_stops_if_no_photograph_can_be_read(proxy, s3, url, tmp_path, fault):
    for number in range(4):
        s3.pipe_file(f"{url}/{number}.png", file_of(scene(64, 64)))
    proxy.fault = failing("GET", fault)
    with pytest.raises(ConnectionError, match=fault[1]):
        anonymize_files(url, tmp_path / "public", ALIGNED)


async def test_submit_and_fetch_wait_out_throttling_and_fetch_names_an_archived_image(
    proxy, url, tmp_path, monkeypatch
):
    monkeypatch.setitem(s3_bucket._PUBLIC_REASONS, S3Trouble.THROTTLED, ("overloaded", 1))
    genesis = make_genesis(time_ms=clock_ms(), heartbeat_ms=0)
    async with (
        live_node(tmp_path / "a", genesis, mining=PRODUCER, image_store=url) as node,
        AsyncNodeClient(str(node.addresses.api), token=TOKEN, network=genesis.network_id.hex()) as client,
    ):
        proxy.fault = failing("PUT", SLOW_DOWN, TWO.file_hash.hex(), times=3)
        receipt = await client.submit([ONE.data, TWO.data, THREE.data], key=SUBMITTER, wait=1)
        assert receipt.objects == {"sent": 3}

        slow = failing("GET", SLOW_DOWN, ONE.file_hash.hex(), times=3)
        archived = failing("GET", ARCHIVED, TWO.file_hash.hex())
        proxy.fault = lambda request: slow(request) or archived(request)
        fetched = await client.fetch(read_link(receipt.link), tmp_path / "copy")
        assert {path.read_bytes() for path in (tmp_path / "copy").rglob("*.png")} == {ONE.data, THREE.data}
        assert any("the file is archived" in warning for warning in fetched.warnings)
        assert b"facechain_bucket_unreadable_files 1.0" in (await fetch(node, "/metrics"))[1]

        monkeypatch.setattr(batch_downloads, "STEP_BYTES", 1)  # as in a batch too large for one step
        status, answer = await fetch(node, f"/v1/batches/{read_link(receipt.link).batch.hex()}/dataset.zip")
        assert status == 503
        assert re.search(rb"cannot read image \w+: the file is archived", answer)
