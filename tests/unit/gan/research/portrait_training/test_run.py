"""`facechain train --preset portraits`, from the labels to a generator that `generate` and `privacy-report` take."""

import hashlib
import shutil
from contextlib import closing
from dataclasses import replace

import numpy as np
import pytest
import torch

from facechain.gan.base.device import open_device
from facechain.gan.base.errors import ConfigError
from facechain.gan.base.provenance_records import read_stages
from facechain.gan.measuring.portraits.labels import LABELS_FILE, read_labels
from facechain.gan.models.config import PrivacyConfig, PrivacyUnit, override
from facechain.gan.models.generators.load_generator import open_any_generator
from facechain.gan.models.generators.training_framing import training_crop
from facechain.gan.models.networks import make_generator
from facechain.gan.real_faces.datasets import open_dataset
from facechain.gan.research.portrait_training.run import PortraitRun, open_labels
from facechain.gan.training.starting_weights import open_start
from facechain.gan.training.step import derive
from support.commands import output
from support.faces import write_folder
from support.portrait_training import SMALL, SMALL_OPTIONS, detector_for, skin_coloured_faces

CPU = open_device("cpu", bf16=SMALL.bf16)
PEOPLE, HELD_OUT = 20, 0.6
"""Ten people are trained on and ten are held out, which is the least that a privacy report accepts."""


@pytest.fixture(scope="module")
def data(tmp_path_factory):
    return write_folder(skin_coloured_faces(PEOPLE), tmp_path_factory.mktemp("portraits") / "faces")


@pytest.fixture(scope="module")
def faces(data):
    return open_dataset(data, resolution=128)


@pytest.fixture(scope="module")
def labels(data, faces):
    return open_labels(data.parent / "none", data, faces, detector_for, device=CPU)


def new_run(folder, faces, labels, config=SMALL, **options):
    return PortraitRun(
        folder, faces=faces, labels=labels, config=config, device=CPU, holdout_share=HELD_OUT, **options
    )


@pytest.fixture(scope="module")
def trained(data, faces, labels, transformer_file):
    run = new_run(data.parent / "run", faces, labels)
    result = run.run()
    run.close()
    return run, result


def test_the_records_name_the_exported_file(trained):
    run, result = trained
    assert result.generator == run.folder / "generator.onnx"
    assert (
        read_stages(run.folder / "stage.json")[-1].artifact
        == hashlib.sha256(result.generator.read_bytes()).digest()
    )


def test_a_mirrored_face_is_trained_with_the_mirrored_code(trained):
    trainer = trained[0].trainer
    both = torch.cat([trainer._images, trainer._images.flip(3)]) / 127.5 - 1
    images, codes = trainer._draw_faces(16, np.random.default_rng(0))
    rows = [int((both - image).abs().sum(dim=(1, 2, 3)).argmin()) for image in images]
    assert min(rows) < len(both) // 2 <= max(rows)
    assert np.array_equal(codes, trainer._faces.codes[rows])


def test_the_exported_file_records_the_framing(trained, labels, tmp_path):
    loaded, _ = open_any_generator(shutil.copy(trained[1].generator, tmp_path))
    assert training_crop(loaded) == labels.crop


def test_every_layer_of_the_generator_learns(trained):
    torch.manual_seed(derive(SMALL.seed, "init", 0))
    before, after = make_generator(SMALL.generator).state_dict(), trained[0].trainer.generator.state_dict()
    assert [
        name for name in before if torch.equal(before[name], after[name]) and "key.bias" not in name
    ] == []


def test_the_command_resumes_a_stopped_run_to_the_same_file_without_a_detector(
    *, data, faces, labels, trained, tmp_path, capsys
):
    run = new_run(tmp_path / "run", faces, labels)
    assert not run.run(stop=lambda: run.trainer.step == 2).finished
    run.close()
    moved = shutil.move(run.folder, tmp_path / "moved")
    facts = output(capsys, "train", "--data", str(data), "--out", str(moved), "--resume", "--device", "cpu")
    assert facts["finished"]
    assert (moved / "generator.onnx").read_bytes() == trained[1].generator.read_bytes()


def test_a_discriminator_that_never_judged_is_calibrated_by_the_next_run(faces, labels, trained, tmp_path):
    with closing(new_run(tmp_path / "first", faces, labels)) as first:
        first.run(stop=lambda: first.trainer.step == 1)
    start = open_start(str(first.folder))
    with closing(new_run(tmp_path / "next", faces, labels, start.of(SMALL), start=start)) as run:
        critic = run.trainer.discriminator.on_tokens
        assert not critic.mean.any()
        run.trainer.run_step()
        assert critic.mean.all()


def test_the_command_trains_on_from_an_exported_file(data, labels, trained, tmp_path, capsys):
    start, out = shutil.copy(trained[1].generator, tmp_path), tmp_path / "run"
    labels.save(out)
    settings = [word for text in (*SMALL_OPTIONS, "total_images=4") for word in ("--set", text)]
    arguments = ["--data", str(data), "--out", str(out), "--preset", "portraits", *settings]
    output(
        capsys, "train", *arguments, "--from", str(start), "--holdout-share", str(HELD_OUT), "--device", "cpu"
    )
    before, after = (open_start(str(path)).generator for path in (start, out))
    assert after.config.start_sha256 == before.digest.hex()
    assert '"name":"custom-portraits"' in (out / "stage.json").read_text()
    assert 0 < (after.module.start.weight - before.module.start.weight).abs().max() < 1e-3


def test_the_run_generates_and_gets_a_privacy_report(data, trained, tmp_path, capsys):
    folder = shutil.copytree(trained[0].folder, tmp_path / "run")
    output(capsys, "generate", "--generator", str(folder), "--count", "2", "--out", str(tmp_path / "images"))
    assert open_dataset(tmp_path / "images", resolution=None).images.shape == (2, 128, 128, 3)
    report = output(
        capsys, "privacy-report", str(folder), "--data", str(data), "--generated", "2", "--no-verifier"
    )
    compared = {
        (attack["members"], attack["non_members"])
        for attack in report["attacks"]
        if "discriminator" in attack["attack"]
    }
    assert compared == {(trained[0].training_images, trained[0].heldout_images)}


def test_what_describes_real_faces_stays_with_the_operator(labels, trained):
    folder = trained[0].folder
    assert np.array_equal(read_labels(folder).embeddings, labels.embeddings)
    assert (folder / LABELS_FILE).parent.stat().st_mode & 0o077 == 0


@pytest.mark.parametrize(
    "change", ["generator.latent_dimension=64", "loss.single_pass=true", "generator.attention=[4]"]
)
def test_settings_that_the_family_cannot_follow_are_refused(change):
    with pytest.raises(ConfigError, match="portrait family"):
        override(SMALL, [change])


def test_no_differential_privacy_is_claimed():
    with pytest.raises(ConfigError, match="cannot be trained with differential privacy"):
        replace(SMALL, privacy=PrivacyConfig(unit=PrivacyUnit.IMAGE, epsilon=10))
