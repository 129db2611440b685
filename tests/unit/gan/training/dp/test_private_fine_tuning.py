"""A private adaptation weighs all people equally, adds the key's noise, and records what that noise guarantees."""

from dataclasses import replace

import pytest
import torch

from facechain.consensus.audit.privacy_claims import (
    DRAWS,
    NOT_COVERED,
    PER_RECORD,
    PRIVATE_CHOICES,
    PUBLIC_DATA,
)
from facechain.gan.base.errors import ConfigError, PrivacyError
from facechain.gan.models.config import PrivacyConfig, PrivacyUnit
from facechain.gan.models.presets import TINY
from facechain.gan.training.dp.accounting import (
    ANALYTIC_ACCOUNTANT,
    single_release_epsilon,
    single_release_noise,
)
from facechain.gan.training.dp.private_fine_tuning import PrivateAdaptingTrainer
from facechain.gan.training.dp.secret_noise import Secret
from support.faces import made_faces

pytestmark = pytest.mark.usefixtures("_teachers_loaded_once")

FACES = replace(made_faces(people=8, per_person=1), identities=tuple("abacadbe"))
SECRET = Secret(key=bytes(range(32)))
LEAST = single_release_noise(epsilon=2.0, delta=1e-3)


def private(**changes):
    privacy = replace(PrivacyConfig(unit=PrivacyUnit.IDENTITY, epsilon=2.0, delta=1e-3, clip=0.5), **changes)
    return replace(TINY, adapt=True, matching_side=32, flip=False, privacy=privacy)


@pytest.mark.parametrize("setting, noise", [(0.0, LEAST), (5.0, 5.0)])
def test_the_sums_get_the_weights_and_the_noise_that_the_record_states(cpu, setting, noise):
    trainer = PrivateAdaptingTrainer(private(noise_multiplier=setting), FACES, cpu, secret=SECRET)
    weights, records = trainer._weights()
    assert (weights.tolist(), records) == ([1 / 3, 1 / 2, 1 / 3, 1, 1 / 3, 1, 1 / 2, 1], 5)
    sums = torch.arange(50, dtype=torch.float64)
    torch.testing.assert_close(trainer._release(sums), sums + SECRET.noise(0, 50) * noise * 3**0.5)
    facts = trainer.privacy_facts()
    assert all(part in facts[NOT_COVERED] for part in (PUBLIC_DATA, PRIVATE_CHOICES))
    assert facts == facts | {
        "privacy": "feature moments with noise, per identity",
        "dp_unit": "identity",
        "dp_records": 5,
        "dp_epsilon": single_release_epsilon(noise_multiplier=noise, delta=1e-3),
        "dp_delta": 1e-3,
        "dp_budget": 2.0,
        "dp_noise_multiplier": noise,
        "dp_sensitivity": pytest.approx(3**0.5),
        "dp_accountant": ANALYTIC_ACCOUNTANT,
        DRAWS: PER_RECORD,
    }


def test_no_sum_is_released_without_the_key(cpu):
    with pytest.raises(PrivacyError, match=r"noise\.key"):
        PrivateAdaptingTrainer(private(), FACES, cpu, secret=None)._release(torch.zeros(3))


def test_weak_noise_a_large_delta_and_low_precision_are_refused(cpu):
    many = replace(FACES, images=FACES.images[[0] * 1_000], names=("",) * 1_000, identities=("",) * 1_000)
    with pytest.raises(PrivacyError, match=f"noise_multiplier.*{LEAST:g}"):
        PrivateAdaptingTrainer(private(noise_multiplier=0.999 * LEAST), FACES, cpu, secret=SECRET)
    with pytest.raises(PrivacyError, match="1/1000"):
        PrivateAdaptingTrainer(private(unit=PrivacyUnit.IMAGE), many, cpu, secret=SECRET)
    with pytest.raises(ConfigError, match="private_recipe"):
        PrivateAdaptingTrainer(replace(private(), bf16=True), FACES, cpu, secret=SECRET)
