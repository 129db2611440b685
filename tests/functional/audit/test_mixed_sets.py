"""An answer about a set is true of every image in it, and begins with VERIFIED only if the command succeeds."""

import html
import re
import shutil
import urllib.request
from dataclasses import replace
from pathlib import Path

import pytest

from facechain.cli.main import run
from facechain.media.dataset.registration_file import read_registration, write_registration
from support.commands import output
from support.mixed_batch import register_mixed_batch
from support.portrait_batches import checkpoint, photograph, register

MIXED_REVIEW = (
    "1 of 2 photographs was not checked by a person; 1 was checked by a person; "
    "3 real faces kept on purpose, in 1 photograph"
)


@pytest.fixture
def said(image_node, tmp_path, monkeypatch, capsys):
    """Run a command, check its exit code, and return its answer on one line."""
    monkeypatch.chdir(tmp_path)

    def command(line, code=0):
        found, text = run(line.split()), "".join(capsys.readouterr())
        assert found == code, text
        if (
            "--verbose" not in line
        ):  # that has a line for each image, which begins with the image's own result
            assert code == 0 or not re.search("^VERIFIED", text, re.MULTILINE), text
        return " ".join(text.split())

    return command


def page_of(node, batch):
    with urllib.request.urlopen(f"{node.url}/statement/{batch.hex()}") as answer:
        return " ".join(html.unescape(re.sub("<[^>]*>", " ", answer.read().decode())).split())


def copy(folder, *names):
    Path(folder).mkdir()
    for name in names:
        shutil.copy(f"all/{name}.png", folder)


def test_every_command_and_the_page_count_the_images_that_differ(said, image_node):
    batch = register_mixed_batch(image_node, Path("all"))
    copy("loose", "checked", "unchecked", "private", "plain")
    commands = (
        f"fetch {batch.hex()} --out fetched",
        "audit fetched",
        "verify fetched",
        f"audit {batch.hex()}",
    )
    for command in (*commands, "audit loose", "verify loose fetched/batch.fcproof", "detect loose"):
        text = said(command)
        assert f"review {MIXED_REVIEW}" in text
        assert "model 1 of 4 images: not stated model 1 of 4 images: private-gan" in text
        assert f"batch {batch.hex()[:12]} terms 3 of 4 images: not stated terms 1 of 4 images: CC0" in text
        assert "Caution about the filter stage, for 1 of 4 images" in text
    for command in ("audit fetched", "audit loose"):
        text = said(f"{command} --verbose")
        assert "privacy 3 of 4 images: no record privacy 1 of 4 images: ε = 2" in text
        assert "release filter 3 of 4 images: none" in text
    page = page_of(image_node, batch)
    assert f"Review {MIXED_REVIEW}" in page
    assert "from private-gan" not in page
    assert "Privacy 3 of 4 images: no record Differential privacy 1 of 4 images: ε = 2" in page
    assert "Terms of use 3 of 4 images: not stated; ask the author 1 of 4 images: CC0" in page
    assert re.search("Release filter 3 of 4 images: none .* 1 of 4 images: .* Warning: ", page)


def test_json_does_not_give_a_batch_the_model_and_terms_of_its_first_part(said, image_node, capsys):
    batch = register_mixed_batch(image_node, Path("all"))
    copy("loose", "checked", "private")
    Path("loose/metadata.csv").write_text("file_name,age\nchecked.png,1\nprivate.png,2\n")
    terms = "not stated for 3 of 4 images; for the rest: CC0"
    fetched = output(capsys, "fetch", batch.hex(), "--out", "fetched")
    (audited,) = output(capsys, "audit", "fetched", "--out", "batch.csv")["batches"]
    for found in (fetched, audited):
        assert (found["model"], found["terms"]) == (None, terms)
    (loose,) = output(capsys, "audit", "loose", "--out", "loose.csv")["data_sets"]
    assert [share["terms"] for share in loose["batches"]] == [terms]


def test_a_part_of_a_batch_is_described_by_the_images_that_are_there(said, image_node):
    batch = register_mixed_batch(image_node, Path("all"))
    fetched = said(f"fetch {batch.hex()} --out some --count 2")
    for text in (fetched, said("audit some --subset"), said("verify some --subset")):
        assert "review 1 of 1 photograph was checked by a person; no real face kept" in text
    assert "only the 4 images with a registration" in said("audit all", 1)
    detected = said("detect all", 1)
    assert "only the 4 images with a match" in detected
    assert re.search("all/other.png: [^:]* not registered on network", detected)
    assert "not registered on network" in said("detect all/other.png", 1)
    assert "not registered" not in said("detect all/plain.png")


def test_totals_are_labelled_as_those_of_the_batch(said, image_node):
    batch = register_mixed_batch(image_node, Path("all"), has_only_totals=True)
    totals = (
        "1 of 2 photographs with replaced faces was not checked by a person; 3 real faces kept on purpose"
    )
    for text in (said(f"audit {batch.hex()}"), page_of(image_node, batch)):
        assert "2 of 2 photographs have no review recorded" in text
        assert re.search(f"otals of the whole batch[ 0-9a-f]*: {totals}", text)
    assert "not recorded for this image review totals of the whole batch" in said("audit all/checked.png")


def test_a_failing_command_has_no_verified_headline(said, image_node, capsys):
    batch = register(image_node, Path("made"), 2)
    checkpoint(image_node)
    said(f"fetch {batch.group.hex()} --out set/faces")
    assert said("audit set/faces --exact").startswith("VERIFIED")
    for subject in ("set/faces/images/00000000.png", batch.records[0].pixel_hash.hex(), batch.group.hex()):
        assert said(f"audit {subject} --exact", 2).startswith("NOT EXACT")

    Path("set/stray.png").write_bytes(photograph())
    assert re.match("NOT FOUND: .* PASSED: a batch of 2 images", said("audit set", 1))
    assert re.match("FAILED: .* PASSED: a batch of 2 images", said("verify set", 2))
    said("audit set/stray.png --out saved.csv", 1)
    assert said("audit set/faces --out saved.csv", 1).startswith("NOT FOUND: in saved.csv")

    Path("set/faces/notes.txt").write_text("mine")
    for command in ("audit", "verify"):
        assert said(f"{command} set/faces --exact", 2).startswith("NOT EXACT")
    summary = output(capsys, "audit", "set/faces", "--exact", "--out", "new.csv", code=2)
    assert (summary["batches"][0]["result"], summary["exact"]) == ("verified", False)


def test_registered_images_do_not_verify_a_folder_that_names_an_unknown_batch(said, image_node):
    batch = register(image_node, Path("made"), 2)
    checkpoint(image_node)
    said(f"fetch {batch.group.hex()} --out faces")
    unknown = b"u" * 32
    named = replace(read_registration(Path("faces")), batch=unknown, parts=(unknown,), link=None)
    write_registration(Path("faces"), named)
    text = said("audit faces", 1)
    assert re.match("NOT FOUND: the node cannot .* claims to be .* PASSED: 2 images in faces", text)


def test_detect_cannot_tell_if_it_must_regenerate_an_image_and_cannot(said, image_node):
    (face,) = register(image_node, Path("made"), 1, public=False).files
    for subject in (face, face.parent):
        assert said(f"detect {subject}").startswith("MARKED")
        assert said(f"detect {subject} --regenerate", 8).startswith("CANNOT TELL")


def test_a_missing_image_is_not_blamed_on_the_texts(said, image_node):
    batch = register(image_node, Path("made"), 4)
    checkpoint(image_node)
    said(f"fetch {batch.group.hex()} --out faces")
    Path("faces/images/00000001.png").unlink()
    for command, code in (
        ("audit faces", 1),
        ("verify faces --subset", 0),
        ("audit faces --subset --exact", 2),
    ):
        text = said(command, code)
        assert "Not exact: an image is missing: images/00000001.png" in text
        assert not re.search("README|metadata|croissant", text)

    table = Path("faces/metadata.jsonl")
    rows = table.read_text().splitlines(keepends=True)
    for edited in (reversed(rows), [rows[0], *rows[2:]]):
        table.write_text("".join(edited))
        text = said("verify faces --subset --exact", 2)
        assert "1 image is missing" in text
        assert "`fetch` writes: metadata.jsonl." in text
