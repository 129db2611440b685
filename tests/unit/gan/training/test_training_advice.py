"""What `facechain train` says while it runs and when it ends, and that the commands which it advises work."""

import io
import json
import os
import re
import shlex
import shutil
import signal
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest
import torch

from facechain.cli.main import run
from facechain.cli.production import train as train_command
from facechain.cli.production.training_advice import TrainingAdvice
from facechain.gan.models.checkpoints import load_generator, newest_state
from facechain.gan.models.config import override
from facechain.gan.models.generators.load_generator import BUILT_IN, file_digest
from facechain.gan.models.presets import PRESETS, TINY
from facechain.gan.training import collapse, loop, next_run, speed_trial
from facechain.gan.training.resumed_settings import read_resumed_settings
from facechain.gan.training.step import Trainer
from facechain.gan.training.train_generator import TrainingRun
from support.faces import made_faces, write_zip

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("cpu")]

TRAIN = ("train", "--data", "my faces.zip", "--out", "run", "--preset", "tiny", "--device", "cpu")


@pytest.fixture(autouse=True)
def _faces(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    write_zip(made_faces(people=12, per_person=3), tmp_path / "my faces.zip")


def train(capsys, *options, code=0):
    found = run([*TRAIN, *map(str, options)])
    said = capsys.readouterr().err
    assert found == code, said
    return said


def rates(value):
    return "--set", f"optimizer.learning_rate={value}", "--set", f"optimizer.learning_rate_end={value}"


def follow(said, verb="train"):
    """Run the advised command, which must succeed, and return its words."""
    words = shlex.split(re.search(rf"`facechain ({verb} .*?)`", said)[1])
    assert run(words) == 0
    return words


def test_a_built_in_start_is_advised_by_its_name():
    config = replace(TINY, start_sha256=file_digest(BUILT_IN["celeba-32"]).hex())
    advice = TrainingAdvice(
        config=config,
        data=Path("faces"),
        out=Path("run"),
        start=(),
        holdout_share=0.1,
        checkpoint_images=8,
        detector=None,
        device="auto",
        processes=1,
    )
    assert "--from celeba-32 " in advice._run(next_run.repeated(config))


def config_of(words):
    return read_resumed_settings(Path(words[words.index("--out") + 1])).config


def before_step(monkeypatch, action):
    """Call `action` with the trainer before each step."""
    run_step = Trainer.run_step
    monkeypatch.setattr(Trainer, "run_step", lambda trainer: (action(trainer), run_step(trainer)))


def test_without_a_terminal_each_checkpoint_has_a_line(capsys):
    lines = [line for line in train(capsys, "--checkpoint-images", 24).splitlines() if "left" in line]
    assert [line.partition(" images,")[0] for line in lines] == ["24 of 64", "48 of 64", "64 of 64"]
    assert re.search(r"discriminator loss [\d.]+, generator loss [\d.]+, .* 0:00:00 left", lines[-1])


def stop_after(patch, images):
    """Make the next run stop as after Ctrl-C, once it has seen this many images."""
    train_until = TrainingRun.run

    def stopped(run, **options):
        return train_until(run, **options | {"stop": lambda: run.trainer.images_seen >= images})

    patch.setattr(TrainingRun, "run", stopped)


def test_a_resumed_run_keeps_its_latest_checkpoint_interval(capsys, monkeypatch):
    with monkeypatch.context() as patch:
        stop_after(patch, 16)
        assert run([*TRAIN, "--images", "80", "--checkpoint-images", "8"]) == 130
    assert capsys.readouterr().out.startswith("STOPPED: tiny, after 16 of 80 images")
    for images, options in ((32, ()), (48, ("--checkpoint-images", 16))):
        with monkeypatch.context() as patch:
            stop_after(patch, images)
            train(capsys, "--resume", *options, code=130)
    train(capsys, "--resume")
    assert sorted(int(path.name) for path in Path("run/checkpoints").iterdir()) == [8, 16, 24, 32, 48, 64, 80]
    Path("run/checkpoint-interval.json").write_text("{}")
    assert "--checkpoint-images" in train(capsys, "--resume", code=3)


@pytest.mark.usefixtures("_teachers_loaded_once")
def test_a_stopped_adaptation_keeps_its_matching_side_when_the_preset_changes(capsys, monkeypatch):
    train(capsys, "--out", "public", "--images", 8)
    write_zip(made_faces(people=12, per_person=3, seed=7), Path("private.zip"))
    preset = replace(TINY, preset="ppsa-adapt", adapt=True, matching_side=32, flip=False, total_images=16)
    monkeypatch.setitem(PRESETS, "ppsa-adapt", preset)
    command = ("--data", "private.zip", "--preset", "ppsa-adapt", "--from", "public", "--dp-epsilon", 10)
    with monkeypatch.context() as patch:
        stop_after(patch, 8)
        train(capsys, *command, code=130)
    monkeypatch.setitem(PRESETS, "ppsa-adapt", replace(preset, matching_side=64))
    said = train(capsys, *command, "--resume")
    assert "resumed after 8 images" in said
    assert "ignores" not in said
    trained = load_generator(Path("run/generator.safetensors"))
    assert (trained.config.matching_side, trained.images_seen) == (32, 16)


@pytest.mark.parametrize("data", [(), ("--data", "my faces.zip")], ids=["without data", "with data"])
def test_a_dry_run_for_a_gpu_elsewhere_prints_the_plan_with_a_warning(capsys, monkeypatch, data):
    monkeypatch.setattr(torch.cuda, "is_available", lambda: False)
    assert run(["train", *data, "--preset", "tiny", "--device", "cuda", "--dry-run"]) == 0
    plan, said = capsys.readouterr()
    assert json.loads(plan)["config"]["preset"] == "tiny"
    assert re.search("warning: .*--device cuda", said)


def test_a_dry_run_warns_of_images_that_are_not_aligned_faces(capsys):
    write_zip(made_faces(people=5, per_person=1, side=48), Path("my faces.zip"))
    assert re.search("warning: .*facechain crop", train(capsys, "--preset", "ppsa-plus", "--dry-run"))


def test_slow_steps_are_reported_between_checkpoints_and_change_no_weights(capsys, monkeypatch):
    train(capsys, "--out", "fast")
    monkeypatch.setattr(loop, "TICK_SECONDS", 0)
    monkeypatch.setattr(train_command, "LINE_SECONDS", 0)
    assert train(capsys).count(" left") == TINY.steps
    assert Path("run/generator.safetensors").read_bytes() == Path("fast/generator.safetensors").read_bytes()


def test_a_finished_run_is_judged_and_leads_on(capsys):
    assert run([*TRAIN, "--set", "batch=4", "--json"]) == 0
    printed = capsys.readouterr()
    result = json.loads(printed.out)
    assert re.search(r"warning: the generated faces have \d+% of the variety", printed.err)
    assert (result["variety"] < 0.4, result["variety_is_low"]) == (True, True)
    assert (result["losses_settled"], "too short to tell" in printed.err) == (None, True)
    assert result["has_few_faces"] is True
    assert "facechain generate" not in printed.err
    further = config_of(follow(printed.err))
    assert (further.batch, bool(further.start_sha256)) == (4, True)
    capsys.readouterr()
    again = "--out run-3 --preset tiny --from run"
    assert again in train(capsys, code=3)
    assert again in train(capsys, "--resume", "--images", 128)


def collapse_after(monkeypatch, images):
    """Make a run's samples show distinct faces at first, and then two faces, whose variety is high."""
    distinct = made_faces(people=64, per_person=1, seed=4).images
    two = distinct[[0, 1] * 32]
    monkeypatch.setattr(
        TrainingRun, "_samples", lambda run: two if run.trainer.images_seen > images else distinct
    )
    monkeypatch.setattr(next_run, "GRACE_IMAGES", 0)


def test_a_run_of_two_faces_is_warned_of_and_leads_to_its_last_distinct_checkpoint(capsys, monkeypatch):
    collapse_after(monkeypatch, 32)
    assert run([*TRAIN, "--checkpoint-images", "16", "--json"]) == 0
    printed = capsys.readouterr()
    result = json.loads(printed.out)
    assert result["has_few_faces"] is True
    assert result["variety_is_low"] is False
    assert "warning: the generator draws only a few distinct faces" in printed.err
    assert set(re.findall(r"run/checkpoints/\d+", printed.err)) == {"run/checkpoints/000000032"}
    assert "--generator run/checkpoints/000000032" in printed.err


@pytest.mark.parametrize("options", [(), ("--dp-epsilon", 10)], ids=["plain", "private"])
def test_without_a_distinct_checkpoint_a_new_run_is_advised(capsys, monkeypatch, options):
    collapse_after(monkeypatch, 0)
    said = train(capsys, "--images", 32, "--checkpoint-images", 16, *options)
    assert "checkpoints/" not in said
    assert ("ε adds up" in said) == bool(options)
    assert "--from" not in follow(said)


def test_a_run_of_distinct_faces_gets_no_warning(capsys, monkeypatch):
    collapse_after(monkeypatch, TINY.total_images)
    assert "distinct faces" not in train(capsys)


def test_a_private_run_measures_the_distinctness_of_no_real_face(capsys, monkeypatch):
    measured, measure = [], collapse.Distinctness.of
    monkeypatch.setattr(
        collapse.Distinctness, "of", lambda images: measured.append(len(images)) or measure(images)
    )
    train(capsys, "--dp-epsilon", 10, "--images", 16)
    assert measured == [64]


def test_the_advice_after_too_high_a_learning_rate_works(capsys):
    first = train(capsys, "--images", 160, "--checkpoint-images", 8, "--seed", 3, *rates(0.5), code=2)
    said = train(capsys, "--resume", code=2)
    assert said.splitlines()[-1].startswith(first.splitlines()[-1].partition(" --checkpoint-images")[0])
    config = config_of(follow(said))
    assert (config.optimizer.learning_rate, config.seed) == (TINY.optimizer.learning_rate, 3)


def test_a_late_divergence_goes_on_from_the_last_sound_checkpoint(capsys, monkeypatch):
    def spoil(trainer):
        if trainer.step == 5 and not trainer.config.start_sha256:
            next(trainer.discriminator.parameters()).data.fill_(float("nan"))

    before_step(monkeypatch, spoil)
    monkeypatch.setattr(next_run, "LOW_VARIETY", 0)
    words = follow(train(capsys, "--checkpoint-images", 16, code=2))
    config = config_of(words)
    assert words[words.index("--from") + 1] == "run"
    assert (config.total_images, config.optimizer.learning_rate) == (32, TINY.optimizer.learning_rate / 2)


@pytest.fixture
def _no_grace(monkeypatch):
    monkeypatch.setitem(TrainingRun.__init__.__kwdefaults__, "grace_images", 32)


@pytest.mark.usefixtures("_no_grace")
def test_the_advice_after_a_generator_that_never_learned_works(capsys, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(
            collapse, "COLLAPSED_SHARE", 0.3
        )  # this small generator begins with more than the usual limit
        said = train(capsys, "--checkpoint-images", 16, *rates(1e-9), code=2)
    assert "collapsed after 64 images" in said
    assert config_of(follow(said)).optimizer == TINY.optimizer


@pytest.mark.usefixtures("_no_grace")
def test_a_late_collapse_goes_on_from_the_last_varied_checkpoint(capsys, monkeypatch):
    def flatten(trainer):
        if trainer.images_seen >= 32 and not trainer.config.start_sha256:
            for weights in (*trainer.generator.parameters(), *trainer.average.module.parameters()):
                weights.data.zero_()

    before_step(monkeypatch, flatten)
    monkeypatch.setattr(next_run, "LOW_VARIETY", 0.05)
    words = follow(train(capsys, "--checkpoint-images", 16, code=2))
    assert words[words.index("--from") + 1] == "run/checkpoints/000000032"
    assert config_of(words).discriminator_lead_images == 3


@pytest.mark.parametrize("step, memory", [(0, "GPU"), (3, "machine")])
def test_the_advice_after_a_lack_of_memory_works(capsys, monkeypatch, step, memory):
    def allocate(trainer):
        if trainer.step == step and trainer.config.batch == TINY.batch:
            if memory == "GPU":
                raise torch.cuda.OutOfMemoryError("CUDA out of memory. Tried to allocate 2.00 GiB")
            torch.empty(2**60, dtype=torch.uint8)

    before_step(monkeypatch, allocate)
    said = train(capsys, "--checkpoint-images", 16, code=5)
    assert f"{memory} is out of memory" in said
    assert ("--resume" in said) == bool(step)
    config = config_of(follow(said.rpartition("Only if")[2]))
    assert (config.batch, config.total_images) == (4, 48 if step else 64)


@pytest.mark.parametrize("trouble", ["CUDA out of memory", "CUDA error: unspecified launch failure"])
def test_the_first_advice_after_trouble_with_the_gpu_finishes_the_same_private_run(
    capsys, monkeypatch, trouble
):
    def fail(*_, **__):
        raise RuntimeError(trouble)

    options = ("--dp-epsilon", 10, "--images", 16, "--checkpoint-images", 8)
    with monkeypatch.context() as patch:
        patch.setattr(TrainingRun, "_samples", fail)  # right after the first checkpoint
        in_mid_run = train(capsys, *options, code=5)
        patch.setattr("facechain.gan.base.device.open_device", fail)
        at_start = train(capsys, *options, "--resume", code=5)
    words = follow(in_mid_run)
    assert words == [*TRAIN, *map(str, options), "--resume"]
    assert "resumed after 8 images" in capsys.readouterr().err
    assert shlex.split(at_start.split("`")[1]) == ["facechain", *words]


def test_a_private_run_starts_again_from_no_weights_of_its_own(capsys, monkeypatch):
    def fail_once(_run):
        monkeypatch.setattr(TrainingRun, "_finish", finish)
        raise MemoryError

    finish = TrainingRun._finish
    monkeypatch.setattr(TrainingRun, "_finish", fail_once)
    said = train(capsys, "--dp-epsilon", 10, code=5)
    assert "discriminator loss" not in said
    assert "its ε adds to what this run has spent" in said
    config = config_of(follow(said.partition("Only if")[2]))
    assert (config.privacy.epsilon, config.start_sha256) == (10, "")
    assert "train further" not in capsys.readouterr().err


@pytest.mark.parametrize("preset", PRESETS)
def test_the_advised_assignments_give_the_planned_settings(preset, tmp_path):
    plan = next_run.after_divergence(tmp_path, replace(PRESETS[preset], batch=6, bf16=False))
    assert override(PRESETS[preset], plan.assignments()) == plan.config


def test_a_run_resumes_without_its_samples(capsys, monkeypatch):
    def stop(trainer):
        if trainer.step == 3:
            monkeypatch.setattr(Trainer, "run_step", run_step)
            raise KeyboardInterrupt

    run_step = Trainer.run_step
    before_step(monkeypatch, stop)
    train(capsys, "--checkpoint-images", 16, code=130)
    shutil.rmtree("run/samples")
    train(capsys, "--resume")
    assert Path("run/samples/000000064.png").exists()


def test_a_signal_that_also_ends_the_reader_of_the_log_leaves_a_checkpoint(monkeypatch):
    def stop_the_job(_trainer):
        os.close(reader)
        signal.raise_signal(signal.SIGTERM)

    reader, writer = os.pipe()
    with io.TextIOWrapper(io.FileIO(writer, "w"), encoding="utf-8") as log, monkeypatch.context() as patch:
        patch.setattr("sys.stderr", log)
        before_step(patch, stop_the_job)
        assert run(TRAIN) != 0
    assert int(newest_state(Path("run")).parent.name) == TINY.batch


@pytest.mark.parametrize("has_few_faces", [False, True])
def test_a_finished_run_suggests_one_command(capsys, monkeypatch, has_few_faces):
    monkeypatch.setattr(collapse.Distinctness, "is_low", lambda *_: has_few_faces)
    said = train(capsys)
    (verb,) = re.findall(r"`facechain ([\w-]+) --", said.partition("left")[2])
    assert (verb == "train") == has_few_faces


@pytest.mark.parametrize("options", [(), ("--dp-epsilon", "8")])
def test_a_dry_run_estimates_the_time_from_the_speed_of_real_steps(capsys, monkeypatch, options):
    steps = []
    monkeypatch.setattr(
        Trainer, "_end_step", lambda trainer, end=Trainer._end_step: (steps.append(1), end(trainer))
    )
    monkeypatch.setattr(speed_trial, "time", SimpleNamespace(monotonic=lambda: len(steps) / 4))
    assert run(["train", "--preset", "tiny", "--images", "8000", "--dry-run", *options]) == 0
    plan, said = capsys.readouterr()
    assert json.loads(plan)["estimated_seconds"] == 8000 / TINY.batch / 4
    assert "8,000 images takes about 4 minutes" in said


def test_a_dry_run_estimates_only_the_rest_of_a_stopped_run(capsys, monkeypatch):
    with monkeypatch.context() as patch:
        stop_after(patch, 16)
        train(capsys, code=130)
    assert "training on 48 images" in train(capsys, "--resume", "--dry-run")


def test_a_dry_run_prints_the_plan_even_if_a_step_does_not_fit_this_machine(capsys, monkeypatch):
    before_step(monkeypatch, lambda _: torch.empty(2**60, dtype=torch.uint8))
    assert run(["train", "--preset", "tiny", "--dry-run"]) == 0
    plan, said = capsys.readouterr()
    assert json.loads(plan)["estimated_seconds"] is None
    assert "out of memory" in said
