"""`produce --recognizer` and `privacy-report --recognizer`, on drawn people."""

import hashlib
import json
import shutil
from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest

from facechain.cli.main import run
from facechain.gan.base.errors import ConfigError, FilterError
from facechain.gan.measuring.privacy.set_report import open_comparison, open_set, report_on_set
from facechain.gan.producing.existing_images.image_folder import open_image_folder
from facechain.gan.producing.filtering.build_release_filter import ReferenceFaces
from facechain.gan.producing.source import BatchSource
from facechain.media.faces.detection import yunet
from support.photographs import DETECTOR
from support.recognizers import faceless, photograph, write_images, write_real_people, write_recognizer

pytestmark = pytest.mark.usefixtures("small_charts")

RATE = 1e-4
KNOWN = [f"known-{person}.png" for person in range(40, 52)]
MATCHING = sorted([*KNOWN, "copy.png", "wall.png"])


@pytest.fixture(scope="module")
def home(tmp_path_factory):
    """A folder with the real people, a recogniser, and a set in which some of them reappear."""
    home = tmp_path_factory.mktemp("recognizer")
    write_real_people(home / "real")
    write_recognizer(home / "r.onnx")
    noisy = (photograph(60)[:, ::-1] + np.random.default_rng(0).normal(0, 10, (64, 64, 3))).clip(0, 255)
    images = {name: photograph(person, 5) for person, name in enumerate(KNOWN, 40)}
    images |= {f"new-{person}.png": photograph(person) for person in range(500, 504)}
    images |= {"copy.png": noisy.astype(np.uint8), "wall.png": faceless(0), "other-wall.png": faceless(1)}
    write_images(home / "set", images)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(yunet, "open_detector", lambda _: DETECTOR)
        patch.chdir(home)
        yield home


def comparison(data="real", recognizer="r.onnx"):
    folder = open_image_folder(Path("set"))
    return open_comparison(
        folder, Path(data), recognizer=Path(recognizer), detector=None, false_match_rate=RATE
    )


@pytest.fixture(scope="module")
def real(home):
    return comparison()


def files_of(folder):
    return {path: path.read_bytes() for path in folder.rglob("*") if path.is_file()}


def test_produce_drops_real_people_and_copies_and_names_images_without_a_face(home, capsys):
    command = f"produce --images set --model m --reference real --recognizer r.onnx --false-match-rate {RATE}"
    command += " --clusters 1 --no-submit --out batch --data-dir data --json"
    assert run(command.split()) == 0
    printed = capsys.readouterr()
    kept = [json.loads(line)["source"] for line in Path("batch/metadata.jsonl").read_text().splitlines()]
    assert kept == [*(f"new-{person}.png" for person in range(500, 504)), "other-wall.png"]
    assert json.loads(printed.out)["without_face"] == ["other-wall.png"]
    assert "only by their pixels (1): other-wall.png" in printed.err
    assert "only by their pixels (1): p0/wall.png" in printed.err
    stages = json.loads(Path("batch/batch.json").read_text())["stages"]
    (details,) = (dict(stage["details"]) for stage in stages if stage["stage_type"] == "filter")
    assert details["recognizer_sha256"] == hashlib.sha256(Path("r.onnx").read_bytes()).hexdigest()
    assert (details["rejected"], details["kept_without_face"], details["references"]) == ("14", "1", "211")


def test_the_report_names_the_same_images_and_writes_only_its_sheet(home, capsys):
    before = files_of(home)
    command = (
        f"privacy-report set --data real --recognizer r.onnx --false-match-rate {RATE} --data-dir private"
    )
    assert run(command.split()) == 0
    lines = capsys.readouterr().out.splitlines()
    rows = {line.split()[0]: line.split()[1:3] for line in lines[3:17]}
    assert sorted(rows) == MATCHING
    assert (rows["known-40.png"], rows["copy.png"]) == (["p40/0.png", "recognizer"], ["p60/0.png", "pixels"])
    assert lines[0] == "VERDICT: The set matches real people more often than chance explains."
    after = files_of(home)
    (sheet,) = after.keys() - before.keys()
    assert before.items() <= after.items()
    assert (sheet.parent, sheet.stat().st_mode & 0o777) == (home / "private/operator-only", 0o600)


def test_new_people_are_within_chance_and_are_compared_by_skin_tone(real, tmp_path):
    # Two of the dark people are one person under two numbers. One light person's images show two.
    drawn = {0: (600, 600, 600), 1: (600, 600), 2: (602, 602), 3: (603, 604)}
    rows = [(person, who, shot) for person, shown in drawn.items() for shot, who in enumerate(shown)]
    images = {f"{person}-{shot}.png": photograph(who, 10 * person + shot) for person, who, shot in rows}
    write_images(tmp_path / "set", images)
    (tmp_path / "set/damaged.png").write_text("no image")
    table = [
        f"{person}-{shot}.png,{person},{'dark' if person < 2 else 'light'}\n" for person, _, shot in rows
    ]
    (tmp_path / "set/labels.csv").write_text("file,person,Skin tone\n" + "".join(table))
    archive = Path(shutil.make_archive(tmp_path / "packed", "zip", tmp_path / "set"))
    report = report_on_set(
        open_set(archive, Path("real"), tmp_path / "s.png"), real, tmp_path / "s.png"
    ).to_json()
    assert (report["matches"], report["above_chance"], list(report["unreadable"])) == (
        [],
        False,
        ["damaged.png"],
    )
    assert report["strangers"]["total"] >= 20
    groups = {"all": report["people"], **report["people"]["by_skin_tone"]}
    counts = {
        name: [(group[kind]["matches"], group[kind]["total"]) for kind in ("same_person", "different_people")]
        for name, group in groups.items()
    }
    assert counts == {"all": [(5, 6), (6, 30)], "dark": [(4, 4), (6, 6)], "light": [(1, 2), (0, 4)]}


def test_skin_tones_are_measured_in_a_set_without_labels_and_of_mixed_sizes(real, tmp_path):
    images = {}
    for name, colour in {"Zoë": (135, 20, 20), "Ann": (255, 140, 130)}.items():
        for side in (64, 90):
            image = images[f"{name}/{side}.png"] = photograph(0, side=side)
            image[(image[..., 0] == 255) & (image[..., 1] < 255)] = colour
    folder = open_set(
        write_images(tmp_path / "set", images), Path("real"), tmp_path / "s.png", folders_are_people=True
    )
    people = report_on_set(folder, real, tmp_path / "s.png").to_json()["people"]
    assert (people["skin_tones"], list(people["by_skin_tone"])) == ("measured", ["dark", "light"])


@pytest.mark.parametrize("network", [{"gain": 0.0}, {"rows": (0, 16)}])
@pytest.mark.parametrize("second", ["another photograph", "an edited copy"])
def test_a_network_that_cannot_tell_the_people_apart_is_refused(home, tmp_path, network, second):
    data = Path("real")
    if second == "an edited copy":
        data = write_images(
            tmp_path / "unnamed", {f"{person}.png": photograph(person) for person in range(220)}
        )
    with pytest.raises(
        FilterError, match=f"cannot tell the people in {data.name} apart: it recognises {second}"
    ):
        comparison(data, write_recognizer(tmp_path / "blind.onnx", **network))


def test_the_sheet_may_lie_beside_a_folder_images_but_not_in_its_data_set(tmp_path):
    images = write_images(tmp_path / "images", {"0.png": faceless(0)})
    assert open_set(images, Path("/real"), tmp_path / "sheet.png").names == ("0.png",)
    (tmp_path / "metadata.jsonl").write_text('{"file_name": "images/0.png"}\n')
    with pytest.raises(ConfigError, match="shared along with the set"):
        open_set(images, Path("/real"), tmp_path / "sheet.png")


def test_real_images_without_faces_are_refused(home, tmp_path):
    walls = write_images(tmp_path / "walls", {f"{seed}.png": faceless(seed) for seed in range(220)})
    with pytest.raises(FilterError, match="only 0 of the 48 images"):
        comparison(walls)


def test_a_saved_filter_is_opened_again_and_notices_another_recognizer(real, tmp_path):
    source = BatchSource.of_folder(open_image_folder(Path("set")), model=None)
    options = {"kind": "pixels", "false_match_rate": RATE, "holdout_share": 0.125}
    reference = source.reference_faces(Path("real"), recognizer=Path("r.onnx"), **options)
    saved = ReferenceFaces.from_json(json.loads(json.dumps(reference.to_json())))
    assert (saved, saved.recognition) == (reference, reference.recognition)
    assert "recognition" not in source.reference_faces(Path("real"), **options).to_json()
    for_bytes = write_recognizer(tmp_path / "bytes.onnx", floor=3.0, ceiling=255)
    other = replace(saved, recognition=replace(saved.recognition, recognizer=for_bytes)).open_filter()
    assert other.reference_digest != real.reference_digest
    assert real.facts()["recognizer_input"].startswith("-1 to 1 or ")
    assert other.facts()["recognizer_input"] == "0 to 255"
    before = next(saved.earlier_forms()).open_filter()
    assert before.facts()["recognizer_input"] == "-1 to 1"
    assert before.reference_digest != real.reference_digest
    assert other.check(np.stack([photograph(40, 5), photograph(500)])).accepted.tolist() == [False, True]


@pytest.mark.parametrize(
    "command, message",
    [
        ("privacy-report set --data real", "to check a set of images, add --recognizer"),
        ("privacy-report set --data real --recognizer r.onnx --probes 5", "--probes is for a training run"),
        ("privacy-report set --data real --recognizer r.onnx --sheet set/s.png", "shared along with the set"),
        ("privacy-report set --data real --recognizer r.onnx --sheet real/s.png", "part of that data set"),
        ("privacy-report set --data real --recognizer real/labels.csv", "is not a face recogniser"),
        ("privacy-report real/p1 --data real --recognizer r.onnx", "inside the other"),
        ("produce --no-submit --out b --recognizer r.onnx", "has no faces to compare with"),
        (
            "produce --no-submit --out b --recognizer r.onnx --reference real --filter face",
            "cannot be combined",
        ),
    ],
)
def test_a_wrong_command_says_what_to_change(home, capsys, command, message):
    assert run([*command.split(), "--data-dir", "data"]) != 0
    assert message in capsys.readouterr().err


def test_every_face_of_a_group_photograph_is_compared_but_only_main_faces_set_the_threshold(home, tmp_path):
    data = Path(shutil.copytree("real", tmp_path / "real"))
    write_images(data, {"group.png": np.hstack([photograph(person) for person in (700, 701, 702)])})
    reference = BatchSource.of_folder(open_image_folder(Path("set")), model=None).reference_faces(
        data, kind="pixels", false_match_rate=RATE, holdout_share=0.125, recognizer=Path("r.onnx")
    )
    every, first = reference.open_filter(), replace(reference, version=1).open_filter()
    probes = [photograph(person, 3) for person in (700, 701, 702, 500)]
    found = every.compare(probes)
    assert found.is_person.tolist() == [True, True, True, False]
    assert {every.names[row] for row in found.nearest[:3]} == {"group.png"}
    assert first.compare(probes).is_person.sum() == 1
    assert every.people.threshold.value == pytest.approx(first.people.threshold.value, abs=1e-5)
    folder = open_image_folder(
        write_images(tmp_path / "set", {f"{n}.png": face for n, face in enumerate(probes)})
    )
    assert len(report_on_set(folder, every, tmp_path / "sheet.png").matches) == 3


def test_a_report_on_images_without_faces_does_not_call_them_safe(home, tmp_path, capsys):
    walls = write_images(tmp_path / "walls", {f"{seed}.png": faceless(seed) for seed in range(10, 14)})
    options = f"--data real --recognizer r.onnx --false-match-rate {RATE} --sheet {tmp_path / 's.png'}"
    assert run(f"privacy-report {walls} {options}".split()) == 0
    printed = capsys.readouterr().out
    assert "unreliable" in printed
    assert "That is not clearly above chance" not in printed
