"""An audit accounts for every file of a batch folder, and proves it as a whole only if it is what `fetch` writes."""

import csv
import io
import json
import os
import random
import shlex
import shutil
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

import pytest
from PIL import Image

from facechain.cli.main import run
from facechain.client import ClientError, NodeClient, restore_batch, verify_data_set
from facechain.client.auditing.data_set import batch_check
from facechain.consensus.audit.batch_evidence import BatchEvidence
from facechain.consensus.base.encoding import pack
from facechain.consensus.payloads import Retract
from facechain.media.dataset.fetched_texts import WRITER, WRITERS
from facechain.media.formats.chunks import png_chunk, png_chunks
from support.commands import output
from support.forms import files_of
from support.portrait_batches import checkpoint, encoded, photograph, put, register
from support.smuggling import (
    FAILING,
    FIRST,
    FURTHER,
    HARMLESS,
    NAMED,
    SMUGGLED,
    add,
    both,
    edit,
    edit_image,
    frame,
    photo_rows,
    tarred,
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
        found = run(["verify", str(FACES), "--regenerate", "--verbose", "--network", fetched[1], *options])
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
    assert f"generated the same pixels. Not checked: {name}." in (text := verify())
    assert "may read more data" in text
    assert [json.loads(line)["not_checked"] for line in verify("--json").splitlines()] == [[name]] * 2


@pytest.mark.parametrize("what", FURTHER)
def test_image_with_further_data_is_not_proven(verify, what):
    FURTHER[what](FACES)
    text = verify(code=8)
    assert f"Not proven: {FIRST} also contains" in text
    assert "is a photograph" not in text


@pytest.mark.parametrize("what", HARMLESS)
def test_harmless_change_is_proven_but_not_exact(verify, what):
    HARMLESS[what](FACES)
    text = verify()
    assert "Proven: for the 2 images that were found" in text
    assert (
        "Not checked" in text.replace("Not checked: the label", ""),
        "Caution" in text,
        "is a photograph" in text,
    ) == (False, False, False)


def test_fetched_folder_is_exact(verify):
    assert "Proven: no image in this folder is a photograph." in verify()
    assert [json.loads(line)["folder_exact"] for line in verify("--json", "--exact").splitlines()] == [
        True
    ] * 2
    edit("README.md", b"# 2 images", b"# Our 2 images")(FACES)
    assert [json.loads(line)["folder_exact"] for line in verify("--json").splitlines()] == [False] * 2
    assert "Not exact: these files differ from what `fetch` writes: README.md." in " ".join(
        verify("--exact", code=2).split()
    )


def test_answer_names_uncompared_files_and_the_command_for_an_exact_folder(verify, fetched, capsys):
    add("images/00000000.cls", b"3")(FACES)
    assert "labels in metadata.jsonl were compared" in (text := verify())
    assert "images/00000000.cls" in text.partition("Not compared:")[2]
    assert run(shlex.split(text.partition("as a whole, run `facechain")[2].partition("`")[0])) == 0
    assert run(["verify", "faces-exact", "--exact", "--network", fetched[1]]) == 0


@pytest.mark.parametrize("version", WRITERS.values())
def test_stored_folder_of_each_writer_stays_exact_and_is_renewed_without_a_warning(version, tmp_path):
    folder = shutil.copytree(
        Path(__file__).parents[2] / f"vectors/fetched-folder-{version}", tmp_path / "faces"
    )
    network = json.loads((folder / "registration.json").read_text())["network_id"]
    assert verify_data_set(folder, network=network).is_exact
    assert restore_batch(folder / "batch.fcproof", folder, network=network).warnings == ()
    assert json.loads((folder / "registration.json").read_text())["writer"] == WRITER
    assert verify_data_set(folder, network=network).is_exact


def without_writer(folder):
    named = json.loads((folder / "registration.json").read_text())
    del named["writer"]
    (folder / "registration.json").write_text(json.dumps(named, separators=(",", ":")) + "\n")


def linked(name):
    return lambda folder: (folder / name).symlink_to((folder / name).rename("elsewhere").absolute())


def with_node(address):
    def change(folder):
        node = json.loads((folder / "registration.json").read_text())["link"].partition("/statement")[0]
        for name in ("registration.json", "README.md", "croissant.json"):
            (folder / name).write_bytes((folder / name).read_bytes().replace(node.encode(), address))

    return change


def with_padded_stream(data):
    """Return a PNG whose compressed pixels begin with many empty blocks."""
    at, stream = 33, b""
    while data[at + 4 : at + 8] == b"IDAT":
        size = int.from_bytes(data[at : at + 4], "big")
        at, stream = at + 12 + size, stream + data[at + 8 : at + 8 + size]
    return data[:33] + png_chunk(b"IDAT", stream[:2] + b"\0\0\0\xff\xff" * 6_000 + stream[2:]) + data[at:]


def with_repeated_positions(folder):
    data = (folder / "batch.fcproof").read_bytes()
    (part,) = (part.values() for part in BatchEvidence.decode(data).parts)
    header = data.removesuffix(pack([part]))
    (folder / "batch.fcproof").write_bytes(header + pack([[*part[:4], bytes(400)]]))


NOT_EXACT = {
    "a padded stream": edit_image(with_padded_stream),
    "a padded proof": with_repeated_positions,
    "an earlier release": without_writer,
    "an empty folder": lambda folder: (folder / "a").mkdir(),
    "a linked image": linked(FIRST),
    "a linked card": linked("README.md"),
    "a link that is none": with_node(b"data:image/x,abc"),
    "a palette": edit_image(lambda data: data[:33] + png_chunk(b"PLTE", bytes(3)) + data[33:]),
    "another suffix": both(
        lambda folder: (folder / FIRST).rename(folder / "images/00000000.PNG"),
        edit("metadata.jsonl", b".png", b".PNG"),
    ),
}


@pytest.mark.parametrize("what", NOT_EXACT)
def test_exact_refuses_a_proven_folder_that_fetch_does_not_write(verify, what):
    NOT_EXACT[what](FACES)
    assert "Proven: for the 2 images" in verify("--exact", code=2)


def test_archive_of_the_folder_inside_it_passes(verify):
    add("faces.tar.gz", tarred(files_of(FACES, "faces/"), "w:gz"))(FACES)
    assert "Proven: for the 2 images" in verify()


def test_card_whose_header_is_not_yaml_is_only_named(verify):
    edit("README.md", b"---\n", b"---\npretty_name: Faces: a first set\n")(FACES)
    assert "Not checked: README.md." in verify()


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
    assert f"not checked clustering/.ipynb_checkpoints, {chart} " in verify()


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
import cv2, datasets, mlcroissant
from torchvision.datasets import ImageFolder

def plain(value):
    return hashlib.sha256(value.tobytes()).hexdigest() if hasattr(value, "tobytes") else str(value)

def rows(items):
    return [{name: plain(value) for name, value in row.items()} for row in items]

def load(folder):
    files = sorted(file for file in Path(folder).rglob("*") if file.is_file())
    return {
        "datasets": rows(row for split in datasets.load_dataset(folder).values() for row in split),
        "ImageFolder": [(plain(image), label) for image, label in ImageFolder(folder)],
        "OpenCV": [plain(page) for file in files for page in cv2.imreadmulti(str(file), flags=cv2.IMREAD_UNCHANGED)[1]],
        "mlcroissant": rows(mlcroissant.Dataset(jsonld=f"{folder}/croissant.json").records("default")),
    }

print(json.dumps(list(map(load, sys.argv[1:]))))
"""


def change_at_random(rng, folder):
    """Change a byte, a name or a file."""
    file = rng.choice(sorted(path for path in folder.rglob("*") if path.is_file()))
    data, at = file.read_bytes(), rng.randrange(file.stat().st_size)
    other = bytes([data[at] ^ 1 << rng.randrange(8)])
    name = rng.choice(
        (file.name.upper(), f".{file.name}", f"0{file.name}", "00000002.png", f"../{file.name}")
    )
    rng.choice(
        [
            *[lambda: file.write_bytes(data[:at] + other + data[at + 1 :])] * 3,
            lambda: file.write_bytes(rng.choice((data[:at], data + other))),
            lambda: file.rename(file.parent / name),
            lambda: shutil.copy(file, folder / "images" / Path(name).name),
            file.unlink,
            lambda: rearrange_chunks(rng, folder / FIRST),
            lambda: edit_image(lambda png: encoded(Image.open(io.BytesIO(png)), compress_level=at % 10))(
                folder
            ),
            lambda: with_node(b"https://other.example/a")(folder),
            lambda: (HARMLESS | SMUGGLED)[rng.choice(sorted(HARMLESS | SMUGGLED))](folder),
        ]
    )()


def test_loaders_get_the_same_from_every_changed_folder_that_is_still_exact(fetched, tmp_path):
    honest, network = fetched
    exact = []
    for seed in range(60):
        folder = Path(shutil.copytree(honest, tmp_path / f"{seed}/faces{seed}"))
        with suppress(shutil.SameFileError):
            change_at_random(random.Random(seed), folder)
        with suppress(ClientError):
            if verify_data_set(folder, network=network, regenerate=True).is_exact:
                exact.append(str(folder))
    assert 5 < len(exact) < 30
    offline = {"HF_HOME": str(tmp_path / "cache"), "HF_HUB_OFFLINE": "1", "USE_TORCH": "0"}
    before, *after = json.loads(
        subprocess.check_output([sys.executable, "-c", LOAD, honest, *exact], env=os.environ | offline)
    )
    assert [len(items) for items in before.values()] == [2] * 4
    assert dict(zip(exact, after, strict=True)) == dict.fromkeys(exact, before)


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
        outcome = "failed" if subject.endswith(".png") else "did not pass"
        assert f"saved was not written: the audit {outcome}" in capsys.readouterr().err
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
