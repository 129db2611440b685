import json
import signal
import subprocess
import sys
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from facechain.cli.main import run
from facechain.cli.production import train as producer_train
from facechain.cli.production.cluster_faces import cluster
from facechain.cli.production.generate import generate
from facechain.cli.production.produce import produce
from facechain.cli.testnet.process import clean_environment
from facechain.gan.base.device import CHOICES
from facechain.gan.models.checkpoints import newest_state
from facechain.gan.models.generators.load_generator import open_any_generator
from facechain.gan.models.presets import PRESETS
from facechain.gan.training.run_lock import lock_run_folder
from facechain.gan.training.train_generator import DEFAULT_CHECKPOINT_IMAGES, DEFAULT_HOLDOUT_SHARE
from facechain.media.marks.mark_summary import read_marks
from support.commands import joined
from support.deadline import wait_until
from support.faces import made_faces, write_folder, write_zip
from support.warm_start import warm_facechain

DEADLINE_SECONDS = 280
TRAINS = "from facechain.cli.main import main; main()"
DIES_AFTER_A_CHECKPOINT = """
import gc, os, signal
gc.disable()  # makes the imports faster
from facechain.gan.training.train_generator import TrainingRun
save, saved = TrainingRun._save, []
def save_once(run):
    if saved:
        os.kill(os.getpid(), signal.SIGKILL)
    saved.append(save(run))
TrainingRun._save = save_once
"""


def invoke(command: str, *arguments: object) -> Result:
    commands = {"train": producer_train.train, "cluster": cluster, "generate": generate, "produce": produce}
    return CliRunner().invoke(commands[command], [str(item) for item in arguments])


def done(command: str, *arguments: object) -> dict[str, object]:
    result = invoke(command, *arguments, "--json")
    assert result.exit_code == 0, (result.output, result.exception)
    told: dict[str, object] = json.loads(result.stdout)
    return told


def options(data: Path, out: Path) -> tuple[str, ...]:
    return ("--data", str(data), "--out", str(out), "--preset", "tiny", "--device", "cpu")


def start_training(data: Path, out: Path, *more: str, before: str = "") -> subprocess.Popen[bytes]:
    """Start a training process. With code to run `before`, it is a new interpreter with a hash seed of its own."""
    program = [sys.executable, "-c", before + TRAINS] if before else [warm_facechain()]
    return subprocess.Popen(
        [*program, "train", *options(data, out), "--json", *more],
        env=clean_environment(),
        stdout=subprocess.PIPE,
        stderr=subprocess.DEVNULL,
    )


def wait_for_state(out: Path, process: subprocess.Popen[bytes]) -> None:
    def written() -> Path | None:
        assert process.poll() is None, "training ended before its first checkpoint"
        return newest_state(out)

    wait_until(written, seconds=DEADLINE_SECONDS, what="a checkpoint")


def test_a_killed_training_resumes_to_the_same_generator(tmp_path: Path) -> None:
    data = write_zip(made_faces(people=8, per_person=4), tmp_path / "faces.zip")
    length = ("--images", "96", "--checkpoint-images", "32")
    killed = start_training(data, tmp_path / "killed", *length, before=DIES_AFTER_A_CHECKPOINT)
    killed.communicate(timeout=DEADLINE_SECONDS)
    assert killed.returncode == -signal.SIGKILL
    assert newest_state(tmp_path / "killed")
    assert not (tmp_path / "killed/generator.safetensors").exists()
    for folder, more in (("killed", ["--resume"]), ("whole", [])):
        # In fresh processes like the killed one: earlier tests can change how torch rounds in this one.
        output, _ = start_training(data, tmp_path / folder, *length, *more).communicate(
            timeout=DEADLINE_SECONDS
        )
        assert json.loads(output)["finished"]
    assert (tmp_path / "killed/generator.safetensors").read_bytes() == (
        tmp_path / "whole/generator.safetensors"
    ).read_bytes()


@pytest.mark.parametrize("sent", [signal.SIGINT, signal.SIGTERM])
def test_a_signal_ends_training_with_a_checkpoint(sent: int, tmp_path: Path) -> None:
    data = write_zip(made_faces(people=8, per_person=4), tmp_path / "faces.zip")
    process = start_training(data, tmp_path / "run", "--images", "400000", "--checkpoint-images", "80")
    wait_for_state(tmp_path / "run", process)
    process.send_signal(sent)
    output, _ = process.communicate(timeout=DEADLINE_SECONDS)
    assert process.returncode == 130, "train && produce must stop here"
    told = json.loads(output)
    assert not told["finished"]
    assert told["images_seen"] > 0
    images = invoke("generate", "--count", 1, "--out", tmp_path / "out", "--generator", tmp_path / "run")
    assert f"unfinished: it has seen {told['images_seen']:,} of 400,000 images" in images.stderr
    places = ("--out", tmp_path / "batch", "--generator", tmp_path / "run", "--data-dir", tmp_path / "data")
    assert "unfinished" in invoke("produce", "--count", 8, "--clusters", 2, "--no-submit", *places).stderr


def test_a_resumed_run_keeps_its_own_settings(tmp_path: Path) -> None:
    data = write_zip(made_faces(people=8, per_person=4), tmp_path / "faces.zip")
    out = ("--data", data, "--out", tmp_path / "run", "--json")
    settings = ("--preset", "tiny", "--images", 32, "--seed", 7, "--holdout-share", 0.3)
    first = invoke("train", *out, *settings, "--set", "optimizer.learning_rate=1e-4")
    same = invoke("train", *out, "--resume")
    assert json.loads(same.stdout)["images_seen"] == json.loads(first.stdout)["images_seen"] == 32
    assert "own settings" not in same.stderr
    other = invoke("train", *out, *settings, "--images", 64, "--set", "flip=false", "--resume")
    assert "own settings and ignores --images 64 (the run uses 32), --set flip=false\n" in other.stderr
    assert json.loads(other.stdout)["finished"]


def test_a_first_trial_with_fewer_faces_than_a_batch_trains_and_says_so(tmp_path):
    data = write_zip(made_faces(people=3, per_person=1), tmp_path / "faces.zip")
    result = invoke("train", *options(data, tmp_path / "run"), "--images", 16, "--holdout-share", 0)
    assert result.exit_code == 0
    assert "fewer faces than the batch size of 8" in result.stderr
    assert json.loads((tmp_path / "run/dataset.json").read_text())["training_images"] == 3


def test_a_folder_that_another_process_trains_into_is_refused(tmp_path: Path) -> None:
    hold = "import sys, pathlib; from facechain.gan.training.run_lock import lock_run_folder\n"
    hold += "with lock_run_folder(pathlib.Path(sys.argv[1])): print('held', flush=True); sys.stdin.read()"
    with subprocess.Popen(
        [sys.executable, "-c", hold, str(tmp_path / "run")],
        env=clean_environment(),
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
    ) as other:
        assert other.stdout is not None
        assert other.stdout.readline() == b"held\n"
        data = write_zip(made_faces(people=8, per_person=4), tmp_path / "faces.zip")
        refused = invoke("train", *options(data, tmp_path / "run"), "--images", "16")
        assert "is in use by another training process" in str(refused.exception)
        other.kill()
    with lock_run_folder(tmp_path / "run"):
        pass


def test_from_faces_to_a_batch_folder(tmp_path: Path) -> None:
    data = write_folder(made_faces(people=150, per_person=4), tmp_path / "faces")
    trained = done("train", "--data", data, "--out", tmp_path / "run", "--preset", "tiny", "--images", "160")
    assert trained["images_seen"] == 160
    assert float(str(trained["images_per_second"])) > 0
    images = done(
        "generate",
        "--count",
        "20",
        "--seed",
        "1",
        "--out",
        tmp_path / "out",
        "--generator",
        tmp_path / "run",
    )
    assert images["images"] == 20
    clusters = done(
        "cluster", "--images", tmp_path / "out", "--out", tmp_path / "clusters", "--clusters", "5"
    )
    assert clusters["clusters"] == 5
    stages = json.loads((tmp_path / "clusters/stage.json").read_text())["stages"]
    assert [stage["label"] for stage in stages] == ["dataset", "training", "generation", "clustering"]
    batch = done(
        "produce",
        *("--count", "20", "--clusters", "5", "--seed", "1", "--out", tmp_path / "batch", "--no-submit"),
        *("--generator", tmp_path / "run", "--store", tmp_path / "store"),
        *("--reference", data, "--holdout-share", "0.4", "--false-match-rate", "1e-4"),
    )
    assert batch["filter"] == "top-1-similarity"
    assert batch["images"] == 20
    assert len(list((tmp_path / "store").glob("*/*"))) == 20


def test_produce_uses_the_embedded_generator_by_default_and_marks_name_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("FACECHAIN_DATA_DIR", str(tmp_path / "data"))
    wanted = ("--count", "8", "--clusters", "2", "--out", tmp_path / "batch", "--no-submit", "--mark")
    refused = invoke("produce", *wanted)
    assert "facechain certificate new" in str(refused.exception)
    assert run(["certificate", "new", "Example GmbH"]) == 0
    batch = done("produce", *wanted, "--store", tmp_path / "store", "--micro-batch", "8")
    assert batch["filter"] == "none"
    told = json.loads((tmp_path / "batch/batch.json").read_text())
    assert (told["width"], told["model"]) == (128, "training")
    for path in (tmp_path / "batch/images").iterdir():
        registration = read_marks(path.read_bytes())["manifest"]["registration"]
        assert registration["generator"] == open_any_generator("portraits")[0].digest.hex()


def test_paper_preset_says_when_faces_appear_and_lists_its_deviations_in_a_dry_run(tmp_path: Path) -> None:
    data = write_folder(made_faces(people=40, per_person=4, side=32), tmp_path / "faces")
    result = invoke(
        "train", "--data", data, "--out", tmp_path / "run", "--preset", "ppsa-paper", "--images", "128"
    )
    assert result.exit_code == 0, result.exception
    assert result.stdout.startswith("TRAINED: ppsa-paper, on 128 images")
    assert "deviation from the paper:" not in result.stderr
    planned = invoke("train", "--preset", "ppsa-paper", "--dry-run")
    assert planned.stderr.count("deviation from the paper:") >= 5
    assert "28x28" in planned.stderr
    assert "needs about 150,000 images before rough faces appear, and this run has only 128." in result.stderr
    assert "--preset ppsa-plus" in result.stderr


@pytest.mark.parametrize("preset", ["ppsa-perceptual", "ppsa-matching"])
def test_a_preset_that_improves_a_generator_asks_for_one(preset, tmp_path, capsys):
    assert run(["train", "--data", "missing", "--out", str(tmp_path / "run"), "--preset", preset]) == 3
    line, _ = capsys.readouterr().err.splitlines()
    assert f"{preset} fine-tunes" in line


def test_dry_run_prints_the_configuration_and_writes_nothing(tmp_path: Path) -> None:
    out = tmp_path / "run"
    result = invoke("train", "--out", out, "--seed", "9", "--set", "loss.penalty_start=0.25", "--dry-run")
    plan = json.loads(result.stdout)
    assert plan["config"]["seed"] == 9
    assert plan["config"]["loss"]["penalty_start"] == 0.25
    assert plan["steps"] == plan["config"]["total_images"] // plan["config"]["batch"]
    assert plan["gflop_per_image"] > 1
    assert not out.exists()


@pytest.mark.parametrize(
    "command, arguments",
    [
        ("train", ["--data", "missing", "--out", "run"]),
        ("train", ["--data", "empty", "--out", "run", "--preset", "tiny"]),
        ("train", ["--data", "missing"]),
        ("train", ["--dry-run", "--set", "batch=many"]),
        ("generate", ["--count", "1", "--out", "out", "--generator", "empty"]),
        ("cluster", ["--images", "empty", "--out", "out"]),
        ("produce", ["--out", "batch"]),
        ("produce", ["--out", "batch", "--no-submit", "--model-statement", "abc"]),
        ("produce", ["--out", "batch", "--no-submit", "--count", "3", "--clusters", "4", "--store", "store"]),
    ],
)
def test_bad_input_ends_in_one_line_and_exit_code_3(
    command: str,
    arguments: list[str],
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    (tmp_path / "empty").mkdir()
    monkeypatch.chdir(tmp_path)
    assert run([command, *arguments]) == 3
    said = joined(capsys.readouterr().err)
    lines = [line for line in said.splitlines() if not line.startswith(("no --reference", "the celeba-32"))]
    assert len(lines) == 1
    assert lines[0].startswith("error: ")
    assert not (tmp_path / "batch").exists()


def test_options_agree_with_the_library() -> None:
    assert set(producer_train.PRESETS) == set(PRESETS)
    defaults = {option.name: option.default for option in producer_train.train.params}
    assert defaults["checkpoint_images"] == DEFAULT_CHECKPOINT_IMAGES
    assert defaults["holdout_share"] == DEFAULT_HOLDOUT_SHARE
    (device,) = (option for option in producer_train.train.params if option.name == "device")
    assert tuple(device.type.choices) == CHOICES  # type: ignore[attr-defined]


def test_importing_the_commands_loads_nothing_heavy() -> None:
    code = (
        "import importlib, pkgutil, sys; from facechain.cli import production; "
        "[importlib.import_module(f'{production.__name__}.{m.name}') for m in pkgutil.iter_modules(production.__path__)]; "
        "print([m for m in ('torch', 'numpy', 'sklearn', 'PIL', 'tqdm') if m in sys.modules])"
    )
    done_process = subprocess.run(
        [sys.executable, "-c", code],
        env=clean_environment(),
        capture_output=True,
        text=True,
        check=True,
        timeout=280,
    )
    assert done_process.stdout.strip() == "[]"


def test_screen_and_run_folder_count_the_files(tmp_path):
    faces = made_faces(people=8, per_person=4)
    data = write_folder(faces, tmp_path / "faces")
    write_zip(faces, data / "again.zip")
    told = invoke("train", *options(data, tmp_path / "run"), "--images", 8).stderr
    assert "32 images used" in told
    assert "copies of other pictures (32)" in told
    files = json.loads((tmp_path / "run/dataset.json").read_text())["files"]
    assert (files["pictures"], files["left_out"]) == (32, {"copies of other pictures": 32})
