"""The name of a model, from `mark` and `submit` to the manifest, the audit, the verdict and the pages."""

import base64
import hashlib
import html
import urllib.request
from pathlib import Path

import pytest

from facechain.cli.main import run
from facechain.client import NodeClient
from facechain.media.errors import MarkError
from facechain.media.marks import Model
from facechain.media.marks.facts import reader
from support.api_thread import ApiThread
from support.chain import SUBMITTER
from support.commands import Capture, failure, output
from support.submitting import images, produced, submit

NAME = "<b>Flüx</b> & co"


def marked(capsys: Capture, source: Path, out: Path, *options: str) -> Path:
    if not (out.parent / "certified").exists():
        output(capsys, "certificate", "new", "Example GmbH")
        (out.parent / "certified").touch()
    output(capsys, "mark", str(source), "--out", str(out), *options)
    return out


def printed(capsys: Capture, *arguments: str) -> str:
    run(list(arguments))
    return capsys.readouterr().out


def test_the_model_of_a_mark_is_registered_and_shown_everywhere(
    node: ApiThread, tmp_path: Path, capsys: Capture, monkeypatch: pytest.MonkeyPatch
) -> None:
    weights = tmp_path / "weights.safetensors"
    weights.write_bytes(b"weights")
    digest = hashlib.sha256(b"weights").digest()
    options = ("--model", NAME, "--model-version", "1.1", "--model-weights", str(weights))
    out = marked(capsys, images(tmp_path / "images"), tmp_path / "marked", *options)
    image, label = out / "00000001.png", f"{NAME}, version 1.1"
    (manifest,) = output(capsys, "read", str(image))["manifests"].values()
    assertions = {item["label"]: item["data"] for item in manifest["assertions"]}
    assert assertions["c2pa.actions.v2"]["actions"][0]["softwareAgent"] == {"name": NAME, "version": "1.1"}
    assert assertions["c2pa.ai-disclosure"] == {
        "modelType": "c2pa.types.model",
        "modelName": NAME,
        "modelIdentifier": "ni:///sha-256;" + base64.urlsafe_b64encode(digest).decode().rstrip("="),
    }
    assert label in printed(capsys, "read", str(image))
    assert f"AI-generated (model: {label}), according to" in " ".join(
        printed(capsys, "detect", str(image)).split()
    )
    with monkeypatch.context() as patch:  # as on a validator without the extra `c2pa`
        patch.setattr(reader, "find_spec", lambda _name: None)
        assert reader.read_manifest_facts(image.read_bytes()).steps[0].model == label

    node.node.blocks_after_submit = 1
    receipt = output(capsys, *submit(out, "--wait", "1"))
    assert f"{label} (weights {digest.hex()})" in " ".join(printed(capsys, "audit", str(image), "-v").split())
    assert f"(model: {label})" in " ".join(
        printed(capsys, "detect", str(tmp_path / "images" / image.name)).split()
    )
    for path in (f"/image/{hashlib.sha256(image.read_bytes()).hexdigest()}", "/models"):
        with urllib.request.urlopen(node.url + path) as answer:
            page = answer.read().decode()
        assert html.escape(label) in page
        assert NAME not in page
    assert output(capsys, *submit(out, "--model", NAME))["batches"] == receipt["batches"]


def test_submit_names_the_model_of_unmarked_images_once(
    node: ApiThread, tmp_path: Path, capsys: Capture
) -> None:
    first, second = images(tmp_path / "first"), images(tmp_path / "second", start=3)
    assert output(capsys, "submit", "--batch", str(first), "--dry-run", "--model", "sdxl")["model"] == "sdxl"
    node.node.blocks_after_submit = 1
    (stage,) = output(capsys, *submit(first, "--model", "sdxl"))["stages"]
    assert [item["id"] for item in output(capsys, *submit(second, "--model", "sdxl"))["stages"]] == [
        stage["id"]
    ]
    with NodeClient(node.url, token=node.token) as client:
        third = images(tmp_path / "third", start=6)
        client.submit(third, key=SUBMITTER, model="flux", wait=1)
        assert client.detect(third / "00000006.png").found.registration.model == "flux"


def test_a_model_that_would_not_be_registered_is_refused(
    node: ApiThread, tmp_path: Path, capsys: Capture
) -> None:
    plain = images(tmp_path / "plain")
    out = marked(capsys, plain, tmp_path / "marked", "--model", "sdxl", "--model-version", "1")
    output(capsys, *submit(plain))
    for arguments, words in (
        (submit(plain, "--model", "sdxl"), "already submitted"),
        (submit(out, "--model", "flux"), "(sdxl, version 1)"),
        (submit(out, "--model", "sdxl", "--model-version", "2"), "(sdxl, version 1)"),
        (submit(produced(tmp_path / "produced"), "--model", "flux"), "own stage records"),
        (submit(plain, "--model-version", "1"), "add --model NAME"),
        (submit(plain, "--model", "x" * 129), "128 bytes"),
        (submit(plain, "--model", "sdxl", "--model-weights", "nowhere"), "an existing file or a SHA-256"),
        (["submit", "--resume", "--model", "sdxl"], "--resume"),
    ):
        code, line = failure(capsys, *arguments)
        assert (code, words in line) == (3, True), line
    assert len(node.waiting()) == 1
    marked(capsys, images(tmp_path / "more", start=3), out, "--model", "flux")
    mixed = output(capsys, "submit", "--batch", str(out), "--dry-run")
    assert mixed["model"] is None
    assert "the same model" in mixed["warnings"][0]


@pytest.mark.parametrize(
    "fields, words",
    [
        ({"name": " "}, "cannot be used"),
        ({"name": "a\x1b[2J"}, "cannot be used"),
        ({"name": "\udcff"}, "cannot be used"),
        ({"version": "1" * 65}, "cannot be used"),
        ({"weights": b"short"}, r"weights is 5 bytes.*SHA-256.*32"),
    ],
)
def test_a_model_checks_its_fields(fields: dict, words: str) -> None:
    with pytest.raises(MarkError, match=words):
        Model(**{"name": "sdxl", **fields})
