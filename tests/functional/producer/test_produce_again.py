"""A second `produce` does not register what the user has since corrected, or has kept private."""

import shutil
from pathlib import Path

import pytest

from facechain.cli.main import run
from facechain.client.submitting.outbox.store import FOLDER, Outbox
from support.cluster_charts import skip_charts
from support.commands import output
from support.onnx_generators import write_portraits

FACES = ("--generator", "p.onnx", "--count", "4")


@pytest.fixture(autouse=True)
def _in_a_folder_with_a_generator(tmp_path, monkeypatch, image_node):
    monkeypatch.chdir(tmp_path)
    skip_charts(monkeypatch)
    write_portraits(Path("p.onnx"))


def test_a_waiting_batch_is_not_registered_for_a_folder_that_has_changed(capsys, silent):
    output(capsys, "generate", *FACES, "--out", "faces")
    command = ("produce", "--images", "faces", "--model", "m", "--out", "batch", "--key", "sam")
    assert run([*command, "--api", silent, "--timeout", "0.1"]) != 0
    Path("faces/labels.csv").write_text("file,hat\n00000000.png,1")
    assert run(list(command)) == 3
    assert "differs in the files or labels of --images" in capsys.readouterr().err
    Path("faces/labels.csv").unlink()
    shutil.copytree(Path("faces").rename("backup"), "faces")
    assert output(capsys, *command)["receipt"]


def extend(seed, *options):
    return run(["produce", *FACES, "--no-submit", "--seed", seed, "--first", "4", "--out", "more", *options])


def test_first_does_not_publish_a_seed_that_submit_kept_private(capsys):
    seed = output(capsys, "produce", *FACES, "--no-submit", "--out", "batch")["seed"]
    output(capsys, "submit", "--batch", "batch", "--key", "sam", "--private")
    assert extend(seed) == 3
    assert "a private batch has this seed" in capsys.readouterr().err
    output(capsys, "submit", "--batch", "batch", "--key", "sam", "--disclose", "withheld")
    assert extend(seed) == 0


def test_first_recognises_a_private_batch_of_another_data_directory_or_warns(capsys):
    made = output(
        capsys, "produce", *FACES, "--no-submit", "--private", "--out", "batch", "--data-dir", "other"
    )
    assert extend(made["seed"]) == 3
    assert "a private batch has this seed" in capsys.readouterr().err
    assert extend(made["seed"], "--out", "elsewhere/more") == 0
    assert "stop and add --private" in capsys.readouterr().err


@pytest.mark.parametrize("is_signed", [False, True])
def test_a_waiting_round_becomes_private_unless_it_is_signed(is_signed, capsys, silent, data_dir):
    rounds = ("produce", *FACES, "--batches", "1", "--out", "out", "--key", "sam")
    output(capsys, *rounds, "--no-submit")
    outage = () if is_signed else ("--api", silent, "--timeout", "0.1")
    run(["submit", "--batch", "out/batch-000001", "--key", "sam", *outage])
    outbox = Outbox(data_dir / FOLDER)
    assert [batch.draft().public for batch in outbox.batches()] == [True]
    assert run([*rounds, "--private"]) == 0
    assert [batch.draft().public for batch in outbox.batches()] == [is_signed]
    assert ("stays public" in capsys.readouterr().err) == is_signed


def test_nothing_is_generated_for_a_withdrawn_model(capsys):
    command = ("produce", *FACES, "--cluster-by", "pixels", "--model", "m", "--key", "sam", "--out")
    model = output(capsys, *command, "first")["receipt"]["stages"][0]["id"]
    output(capsys, "retract", model, "--reason", "a leak", "--key", "sam")
    assert (run([*command, "second"]), list(Path().glob("*second*"))) == (5, [])
    assert f"outbox drop {model}" in capsys.readouterr().err
    assert run(["outbox", "drop", model]) == 0
    assert output(capsys, *command, "second")["receipt"]["stages"][0]["id"] != model
