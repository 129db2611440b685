"""Whole steps of private training against DP-SGD as it is defined, and the counting of those steps."""

from contextlib import contextmanager
from copy import deepcopy
from dataclasses import replace

import numpy as np
import pytest
import torch
from torch.nn.functional import binary_cross_entropy_with_logits

from facechain.consensus.audit.privacy_claims import (
    BY_POSITION,
    DRAWS,
    NOT_COVERED,
    PER_RECORD,
    PRIVATE_CHOICES,
)
from facechain.gan.base.errors import CheckpointError, ConfigError, PrivacyError
from facechain.gan.models.checkpoints import CHECKPOINTS, STATE_FILE
from facechain.gan.models.config import LossConfig, LossKind, PrivacyConfig, PrivacyUnit
from facechain.gan.models.presets import TINY
from facechain.gan.training.distributed import ALONE, ProcessGroup
from facechain.gan.training.dp.accounting import ACCOUNTANT, Mechanism, spending
from facechain.gan.training.dp.adjust_config import private_recipe
from facechain.gan.training.dp.secret_noise import Secret, SecretFolder
from facechain.gan.training.dp.step import (
    PrivateTrainer,
    open_private_trainer,
    records_of,
    with_noise_multiplier,
)
from facechain.gan.training.step import derive
from support.faces import made_faces

PEOPLE, BATCH, STEPS = 12, 4, 4
FACES = made_faces(people=PEOPLE, per_person=3)
SECRET = Secret(key=bytes(range(32)))
MECHANISM = Mechanism(noise_multiplier=4.0, sample_rate=BATCH / PEOPLE, delta=1e-3)
SMOOTHED = LossConfig(kind=LossKind.BCE, real_label_low=0.6, fake_label_high=0.3)


def private(**changes):
    privacy = PrivacyConfig(
        unit=PrivacyUnit.IDENTITY, epsilon=8.0, delta=1e-3, noise_multiplier=4.0, clip=0.05
    )
    return private_recipe(
        replace(TINY, privacy=replace(privacy, **changes), batch=BATCH, total_images=STEPS * BATCH)
    )


@pytest.fixture
def make(cpu):
    def make(config=None, *, faces=FACES, secret=SECRET, state=None, steps=0):
        trainer = PrivateTrainer(config or private(), faces, cpu, secret=secret)
        if state is not None:
            trainer.restore(state)
        for _ in range(steps):
            trainer.run_step()
        return trainer

    return make


@contextmanager
def refused(kind, match, *facts):
    """Expect an error whose message matches, and states these facts."""
    with pytest.raises(kind, match=match) as caught:
        yield caught
    assert [fact for fact in facts if str(fact) not in str(caught.value)] == []


def flat(parts):
    return torch.cat([part.flatten() for part in parts])


def gradient(network, images, targets):
    loss = binary_cross_entropy_with_logits(network(images), targets)
    return flat(torch.autograd.grad(loss, list(network.parameters())))


def real_gradient(network, config, step):
    """Sample people, augment one image of each, clip its gradient, and add the step's noise to the sum."""
    privacy, reach = config.privacy, config.shift
    total = SECRET.noise(step, len(flat(network.parameters()))) * privacy.noise_multiplier * privacy.clip
    for person in SECRET.sample(step, records=PEOPLE, rate=config.batch / PEOPLE):
        which, flip, row, column, label = (
            int(SECRET.words(purpose, step, PEOPLE)[person])
            for purpose in ("image", "flip", "shift-row", "shift-column", "label")
        )
        image = FACES.images[FACES.identities.index(sorted(set(FACES.identities))[person]) + which % 3]
        if config.flip and flip < 2**63:
            image = image[:, ::-1]
        rows, columns = (
            (np.arange(16) + word * (2 * reach + 1) // 2**64 - reach).clip(0, 15) for word in (row, column)
        )
        pixels = torch.tensor(image[rows][:, columns]).permute(2, 0, 1) / 127.5 - 1
        target = float(np.interp(label / 2**64, (0, 1), (config.loss.real_label_low, 1)))
        own = gradient(network, pixels[None], torch.tensor([target]))
        total += own * min(1, privacy.clip / own.norm())
    return total.float() / config.batch


def check_step(trainer, step):
    """Run a step, and compare the gradient of each update of the discriminator with its definition."""
    config, network, updates = trainer.config, trainer.discriminator, []
    generator, inputs = deepcopy(trainer.generator), []

    def note(*_):
        updates.append((deepcopy(network), inputs[-1], flat(weight.grad for weight in network.parameters())))

    with (
        network.register_forward_pre_hook(lambda _, given: inputs.append(given[0])),
        trainer._d_adam.register_step_pre_hook(note),
    ):
        trainer.run_step()
    assert len(updates) == 1 + config.privacy.fake_steps
    for number, (before, fake, found) in enumerate(updates):
        draw = torch.Generator().manual_seed(
            derive(config.seed, f"fake-{number - 1}" if number else "step", step)
        )
        latents = torch.randn(config.batch, config.generator.latent_dimension, generator=draw)
        targets = torch.rand(2, config.batch, generator=draw) * config.loss.fake_label_high
        if number:
            expected = gradient(before, generator(latents), targets[0])
        else:
            expected = gradient(before, fake, targets[1]) + real_gradient(before, config, step)
        torch.testing.assert_close(found, expected, rtol=1e-5, atol=3e-6)
    before, fake, _ = updates[0]
    return before(fake).mean().item()


RECIPES = {
    "clipped": replace(private(), flip=False),
    "unclipped": private(clip=2.0),
    "augmented": replace(private(clip=2.0, fake_steps=2), loss=SMOOTHED, shift=2),
    "discriminator first": replace(private(), discriminator_lead_images=2 * BATCH),
}


@pytest.mark.parametrize("name", RECIPES)
def test_every_step_has_its_own_sample_and_noise_also_after_logging_and_resuming(make, monkeypatch, name):
    monkeypatch.setattr("facechain.gan.training.dp.step.CHUNK", 2)
    trainer = make(RECIPES[name])
    scores = [check_step(trainer, step) for step in (0, 1)]
    mean_losses = trainer.take_mean_losses()
    assert set(mean_losses) == {"g_loss", "d_fake"}
    assert mean_losses["d_fake"] == pytest.approx(np.mean(scores), abs=1e-6)
    check_step(trainer, 2)
    check_step(make(RECIPES[name], state=trainer.state()), 3)


@pytest.mark.parametrize("size", [0, 1, 4])
def test_a_late_step_is_noised_and_counted_whatever_the_size_of_its_sample(make, size):
    config = replace(private(noise_multiplier=20.0), batch=1, total_images=2_000, shift=1, loss=SMOOTHED)
    step = next(
        n for n in range(1_025, 2_000) if len(SECRET.sample(n, records=PEOPLE, rate=1 / PEOPLE)) == size
    )
    trainer = make(config)
    trainer.step = step
    check_step(trainer, step)
    assert trainer.step == step + 1


def test_steps_before_and_after_resuming_count_towards_one_budget(make):
    spent = spending(MECHANISM, 3)
    config = private(epsilon=spent.prv)
    trainer = make(config, steps=2)
    assert trainer.privacy_facts()["dp_epsilon"] == round(spending(MECHANISM, 2).prv, 4)
    resumed = make(config, state=trainer.state(), steps=1)
    assert (resumed.last_step, make().last_step) == (3, STEPS)
    with refused(PrivacyError, "3 steps"):
        resumed.run_step()
    assert resumed.privacy_facts() == {
        "privacy": "DP-SGD per identity",
        "dp_unit": "identity",
        "dp_records": PEOPLE,
        "dp_epsilon": round(spent.prv, 4),
        "dp_epsilon_rdp": round(spent.rdp, 4),
        "dp_delta": 1e-3,
        "dp_budget": spent.prv,
        "dp_sample_rate": BATCH / PEOPLE,
        "dp_noise_multiplier": 4.0,
        "dp_clip": 0.05,
        "dp_steps": 3,
        "dp_accountant": ACCOUNTANT,
        DRAWS: PER_RECORD,
        NOT_COVERED: f"the counts of images and people, and {PRIVATE_CHOICES}",
    }


def test_a_budget_must_pay_for_one_step(make):
    cost = spending(MECHANISM, 1).prv
    assert make(private(epsilon=cost)).last_step == 1
    with refused(PrivacyError, f"{cost:.3f}", f"{0.99 * cost:g}") as caught:
        make(private(epsilon=0.99 * cost))
    assert caught.value.advice


@pytest.mark.parametrize("position", range(3), ids=["noise", "rate", "steps"])
def test_a_checkpoint_with_another_history_is_refused(make, position):
    state = make().state()
    state["dp_history"][0][position] += 77
    saved = state["dp_history"][0]
    with refused(CheckpointError, str(saved[position]), [4.0, BATCH / PEOPLE, 0], saved):
        make(state=state)


def test_a_run_continues_only_with_its_own_key(make):
    state = make().state()
    assert state["dp_secret"] == SECRET.fingerprint
    other = Secret(key=bytes(32))
    with refused(CheckpointError, r"noise\.key", "a different run") as caught:
        make(secret=other, state=state)
    assert caught.value.advice
    finished = make(secret=None, state=state)
    assert finished.state()["dp_secret"] == ""
    with pytest.raises(PrivacyError, match=r"noise\.key"):
        finished.run_step()


@pytest.mark.parametrize("steps, draws", [(0, PER_RECORD), (1, BY_POSITION)])
def test_an_older_checkpoint_has_the_weaker_claim_only_if_it_has_steps(make, steps, draws):
    state = make(steps=steps).state()
    del state[DRAWS]
    assert make(state=state).state()[DRAWS] == draws


def test_a_key_is_created_only_before_the_first_checkpoint(cpu, tmp_path):
    def fingerprint():
        trainer = open_private_trainer(
            tmp_path, config=private(), training=FACES, device=cpu, group=ALONE, compiled=False
        )
        return trainer.state()["dp_secret"]

    abandoned, current = fingerprint(), fingerprint()
    (tmp_path / CHECKPOINTS / "1").mkdir(parents=True)
    (tmp_path / CHECKPOINTS / "1" / STATE_FILE).touch()
    assert abandoned != current == fingerprint()
    SecretFolder.of(tmp_path).end()
    assert not fingerprint()


@pytest.mark.parametrize("group, compiled", [(ProcessGroup(size=2), False), (ALONE, True)])
def test_several_processes_and_compiled_networks_are_refused(cpu, tmp_path, group, compiled):
    with refused(ConfigError, "single process, without --compile"):
        open_private_trainer(
            tmp_path, config=private(), training=FACES, device=cpu, group=group, compiled=compiled
        )


def test_a_record_is_one_image_or_all_images_of_one_person():
    faces = replace(made_faces(people=4, per_person=1), identities=("b", "a", "c", "b"))
    assert list(map(list, records_of(faces, PrivacyUnit.IMAGE))) == [[0], [1], [2], [3]]
    assert list(map(list, records_of(faces, PrivacyUnit.IDENTITY))) == [[1], [0, 3], [2]]
    with refused(PrivacyError, r"for 1 .*labels\.csv"):
        records_of(replace(faces, identities=("b", "", "c", "b")), PrivacyUnit.IDENTITY)


def test_the_noise_is_chosen_for_the_number_of_people_and_steps_unless_it_is_set():
    config = private(epsilon=spending(MECHANISM, STEPS).prv, noise_multiplier=0.0)
    assert 4.0 <= with_noise_multiplier(config, FACES).privacy.noise_multiplier < 4.04
    assert with_noise_multiplier(private(), FACES) == private()


def test_delta_and_the_recipe_are_checked_even_if_the_noise_is_set(make):
    many = replace(FACES, images=FACES.images[[0] * 1_000], names=("",) * 1_000, identities=("",) * 1_000)
    with pytest.raises(PrivacyError, match="1/1000"):
        with_noise_multiplier(private(unit=PrivacyUnit.IMAGE), many)
    for start in (make, lambda config: with_noise_multiplier(config, FACES)):
        with pytest.raises(ConfigError, match="private_recipe"):
            start(replace(private(), bf16=True))


def test_a_guarantee_per_image_samples_images_even_if_their_people_are_known(make):
    facts = make(private(unit=PrivacyUnit.IMAGE)).privacy_facts()
    assert (facts["dp_records"], facts["dp_sample_rate"]) == (len(FACES), BATCH / len(FACES))
