"""The ε of a person with several images, against closed forms and other accountants."""

import pytest

from facechain.gan.training.dp.accounting import Mechanism, single_release_epsilon, spending
from facechain.gan.training.dp.group_privacy import group_epsilon


def sampled(*, images, noise, rate, steps):
    details = {"dp_noise_multiplier": noise, "dp_delta": "1e-05", "dp_sample_rate": rate, "dp_steps": steps}
    return group_epsilon(details, images=images)


@pytest.mark.parametrize("images, expected", [(1, 10.0), (2, 24.4), (4, 65.4), (20, 970.0)])
def test_an_adaptation_has_the_epsilon_of_proportionally_less_noise(images, expected):
    found = group_epsilon({"dp_noise_multiplier": 0.4999, "dp_delta": 1e-5}, images=images)
    assert found == expected
    if images < 20:  # Opacus searches only up to 500
        assert 0 <= found - single_release_epsilon(noise_multiplier=0.4999 / images, delta=1e-5) < 0.1


def test_one_image_has_the_epsilon_that_opacus_gives():
    expected = spending(Mechanism(noise_multiplier=1.0, sample_rate=0.2, delta=1e-5), 20).prv
    assert sampled(images=1, noise=1.0, rate=0.2, steps=20) == pytest.approx(expected + 0.04, abs=0.06)


def test_steps_that_take_every_image_add_up_to_one_gaussian_release():
    exact = single_release_epsilon(noise_multiplier=2 / (3 * 16**0.5), delta=1e-5)
    assert 0 <= sampled(images=3, noise=2.0, rate=1.0, steps=16) - exact < 0.11


@pytest.mark.parametrize("images, expected", [(2, 21.4), (4, 49.4), (20, 456.1)])
def test_sampled_steps_have_the_epsilon_that_dp_accounting_gives(images, expected):
    """Google's dp-accounting 0.6.0 gives 21.38, 49.34 and 456.14 with `from_mixture_gaussian_mechanism`."""
    assert sampled(images=images, noise=0.572, rate=64 / 18_206, steps=12_500) == pytest.approx(
        expected, abs=0.11
    )


def test_a_run_without_a_step_has_cost_nothing():
    assert sampled(images=5, noise=1.0, rate=0.1, steps=0) == 0
