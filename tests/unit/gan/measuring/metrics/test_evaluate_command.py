"""What `facechain evaluate` says about its subject and its registration, and how it measures finished images."""

import json
import shutil
from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest
from PIL import Image

from facechain.cli.main import run
from facechain.consensus.enums_and_permissions import StageType
from facechain.gan.base.provenance_records import make_record, read_stages, training_record, write_stages
from facechain.gan.measuring.metrics import evaluate, extractors
from facechain.gan.measuring.metrics import evaluate as evaluation
from facechain.gan.measuring.metrics.extractors import Features
from facechain.gan.models.checkpoints import save_generator
from facechain.gan.models.generators.load_generator import file_digest, open_any_generator
from facechain.gan.real_faces.datasets import open_dataset, split_by_identity
from facechain.gan.real_faces.identities import PeopleRule
from support.cluster_charts import skip_charts
from support.commands import failure, output
from support.faces import made_faces, write_folder
from support.onnx_generators import write_portraits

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


def test_evaluation_that_ends_meanwhile_is_kept(capsys, monkeypatch):
    command, evaluate = [*EVALUATE, "--generator", "run", "--out", "run"], evaluation.evaluate
    output(capsys, *command, "--no-distances")

    def evaluate_later(*arguments, **options):
        monkeypatch.setattr(evaluation, "evaluate", evaluate)
        other.update(output(capsys, *command, "--beside", "run"))
        return evaluate(*arguments, **options)

    other = {}
    monkeypatch.setattr(evaluation, "evaluate", evaluate_later)
    merged = output(capsys, *command, "--beside", "run", "--no-distances")
    assert {item["name"] for item in merged["measures"]} == {item["name"] for item in other["measures"]}
    assert [stage.stage_type for stage in open_any_generator("run")[1]].count(StageType.EVALUATION) == 3


@pytest.mark.parametrize("out", ["run", "elsewhere"])
def test_generator_that_is_replaced_meanwhile_gets_no_record(capsys, monkeypatch, out):
    (loaded, (dataset, trained)), evaluate = open_any_generator("run"), evaluation.evaluate

    def evaluate_while_training_ends(*arguments, **options):
        save_generator(loaded.path, loaded.module, loaded.config, images_seen=10**6)
        write_stages(Path("run"), [dataset, replace(trained, artifact=file_digest(loaded.path))])
        return evaluate(*arguments, **options)

    monkeypatch.setattr(evaluation, "evaluate", evaluate_while_training_ends)
    code = run([*EVALUATE, "--generator", "run", "--out", out, "--no-distances"])
    assert StageType.EVALUATION not in [stage.stage_type for stage in open_any_generator("run")[1]]
    if out == "run":
        assert code != 0
        assert "was replaced while it was being measured" in capsys.readouterr().err
    else:
        assert code == 0
        assert training_record(read_stages(Path(out, "stage.json"))).artifact == loaded.digest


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


@pytest.mark.parametrize("miscount", [0, 1])
def test_images_are_compared_with_the_people_that_their_run_held_out_or_get_a_caveat(capsys, miscount):
    Path("faces/labels.csv").unlink()
    guessed = open_dataset(Path("faces"), resolution=16)
    named = guessed.named_by(PeopleRule.TABLES)  # a private run does not guess that folders are people
    held_out = len(split_by_identity(named, holdout_share=0.5)[1])
    by_default = split_by_identity(guessed, holdout_share=0.5)[1]
    assert len(by_default) != held_out
    facts = {"images": 60, "identities": 0, "heldout_images": held_out + miscount, "heldout_share": 0.5}
    data = make_record(StageType.DATASET, "faces", facts, source=None, artifact=bytes.fromhex(named.digest))
    write_stages(shutil.copytree(Path("faces"), Path("set")), [data])
    assert run(["evaluate", "--images", "set", "--data", "faces", "--no-distances", "--json"]) == 0
    printed = capsys.readouterr()
    assert ("cannot tell whether" in printed.err) == bool(miscount)
    assert json.loads(printed.out)["real_faces"] == (len(by_default) if miscount else held_out)


def test_only_images_of_one_size_are_led_to_cluster(capsys):
    shutil.copytree("faces", "mixed")
    Image.new("RGB", (20, 24)).save("mixed/other.png")
    for images in ("faces", "mixed"):
        assert run([*EVALUATE, "--images", images, "--count", "99", "--no-distances"]) == 0
        assert ("facechain cluster" in capsys.readouterr().err) == (images == "faces")


def test_an_evaluation_of_a_generator_spares_a_batch_and_the_records_of_another_generator(capsys, caplog):
    produce(capsys)
    Path("other").mkdir()
    write_portraits(Path("other/generator.onnx"), side=16)
    evaluate_into = (*EVALUATE, "--generator", "run", "--no-distances", "--out")
    output(capsys, *evaluate_into, "other")
    output(capsys, *evaluate_into, "other", "--beside", "other")
    write_stages(Path("other"), open_any_generator("other")[1])
    assert "would replace its records" in failure(capsys, *evaluate_into, "other")[1]
    before = Path("batch/batch.json").read_bytes()
    output(capsys, *evaluate_into, "batch")
    assert "batch is a batch" in caplog.text
    assert Path("batch/batch.json").read_bytes() == before
