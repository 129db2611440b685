"""TrustMarks from the generator to somebody who finds a copy; Adobe's package runs with small models."""

import json
from dataclasses import replace

import pytest
from PIL import Image

pytest.importorskip("trustmark", reason="the extra 'trustmark' is not installed")

from facechain.cli.main import run
from facechain.consensus.enums_and_permissions import StageType
from facechain.gan.base.provenance_records import write_stages
from facechain.gan.models.checkpoints import GENERATOR_FILE, load_generator, save_generator
from facechain.gan.models.networks import make_generator
from facechain.gan.models.presets import TINY
from facechain.media.dataset.stage_records import StageRecord
from support.commands import output
from support.trustmarks import write_models


@pytest.fixture
def model(tmp_path):
    """An untrained generator of 256 pixels a side, in a folder as training leaves it."""
    shape = replace(TINY.generator, resolution=256, widths=(8, 4, 4, 4, 4, 4), attention=())
    config = replace(
        TINY,
        generator=shape,
        discriminator=replace(TINY.discriminator, resolution=256, widths=(4,) * 6),
    )
    folder = tmp_path / "run"
    folder.mkdir()
    save_generator(folder / GENERATOR_FILE, make_generator(shape), config, images_seen=0)
    digest = load_generator(folder / GENERATOR_FILE).digest
    training = StageRecord(label="training", stage_type=StageType.TRAINING, name="none", artifact=digest)
    write_stages(folder, [training])
    return folder


def test_a_copy_without_metadata_leads_to_the_registration(model, image_node, tmp_path, monkeypatch, capsys):
    monkeypatch.setenv("FACECHAIN_TRUSTMARK_MODELS", str(write_models(tmp_path / "models", monkeypatch)))
    assert run(["certificate", "new", "Example GmbH"]) == 0
    capsys.readouterr()
    produce = [
        "--count",
        "1",
        "--clusters",
        "1",
        "--generator",
        str(model),
        "--out",
        str(tmp_path / "batch"),
    ]
    made = output(
        capsys, "produce", *produce, "--watermark", "trustmark", "--mark", "--key", "sam", "--wait", "1"
    )
    assert made["without_watermark"] == 0
    (face,) = (tmp_path / "batch" / "images").iterdir()
    told = output(capsys, "read", str(face))
    assert told["trustmark"] == told["manifest"]["registration"]["trustmark"]

    copy = tmp_path / "copy.jpg"
    with Image.open(face) as picture:
        picture.resize((200, 200)).save(copy, quality=75)
    assert run(["detect", str(copy), "--json"]) == 2
    layers = {item["layer"]: item for item in json.loads(capsys.readouterr().out)["layers"]}
    assert layers["watermark"]["result"] == "altered"
    assert "image 1 of batch" in layers["watermark"]["says"]
    assert (
        output(capsys, "audit", str(face), "--regenerate", "--generator", str(model))["regenerated"] is True
    )
    (batch,) = made["receipt"]["batches"]
    assert run(["compliance", batch, "--json"]) == 2
    measures = {item["number"]: item["state"] for item in json.loads(capsys.readouterr().out)["measures"]}
    assert measures["1.1.2"] == "done"
