"""Public portraits whose files were never uploaded are shown and compared like any other images."""

import io
import json
import sys
from urllib.error import HTTPError
from urllib.request import Request, urlopen

import pytest
from PIL import Image, ImageDraw

from facechain.cli.main import run
from facechain.consensus.payloads import Retract
from facechain.consensus.withhold_or_erase_requests import Erasure
from facechain.media.regeneration import load_portraits
from facechain.node.explorer import thumbnails
from facechain.node.image_store.due import regenerated_portraits
from facechain.node.image_store.storage.combined_store import ImageFolders
from facechain.node.image_store.storage.operator_hidden import hide
from support.api_thread import ApiThread
from support.chain import PRODUCER
from support.portrait_batches import encoded, photograph, portrait, put, register


def ask(node, path, data=None):
    request = Request(node.url + path, data, {"Content-Type": "application/octet-stream"})
    try:
        with urlopen(request) as answer:
            return answer.status, answer.read()
    except HTTPError as error:
        with error:
            return error.code, error.read()


def thumbnail(node, record):
    return ask(node, f"/thumbnail/{record.file_hash.hex()}")


def drawn(node, batch):
    """Return for each image whether it has a thumbnail, and check that the batch's page offers no other."""
    found = [thumbnail(node, record)[0] == 200 for record in batch.records]
    status, page = ask(node, f"/statement/{batch.parts[0].hex()}")
    assert status == 200
    assert [f"thumbnail/{record.file_hash.hex()}".encode() in page for record in batch.records] == found
    return found


def face(index=0):
    return Image.open(io.BytesIO(portrait(index)))


def matches(node, capsys, folder, image):
    """Return what the command and the node's own detector find for a re-encoded copy."""
    (copy := folder / "copy.jpg").write_bytes(encoded(image, "JPEG", quality=85))
    by_node = json.loads(ask(node, "/v1/detect", copy.read_bytes())[1])
    run(["detect", str(copy), "--json"])
    by_command = json.loads(capsys.readouterr().out)
    assert by_command["result"] == by_node["result"]
    return by_command["match"], by_node["match"]


def test_only_the_registered_pixels_are_drawn(image_node, tmp_path):
    batch = register(image_node, tmp_path / "batch", instead={1: photograph()})
    assert drawn(image_node, batch) == [True, False, True]
    assert thumbnail(image_node, batch.records[0])[1] == thumbnails.make_thumbnail(portrait(0)).data
    assert ask(image_node, f"/v1/objects/{batch.records[0].file_hash.hex()}")[0] == 404


@pytest.mark.parametrize("claims", [{"public": False}, {"model": b"\1" * 32}, {"options": {"sampling": "9"}}])
def test_other_batches_are_not_drawn(image_node, tmp_path, claims):
    assert drawn(image_node, register(image_node, tmp_path / "batch", 1, **claims)) == [False]


def test_withdrawn_erased_and_hidden_faces_are_not_drawn_from_the_cache_or_under_another_hash(node, tmp_path):
    folders = ImageFolders.at(tmp_path / "objects", fetched_bytes=0, hidden=tmp_path / "hidden")
    with ApiThread(node.genesis, objects=tmp_path / "objects", images=folders) as served:
        batch = register(served, tmp_path / "batch", 4)
        assert all(drawn(served, batch))
        put(served, Retract(target=batch.parts[0], record=0, reason="flawed"))
        put(served, Erasure(batch=batch.parts[0], record=1).payload())
        hide(tmp_path / "hidden", batch.records[2].file_hash)
        assert drawn(served, batch) == [False, False, False, True]
        files = {index: encoded(face(index), compress_level=0) for index in range(3)}
        assert not any(drawn(served, register(served, tmp_path / "again", instead=files, key=PRODUCER)))
        put(served, Retract(target=batch.model, record=None, reason="flawed"))
        assert not any(drawn(served, batch))


def test_another_key_cannot_put_a_face_under_the_hash_of_a_file(image_node, tmp_path):
    first = register(image_node, tmp_path / "first", 1, instead={0: photograph()}, model=b"\1" * 32)
    register(
        image_node, tmp_path / "second", 1, instead={0: photograph()}, keep_pixel_hash=True, key=PRODUCER
    )
    assert drawn(image_node, first) == [False]


def test_above_the_rate_limit_requests_wait_and_only_cached_faces_are_served(node, tmp_path, monkeypatch):
    monkeypatch.setattr(thumbnails, "PORTRAITS_PER_MINUTE", 2)
    monkeypatch.setattr(regenerated_portraits, "PORTRAITS_KEPT", 1)

    def refuse_to_wait(_bucket, _now):
        raise thumbnails.ApiProblem(429, "would-wait", "")

    monkeypatch.setattr(thumbnails.TokenBucket, "seconds_until_next", refuse_to_wait)
    with ApiThread(node.genesis, objects=tmp_path / "objects") as served:
        records = register(served, tmp_path / "batch", 2).records
        assert [thumbnail(served, records[at])[0] for at in (0, 1, 1, 0)] == [200, 200, 200, 429]
        monkeypatch.setattr(thumbnails, "PORTRAITS_WAITING_MAX", 0)
        assert [thumbnail(served, record)[0] for record in records] == [503, 200]


def test_copies_and_round_avatars_are_confirmed_until_the_face_is_erased(image_node, tmp_path, capsys):
    batch = register(image_node, tmp_path / "batch", 2)
    circle = Image.new("L", (128, 128))
    ImageDraw.Draw(circle).ellipse((0, 0, 127, 127), fill=255)
    for copy in (face().resize((200, 200)), Image.composite(face(), Image.new("RGB", (128, 128)), circle)):
        for match in matches(image_node, capsys, tmp_path, copy):
            assert (match["confirmed"], match["pixel_hash"]) == (True, batch.records[0].pixel_hash.hex())
    put(image_node, Erasure(batch=batch.parts[0], record=0).payload())
    assert not any(match["comparison"] for match in matches(image_node, capsys, tmp_path, face()))


def test_a_file_hash_is_proven_only_if_the_regenerated_file_has_it(image_node, tmp_path):
    batch = register(image_node, tmp_path / "batch", 2, instead={1: photograph()}, keep_pixel_hash=True)
    assert [run(["audit", record.file_hash.hex(), "--regenerate"]) for record in batch.records] == [0, 8]


def test_a_false_seed_confirms_nothing(image_node, tmp_path, capsys):
    register(image_node, tmp_path / "batch", 1, instead={0: portrait(2)})
    assert not any(match["comparison"] for match in matches(image_node, capsys, tmp_path, face(2)))


def test_without_onnx_runtime_pages_and_checks_work_without_the_faces(
    image_node, tmp_path, capsys, monkeypatch, caplog
):
    batch = register(image_node, tmp_path / "batch", 2)
    load_portraits.cache_clear()
    monkeypatch.setattr("facechain.media.onnx_network._SESSIONS", {})
    monkeypatch.setitem(sys.modules, "onnxruntime", None)
    assert not any(drawn(image_node, batch))
    assert caplog.text.count("ONNX Runtime is not installed") == 1
    assert not any(match["comparison"] for match in matches(image_node, capsys, tmp_path, face()))
