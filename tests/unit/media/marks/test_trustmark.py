"""TrustMarks are set and read by Adobe's package, here with small models instead of the trained ones."""

import json
import sys
import urllib.request

import pytest

pytest.importorskip("trustmark", reason="the extra 'trustmark' is not installed")

from facechain.cli.main import run
from facechain.client.batch.batch_reader import read_batch
from facechain.media.errors import MarkError
from facechain.media.watermark.registration_code import watermark_code
from facechain.media.watermark.trustmark import MODELS, open_trustmarks
from facechain.media.watermark.trustmark_payload import TRUSTMARK, binding_of
from support.portrait import make_portrait, picture_of, saved_as_jpeg
from support.trustmarks import write_models

CODE = bytes.fromhex("fedcba9876543210")


@pytest.fixture(autouse=True)
def _nothing_is_fetched(monkeypatch):
    """The package fetches models that it misses."""

    def fetch(*arguments, **options):
        pytest.fail(f"the package fetches {arguments}")

    monkeypatch.setattr(urllib.request, "urlretrieve", fetch)


def test_it_is_read_back_and_outlasts_a_jpeg_copy(tmp_path, monkeypatch):
    marks = open_trustmarks(write_models(tmp_path, monkeypatch))
    before = make_portrait(300, 200)
    assert marks.read(before) is None
    after = marks.embed(before, CODE)
    assert marks.read(saved_as_jpeg(picture_of(after), 75)) == CODE
    with pytest.raises(MarkError, match=f"already has a TrustMark .{CODE.hex()}"):
        marks.embed(after, CODE)
    with pytest.raises(MarkError, match="149 x 300"):
        marks.embed(make_portrait(149, 300), CODE)


def test_a_picture_in_which_it_is_lost_is_refused(tmp_path, monkeypatch):
    marks = open_trustmarks(write_models(tmp_path, monkeypatch, margin=0.0))
    with pytest.raises(MarkError, match="could not be read back"):
        marks.embed(make_portrait(200), CODE)


def test_models_that_adobe_did_not_publish_are_refused(tmp_path, monkeypatch):
    write_models(tmp_path, monkeypatch)
    (tmp_path / MODELS[0]).write_text("model: {target: os.system}")
    with pytest.raises(MarkError, match=f"a {MODELS[0]} that Adobe did not publish"):
        open_trustmarks(tmp_path)
    (tmp_path / MODELS[1]).unlink()
    with pytest.raises(MarkError, match=f"has no {MODELS[1]}.*{sys.executable} -c"):
        open_trustmarks(tmp_path)


def test_marked_pictures_name_their_trustmark_and_lead_to_what_submit_registers(
    tmp_path, monkeypatch, capsys
):
    monkeypatch.setenv("FACECHAIN_DATA_DIR", str(tmp_path / "data"))
    monkeypatch.setenv("FACECHAIN_TRUSTMARK_MODELS", str(write_models(tmp_path / "models", monkeypatch)))
    face, out = tmp_path / "face.jpg", tmp_path / "out"
    picture_of(make_portrait(300)).save(face, quality=95)
    assert run(["certificate", "new", "Example GmbH"]) == 0
    command = ["mark", "--watermark", "trustmark", str(face), "--out", str(out), "--json"]
    for result in ("marked", "found"):
        capsys.readouterr()
        assert run(command) == 0
        told = capsys.readouterr()
        assert json.loads(told.out)[0]["result"] == result, told.err
    batch = read_batch(out)
    code = watermark_code(batch.seed, batch.records[0].generator_index)
    assert run(["read", str(out / "face.jpg"), "--json"]) == 0
    told = json.loads(capsys.readouterr().out)
    assert told["trustmark"] == told["manifest"]["registration"]["trustmark"] == code.hex()
    assert told["watermark"] is None
    assert told["manifest"]["problems"] == ["signingCredential.untrusted"]
    assert "c2pa.watermarked.bound" in told["manifest"]["actions"]
    (manifest,) = told["manifests"].values()
    bindings = [
        item["data"] for item in manifest["assertions"] if item["label"].startswith("c2pa.soft-binding")
    ]
    assert {item["alg"]: item["blocks"][0]["value"] for item in bindings}[TRUSTMARK] == binding_of(code)
    assert run(["mark", str(face), "--out", str(out), "--watermark"]) == 5, "that is another watermark"
