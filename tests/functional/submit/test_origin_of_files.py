"""Every way of publishing treats real faces, a sheet of them, and anonymised photographs alike."""

import io
import json
import os
import shutil
import stat
from pathlib import Path

import numpy as np
import pytest
from PIL import Image

from facechain.cli.main import run
from facechain.client import ClientError, NodeClient
from facechain.client.base.low_level_client import NodeApi
from facechain.gan.measuring.privacy.pair_sheet import write_pair_sheet
from facechain.media.anonymization import ALIGNED, anonymize_files
from facechain.media.dataset.layout import MEDOIDS_FILE
from facechain.media.marks.origin_label import OriginLabel, read_origin_label
from facechain.media.pixels.pixel_hashing import decode_image
from facechain.system.files.file_names import ORIGIN_FILE
from support.chain import SUBMITTER
from support.commands import output
from support.folder_trees import image, read_tree, write_tree

SIGNED = ("--key", "sam", "--wait", "1")
DISCLOSE = ("--disclose", "crops")
PRODUCE = ("produce", "--model", "ours", "--clusters", "1", "--out", "batch", "--images")
CROPS = {"single/a-1.png": image(1), "crops.jsonl": b'{"format": "facechain-crops-1"}\n'}
CROP, REFUSED, PRIVATE, SILENT = "needs disclosure", "refused", "private", "silent"


def crops():
    return write_tree("ours", CROPS) / "single" / "a-1.png"


def sheet():
    faces = np.zeros((2, 16, 16, 3), np.uint8)
    write_pair_sheet(path := Path("ours/single/sheet.png"), [(*faces, "1.0")], "left: generated")
    return path


def anonymized():
    anonymize_files(write_tree("photos", {"single/a.png": image(1, side=64)}), "ours", ALIGNED)
    return Path("ours/single/a.png")


def honest():
    """Another program's files have the names of our records, and a run's sheet lies in the folder above."""
    sheet().rename("sheet.png")
    return write_tree("ours", {**CROPS, "crops.jsonl": b'{"wheat": 1}\n'}) / "single" / "a-1.png"


def linked(file):
    Path("links").mkdir()
    Path("links", file.name).symlink_to(file.resolve())
    return "links"


FORMS = {
    "folder": lambda file: "ours",
    "subfolder": lambda file: str(file.parent),
    "file": str,
    "zip": lambda file: shutil.make_archive("all", "zip", "ours"),
    "link": linked,
}
COMMANDS = {
    "submit": lambda path: ("submit", "--batch", path, *SIGNED),
    "publish folder": lambda path: ("submit", "--batch", path, "--publish-folder", *SIGNED),
    "produce": lambda path: (*PRODUCE, path, *SIGNED),
    "produce only": lambda path: (*PRODUCE, path, "--no-submit"),
    "mark": lambda path: ("mark", path, "--out", "marked"),
}
ORIGINS = (crops, sheet, anonymized, honest)
TABLE = {
    # way, and the forms that it takes: the outcome for each of ORIGINS
    ("submit", "folder subfolder file zip"): (CROP, REFUSED, PRIVATE, SILENT),
    ("publish folder", "folder subfolder zip"): (CROP, REFUSED, REFUSED, SILENT),
    ("produce", "folder subfolder zip link"): (CROP, REFUSED, REFUSED, SILENT),
    ("produce only", "folder"): (CROP, REFUSED, REFUSED, SILENT),
    ("mark", "folder subfolder file zip link"): (CROP, REFUSED, REFUSED, SILENT),
    ("python", "folder subfolder file zip"): (CROP, REFUSED, PRIVATE, SILENT),
    ("python list", "file"): (CROP, REFUSED, PRIVATE, SILENT),
}
CELLS = [
    pytest.param(way, form, origin, outcome, id=f"{way}-{form}-{origin.__name__}")
    for (way, forms), outcomes in TABLE.items()
    for form in forms.split()
    for origin, outcome in zip(ORIGINS, outcomes, strict=True)
]


def outcome_in_python(images):
    with NodeClient() as node:
        try:
            receipt = node.submit(images, key=SUBMITTER, wait=1)
        except ClientError as error:
            if "show real people" in str(error):
                return CROP
            return REFUSED if "real faces" in str(error) else str(error)
    return SILENT if receipt.to_json()["publication"] == "published" else PRIVATE


@pytest.mark.parametrize("way, form, origin, outcome", CELLS)
def test_each_origin_has_its_outcome_on_each_way(way, form, origin, outcome, *, typed, capsys):
    path = FORMS[form](origin())
    if way.startswith("python"):
        assert outcome_in_python([Path(path)] if way == "python list" else Path(path)) == outcome
        return
    if way == "mark":
        output(capsys, "certificate", "new", "Example Lab")
    text = " ".join(
        typed(
            *COMMANDS[way](path), code={CROP: 5, REFUSED: 5 if origin is sheet else 3}.get(outcome, 0)
        ).split()
    )
    assert ("show real people" in text) == (outcome == CROP)
    assert ("--disclose crops" in text) == (outcome == CROP)
    assert ("private:" in text) == (outcome == PRIVATE)
    if outcome == REFUSED:
        assert ("real faces" if origin is sheet else "anonymised") in text
    if outcome in {CROP, REFUSED}:
        assert not Path("batch").exists()
        assert not list(Path("marked").rglob("*.png"))


@pytest.mark.parametrize("options", [(), ("--remove-prompts",)])
def test_a_copy_is_recognised_by_its_label_also_after_marking(options, typed, capsys):
    write_tree("ours", {"1.png": OriginLabel.REAL_FACES.written_into(image(1))})
    output(capsys, "certificate", "new", "Example Lab")
    typed(*COMMANDS["mark"]("ours"), "--yes", code=5)
    typed(*COMMANDS["mark"]("ours"), *options, *DISCLOSE)
    assert "show real people" in " ".join(typed(*COMMANDS["submit"]("marked"), "--private", code=5).split())


@pytest.mark.parametrize("options", [(), ("--mark",)])
def test_a_copy_of_a_produced_crop_is_recognised_by_its_label(options, typed, capsys):
    crop = crops()
    output(capsys, "certificate", "new", "Example Lab")
    typed(*COMMANDS["produce only"]("ours"), *options, *DISCLOSE)
    (copy,) = Path(shutil.copytree("batch/images", "copy")).iterdir()
    assert decode_image(copy.read_bytes()) == decode_image(crop.read_bytes())
    assert "show real people" in " ".join(typed(*COMMANDS["submit"]("copy"), code=5).split())
    typed(*COMMANDS["submit"]("batch"), *DISCLOSE)
    typed("audit", str(copy))
    typed("audit", "batch")


def test_other_produced_images_get_no_label(typed):
    honest()
    typed(*COMMANDS["produce only"]("ours"))
    assert read_origin_label(Path("batch/images/00000000.png").read_bytes()) is None


def labelled_copy():
    write_tree("ours", {"1.png": OriginLabel.REAL_FACES.written_into(image(1))})


@pytest.mark.parametrize("way, out", [("produce only", "batch"), ("mark", "marked")])
@pytest.mark.parametrize("origin, mode", [(crops, 0o700), (labelled_copy, 0o700), (honest, 0o755)])
def test_only_a_folder_of_real_faces_is_closed_to_others(way, out, origin, mode, *, typed, capsys):
    origin()
    output(capsys, "certificate", "new", "Example Lab")
    earlier = os.umask(0o022)
    try:
        typed(*COMMANDS[way]("ours"), *DISCLOSE)
    finally:
        os.umask(earlier)
    assert stat.S_IMODE(Path(out).stat().st_mode) == mode


def test_a_copy_of_an_anonymised_photograph_is_treated_like_its_original(typed, capsys):
    write_tree("copy", {"1.png": anonymized().read_bytes()})
    output(capsys, "certificate", "new", "Example Lab")
    assert output(capsys, *COMMANDS["submit"]("copy"))["publication"] == "private"
    for way in ("mark", "produce"):
        assert "anonymised" in typed(*COMMANDS[way]("copy"), code=3)


def test_the_sheets_of_clustered_crops_are_never_published(typed):
    write_tree("ours", {f"{n}.png": OriginLabel.REAL_FACES.written_into(image(n)) for n in range(4)})
    typed("cluster", "--images", "ours", "--out", "clusters", "--clusters", "2", "--cluster-by", "pixels")
    text = typed(*COMMANDS["submit"](f"clusters/{MEDOIDS_FILE}"), *DISCLOSE, code=5)
    assert "real faces" in " ".join(text.split())


@pytest.mark.parametrize(
    "steps, paths",
    [
        ([COMMANDS["mark"]("ours")], ["marked", "marked/single", "marked/single/a-1.png"]),
        ([COMMANDS["produce only"]("ours")], ["batch", "batch/images", "batch/images/00000000.png"]),
        ([COMMANDS["mark"]("ours"), COMMANDS["produce only"]("marked")], ["batch"]),
        ([COMMANDS["produce only"]("ours"), COMMANDS["mark"]("batch/images")], ["marked"]),
    ],
)
def test_real_faces_are_still_known_after_a_script_has_made_copies(steps, paths, typed, capsys):
    crops()
    output(capsys, "certificate", "new", "Example Lab")
    for step in steps:
        typed(*step, *DISCLOSE)
    shutil.rmtree("ours")
    for path in (*paths, shutil.make_archive("all", "zip", ".", paths[0])):
        assert "show real people" in " ".join(typed(*COMMANDS["submit"](path), code=5, is_piped=True).split())


def test_only_the_copies_of_real_faces_get_a_record_and_it_names_nothing(typed, capsys):
    write_tree("all", {f"ward 7/{name}": data for name, data in CROPS.items()} | {"fake/1.png": image(2)})
    output(capsys, "certificate", "new", "Example Lab")
    output(capsys, "mark", "all", "--out", "marked", *DISCLOSE)
    (record,) = (name for name in read_tree("marked") if name.endswith(ORIGIN_FILE))
    assert json.loads(Path("marked", record).read_text()) == {
        "format": "facechain-origin-1",
        "origin": "real-faces",
    }
    assert "warning" not in typed(*COMMANDS["submit"]("marked/fake"))


def test_a_real_face_that_could_not_be_marked_leaves_no_record(typed, capsys):
    output(capsys, "certificate", "new", "Example Lab")
    write_tree("marked", {"a-1.png": image(2)})
    assert run([*COMMANDS["mark"](str(crops())), *DISCLOSE]) != 0
    assert list(read_tree("marked")) == ["a-1.png"]


def test_an_honest_batch_beside_crops_gets_no_alarm(typed, capsys):
    crops()
    write_tree("ours/fake", {"1.png": image(2)})
    typed("produce", "--images", "ours/fake", "--model", "ours", "--out", "ours/batch", "--no-submit")
    assert "origin" not in json.loads(Path("ours/batch/batch.json").read_text())
    assert "warning" not in typed(*COMMANDS["submit"]("ours/batch"))


@pytest.mark.parametrize(
    "way, form", [("submit", "file"), ("publish folder", "folder"), ("produce", "folder")]
)
def test_the_node_is_asked_about_no_refused_crop(way, form, typed, monkeypatch):
    file, asked, call = crops(), [], NodeApi.call
    typed(*COMMANDS["submit"](str(file)), "--private", *DISCLOSE)

    async def recording(self, method, path, *arguments, **options):
        asked.append(path)
        return await call(self, method, path, *arguments, **options)

    monkeypatch.setattr(NodeApi, "call", recording)
    typed(*COMMANDS[way](FORMS[form](file)), code=5)
    assert [path for path in asked if path.startswith(("/v1/images", "/v1/look-ups", "/v1/objects"))] == []


@pytest.mark.parametrize("name", ["a.gif", "a.bmp"])
def test_a_copy_of_an_anonymised_gif_or_bmp_is_not_published(typed, name):
    Image.open(io.BytesIO(image(1, side=64))).save(write_tree("photos", {name: b""}) / name)
    anonymize_files("photos", "ours", ALIGNED)
    write_tree("copy", {name: Path("ours", name).read_bytes()})
    assert "anonymised" in typed(*COMMANDS["publish folder"]("copy"), code=3)


def test_a_copy_of_an_anonymised_photograph_is_not_published_as_an_attachment(typed):
    write_tree("set", {"faces/0.png": image(0), "examples/party.png": anonymized().read_bytes()})
    assert "anonymised" in typed(*COMMANDS["publish folder"]("set"), "--register", "faces", code=3)
