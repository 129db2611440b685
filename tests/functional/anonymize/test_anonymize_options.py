"""`facechain anonymize` with covers, high sensitivity and a kept credit, and its warning of a crop that does not fit."""

import re
from functools import partial

import numpy as np
import pytest
from PIL import ExifTags, Image

from facechain.cli.errors import ExitCode
from facechain.cli.main import run
from facechain.media import anonymization
from facechain.media.faces.detection import FaceSearch
from support.commands import output
from support.photographs import drawn_faces, scene


@pytest.fixture
def command(tmp_path, monkeypatch):
    """The command for a photograph with a credit, one clear face and one that only high sensitivity finds."""
    search = partial(FaceSearch, drawn_faces, name="drawn faces")
    monkeypatch.setattr(
        anonymization,
        "open_detector",
        lambda _, sensitivity, **__: search(sensitivity=sensitivity),
        raising=False,
    )
    exif = Image.Exif()
    exif[ExifTags.Base.Artist] = "A. Photographer"
    Image.fromarray(scene(180, 180, (30, 40, 60), (150, 150, 9))).save(tmp_path / "party.png", exif=exif)
    return ["anonymize", str(tmp_path / "party.png"), "--out", str(tmp_path / "out")]


def test_the_options_reach_the_result(command, capsys, tmp_path):
    options = ("--no-replace", "--cover", "mosaic", "--sensitivity", "high", "--keep-credit")
    (image,) = output(capsys, *command, *options)["images"]
    assert [(face["replaced"], face["fill_reason"]) for face in image["faces"]] == [(False, "requested")] * 2
    with Image.open(tmp_path / "out" / "party.png") as result:
        assert result.getexif()[ExifTags.Base.Artist] == "A. Photographer"
        assert 1 < len(np.unique(np.asarray(result)[45:95, 35:70].reshape(-1, 3), axis=0)) <= 12


@pytest.mark.parametrize(
    "first, second, named",
    [
        (("--no-replace", "--cover", "blur"), ("--no-replace",), "--cover"),
        (("--keep-credit",), (), "--keep-credit"),
    ],
)
def test_a_second_run_says_that_finished_results_do_not_follow_its_options(
    command, capsys, tmp_path, *, first, second, named
):
    command += ["--data-dir", str(tmp_path / "data")]
    for options, warnings in ((first, 0), (first, 0), (second, 1)):
        assert run([*command, *options]) == 0
        messages = capsys.readouterr().err
        assert (
            messages.count("still applies") == len(re.findall(f"{named} .* 1 earlier", messages)) == warnings
        )
    (tmp_path / "out" / "party.png").unlink()
    assert output(capsys, *command, *second)["images"][0]["other_options"] == []


def test_no_replace_fails_for_a_finished_result_with_replaced_faces(command, capsys, tmp_path):
    assert run(command) == 0
    assert run([*command, "--no-replace"]) == ExitCode.REFUSED
    assert "has replaced faces, not covered ones" in " ".join(capsys.readouterr().err.split())
    (tmp_path / "out" / "party.png").unlink()
    for _ in ("first run", "second run"):
        assert run([*command, "--no-replace"]) == 0


def test_result_whose_photograph_is_gone_is_named(command, capsys, tmp_path):
    assert output(capsys, *command)["without_photograph"] == []
    command[1] = str((tmp_path / "party.png").rename(tmp_path / "other.png"))
    assert output(capsys, *command)["without_photograph"] == ["party.png"]
    assert run(command) == 0
    assert "delete its result too" in " ".join(capsys.readouterr().err.split())


def test_a_crop_that_does_not_fit_is_named_in_the_output_and_on_the_sheet(command, capsys, tmp_path):
    for _ in ("first run", "second run"):
        assert run([*command, "--aligned"]) == 0
        assert "party.png: The crop does not seem to have" in capsys.readouterr().err
    assert "The crop does not seem to have" in (tmp_path / "out" / "contact-sheet.html").read_text()
    assert len(output(capsys, *command, "--aligned")["images"][0]["warnings"]) == 1


@pytest.mark.parametrize(
    "options", [("--sensitivity", "high"), ("--k", "2", "--no-replace"), ("--k", "2", "--keep-credit")]
)
def test_options_that_would_have_no_effect_are_refused(command, options):
    assert run([*command, "--aligned", *options]) == ExitCode.USAGE


def test_the_summary_counts_detections_that_are_only_suggested(command, capsys, monkeypatch):
    unsure = FaceSearch(partial(drawn_faces, confidence=0.4), name="unsure")
    monkeypatch.setattr(anonymization, "open_detector", lambda *_, **__: unsure)
    assert run([*command]) == ExitCode.OK
    assert "1 uncertain detection" in capsys.readouterr().out
    assert output(capsys, *command)["images"][0]["suggestions"] == 1
