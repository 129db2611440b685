"""The card and the Croissant file of a batch folder, as people and loaders read them."""

import hashlib
import json
import os
import re
import subprocess
import sys
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from urllib.request import urlopen

import pytest
from PIL import Image

from facechain.cli.main import run
from facechain.client import NodeClient
from facechain.gan.models.generators.load_generator import ASSETS
from facechain.media.dataset.card import DataCard, add_registration, set_title, write_card
from facechain.media.dataset.registration_file import FolderRegistration
from facechain.media.dataset.table import read_metadata, write_metadata
from facechain.media.portraits.options import SAMPLINGS
from facechain.media.portraits.recipe import PORTRAITS_SHA256
from support.submitting import images

OTHERS = DataCard(title="Faces", images_hash=b"", model=None, terms=None, is_declared=True, columns={})
REQUIRED = (
    *("@context", "@type", "conformsTo", "description", "license"),
    *("name", "url", "creator", "datePublished", "distribution"),
)
"""The properties that Croissant 1.0 requires of a data set."""
LOAD = """
import hashlib, json, sys
import datasets, mlcroissant

def plain(value):
    if hasattr(value, "tobytes") and hasattr(value, "mode"):
        return hashlib.sha256(value.tobytes()).hexdigest()
    return value.decode() if isinstance(value, bytes) else value

found = {}
for folder in ("batch", "faces", "page"):
    described = mlcroissant.Dataset(jsonld=f"{folder}/croissant.json")
    assert not described.metadata.issues.errors
    rows = described.records("default")
    found[folder] = [{name.removeprefix("default/"): plain(value) for name, value in row.items()} for row in rows]
found["late"] = list(datasets.load_dataset("late", split="train")["late"])
print(json.dumps(found))
"""


@pytest.fixture(autouse=True)
def _in_a_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def test_loaders_read_what_produced_and_fetched_folders_describe(image_node, tmp_path):
    people = (
        "--generator",
        "portraits",
        "--count",
        "4",
        "--per-person",
        "2",
        "--with",
        "sex=female",
        "--variety",
        "low",
    )
    clusters = ("--micro-batch", "4", "--cluster-by", "pixels", "--clusters", "1")
    target = ("--title", "Zoë's *people* / 1", "--out", "batch", "--key", "sam", "--wait", "1")
    assert run(["produce", *people, *clusters, *target]) == 0
    with NodeClient() as client:
        found = client.audit_batch(Path("batch"))
        assert (found.is_proven, found.not_checked == found.charts, found.card.changed_terms) == (
            True,
            True,
            None,
        )
        client.fetch(found.batch.id, Path("faces"))
    with urlopen(f"{image_node.url}/statement/{found.batch.id.hex()}") as answer:
        embedded = re.search(rb'ld\+json">(.*?)</script>', answer.read())[1]
    Path("page").mkdir()
    Path("page/croissant.json").write_bytes(embedded)
    for folder in ("batch", "faces", "page"):
        content = json.loads(Path(folder, "croissant.json").read_text())
        assert [name for name in REQUIRED if not content.get(name)] == []
        assert content["identifier"] == found.batch.id.hex()
    Path("late").mkdir()
    name = f"images/{next(images(Path('late/images'), 1).iterdir()).name}"
    late = [None] * 120 + [1.5]
    write_metadata(
        Path("late"), ({"file_name": name, "workflow": "x" * 100_000, "late": value} for value in late)
    )
    write_card(Path("late"), OTHERS)

    offline = {
        "HF_HOME": str(tmp_path / "cache"),
        "HF_HUB_OFFLINE": "1",
        "USE_TORCH": "0",
        "HOME": str(tmp_path),
    }
    loaded = json.loads(subprocess.check_output([sys.executable, "-c", LOAD], env=os.environ | offline))
    assert (loaded["late"], loaded["page"]) == (late, loaded["faces"])
    model_card = (ASSETS / "portraits/MODEL_CARD.md").read_text()
    for folder in map(Path, ("batch", "faces")):
        rows = list(read_metadata(folder))
        pixels = [hashlib.sha256(Image.open(folder / row["file_name"]).tobytes()).hexdigest() for row in rows]
        assert loaded[folder.name] == [
            row | {"image": digest} for row, digest in zip(rows, pixels, strict=True)
        ]
        card, described = (folder / "README.md").read_text(), (folder / "croissant.json").read_text()
        assert hashlib.sha256((folder / "metadata.jsonl").read_bytes()).hexdigest() in described
        for fact in (
            "16,923",
            "YuNet",
            "WIDER FACE",
            "FaceScrub",
            "EfficientNet-Lite1",
            "ViT-S/16",
            "ImageNet-21k",
        ):
            assert (fact in card, fact in described, fact in model_card) == (True, True, True), fact
        for fact in ("**People:** 2", "**Variety:** low", "| `sex` | female: 4 |", "differential privacy"):
            assert fact in card
        assert "features:" not in card


def test_card_says_which_images_datasets_cannot_load_and_keeps_a_column_text():
    write_metadata(Path(), [{"file_name": "images/0.avif", "# big": 1}])
    write_card(Path(), replace(OTHERS, suffixes=(".avif", ".png"), columns={"# big": "theirs."}))
    card = Path("README.md").read_text()
    assert "cannot load the AVIF images." in card
    assert "- \\# big: theirs." in card
    assert "What is behind the faces" not in card


@pytest.mark.parametrize("variety", SAMPLINGS)
def test_card_says_what_skin_means_in_its_variety(variety):
    write_metadata(Path(), [{"file_name": "images/0.png"}])
    model = SimpleNamespace(name="portraits", artifact=PORTRAITS_SHA256, details=())
    write_card(Path(), replace(OTHERS, model=model, is_declared=False, variety=variety))
    for text in (Path("README.md").read_text(), Path("croissant.json").read_text()):
        assert ("is largely dim light" in text, "not for dim light" in text) == (
            variety != "studio",
            variety == "studio",
        )
        assert "share much of their background" in text


def test_registration_renews_its_own_croissant_properties_and_keeps_a_users():
    def register(batch):
        named = FolderRegistration(
            network_id=bytes(32), network_name="n", author=batch, batch=batch, parts=(batch,)
        )
        add_registration(Path(), named, is_published=True, is_generated=False)
        set_title(Path(), None, f"key {batch.hex()}")
        return json.loads(Path("croissant.json").read_text())

    write_metadata(Path(), [{"file_name": "images/0.png"}])
    write_card(Path(), OTHERS)
    first, second = register(b"\1" * 32), register(b"\2" * 32)
    assert [name for name in REQUIRED if not first.get(name)] == []
    assert "01" * 32 not in json.dumps(second)
    own = {"url": "https://lab.example/faces", "creator": {"@type": "sc:Person", "name": "Zoë"}}
    Path("croissant.json").write_text(json.dumps(second | own))
    assert register(b"\3" * 32).items() >= (own | {"identifier": "03" * 32}).items()
