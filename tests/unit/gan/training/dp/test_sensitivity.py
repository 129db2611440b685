"""One more record changes a whole private step by at most the clipping norm, as the accountant assumes.

In an adaptation it changes the released sums by at most their sensitivity, and nothing else at all.
"""

from dataclasses import dataclass, replace

import numpy as np
import pytest
import torch

from facechain.consensus.audit.privacy_claims import epsilon_warning
from facechain.gan.base.device import Device
from facechain.gan.base.errors import ConfigError
from facechain.gan.models.config import PrivacyConfig, PrivacyUnit, TrainingConfig
from facechain.gan.models.presets import PRESETS, TINY
from facechain.gan.real_faces.datasets import FaceSet
from facechain.gan.training.dp.adjust_config import private_recipe
from facechain.gan.training.dp.private_fine_tuning import PrivateAdaptingTrainer
from facechain.gan.training.dp.secret_noise import Secret
from facechain.gan.training.dp.step import PrivateTrainer, records_of
from support.faces import made_faces

pytestmark = pytest.mark.usefixtures("_teachers_loaded_once")

BATCH = 16
CLIP = 0.05
PER_PERSON = 2


@dataclass(frozen=True, slots=True, kw_only=True, repr=False)
class Coupled(Secret):
    """Gives each record the same draws in both data sets; the first record, where it is present, is in every step."""

    lacks_first: bool
    rate: float = 0.2

    def words(self, purpose, step, count):
        skipped = int(self.lacks_first and purpose != "noise")
        return Secret.words(self, purpose, step, count + skipped)[skipped:]

    def sample(self, step, *, records, rate):
        members = Secret.sample(self, step, records=records, rate=self.rate)
        return members if self.lacks_first else np.union1d([0], members)


def private(preset: TrainingConfig, unit: PrivacyUnit = PrivacyUnit.IMAGE) -> TrainingConfig:
    privacy = PrivacyConfig(unit=unit, epsilon=10.0, delta=1e-3, noise_multiplier=2.0, clip=CLIP)
    return private_recipe(replace(preset, privacy=privacy, batch=BATCH, total_images=2 * BATCH))


def can_be_private(preset: TrainingConfig) -> bool:
    try:
        private(preset)
    except ConfigError:
        return False
    return True


RECIPES = {name: preset for name, preset in PRESETS.items() if can_be_private(preset) and not preset.adapt}
ADAPTATIONS = {name: preset for name, preset in PRESETS.items() if can_be_private(preset) and preset.adapt}
RECIPES["shifted"] = replace(TINY, shift=2, flip=True)


def step(config: TrainingConfig, faces: FaceSet, cpu: Device, **coupling):
    """Return the gradient that the discriminator's optimiser gets, times the batch, and the generated images."""
    # The generator only supplies images here, so a narrow one will do. The discriminator is the preset's own.
    widths = tuple(min(width, 32) for width in config.generator.widths)
    config = replace(config, generator=replace(config.generator, widths=widths))
    trainer = PrivateTrainer(config, faces, cpu, secret=Coupled(key=bytes(32), **coupling))
    gradients, generated = [], []
    weights = list(trainer.discriminator.parameters())
    trainer._d_adam.register_step_pre_hook(
        lambda *_: gradients.append(torch.cat([weight.grad.flatten() for weight in weights]) * config.batch)
    )
    trainer.discriminator.register_forward_pre_hook(lambda _, given: generated.append(given[0].detach()))
    trainer.run_step()
    return gradients[0], generated[-1]  # the last pass is the generator's update


def test_the_papers_preset_and_the_default_are_measured() -> None:
    assert {"ppsa-paper", "ppsa-plus"} <= set(RECIPES)
    assert "ppsa-adapt" in ADAPTATIONS


@pytest.mark.parametrize("unit", [unit for unit in PrivacyUnit if unit is not PrivacyUnit.NONE])
@pytest.mark.parametrize("name", RECIPES)
def test_one_more_record_changes_a_step_by_the_clipping_norm(
    name: str, unit: PrivacyUnit, cpu: Device
) -> None:
    config = private(RECIPES[name], unit)
    faces = made_faces(people=40, per_person=PER_PERSON, side=config.generator.resolution)
    others = ~np.isin(np.arange(len(faces)), records_of(faces, unit)[0])
    with_it, generated = step(config, faces, cpu, lacks_first=False)
    without, same = step(config, faces.subset(others), cpu, lacks_first=True)
    assert torch.equal(generated, same)
    # The clip is so small that it binds: a smaller change would mean that the record was not used.
    assert float((with_it - without).norm()) == pytest.approx(CLIP, rel=1e-3)


def test_one_more_record_leaves_the_labels_of_the_others(cpu: Device) -> None:
    """Clipping hides the size of a label, so here the norm is too large to bind."""
    config = private(PRESETS["ppsa-paper"])
    config = replace(config, privacy=replace(config.privacy, clip=50.0))
    faces = made_faces(people=40, per_person=1, side=config.generator.resolution)
    others = faces.subset(np.arange(len(faces)) > 0)
    among_others, alone = (
        step(config, faces, cpu, lacks_first=False, rate=rate)[0]
        - step(config, others, cpu, lacks_first=True, rate=rate)[0]
        for rate in (0.4, 0.0)
    )
    assert float((among_others - alone).norm()) < 0.02 * float(alone.norm())


def test_a_run_that_an_earlier_release_began_keeps_its_warning(cpu: Device) -> None:
    def resumed(state):
        trainer = PrivateTrainer(
            private(TINY), made_faces(people=20, per_person=2), cpu, secret=Secret(key=bytes(32))
        )
        if state is None:
            trainer.run_step()
        else:
            trainer.restore(state)
        return trainer

    state = resumed(None).state()
    assert epsilon_warning(resumed(state).privacy_facts()) is None
    del state["dp_draws"]
    assert "not established" in epsilon_warning(resumed(resumed(state).state()).privacy_facts())


def adapted(config: TrainingConfig, faces: FaceSet, cpu: Device, *, instead=None):
    """Return the trainer after a step, its exact sums and its released ones. It learns from `instead` if that is given."""
    trainer = PrivateAdaptingTrainer(config, faces, cpu, secret=Secret(key=bytes(32)))
    release, fit, seen = trainer._release, trainer._features.fit, []

    def fit_for_the_worst_case(generated):
        """Every image is then so far from the public faces that its vectors reach their bound."""
        fit(generated)
        trainer._features.radii *= 1e-6

    def watch(sums):
        seen.extend([sums, release(sums)])
        return seen[-1] if instead is None else instead

    trainer._release, trainer._features.fit = watch, fit_for_the_worst_case
    trainer.run_step()
    exact, released = seen
    return trainer, exact, released


@pytest.mark.parametrize("unit", [PrivacyUnit.IMAGE, PrivacyUnit.IDENTITY])
@pytest.mark.parametrize("name", ADAPTATIONS)
def test_one_more_record_changes_the_sums_of_an_adaptation_by_their_sensitivity(
    name: str, unit: PrivacyUnit, cpu: Device
) -> None:
    config = private(
        replace(
            ADAPTATIONS[name], generator=TINY.generator, discriminator=TINY.discriminator, matching_side=32
        ),
        unit,
    )
    faces = made_faces(people=10, per_person=PER_PERSON)
    first = records_of(faces, unit)[0]
    faces.images[first] = faces.images[first[0]]  # the worst case for a person: all images pull one way
    trainer, exact, with_it = adapted(config, faces, cpu)
    without = adapted(config, faces.subset(~np.isin(np.arange(len(faces)), first)), cpu)[2]
    facts = trainer.privacy_facts()
    assert float((with_it - without).norm()) == pytest.approx(facts["dp_sensitivity"], rel=1e-5)
    noise = facts["dp_noise_multiplier"] * facts["dp_sensitivity"]
    assert float((with_it - exact).std()) == pytest.approx(noise, rel=0.05)
    assert bool((with_it != exact).all())


def test_an_adaptation_depends_on_the_faces_only_through_the_released_sums(cpu: Device) -> None:
    config = private(replace(TINY, adapt=True, matching_side=32, flip=False))
    first, _, released = adapted(config, made_faces(people=8, per_person=2), cpu)
    second, _, own = adapted(config, made_faces(people=8, per_person=2, seed=1), cpu, instead=released)
    assert not torch.equal(released, own)
    states = [trainer.state() for trainer in (first, second)]
    for state in states:
        del state["config"], state["g_adam"]["param_groups"], state["d_adam"]["param_groups"]
    torch.testing.assert_close(*states, rtol=0, atol=0)
    assert first.take_mean_losses() == second.take_mean_losses()
