"""The limits of a private run, and the searches for its noise and its length, never err towards less privacy."""

import math
import warnings

import numpy as np
import pytest
from scipy.stats import norm

from facechain.gan.base.errors import PrivacyError
from facechain.gan.models.config import PrivacyConfig, PrivacyUnit
from facechain.gan.training.dp import accounting
from facechain.gan.training.dp.accounting import Mechanism, Spending, spending

MECHANISM = Mechanism(noise_multiplier=4.0, sample_rate=0.1, delta=1e-3)


def test_a_step_samples_at_most_half_of_the_records():
    assert accounting.sample_rate(batch=8, records=16) == 0.5
    with pytest.raises(PrivacyError, match=r"found 15, .*batch of 8 needs 16") as caught:
        accounting.sample_rate(batch=8, records=15)
    assert caught.value.advice == "use more data or a smaller batch"


def test_delta_must_be_below_the_share_of_one_record():
    accounting.check_delta(1 / 128, records=127)
    with pytest.raises(PrivacyError, match=r"below 1/128 for 128 records, not 0\.0078125"):
        accounting.check_delta(1 / 128, records=128)


def test_a_delta_too_small_to_compute_with_is_refused():
    with pytest.raises(PrivacyError, match=r"cannot compute ε at δ = 1e-20 .*; raise --dp-delta$"):
        spending(Mechanism(noise_multiplier=4.0, sample_rate=0.1, delta=1e-20), 1)


@pytest.mark.parametrize(
    "paid, at_most, expected", [(0, 4, 0), (1, 4, 1), (3, 4, 3), (1, 3, 1), (2, 8, 2), (4, 4, 4)]
)
def test_a_budget_pays_for_exactly_the_steps_that_cost_no_more(paid, at_most, expected):
    assert (
        accounting.steps_within(MECHANISM, epsilon=spending(MECHANISM, paid).prv, at_most=at_most) == expected
    )


def test_the_noise_of_a_run_meets_its_budget_and_one_percent_less_does_not():
    config = PrivacyConfig(unit=PrivacyUnit.IMAGE, epsilon=0.5, delta=1e-3)
    noise = accounting.least_noise(config, rate=0.1, steps=10)
    enough, less = (
        spending(Mechanism(noise_multiplier=noise * share, sample_rate=0.1, delta=1e-3), 10).prv
        for share in (1, 0.99)
    )
    assert enough <= 0.5 < less


def gaussian_delta(epsilon, noise):
    """Balle and Wang 2018, theorem 8."""
    return norm.cdf(0.5 / noise - epsilon * noise) - math.exp(epsilon) * norm.cdf(
        -0.5 / noise - epsilon * noise
    )


@pytest.mark.parametrize("value", [0.5, 3.0])
def test_the_noise_and_the_epsilon_of_a_single_release_are_rounded_up_to_four_decimals(value):
    noise = accounting.single_release_noise(epsilon=value, delta=1e-5)
    assert gaussian_delta(value, noise) <= 1e-5 < gaussian_delta(value, noise - 1e-4)
    epsilon = accounting.single_release_epsilon(noise_multiplier=value, delta=1e-5)
    assert gaussian_delta(epsilon, value) <= 1e-5 < gaussian_delta(epsilon - 1e-4, value)


def test_a_single_release_costs_nothing_only_if_delta_covers_it():
    free = gaussian_delta(0, 100)
    assert accounting.single_release_epsilon(noise_multiplier=100, delta=1.01 * free) == 0
    assert accounting.single_release_epsilon(noise_multiplier=100, delta=0.99 * free) > 0


def test_a_budget_that_no_noise_meets_is_refused():
    config = PrivacyConfig(unit=PrivacyUnit.IMAGE, epsilon=1e-4, delta=1e-9)
    with pytest.raises(PrivacyError, match=r"above the limit of 1000; raise --dp-epsilon$"):
        accounting.least_noise(config, rate=0.1, steps=10)


@pytest.mark.parametrize("epsilon", [0.1, 0.11])
def test_a_small_budget_is_met_and_nearly_spent(epsilon):
    config = PrivacyConfig(unit=PrivacyUnit.IMAGE, epsilon=epsilon, delta=1e-5)
    noise = accounting.least_noise(config, rate=0.05, steps=8)
    spent = spending(Mechanism(noise_multiplier=noise, sample_rate=0.05, delta=1e-5), 8).prv
    assert 0.97 * epsilon < spent <= epsilon


def test_a_delta_within_the_rounding_errors_of_a_long_run_is_refused():
    config = PrivacyConfig(unit=PrivacyUnit.IMAGE, epsilon=3, delta=1e-12)
    with pytest.raises(PrivacyError, match=r"too small .* 12,000 steps.*; raise --dp-delta to 1e-09$"):
        accounting.least_noise(config, rate=0.005, steps=12_000)
    assert accounting.is_precise(1e-9, steps=12_000)


def test_the_search_for_the_length_does_not_depend_on_the_planned_steps():
    """The accountant could not even allocate its grid for this many steps."""
    budget = spending(MECHANISM, 3).prv
    assert accounting.steps_within(MECHANISM, epsilon=budget, at_most=10**12) == 3


def test_a_single_release_that_needs_more_than_the_most_noise_is_refused():
    with pytest.raises(PrivacyError, match=r"above the limit of 1000; raise --dp-epsilon$"):
        accounting.single_release_noise(epsilon=1e-4, delta=1e-9)


def test_every_step_is_counted():
    """If nearly every record is in every step, four steps cost as much as one release with half the noise."""
    mechanism = Mechanism(noise_multiplier=8.0, sample_rate=1 - 1e-9, delta=1e-3)
    spent = spending(mechanism, 4)
    assert gaussian_delta(spent.prv, 4.0) <= 1e-3 < gaussian_delta(spent.prv - 0.03, 4.0)
    assert spent.prv < spent.rdp
    assert spending(mechanism, 0) == Spending(prv=0.0, rdp=0.0)


def test_the_accountants_may_disagree_only_within_the_tolerance(monkeypatch):
    monkeypatch.setattr(accounting.RDPAccountant, "get_epsilon", lambda *_: 1.0)
    monkeypatch.setattr(accounting.PRVAccountant, "get_epsilon", lambda *_, **__: 1.04)
    assert spending.__wrapped__(MECHANISM, 1).prv == 1.04
    for epsilon in (1.041, math.nan):
        monkeypatch.setattr(accounting.PRVAccountant, "get_epsilon", lambda *_, found=epsilon, **__: found)
        with pytest.raises(PrivacyError, match=str(epsilon)) as caught:
            spending.__wrapped__(MECHANISM, 1)
        assert "RDP's 1.0" in str(caught.value)


def test_only_the_harmless_warnings_of_the_accountants_are_hidden(recwarn):
    with accounting._quiet_accountants():
        np.log(0), np.exp(1e9)
        for text in ("Optimal order is the largest alpha.", "another"):
            warnings.warn(text, stacklevel=1)
    assert [str(warning.message) for warning in recwarn] == ["another"]
