"""Nothing that a private run may publish depends on a real face without noise, or exceeds the budget asked for."""

import io
import json
import secrets
from pathlib import Path

import pytest
import torch

from facechain.cli.main import run
from facechain.gan.models.checkpoints import load_state
from facechain.gan.real_faces.data_record import RECORD_FILE
from facechain.gan.real_faces.datasets import split_by_identity
from facechain.media.dataset.secret_files import SecretSearch
from support.faces import made_faces, png, write_folder

FACES = made_faces(people=24, per_person=1)
TRAIN = ["train", "--data=faces", "--preset=tiny", "--images=16"]


@pytest.fixture(autouse=True)
def _faces(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    write_folder(FACES, Path("faces"))


def publishable(folder):
    """Return a run's files without its secrets, its timings and the salted commitment to its data."""
    files = {}
    for path in folder.rglob("*"):
        name = path.relative_to(folder)
        if (
            not path.is_file()
            or name.parts[0] in {"secret", "operator-only", "tensorboard"}
            or path.suffix == ".lock"
        ):
            continue
        content = path.read_bytes()
        if path.name == "stats.jsonl":
            content = [json.loads(row) | {"images_per_second": 0} for row in content.splitlines()]
        elif name == Path("stage.json"):
            content = json.loads(content)
            del content["stages"][0]["artifact"]
        elif path.name == "train_state.pt":
            torch.save({**load_state(path), "dp_data": ""}, saved := io.BytesIO())
            content = saved.getvalue()
        files[name] = content
    return files


def test_swapping_a_held_out_face_changes_no_publishable_file(monkeypatch):
    monkeypatch.setattr(secrets, "token_bytes", bytes)  # the same noise in both runs
    assert run([*TRAIN, "--out=one", "--dp-epsilon=1"]) == 0
    held_out = split_by_identity(FACES, holdout_share=0.125)[1].names[0]
    Path("faces", held_out).write_bytes(png(made_faces(people=1, per_person=1, seed=5).images[0]))
    assert run([*TRAIN, "--out=two", "--dp-epsilon=1"]) == 0
    first = publishable(Path("one"))
    assert {"variety.json", "dataset.json", "generator.safetensors"} <= {name.name for name in first}
    assert first == publishable(Path("two"))
    record = Path("one", RECORD_FILE).read_bytes()
    assert record != Path("two", RECORD_FILE).read_bytes()
    assert SecretSearch().why_secret("renamed.json", record, lambda: record)


def test_a_run_says_that_its_budget_ended_it_and_resumes_only_with_that_budget(capsys):
    assert (
        run([*TRAIN, "--out=run", "--images=4000", "--dp-epsilon=6", "--set=privacy.noise_multiplier=1"]) == 0
    )
    assert "because the privacy budget is spent" in capsys.readouterr().out
    resume = ["train", "--data=faces", "--out=run", "--resume"]
    for other in ("--dp-epsilon=1", "--dp-delta=1e-7", "--dp-unit=identity", "--set=privacy.epsilon=1"):
        assert run([*resume, other]) == 5
    assert run([*resume, "--dp-epsilon=6"]) == 0
