from dataclasses import replace
from hashlib import sha256
from pathlib import Path

import pytest
import torch

from facechain.gan.base.device import Device
from facechain.gan.base.errors import CheckpointError, ConfigError
from facechain.gan.base.provenance_records import read_stages
from facechain.gan.models.config import TrainingConfig
from facechain.gan.models.presets import PPSA_PLUS, TINY
from facechain.gan.training.dp.adjust_config import private_recipe
from facechain.gan.training.starting_weights import StartingWeights, open_start
from facechain.gan.training.step import Trainer
from facechain.gan.training.train_generator import TrainingRun
from support.faces import made_faces

FACES = made_faces(people=12, per_person=3)


def from_weights(start: StartingWeights, config: TrainingConfig = TINY) -> TrainingConfig:
    return start.of(config)


def same(left: torch.nn.Module, right: torch.nn.Module) -> bool:
    pairs = zip(left.parameters(), right.parameters(), strict=True)
    return all(torch.equal(a, b) for a, b in pairs)


def test_a_run_folder_gives_both_networks_and_the_average(cpu: Device, tmp_path: Path) -> None:
    first = TrainingRun(tmp_path / "first", config=TINY, faces=FACES, device=cpu)
    first.run()
    start = open_start(str(tmp_path / "first"))
    second = TrainingRun(
        tmp_path / "second", config=from_weights(start), faces=FACES, device=cpu, start=start
    )
    for part in ("generator", "discriminator"):
        assert same(getattr(second.trainer, part), getattr(first.trainer, part))
    assert same(second.trainer.average.module, first.trainer.average.module)
    assert second.trainer.images_seen == 0


def test_a_generator_file_gives_the_generator_alone(cpu: Device, run_folder: Path) -> None:
    start = open_start(str(run_folder / "generator.safetensors"))
    trainer = Trainer(from_weights(start), FACES.images, cpu)
    fresh = Trainer(TINY, FACES.images, cpu)
    trainer.start_from(start)
    assert same(trainer.generator, start.generator.module)
    assert same(trainer.average.module, start.generator.module)
    assert same(trainer.discriminator, fresh.discriminator)


def test_several_generators_give_their_mean(cpu: Device, run_folder: Path, tmp_path: Path) -> None:
    before = open_start(str(run_folder))
    longer = TrainingRun(tmp_path, config=from_weights(before), faces=FACES, device=cpu, start=before)
    longer.run()
    both = open_start(str(run_folder), str(tmp_path))
    parts = [open_start(str(folder)).generator.module.parameters() for folder in (run_folder, tmp_path)]
    for mean, one, other in zip(both.generator.module.parameters(), *parts, strict=True):
        torch.testing.assert_close(mean, (one + other) / 2)
    assert both.state is None
    third = TrainingRun(tmp_path / "c", config=from_weights(both), faces=FACES, device=cpu, start=both)
    third.run()
    (_, training) = read_stages(tmp_path / "c/stage.json")
    hashes = [sha256((folder / "generator.safetensors").read_bytes()) for folder in (run_folder, tmp_path)]
    assert dict(training.details)["start_parts"] == " ".join(found.hexdigest() for found in hashes)
    with pytest.raises(ConfigError, match="cannot average"):
        open_start(str(run_folder), "celeba-32")


def test_the_embedded_generator_can_be_trained_further(cpu: Device) -> None:
    start = open_start("celeba-32")
    start.check(from_weights(start, PPSA_PLUS))
    with pytest.raises(ConfigError, match="cannot start from this generator"):
        start.check(from_weights(start))


def test_a_run_from_trained_weights_resumes_exactly_and_names_them(
    cpu: Device, run_folder: Path, tmp_path: Path
) -> None:
    start = open_start(str(run_folder))
    config = replace(from_weights(start), discriminator_lead_images=16)
    whole = TrainingRun(tmp_path / "whole", config=config, faces=FACES, device=cpu, start=start)
    whole.run()
    first = TrainingRun(tmp_path / "parts", config=config, faces=FACES, device=cpu, start=start)
    first.run(stop=lambda: first.trainer.step == 3)
    second = TrainingRun(tmp_path / "parts", config=config, faces=FACES, device=cpu, resume=True)
    assert second.run().finished
    written = [(tmp_path / name / "generator.safetensors").read_bytes() for name in ("whole", "parts")]
    assert written[0] == written[1]
    _, training = read_stages(tmp_path / "whole/stage.json")
    assert dict(training.details)["start_sha256"] == start.sha256


def test_the_generator_waits_while_the_discriminator_leads(cpu: Device) -> None:
    trainer = Trainer(replace(TINY, discriminator_lead_images=16), FACES.images, cpu)
    before = trainer.state()
    generator = [weight.clone() for weight in trainer.generator.parameters()]
    discriminator = [weight.clone() for weight in trainer.discriminator.parameters()]
    trainer.run_step()
    trainer.run_step()
    assert before["step"] == 0
    assert all(map(torch.equal, trainer.generator.parameters(), generator, strict=True))
    assert not all(map(torch.equal, trainer.discriminator.parameters(), discriminator, strict=True))
    trainer.run_step()
    assert not all(map(torch.equal, trainer.generator.parameters(), generator, strict=True))


def test_named_weights_that_are_missing_or_others_are_refused(
    cpu: Device, run_folder: Path, tmp_path: Path
) -> None:
    start = open_start(str(run_folder))
    with pytest.raises(ConfigError, match="start_sha256 is set, but there are no weights"):
        TrainingRun(tmp_path / "run", config=from_weights(start), faces=FACES, device=cpu)
    with pytest.raises(ConfigError, match="start_sha256"):
        TrainingRun(tmp_path / "run", config=TINY, faces=FACES, device=cpu, start=start)
    with pytest.raises(CheckpointError, match="cannot read the generator"):
        open_start(str(tmp_path / "nothing"))


def test_a_discriminator_of_another_shape_is_refused(cpu: Device, run_folder: Path) -> None:
    start = open_start(str(run_folder))
    wider = replace(from_weights(start), discriminator=replace(TINY.discriminator, widths=(16, 32)))
    with pytest.raises(ConfigError, match="cannot start from this discriminator"):
        Trainer(wider, FACES.images, cpu).start_from(start)


def test_private_training_begins_with_random_weights() -> None:
    with pytest.raises(ConfigError, match="cannot start from pretrained weights"):
        private_recipe(replace(TINY, start_sha256="0" * 64))
