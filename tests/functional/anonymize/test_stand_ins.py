"""`facechain anonymize --stand-ins`, and what the manifest, the stage and the audit say about the portraits."""

import json
import shutil
import urllib.request
from pathlib import Path

import pytest

from facechain.cli.main import run
from facechain.client.batch.batch_reader import read_images
from facechain.media import anonymization
from facechain.media.anonymization import ALIGNED, FacePainter, anonymize_files
from support import marking
from support.api_thread import ApiThread
from support.commands import Capture, failure, output
from support.photographs import file_of, scene
from support.stand_ins import Frontal, made_stand_ins, write_portraits
from support.submitting import submit

DECLARED = "from stand-in portraits that the author declared synthetic"


@pytest.fixture
def photo(tmp_path: Path) -> Path:
    (tmp_path / "portrait.png").write_bytes(file_of(scene(256, 256)))
    return tmp_path / "portrait.png"


def test_the_command_uses_stand_ins_and_needs_twenty(photo, tmp_path, capsys: Capture, monkeypatch) -> None:
    painter = Frontal()
    describe = Frontal.describe
    monkeypatch.setattr(FacePainter, "describe", lambda _, crops, **__: describe(painter, crops))
    monkeypatch.setattr(anonymization, "open_detector", lambda *_, **__: ALIGNED, raising=False)
    portraits = write_portraits(tmp_path / "generated")
    arguments = ["anonymize", str(photo), "--stand-ins", str(portraits), "--out"]
    assert run([*arguments, str(tmp_path / "out")]) == 0
    printed = capsys.readouterr()
    assert "1 face replaced (1 from stand-ins)" in printed.out
    assert "Using 20 stand-ins" in printed.err
    assert output(capsys, *arguments, str(tmp_path / "out"))["images"][0]["faces"][0]["stand_in"] is True

    assert "needs the face detector" in failure(capsys, *arguments, str(tmp_path / "no"), "--aligned")[1]
    (portraits / "0.png").unlink()
    assert run([*arguments, str(tmp_path / "no")]) == 3
    assert "at least 20 different faces" in capsys.readouterr().err
    assert not (tmp_path / "no").exists()


def test_the_manifest_names_the_stand_ins_even_without_the_record(photo, tmp_path, capsys: Capture) -> None:
    stand_ins = made_stand_ins()
    with marking.marker() as marker:
        anonymize_files(
            photo, tmp_path / "out", ALIGNED, painter=Frontal(), stand_ins=stand_ins, marker=marker
        )
    moved = Path(shutil.copy(tmp_path / "out" / photo.name, tmp_path / "moved.png"))
    manifest = json.dumps(output(capsys, "read", str(moved))["manifests"])
    assert f'"stand_ins": "{stand_ins.digest}"' in manifest
    assert "stand-in portraits that the signer declared synthetic" in manifest
    (stage,) = read_images([moved]).stages
    assert dict(stage.details)["stand_ins"] == stand_ins.digest


@pytest.mark.parametrize("registered, is_withdrawn", [(0, False), (19, False), (22, False), (20, True)])
def test_the_audit_names_the_batch_only_if_it_has_all_the_portraits(
    node: ApiThread, photo, tmp_path, capsys: Capture, *, registered, is_withdrawn
) -> None:
    node.node.blocks_after_submit, out, batch = 1, tmp_path / "out", None
    if registered:
        portraits = write_portraits(tmp_path / "generated", registered)
        output(capsys, *submit(portraits, "--wait", "1", "--model", "flux"))
        batch = output(capsys, "audit", str(portraits / "0.png"))["claims"][0]["story"]["batch"]
    if is_withdrawn:
        output(capsys, "retract", batch, "--key", "sam", "--reason", "real people", "--wait", "1")
    anonymize_files(photo, out, ALIGNED, painter=Frontal(), stand_ins=made_stand_ins())
    output(capsys, *submit(out, "--wait", "1"))

    provenance = output(capsys, "audit", str(out / photo.name))["claims"][0]["story"]
    assert provenance["model"]["details"]["stand_ins"] == made_stand_ins().digest
    assert run(["audit", str(out / photo.name), "--verbose"]) == 0
    text = " ".join(capsys.readouterr().out.split())
    if registered == 22:
        assert f"new faces from stand-in portraits in batch {batch} (registered by " in text
        assert "model flux)" in text
        with urllib.request.urlopen(f"{node.url}/image/{provenance['pixel_hash']}") as page:
            assert b"stand_ins_source" in page.read()
    else:
        assert DECLARED in text
        assert provenance["model"]["details"]["stand_ins_source"] == "declared synthetic by the author"
