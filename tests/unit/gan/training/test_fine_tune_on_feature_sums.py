"""Adapting a public generator, with and without differential privacy."""

import json
import math
from dataclasses import replace

import pytest
import torch
from click.testing import CliRunner
from opacus.accountants import PRVAccountant

from facechain.cli.output_formatting.model_rows import privacy_line
from facechain.cli.production.train import train
from facechain.consensus.audit.privacy_claims import epsilon_warning
from facechain.gan.base.errors import ConfigError, PrivacyError
from facechain.gan.base.provenance_records import read_stages
from facechain.gan.measuring.privacy.report import ReportOptions, report_on
from facechain.gan.models.checkpoints import load_state, save_state
from facechain.gan.models.config import PrivacyConfig, PrivacyUnit
from facechain.gan.models.presets import TINY
from facechain.gan.real_faces.datasets import open_dataset
from facechain.gan.training.dp.accounting import single_release_epsilon, single_release_noise
from facechain.gan.training.dp.private_fine_tuning import PrivateAdaptingTrainer
from facechain.gan.training.dp.secret_noise import Secret
from facechain.gan.training.fine_tune_on_feature_sums import AdaptingTrainer
from facechain.gan.training.starting_weights import open_start
from facechain.gan.training.train_generator import TrainingRun
from support.faces import made_faces, write_zip

pytestmark = pytest.mark.usefixtures("_teachers_loaded_once")

FACES = made_faces(people=12, per_person=3)
PLAIN = replace(TINY, adapt=True, matching_side=32, flip=False, total_images=32)
PRIVATE = replace(PLAIN, privacy=PrivacyConfig(unit=PrivacyUnit.IMAGE, epsilon=10.0))


def trained(trainer, steps):
    for _ in range(steps):
        trainer.run_step()
    return torch.cat([weight.flatten() for weight in trainer.generator.parameters()])


def test_the_distance_falls_and_a_grey_generator_stays_grey(cpu):
    trainer = AdaptingTrainer(replace(PLAIN, grey=True), FACES.images, cpu)
    distances = []
    for steps in (1, 14, 1):
        trained(trainer, steps)
        distances.append(trainer.take_mean_losses()["g_loss"])
    assert distances[-1] < 0.8 * distances[0]
    images = trainer.average.module(torch.randn(4, TINY.generator.latent_dimension))
    torch.testing.assert_close(images, images[:, :1].expand_as(images))


def test_a_resumed_run_needs_neither_the_secret_nor_a_second_release(cpu, tmp_path):
    whole = PrivateAdaptingTrainer(PRIVATE, FACES, cpu, secret=Secret(key=bytes(32)))
    trained(whole, 2)
    save_state(tmp_path / "state", whole.state())
    resumed = PrivateAdaptingTrainer(PRIVATE, FACES, cpu, secret=None)
    resumed.restore(load_state(tmp_path / "state"))
    assert torch.equal(trained(whole, 2), trained(resumed, 2))


@pytest.mark.parametrize("epsilon", [0.5, 10.0])
def test_the_noise_is_the_least_that_meets_the_budget(epsilon):
    noise = single_release_noise(epsilon=epsilon, delta=1e-5)
    assert 0.999 * epsilon < single_release_epsilon(noise_multiplier=noise, delta=1e-5) <= epsilon
    other = PRVAccountant()
    other.history = [(noise, 1 - 1e-9, 1)]
    assert other.get_epsilon(1e-5, eps_error=0.01) == pytest.approx(epsilon, abs=0.03)


def test_settings_that_cannot_work_are_refused(cpu):
    weak = replace(PRIVATE, privacy=replace(PRIVATE.privacy, noise_multiplier=0.4))
    with pytest.raises(PrivacyError, match=r"noise_multiplier.* too low"):
        PrivateAdaptingTrainer(weak, FACES, cpu, secret=None)
    with pytest.raises(PrivacyError, match="above the limit of 1000"):
        single_release_noise(epsilon=1e-4, delta=1e-9)
    for changes, told in (({"matching_side": 0}, "from 32 to 512"), ({"flip": True}, "mirror")):
        with pytest.raises(ConfigError, match=told):
            replace(PLAIN, **changes)
    with pytest.raises(ConfigError, match="grey=true"):
        replace(TINY, grey=True)


@pytest.mark.parametrize("part", [".", "generator.safetensors", "checkpoints/000000032"])
def test_a_generator_that_saw_the_private_faces_is_not_public(part, run_folder, cpu, tmp_path):
    start = open_start(str(run_folder / part))
    with pytest.raises(PrivacyError, match="was trained on this data set"):
        TrainingRun(tmp_path, config=start.of(PRIVATE), faces=FACES, device=cpu, start=start)


def test_the_record_and_the_audit_say_what_the_guarantee_does_not_cover(cpu, tmp_path):
    data, out = write_zip(made_faces(people=40, per_person=1), tmp_path / "faces.zip"), tmp_path / "run"
    options = "--preset ppsa-adapt --from celeba-32 --images 16 --dp-epsilon 10 --holdout-share 0.5 --device cpu --json"
    done = CliRunner().invoke(train, ["--data", str(data), "--out", str(out), *options.split()])
    assert done.exit_code == 0, done.exception
    assert math.isclose(json.loads(done.stdout)["dp_epsilon"], 10, abs_tol=0.01)
    assert not (out / "secret/noise.key").exists()
    small = ReportOptions(generated=8, verifier=False)
    report = report_on(out, open_dataset(data, resolution=32), device=cpu, options=small)
    assert report.bounds == pytest.approx({0.001: 0.138, 0.01: 0.372}, abs=0.001)
    _, training, privacy = read_stages(report.stage)
    assert epsilon_warning(dict(training.details)) is None
    assert "does not cover the public data" in privacy_line(privacy)
    for text in (dict(training.details)["dp_not_covered"], privacy_line(privacy)):
        assert "public data" in text
        assert "choices made by looking at private results" in text
