"""The commands that each step prints lead from `train` to a full report, without a word being changed."""

import json
import re
import shlex
from pathlib import Path

import pytest

from facechain.cli.main import run
from facechain.gan.measuring.metrics import frechet
from support.commands import output
from support.faces import made_faces, write_zip

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("cpu", "small_charts")]

TRAIN = ["train", "--data", "my faces.zip", "--out", "my run", "--preset", "tiny", "--holdout-share", "0.5"]


@pytest.fixture(autouse=True)
def _home(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("FACECHAIN_DATA_DIR", str(tmp_path / "data"))
    # These only make the steps quicker.
    monkeypatch.setenv("FACECHAIN_PRODUCE_COUNT", "16")
    monkeypatch.setenv("FACECHAIN_PRIVACY_REPORT_GENERATED", "32")
    monkeypatch.setenv("FACECHAIN_PRIVACY_REPORT_VERIFIER", "false")
    monkeypatch.setenv("FACECHAIN_REPORT_MINING_BLOCKS", "0")
    monkeypatch.setattr(frechet, "INPUT_SIDE", 32)
    write_zip(made_faces(people=70, per_person=3), Path("my faces.zip"))


def commands_in(text):
    return [shlex.split(line) for line in re.findall(r"`facechain (.*?)`", text)]


@pytest.mark.parametrize("is_private", [False, True], ids=["plain", "private"])
def test_the_printed_commands_lead_from_training_to_a_full_report(capsys, monkeypatch, is_private):
    # So short a run may draw only a few faces, and would then be told to train again.
    monkeypatch.setattr("facechain.gan.training.collapse.Distinctness.is_low", lambda *_: False)
    words, steps = [*TRAIN, *(["--dp-epsilon", "10"] if is_private else [])], {}
    while words[0] != "submit":
        code, printed = run(words), capsys.readouterr()
        assert code == 0, printed.err
        steps[words[0]] = words, printed
        assert printed.err.splitlines()[-1].startswith("next: ")
        (words,) = commands_in(printed.err.splitlines()[-1])
    assert list(steps) == ["train", "evaluate", "privacy-report", "produce", "report"]
    assert "--no-submit" in steps["produce"][0]
    verdict = steps["privacy-report"][1].out
    assert verdict.startswith("VERDICT: ")
    assert "not measured  release filter" not in verdict
    assert not re.search(r"\d\.\d{5}", verdict)
    missing = [line for line in steps["report"][1].out.splitlines() if line.startswith("missing")]
    assert ["receipt" in line for line in missing] == [True]
    labels = {stage["label"] for stage in json.loads(Path("my run-batch/batch.json").read_text())["stages"]}
    measured = {"evaluation", "privacy", "filter"}
    assert measured & labels == (set() if is_private else measured)


def test_each_hint_of_a_report_adds_its_part_to_the_next_report(capsys):
    output(capsys, *TRAIN, "--dp-epsilon", "10")
    missing = output(capsys, "report", "my run")["missing"]
    for left in (3, 2, 1):
        measure, report = commands_in(missing[0].replace("--data FACES", "--data 'my faces.zip'"))
        output(capsys, *measure)
        missing = output(capsys, *report)["missing"]
        assert len(missing) == left
