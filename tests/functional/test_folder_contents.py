"""An audit accounts for every file of a batch folder, so that "Proven" is true of all that a loader gets from it."""

import csv
import hashlib
import json
import os
import random
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from PIL import Image

from facechain.cli.main import run
from facechain.consensus.payloads import Retract
from facechain.media.formats.chunks import png_chunk, png_chunks
from facechain.node.client import NodeClient, verify_data_set
from facechain.node.client.auditing.data_set import batch_check
from support.commands import output
from support.portrait_batches import checkpoint, photograph, put, register
from support.smuggling import (
    FAILING,
    FIRST,
    FURTHER,
    HARMLESS,
    NAMED,
    SMUGGLED,
    add,
    edit,
    frame,
    is_proven_whole,
    photo_rows,
)
from support.submitting import serve

FACES = Path("faces")


@pytest.fixture(scope="module")
def fetched(tmp_path_factory):
    """A fetched folder of two portraits with a final proof, and the network's id."""
    root = tmp_path_factory.mktemp("fetched")
    with pytest.MonkeyPatch.context() as patch:
        node = serve(patch)
        try:
            batch = register(node, root / "batch", 2)
            checkpoint(node)
            with NodeClient(network=node.genesis.network_id.hex(), data_dir=root / "data") as client:
                client.fetch(batch.group, root / "faces")
        finally:
            node.__exit__(None, None, None)
    return root / "faces", node.genesis.network_id.hex()


@pytest.fixture
def verify(fetched, tmp_path, monkeypatch, capsys, data_dir):
    """Copy the folder, and return a function that verifies the copy and returns what was printed."""
    monkeypatch.chdir(tmp_path)
    shutil.copytree(fetched[0], FACES)

    def command(*options, code=0):
        found = run(["verify", str(FACES), "--regenerate", "--network", fetched[1], *options])
        text = capsys.readouterr().out
        assert found == code, text
        return text if options else " ".join(text.split())

    return command


@pytest.mark.parametrize("what", FAILING)
def test_smuggled_data_fails(verify, what):
    FAILING[what](FACES)
    assert "Proven" not in verify(code=2)


@pytest.mark.parametrize("name", NAMED)
def test_unknown_file_is_named_next_to_the_proof(verify, name):
    NAMED[name](FACES)
    assert f"so they are no photograph. Not checked: {name}." in verify()
    assert [json.loads(line)["not_checked"] for line in verify("--json").splitlines()] == [[name]] * 2


@pytest.mark.parametrize("what", FURTHER)
def test_image_with_further_data_is_not_proven(verify, what):
    FURTHER[what](FACES)
    text = verify()
    assert f"Not proven: {FIRST} also holds" in text
    assert "no photograph" not in text


@pytest.mark.parametrize("what", HARMLESS)
def test_harmless_change_is_no_exception(verify, what):
    HARMLESS[what](FACES)
    text = verify()
    assert "Proven:" in text
    assert ("Not checked" in text, "Caution" in text) == (False, False)


def test_changed_licence_is_named(verify):
    edit("README.md", b"license: other", b"license: mit")(FACES)
    assert "Caution: the card states the licence mit, but the registered terms are: CC BY 4.0." in verify()


def test_without_a_card_the_text_that_datasets_could_load_is_named(verify):
    (FACES / "README.md").unlink()
    assert "Not checked" not in verify()
    add("train.csv", b"a,b\n1,2\n")(FACES)
    assert "Not checked: train.csv." in verify()


def test_charts_of_a_produced_folder_and_their_hidden_copies_are_named(verify):
    chart, copy = "clustering/clusters-pca.png", "clustering/.ipynb_checkpoints/clusters-pca.png"
    for name, data in (
        ("batch.json", b'{"format":"facechain-batch-1"}'),
        (chart, photograph()),
        (copy, photograph()),
    ):
        add(name, data)(FACES)
    assert f"no photograph. Not checked: clustering/.ipynb_checkpoints, {chart}." in verify()


def test_hidden_image_that_is_not_also_in_its_place_is_misplaced(verify):
    (FACES / FIRST).rename(FACES / "images/.00000000.png")
    assert "misplaced images/.00000000.png" in verify(code=2)


def rearrange_chunks(rng, file):
    """Split the pixels over several chunks, and put other chunks anywhere among them."""
    data = file.read_bytes()
    pixels = b"".join(chunk.content for chunk in png_chunks(data) if chunk.name == b"IDAT")
    cut = rng.choice((0, 2, rng.randrange(len(pixels))))
    chunks = [png_chunk(b"IDAT", pixels[:cut]), png_chunk(b"IDAT", pixels[cut:])]
    others = [
        *(frame(), frame()[:38], frame()[38:], png_chunk(b"acTL", bytes([0, 0, 0, 1, 0, 0, 0, 0]))),
        *(png_chunk(name, photo_rows()[skip:]) for name in (b"IDAT", b"DDAT") for skip in (0, 2)),
        *(
            png_chunk(b"tEXt", b"a\0b"),
            png_chunk(b"gAMA", bytes([0, 0, 177, 143])),
            png_chunk(b"caBX", photograph()),
        ),
        *(png_chunk(b"IEND", b""), png_chunk(b"IHDR", data[16:29]), png_chunk(b"tRNS", bytes(6))),
    ]
    for _ in range(rng.randrange(3)):
        chunks.insert(rng.randrange(len(chunks) + 1), rng.choice(others))
    file.write_bytes(data[:33] + b"".join(chunks) + data[-12:])


LOAD = """
import hashlib, json, sys
from pathlib import Path
import cv2, datasets
from PIL import Image
from torchvision.datasets import ImageFolder

def pillow(file):
    with Image.open(file) as image:
        return [image.seek(number) or image.convert("RGB") for number in range(getattr(image, "n_frames", 1))]

def opencv(file):
    return [Image.fromarray(page[..., 2::-1]) for page in cv2.imreadmulti(str(file), flags=cv2.IMREAD_COLOR)[1]]

def hub(folder):
    rows = [row for split in datasets.load_dataset(folder).values() for row in split]
    return [value for row in rows for value in row.values() if isinstance(value, Image.Image)]

def hashes(load, subject):
    try:
        return [hashlib.sha256(image.convert("RGB").tobytes()).hexdigest() for image in load(subject)]
    except Exception:
        return []

found = {}
for folder in sys.argv[1:]:
    files = [file for file in Path(folder).rglob("*") if file.is_file()]
    found[folder] = {
        "Pillow": [item for file in files for item in hashes(pillow, file)],
        "OpenCV": [item for file in files for item in hashes(opencv, file)],
        "ImageFolder": hashes(lambda root: [image for image, _ in ImageFolder(root, allow_empty=True)], folder),
        "datasets": hashes(hub, folder),
    }
print(json.dumps(found))
"""


def test_loaders_get_only_the_portraits_from_what_is_proven_without_exception(fetched, tmp_path):
    honest, network = fetched
    portraits = {
        hashlib.sha256(Image.open(file).tobytes()).hexdigest() for file in (honest / "images").iterdir()
    }
    proven = []
    for seed in range(60):
        rng, folder = random.Random(seed), Path(shutil.copytree(honest, tmp_path / f"faces{seed}"))
        if seed % 2:
            rearrange_chunks(rng, folder / FIRST)
        for name in [
            *rng.sample(sorted(HARMLESS), 2),
            *rng.sample(sorted(SMUGGLED), rng.choice((0, 1, 1)) * (seed % 2 == 0)),
        ]:
            (HARMLESS | SMUGGLED)[name](folder)
        if is_proven_whole(verify_data_set(folder, network=network, regenerate=True)):
            proven.append(str(folder))
    assert 10 < len(proven) < 50
    offline = {"HF_HOME": str(tmp_path / "cache"), "HF_HUB_OFFLINE": "1", "USE_TORCH": "0"}
    loaded = json.loads(
        subprocess.check_output([sys.executable, "-c", LOAD, *proven], env=os.environ | offline)
    )
    for folder, by_loader in loaded.items():
        assert {item for items in by_loader.values() for item in items} <= portraits, (folder, by_loader)
    for loader in ("Pillow", "OpenCV", "ImageFolder", "datasets"):
        assert sum(set(by_loader[loader]) == portraits for by_loader in loaded.values()) > 5, loader


@pytest.fixture
def batch(node, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    return register(node, Path("batch"), 2)


@pytest.mark.parametrize("command", ["audit", "detect"])
def test_single_file_with_further_data_is_not_proven(batch, capsys, command):
    FURTHER["bytes after the end"](batch.folder)
    found = output(capsys, command, str(batch.files[0]))
    assert (found["regenerated"], found["proven"]) == (True, False)
    assert "after the image's end" in found["further_data"]


def test_failed_audit_saves_no_proof(node, capsys, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    batch = register(node, Path("batch"), 2, instead={1: photograph()})
    for subject in (str(batch.files[1]), "batch", batch.group.hex()):
        assert run(["audit", subject, "--proof", "saved"]) == 2
        assert "saved: not written, the audit failed" in capsys.readouterr().err
    assert not Path("saved").exists()


@pytest.mark.parametrize("subject", ["batch", "batch/images"])
@pytest.mark.parametrize("out", ["a.csv", "a.jsonl"])
def test_saved_fault_ends_with_its_repair(batch, capsys, subject, out):
    intact = batch.files[0].read_bytes()
    for _ in range(2):
        add("images/mine.png", photograph)(batch.folder)
        batch.files[0].write_bytes(intact[:50])
        assert run(["audit", subject, "--out", out, "--no-regenerate"]) in {1, 2, 3}
        capsys.readouterr()
        os.utime(out, (0, 0))  # file times are too coarse to order what a test does
        (batch.folder / "images/mine.png").unlink()
        batch.files[0].write_bytes(intact)
        assert output(capsys, "audit", subject, "--out", out, "--no-regenerate")["results"] == {"verified": 2}
    lines = Path(out).read_text().splitlines()
    rows = csv.DictReader(lines) if out == "a.csv" else map(json.loads, lines)
    assert {row["subject"]: row["result"] for row in rows}["batch/images/mine.png"] == "gone"


def test_sample_is_drawn_from_the_files_that_are_there(node, tmp_path, monkeypatch):
    batch = register(node, tmp_path / "batch", 8)
    for index in range(1, 8):
        put(node, Retract(target=batch.parts[0], record=index, reason="to thin the sample out"))
        batch.files[index].unlink()
    monkeypatch.setattr(batch_check, "SAMPLE_IMAGES", 1)
    with NodeClient() as client:
        assert [client.audit_batch(batch.folder).tried for _ in range(6)] == [1] * 6
