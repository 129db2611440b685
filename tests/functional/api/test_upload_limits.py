"""What `submit` and a node do when a file is too large, or the space for uploads runs out."""

import json
import shutil
from contextlib import contextmanager
from urllib.request import urlopen

import numpy as np
import pytest

from facechain.cli.main import run
from facechain.client import NodeClient, RefusedError
from facechain.node.api.base import image_file_storage
from facechain.node.api.base.error_responses import ApiProblem
from facechain.node.api.base.limits import OBJECT_FREE_DISK_BYTES
from facechain.node.maintenance.doctor_checks import examine_uploads
from facechain.node.maintenance.doctor_findings import CheckSeverity
from facechain.node.wire.limits import MAX_FILE_BYTES, MAX_HTTP_BODY_BYTES
from support.api_thread import ApiThread
from support.chain import SUBMITTER, make_genesis
from support.commands import failure, output
from support.pictures import encode_png, make_picture
from support.submitting import PAST_MS, images, submit


@pytest.fixture
def start(data_dir, tmp_path, monkeypatch):
    @contextmanager
    def running(**limits):
        genesis = make_genesis(heartbeat_ms=0, time_ms=PAST_MS)
        with ApiThread(genesis, objects=tmp_path / "objects", **limits) as node:
            node.node.blocks_after_submit = 1
            monkeypatch.setenv("FACECHAIN_API", node.url)
            monkeypatch.setenv("FACECHAIN_API_TOKEN", node.token)
            yield node

    return running


def get(node, path):
    with urlopen(node.url + path) as answer:
        return answer.read()


def padded(size):
    """Return a small PNG file with zeros after its end."""
    return encode_png(np.full((32, 32, 3), size % 251, np.uint8)).ljust(size, b"\0")


def test_a_file_that_is_too_large_is_not_signed_also_when_resumed(start, tmp_path, capsys, silent):
    path = images(tmp_path / "images", 2)
    (path / "00000001.png").write_bytes(padded(2**20 + 1))
    with start(object_bytes_max=2**20) as node:
        for options in (("--dry-run",), ("--yes",)):
            code, error = failure(capsys, *submit(path, *options))
            assert code == 5
            assert "00000001.png (1,048,577 bytes)" in error
        assert failure(capsys, *submit(path, "--api", silent))[0] == 4
        assert output(capsys, "submit", "--resume", code=5)["receipts"] == []
        node.server._context.objects.max_file_bytes = 2**21
        assert output(capsys, "submit", "--resume")["receipts"][0]["objects"] == {"sent": 2}


def test_a_large_file_that_stays_off_the_node_is_registered(start, tmp_path, capsys):
    (tmp_path / "large.png").write_bytes(padded(2**20 + 1))
    with start(object_bytes_max=2**20):
        assert output(capsys, *submit(tmp_path / "large.png", "--no-objects"))["complete"]


def test_a_refused_file_fails_the_submission_but_stops_no_other(start, tmp_path, capsys):
    path = images(tmp_path / "images", 4)
    (path / "00000001.png").write_bytes(padded(20_000))
    with start(object_bytes_max=10_000) as node:
        result = output(capsys, *submit(path, "--wait", "1"), code=5)["objects"]
        assert result["sent"] == 3
        assert "00000001.png" in result["transfer_error"]
        with NodeClient() as client:
            with pytest.raises(RefusedError, match="refused 1 of the files"):
                client.submit(path, key=SUBMITTER)
            assert isinstance(client.resume(key=SUBMITTER)[0].error, RefusedError)
        node.server._context.objects.max_file_bytes = 20_000
        (receipt,) = output(capsys, "submit", "--resume")["receipts"]
        assert receipt["objects"] == {"sent": 4}
        assert output(capsys, "submit", "--resume")["receipts"] == []


@pytest.mark.parametrize("size", [MAX_FILE_BYTES + 1, MAX_HTTP_BODY_BYTES + 2**20])
def test_a_file_as_large_as_the_setting_allows_is_kept(start, tmp_path, capsys, size):
    (tmp_path / "large.png").write_bytes(padded(size))
    with start(object_bytes_max=size):
        assert output(capsys, *submit(tmp_path / "large.png"))["objects"] == {"sent": 1, "not_shared": 1}
    assert [file.stat().st_size for file in (tmp_path / "objects").glob("??/*")] == [size]


def test_an_encrypted_batch_fails_until_all_its_files_are_uploaded(start, tmp_path, capsys):
    path = images(tmp_path / "images", 3)
    with start(object_quota_bytes=len(make_picture(0).data) * 3 // 2) as node:
        assert run(submit(path, "--encrypt", "--wait", "1")) == 5
        out, err = capsys.readouterr()
        assert "1 (2 not uploaded)" in out
        assert all(text in err for text in ("the upload failed", "uploaded_images_mib", "--resume"))
        node.server._context.objects._quota_bytes = 2**20
        (receipt,) = output(capsys, "submit", "--resume")["receipts"]
        assert receipt["objects"] == {"sent": 3}


def test_an_encrypted_file_beyond_the_limit_of_the_node_is_not_signed(start, tmp_path, capsys):
    (tmp_path / "large.png").write_bytes(padded(20_000))
    with start(object_bytes_max=10_000):
        _, err = failure(capsys, *submit(tmp_path / "large.png", "--encrypt"))
        assert all(fact in err for fact in ("encrypted", "limit is 10,000"))
        assert output(capsys, "submit", "--resume")["receipts"] == []


def test_the_operator_is_warned_before_the_quota_is_full(start, tmp_path, capsys, caplog):
    size = sum(len(make_picture(number).data) for number in range(6))
    with start(object_quota_bytes=size + 100) as node:
        for count, first, state, gauge in (
            (3, 0, CheckSeverity.GOOD, b"0.0"),
            (3, 3, CheckSeverity.WARNING, b"1.0"),
        ):
            assert output(capsys, *submit(images(tmp_path / str(first), count, start=first)))["objects"] == {
                "sent": 3
            }
            (finding,) = examine_uploads(json.loads(get(node, "/v1/status"))["uploads"])
            assert finding.state is state
            assert b"facechain_uploads_nearly_full " + gauge in get(node, "/metrics")
            assert caplog.text.count("space for uploads is running out") == (state is CheckSeverity.WARNING)
    assert "uploaded_images_mib" in finding.advice


def test_uploads_leave_disk_space_for_the_chain(tmp_path, monkeypatch):
    folder, picture = image_file_storage.ImageFileStore(tmp_path).open(), make_picture(1)
    nearly_full = shutil.disk_usage(tmp_path)._replace(free=OBJECT_FREE_DISK_BYTES + len(picture.data) - 1)
    monkeypatch.setattr(shutil, "disk_usage", lambda _: nearly_full)
    with pytest.raises(ApiProblem, match=r"object-folder.*free disk space"):
        folder.put(picture.file_hash, picture.data)
