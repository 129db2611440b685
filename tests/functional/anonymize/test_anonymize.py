"""`facechain anonymize`, and its results from the mark to the chain, the audit and the pages."""

import hashlib
import json
import re
import shutil
import subprocess
import sys
import urllib.request
from pathlib import Path

import pytest

from facechain.cli.main import run
from facechain.client.batch.batch_reader import read_images
from facechain.client.batch.batch_rejection import BatchRejected
from facechain.media.anonymization import anonymize_files
from facechain.media.pixels.perceptual_hashing import perceptual_hash
from facechain.media.pixels.pixel_hashing import decode_image, pixel_hash
from support import marking
from support.api_thread import ApiThread
from support.commands import Capture, failure, output
from support.faces import made_faces, write_folder
from support.photographs import DETECTOR, file_of, scene
from support.submitting import submit

PHRASE = "photograph with replaced faces"
PHOTO = file_of(scene(400, 300, (90, 50, 40)))


@pytest.fixture
def crops(tmp_path: Path) -> Path:
    return write_folder(made_faces(people=5, per_person=2, side=64), tmp_path / "crops")


@pytest.fixture
def photos(tmp_path: Path) -> Path:
    (tmp_path / "photos").mkdir()
    (tmp_path / "photos" / "party.png").write_bytes(PHOTO)
    (tmp_path / "photos" / "view.png").write_bytes(file_of(scene(200, 150)))
    return tmp_path / "photos"


def page(node: ApiThread, path: str) -> bytes:
    with urllib.request.urlopen(node.url + path) as answer:
        return answer.read()


@pytest.mark.parametrize("options, written", [(("--no-steering",), 10), (("--k", "2"), 2)])
def test_aligned_crops_need_neither_torch_nor_scikit_learn(crops, tmp_path, options, written) -> None:
    code = (
        "import sys; sys.modules.update(dict.fromkeys(('torch', 'sklearn', 'scipy', 'huggingface_hub', 'c2pa'))); "
        "from facechain.cli.main import main; main()"
    )
    arguments = ["anonymise", crops, "--out", tmp_path / "out", "--aligned", "--json", *options]
    done = subprocess.run(
        [sys.executable, "-c", code, *arguments], capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stderr
    assert len(json.loads(done.stdout)["groups" if "--k" in options else "images"]) == written
    assert len(list((tmp_path / "out").rglob("*.png"))) == written
    assert "person_" not in done.stdout
    assert not (tmp_path / "out" / "labels.csv").exists()


def test_a_refused_file_is_named_and_the_others_are_written(crops, tmp_path, capsys: Capture) -> None:
    (crops / "wide.png").write_bytes(PHOTO)
    found = output(capsys, "anonymize", str(crops), "--out", str(tmp_path / "out"), "--aligned", code=3)
    assert len(found["images"]) == 10
    assert [item["image"] for item in found["failed"]] == [str(crops / "wide.png")]
    assert not (tmp_path / "out" / "wide.png").exists()


def test_a_second_run_counts_finished_images_and_adds_new_ones(crops, tmp_path, capsys: Capture) -> None:
    arguments = ["anonymize", str(crops), "--out", str(tmp_path / "out"), "--aligned"]
    output(capsys, *arguments)
    (crops / "new.png").write_bytes(file_of(scene(64, 64)))
    assert run(arguments) == 0
    assert capsys.readouterr().out.splitlines() == [
        "10 images already finished by an earlier run",
        f"{tmp_path / 'out' / 'new.png'}: 1 face replaced",
    ]


def test_k_needs_aligned_crops_of_known_people(crops, tmp_path, capsys: Capture) -> None:
    arguments = ("anonymize", str(crops / "0000"), "--out", str(tmp_path / "out"), "--k", "2")
    assert "--k needs --aligned" in failure(capsys, *arguments)[1]
    assert run([*arguments, "--aligned"]) == 3
    assert "labels.csv" in capsys.readouterr().err
    assert not (tmp_path / "out").exists()


def test_a_mark_says_composite_and_detect_reads_it(node: ApiThread, crops, tmp_path, capsys: Capture) -> None:
    output(capsys, "certificate", "new", "Example GmbH")
    arguments = ("anonymize", str(crops / "0000"), "--out", str(tmp_path / "out"), "--aligned", "--mark")
    result = output(capsys, *arguments)["images"][0]["result"]
    (manifest,) = output(capsys, "read", result)["manifests"].values()
    assert "compositeWithTrainedAlgorithmicMedia" in json.dumps(manifest)
    assert not manifest.get("ingredients")
    assert "soft-binding" not in json.dumps(manifest)
    assert '"look"' not in json.dumps(manifest)
    assert output(capsys, "detect", result)["headline"].startswith(f"This image is a {PHRASE}")


@pytest.mark.parametrize("has_record", [True, False])
def test_a_photograph_with_covers_only_is_never_called_generated(
    node: ApiThread, photos, tmp_path, capsys: Capture, has_record
) -> None:
    out, covered = tmp_path / "out", "photograph with covered faces"
    (tmp_path / "blurred.png").write_bytes(file_of(scene(400, 300, (200, 50, 40))))
    with marking.marker() as marker:
        anonymize_files(photos / "party.png", out, DETECTOR, marker=marker)
        anonymize_files(tmp_path / "blurred.png", out, DETECTOR, marker=marker, replace=False, cover="blur")
    file = out / "blurred.png"
    assert not re.search(b"(?i)AlgorithmicMedia|synthetic|face replacement|replaced", file.read_bytes())
    assert output(capsys, "detect", str(file), code=1)["headline"].startswith(f"This image is a {covered}")
    if not has_record:
        (out / "anonymization.json").unlink()
    node.node.blocks_after_submit = 1
    assert len(output(capsys, *submit(out, "--wait", "1"))["batches"]) == 2

    assert output(capsys, "audit", str(out / "party.png"))["headline"].startswith(PHRASE)
    audit = output(capsys, "audit", str(file))
    provenance = audit["claims"][0]["story"]
    assert (audit["headline"], provenance["public"]) == (f"{covered}: registered, verified", False)
    assert provenance["model"]["details"].items() >= {"content": PHRASE, "faces": "covered"}.items()
    assert (provenance["model"]["name"], "steering" in provenance["model"]["details"]) == (
        "facechain face covers",
        False,
    )
    assert (run(["audit", str(file)]), run(["detect", str(file)])) == (0, 1)
    shown = page(node, f"/image/{provenance['pixel_hash']}").decode().partition("<main")[2]
    for text in (capsys.readouterr().out, shown):
        assert covered in text
        assert not re.search("AI-generated|with replaced|synthetic", text), text


@pytest.mark.parametrize("options", [(), ("--unpublished",)])
def test_results_are_registered_privately_and_nothing_of_the_originals(
    node: ApiThread, photos, tmp_path, capsys: Capture, options
) -> None:
    out = tmp_path / "out"
    anonymize_files(photos, out, DETECTOR)
    (out / "original.png").write_bytes(PHOTO)
    node.node.blocks_after_submit = 1
    assert output(capsys, *submit(out, "--dry-run"))["left_out"] == ["original.png", "view.png"]
    output(capsys, *submit(out, "--wait", "1", *options))

    audit = output(capsys, "audit", str(out / "party.png"))
    provenance = audit["claims"][0]["story"]
    assert audit["headline"] == f"{PHRASE}: registered, verified"
    assert (provenance["public"], provenance["record_count"]) == (False, 1)
    assert (
        provenance["model"]["details"].items() >= {"detector": "drawn faces", "faces_replaced": "1"}.items()
    )
    assert output(capsys, "detect", str(out / "party.png"))["headline"].startswith(
        f"This image is a {PHRASE}, "
    )
    assert json.loads(page(node, f"/v1/images/{provenance['pixel_hash']}"))["headline"].startswith(PHRASE)
    shown = page(node, f"/image/{provenance['pixel_hash']}").decode().partition("<main")[2]
    assert PHRASE in shown
    assert "AI-generated" not in shown

    proof = page(node, f"/v1/evidence/{provenance['pixel_hash']}")
    pixels = decode_image(PHOTO)
    result_look = perceptual_hash(decode_image((out / "party.png").read_bytes()))
    for digest in (hashlib.sha256(PHOTO).digest(), pixel_hash(pixels), perceptual_hash(pixels), result_look):
        assert digest not in proof
        assert digest.hex().encode() not in proof
    for original in photos.iterdir():
        assert output(capsys, "audit", str(original), code=1)["result"] == "not-found"


def test_a_result_stays_private_however_it_is_submitted(
    node: ApiThread, photos, tmp_path, capsys: Capture
) -> None:
    anonymize_files(photos, tmp_path / "all" / "out", DETECTOR)
    with marking.marker() as marker:
        anonymize_files(photos, tmp_path / "marked", DETECTOR, marker=marker)
    (tmp_path / "moved").mkdir()
    shutil.copy(tmp_path / "marked" / "party.png", tmp_path / "moved")
    archive = shutil.make_archive(str(tmp_path / "packed"), "zip", tmp_path / "all")
    for batch in (tmp_path / "all" / "out" / "party.png", tmp_path / "moved", Path(archive)):
        found = output(capsys, *submit(batch, "--dry-run"))
        assert (found["public"], found["images"]) == (False, 1)

    assert "any image in which" in failure(capsys, *submit(tmp_path / "all" / "out" / "view.png"))[1]
    for folder in (tmp_path / "all", tmp_path / "moved"):
        (folder / "original.png").write_bytes(PHOTO)
        assert "with other images" in failure(capsys, *submit(folder))[1]


def test_mark_refuses_results_and_names_the_option_that_marks_them(photos, tmp_path, capsys: Capture) -> None:
    out = tmp_path / "all" / "out"
    anonymize_files(photos, out, DETECTOR)
    with marking.marker() as marker:
        anonymize_files(photos, tmp_path / "marked", DETECTOR, marker=marker)
    moved = shutil.copy(tmp_path / "marked" / "party.png", tmp_path / "moved.png")
    (tmp_path / "link.png").symlink_to(out / "party.png")
    archive = shutil.make_archive(str(tmp_path / "packed"), "zip", tmp_path / "all")
    output(capsys, "certificate", "new", "Example GmbH")
    for given in (out, out.parent, out / "party.png", tmp_path / "link.png", archive, moved):
        assert run(["mark", str(given), "--out", str(tmp_path / "copies")]) == 3
        assert "anonymize --mark" in capsys.readouterr().err
    assert not list((tmp_path / "copies").rglob("*.png"))

    (photos / "anonymization.json").write_text('{"by": "another program"}')
    mark = ("mark", str(photos), "--out", str(tmp_path / "copies"))
    assert run(list(mark)) == 5
    assert "show real people" in capsys.readouterr().err
    assert len(output(capsys, *mark, "--disclose", "crops")) == 2


def test_a_result_that_the_record_does_not_list_is_not_published(
    node: ApiThread, photos, tmp_path, capsys: Capture
) -> None:
    (tmp_path / "all").mkdir()
    shutil.move(photos, tmp_path / "all")
    anonymize_files(tmp_path / "all", tmp_path / "out", DETECTOR)
    folder = tmp_path / "out" / "photos"
    (folder / "view.png").unlink()
    (folder / "party.png").write_bytes(file_of(scene(400, 300)))  # as if edited by hand
    for batch in (folder, folder / "party.png"):
        assert "was changed after" in failure(capsys, *submit(batch, "--dry-run"))[1]


def test_a_version_1_folder_is_continued_with_another_model_and_names_both(photos, tmp_path) -> None:
    out, old = tmp_path / "out", "ab" * 32
    anonymize_files(photos / "party.png", out, DETECTOR)
    record = json.loads((out / "anonymization.json").read_text())
    entry = {
        key: record["images"]["party.png"][key] for key in ("sha256", "width", "height", "replaced", "filled")
    }
    version_1 = {
        "format": "facechain-anonymization-1",
        "weights": old,
        "detector": DETECTOR.name,
        "steered": True,
    }
    (out / "anonymization.json").write_text(json.dumps(version_1 | {"images": {"party.png": entry}}))
    (photos / "wedding.png").write_bytes(PHOTO)
    assert anonymize_files(photos, out, DETECTOR).failed == ()

    (stage,) = read_images([out / "party.png", out / "wedding.png"]).stages
    details = dict(stage.details)
    assert stage.artifact == bytes(32)
    assert (details["content"], details["images"]) == (PHRASE, "2")
    assert details["model_1"] == f"weights {old}; images: 1"
    assert details["model_2"] == f"weights {record['weights']}; images: 1"
    for name, weights in (("party.png", old), ("wedding.png", record["weights"])):
        (stage,) = read_images([out / name]).stages
        assert (stage.artifact.hex(), "model_1" in dict(stage.details)) == (weights, False)


def test_results_that_a_program_lists_stay_private(photos, tmp_path) -> None:
    anonymize_files(photos, tmp_path / "out", DETECTOR)
    result = tmp_path / "out" / "party.png"
    assert not read_images([result]).public
    for other in (photos / "party.png", PHOTO):
        with pytest.raises(BatchRejected, match="with other images"):
            read_images([result, other])
