"""What `facechain evaluate` says about its subject and its registration, and how it measures finished images."""

import json
import shutil
from pathlib import Path

import numpy as np
import pytest

from facechain.cli.main import run
from facechain.gan.metrics import evaluate, extractors
from facechain.gan.metrics.extractors import Features
from support.cluster_charts import skip_charts
from support.commands import failure, output
from support.faces import made_faces, write_folder

EVALUATE = ("evaluate", "--data", "faces", "--holdout-share", "0.4", "--count", "12", "--device", "cpu")
pytestmark = pytest.mark.usefixtures("cpu")


class Pixels:
    """A feature network that costs no time."""

    name, canonical, resizer, weights_sha256 = "pixels", False, "none", "00" * 32

    def features(self, images, _on_images):
        return Features(pooled=images[:, ::4, ::4].reshape(len(images), -1).astype(np.float64))


@pytest.fixture(autouse=True)
def _home(run_folder, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("FACECHAIN_DATA_DIR", str(tmp_path / "data"))
    monkeypatch.setattr(extractors, "open_network", lambda *_, **__: Pixels())
    for chart in ("histogram_comparison", "roc_curve"):
        monkeypatch.setattr(evaluate, chart, lambda *_: None)
    skip_charts(monkeypatch)
    shutil.copytree(run_folder, "run")
    write_folder(made_faces(people=20, per_person=3, seed=1), Path("faces"))


def produce(capsys):
    output(capsys, "produce", "--generator", "run", "--count", "14", "--no-submit", "--out", "batch")
    return [stage["label"] for stage in json.loads(Path("batch/batch.json").read_text())["stages"]]


def test_the_output_names_the_generator_and_begins_with_the_known_figures(capsys):
    assert run([*EVALUATE, "--generator", "run"]) == 0
    brief = capsys.readouterr().out
    assert brief.startswith("EVALUATED: the generator run ")
    assert [line.split()[0] for line in brief.splitlines()[4:8]] == [
        "Fréchet",
        "kernel",
        "precision",
        "recall",
    ]
    assert "biased upwards" in brief
    assert "FID" not in brief
    assert "uaci" not in brief
    assert run([*EVALUATE, "--generator", "run", "--verbose", "--no-distances"]) == 0
    verbose = capsys.readouterr().out
    assert "uaci" in verbose
    assert "not measured" in verbose


@pytest.mark.parametrize("out, is_registered", [("run", True), ("elsewhere", False)])
def test_what_is_said_about_registration_is_true(capsys, out, is_registered):
    assert run([*EVALUATE, "--generator", "run", "--out", out]) == 0
    said = capsys.readouterr().err
    assert ("will be registered" in said) == is_registered
    assert ("--out run`" in said) != is_registered
    assert ("evaluation" in produce(capsys)) == is_registered


def test_images_are_measured_without_a_record(capsys):
    produce(capsys)
    of_batch = output(capsys, *EVALUATE, "--images", "batch", "--out", "measured")
    assert of_batch["images"] == 14, "the batch's charts are not faces"
    assert of_batch["count"] == 12
    assert "generator_sha256" not in of_batch
    assert [path.name for path in Path("measured").iterdir()] == ["evaluation.json"]
    of_folder = output(capsys, *EVALUATE, "--images", "faces")
    assert of_folder["data_sha256"] == of_batch["data_sha256"]
    assert of_folder["measures"][0]["value"] < of_batch["measures"][0]["value"]


def test_an_evaluation_of_images_stays_apart_from_all_records(capsys):
    produce(capsys)
    for options, cause in (
        (("--out", "run"), "a training run"),
        (("--out", "batch"), "a batch"),
        (("--beside", "run"), "--beside"),
        (("--generator", "run"), "cannot be used together"),
    ):
        assert cause in failure(capsys, *EVALUATE, "--images", "batch", *options)[1]
    assert not list(Path().rglob("evaluation.json"))
