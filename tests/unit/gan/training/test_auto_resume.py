"""One command line starts, continues and finishes a run, and a restart never costs a result or privacy."""

import json
import os
import pty
import shutil
import signal
import stat
import subprocess
from pathlib import Path

import pytest

from facechain.cli.main import run
from facechain.gan.measuring.metrics import record_run_quality
from facechain.gan.models.checkpoints import newest_state
from facechain.gan.training import loop, train_generator
from facechain.gan.training.run_lock import lock_run_folder
from facechain.gan.training.step import Trainer
from support.deadline import wait_until
from support.faces import made_faces, write_folder
from support.warm_start import REAL_PROGRAM

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("cpu")]

TRAIN = "train --data faces --out run --preset tiny --device cpu --images 32"
PRIVATE = "--dp-epsilon 50 --dp-delta 0.001 --set privacy.noise_multiplier=2 --holdout-share 0.3"


class Killed(BaseException):
    """Ends a run at once, without a checkpoint."""


@pytest.fixture
def train(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    write_folder(made_faces(people=12, per_person=3), Path("faces"))

    def train(options, code=0):
        found = run(f"{TRAIN} {options}".split())
        messages = capsys.readouterr().err
        assert found == code, messages
        return messages

    return train


def before_step(patch, step, action):
    run_step = Trainer.run_step
    patch.setattr(Trainer, "run_step", lambda trainer: (trainer.step == step and action(), run_step(trainer)))


def kill(*_, **__):
    raise Killed


def contents(*names):
    return [Path("run", name).read_bytes() for name in names]


def test_one_command_starts_continues_and_then_leaves_the_result_alone(train, monkeypatch):
    with monkeypatch.context() as patch:
        before_step(patch, 1, lambda: signal.raise_signal(signal.SIGUSR1))
        assert "run the same command again" in train("--auto-resume", 130)
    assert "resumed after 16 images" in train("--auto-resume --evaluate 2")
    results = contents("generator.safetensors", "stage.json", "stats.jsonl")
    assert b'"evaluation"' in results[1]
    train("--out uninterrupted")
    assert Path("uninterrupted/generator.safetensors").read_bytes() == results[0]
    monkeypatch.setattr(Trainer, "run_step", kill)
    for options in ("", "--evaluate 2"):
        train(f"--auto-resume {options}")
        assert contents("generator.safetensors", "stage.json", "stats.jsonl") == results
    assert "other privacy settings" in train(f"--auto-resume {PRIVATE}", 5)


@pytest.mark.parametrize("moment", ["last step", "evaluation"])
def test_a_signal_stops_the_evaluation_and_the_restart_does_it(train, monkeypatch, moment):
    def warn():
        signal.raise_signal(signal.SIGUSR1)

    extract = record_run_quality.extract_features
    with monkeypatch.context() as patch:
        if moment == "last step":
            before_step(patch, 3, warn)
        else:
            patch.setattr(
                record_run_quality,
                "extract_features",
                lambda *given, **named: warn() or extract(*given, **named),
            )
        assert "its evaluation was stopped" in train("--auto-resume --evaluate 2", 130)
    assert b'"evaluation"' not in contents("stage.json")[0]
    train("--auto-resume --evaluate 2")
    assert b'"evaluation"' in contents("stage.json")[0]


def test_a_generator_without_a_training_state_is_not_overwritten(train):
    train("")
    newest_state(Path("run")).unlink()
    for options in ("--auto-resume", "--auto-resume --dry-run"):
        assert "no training state" in train(options, 3)
    Path("run/generator.safetensors").unlink()
    assert "no training state" in train("--auto-resume", 3)


def test_a_kill_within_the_first_checkpoint_can_be_resumed(train, monkeypatch):
    save = train_generator.save_generator
    with monkeypatch.context() as patch, pytest.raises(Killed):
        patch.setattr(train_generator, "save_generator", lambda *given, **named: kill(save(*given, **named)))
        train("--auto-resume")
    assert "resumed after 32 images" in train("--auto-resume")


def test_resume_stays_strict_and_the_lock_comes_before_the_decision(train):
    assert "nothing to resume" in train("--resume --auto-resume", 3)
    Path("run/generator.safetensors").touch()
    with lock_run_folder(Path("run")):
        assert "in use by another training process" in train("--auto-resume", 3)


@pytest.fixture
def killed_private_run(train, monkeypatch):
    """A private run that was killed after its first report, long before its first checkpoint."""
    with monkeypatch.context() as patch, pytest.raises(Killed):
        patch.setattr(loop, "TICK_STEPS", 1)
        before_step(patch, 1, kill)
        train(f"--auto-resume {PRIVATE}")
    assert Path("run/stats.jsonl").read_text()


@pytest.mark.usefixtures("killed_private_run")
def test_a_private_run_continues_with_its_key_and_only_with_its_own_settings_and_data(train):
    secrets = contents("secret/noise.key", "secret/dataset.salt")
    for options in ("", f"{PRIVATE} --dp-epsilon 40", f"{PRIVATE} --set privacy.clip=2"):
        assert "other privacy settings" in train(f"--auto-resume {options}", 5)
    write_folder(made_faces(people=12, per_person=3, seed=1), Path("others"))
    assert "different data" in train(f"--auto-resume {PRIVATE} --data others", 3)
    assert contents("secret/noise.key", "secret/dataset.salt") == secrets
    assert "resumed after 8 images" in train(f"--auto-resume {PRIVATE}")
    assert contents("secret/dataset.salt") == secrets[1:]
    train(f"--auto-resume {PRIVATE}")
    assert not Path("run/secret/noise.key").exists()


@pytest.mark.usefixtures("killed_private_run")
def test_the_early_state_of_a_private_run_stays_until_a_later_one_is_saved(train, monkeypatch):
    early = newest_state(Path("run"))
    with monkeypatch.context() as patch, pytest.raises(Killed):
        patch.setattr(train_generator, "save_state", kill)
        train(f"--auto-resume {PRIVATE}")
    assert newest_state(Path("run")) == early
    train(f"--auto-resume {PRIVATE}")
    assert [(folder / "generator.safetensors").exists() for folder in Path("run/checkpoints").iterdir()] == [
        True
    ]


@pytest.mark.usefixtures("killed_private_run")
def test_a_private_run_refuses_other_people_for_the_same_images(train):
    table = Path("faces/labels.csv")
    header, *rows = (line.split(",") for line in table.read_text().splitlines())
    column = header.index("identity")
    rows[0][column], rows[-1][column] = rows[-1][column], rows[0][column]
    table.write_text("".join(",".join(row) + "\n" for row in (header, *rows)))
    assert "other people" in train(f"--auto-resume {PRIVATE}", 5)


@pytest.mark.usefixtures("killed_private_run")
def test_a_private_run_that_reported_but_has_no_state_is_not_started_again(train):
    shutil.rmtree("run/checkpoints")
    assert "spend its privacy budget twice" in train(f"--auto-resume {PRIVATE}", 5)


def test_no_file_of_a_run_is_more_readable_than_the_umask_allows(train):
    before = os.umask(0o077)
    try:
        train("")
    finally:
        os.umask(before)
    assert [path for path in Path("run").rglob("*") if stat.S_IMODE(path.stat().st_mode) & 0o077] == []


@pytest.mark.usefixtures("train")
def test_a_closed_terminal_does_not_prevent_the_checkpoint():
    controller, terminal = pty.openpty()
    words = [REAL_PROGRAM, *TRAIN.split(), "--images=900000", "--set=batch=2"]
    variables = os.environ | {"TERM": "xterm"}
    with subprocess.Popen(words, stdout=terminal, stderr=terminal, env=variables) as process:
        try:
            os.close(terminal)
            screen = b""
            while b"train 0 of" not in screen:
                screen += os.read(controller, 4096)
            os.close(controller)
            stats = Path("run/stats.jsonl")
            wait_until(lambda: stats.read_text().count("\n") > 1, seconds=60, what="steps without a terminal")
            process.terminate()
            assert process.wait(60) == 130
        finally:
            process.kill()
    last = json.loads(stats.read_text().splitlines()[-1])
    assert int(newest_state(Path("run")).parent.name) == last["images_seen"]
