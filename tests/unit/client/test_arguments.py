"""The forms in which a program may pass an image, and arguments that are refused before anything is saved."""

import io
import json
from pathlib import Path

import pytest
from PIL import Image

from facechain.client import NodeClient, UnreachableError, UsageError
from support.chain import SUBMITTER
from support.commands import output
from support.pictures import make_picture
from support.ports import free_ports

PICTURE = make_picture(1)


@pytest.fixture
def client(image_node, tmp_path):
    network = image_node.genesis.network_id.hex()
    with NodeClient(image_node.url, token=image_node.token, network=network, data_dir=tmp_path / "d") as node:
        yield node


def test_open_file_is_read_whole_and_keeps_its_position(client):
    client.submit([PICTURE.data], key=SUBMITTER, wait=1)
    file = io.BytesIO(PICTURE.data)
    file.seek(5)
    audit = client.audit(file)
    assert audit.result == "verified"
    assert audit.is_file_examined
    assert client.detect(file).found.finding == "marked"
    assert file.tell() == 5


def test_pillow_image_is_judged_by_its_upright_pixels(client):
    client.submit([PICTURE.data], key=SUBMITTER, wait=1)
    image = Image.open(io.BytesIO(PICTURE.data)).transpose(Image.Transpose.ROTATE_180)
    image.getexif()[0x0112] = 3
    image.info["exif"] = image.getexif().tobytes()
    audit, detected = client.audit(image), client.detect(image)
    assert audit.result == "verified"
    assert not audit.is_file_examined
    assert "re-encoded" not in audit.headline
    assert audit.to_json()["image"]["file_hash"] is None
    assert detected.found.finding == "marked"
    assert "No file was examined" in detected.found.not_checked[0]


def with_orientation(image, coding):
    exif, file = Image.Exif(), io.BytesIO()
    exif[0x0112] = 6
    image.save(file, coding, exif=exif, lossless=True)
    return file.getvalue()


@pytest.mark.parametrize("coding", ["PNG", "WEBP", "JPEG", "TIFF"])
def test_pillow_image_of_a_registered_file_with_an_orientation_is_verified(coding, client):
    data = with_orientation(Image.open(io.BytesIO(PICTURE.data)), coding)
    client.submit([data], key=SUBMITTER, wait=1)
    image = Image.open(io.BytesIO(data))
    assert client.audit(image).result == "verified"
    assert client.detect(image).found.finding == "marked"


@pytest.mark.parametrize("coding", ["PNG", "WEBP"])
def test_pillow_image_of_a_copy_that_viewers_turn_upright_is_verified(coding, client):
    client.submit([PICTURE.data], key=SUBMITTER, wait=1)
    data = with_orientation(Image.open(io.BytesIO(PICTURE.data)).transpose(Image.Transpose.ROTATE_90), coding)
    image = Image.open(io.BytesIO(data))
    assert client.audit(image).result == "verified"
    assert client.detect(image).found.finding == "marked"


@pytest.mark.parametrize("coding", ["PNG", "JPEG"])
def test_pillow_image_must_be_loaded_before_its_file_is_closed(coding, client, tmp_path):
    Image.open(io.BytesIO(PICTURE.data)).save(path := tmp_path / "face", coding)
    with Image.open(path) as unread, Image.open(path) as loaded:
        loaded.load()
    for check in (client.audit, client.detect):
        with pytest.raises(UsageError, match=r"its file is closed.*load\(\)"):
            check(unread)
    assert client.audit(loaded).result == "not-found"


@pytest.mark.parametrize(
    "given", [None, 7, [PICTURE.data], io.StringIO("text")], ids=lambda x: type(x).__name__
)
def test_other_type_is_a_usage_error(given, client):
    for check in (client.audit, client.detect):
        with pytest.raises(UsageError, match=type(given).__name__):
            check(given)


@pytest.mark.parametrize("command", ["audit", "detect"])
def test_result_has_the_json_of_its_command(command, client, image_node, tmp_path, capsys):
    (path := tmp_path / "face.png").write_bytes(PICTURE.data)
    client.submit(path, key=SUBMITTER, wait=1)
    options = ("--api", image_node.url, "--trust-network", image_node.genesis.network_id.hex())
    printed = output(capsys, command, str(path), *options, "--data-dir", str(tmp_path / "d"))
    assert json.loads(json.dumps(getattr(client, command)(path).to_json())) == printed


@pytest.mark.parametrize(
    "argument",
    [
        *({"wait": wait} for wait in (True, None, 1.0, -1, "soon")),
        *({"model": model} for model in (5, "", "x" * 200)),
        {"timeout_seconds": "5"},
        {"upload": "no"},
    ],
    ids=str,
)
def test_bad_argument_saves_nothing(argument, client, tmp_path):
    with pytest.raises(UsageError):
        client.submit([PICTURE.data], key=SUBMITTER, **argument)
    assert not list((tmp_path / "d").rglob("batch.json"))


@pytest.mark.parametrize("statement", [5, "abc", b"abc"])
def test_events_refuse_what_is_not_a_statement_id(statement, client):
    with pytest.raises(UsageError):
        next(client.events(statement=statement))


@pytest.mark.parametrize("saved", ["final", True, None, 1.0, -1])
def test_draft_with_an_unchecked_wait_opens(saved, client, tmp_path):
    (path := tmp_path / "face.png").write_bytes(PICTURE.data)
    offline = NodeClient(f"127.0.0.1:{free_ports(1)[0]}", data_dir=tmp_path / "d")
    with offline, pytest.raises(UnreachableError):
        offline.submit(path, key=SUBMITTER)
    (draft,) = Path(tmp_path / "d").rglob("batch.json")
    draft.write_text(json.dumps(json.loads(draft.read_text()) | {"wait": saved}))
    assert client.submit(path, key=SUBMITTER, wait=1).images == 1
