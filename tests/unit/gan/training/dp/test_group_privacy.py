"""The ε of a person with several images, against closed forms and other accountants."""

import math

import numpy as np
import pytest
from scipy import optimize, special, stats

from facechain.gan.training.dp import group_privacy
from facechain.gan.training.dp.accounting import Mechanism, single_release_epsilon, spending
from facechain.gan.training.dp.group_privacy import group_epsilon


def sampled(*, images, noise, rate, steps, delta="1e-05"):
    details = {"dp_noise_multiplier": noise, "dp_delta": delta, "dp_sample_rate": rate, "dp_steps": steps}
    return group_epsilon(details, images=images)


def exact_delta(epsilon, *, images, noise, rate=1.0, steps=1):
    """Return the δ of the best test for a person's images, which compares the noisy sum with a threshold.

    There is a closed form only for one step, and for steps that take every image: these add up to one step.
    """
    assert steps == 1 or rate == 1
    counts = np.arange(images + 1)
    shifts, chances = counts * math.sqrt(steps) / noise, stats.binom.pmf(counts, images, rate)
    threshold = optimize.brentq(
        lambda x: special.logsumexp(shifts * (x - shifts / 2), b=chances) - epsilon, -100, 200
    )
    return chances @ special.ndtr(shifts - threshold) - math.exp(epsilon + special.log_ndtr(-threshold))


@pytest.mark.parametrize("epsilon, noise", [(0.0, 2000.0), (0.3, 20.0), (5.0, 2.0)])
def test_the_epsilon_of_an_adaptation_is_the_exact_one_rounded_up(epsilon, noise):
    delta = exact_delta(epsilon, images=2, noise=noise)
    for share, expected in ((1 + 1e-6, epsilon), (1 - 1e-6, epsilon + 0.1)):
        found = group_epsilon({"dp_noise_multiplier": noise, "dp_delta": delta * share}, images=2)
        assert found == pytest.approx(expected)


@pytest.mark.parametrize(
    "epsilon, run",
    [
        (0.0, {"images": 2, "noise": 2000.0, "rate": 1.0, "steps": 1}),
        (0.3, {"images": 2, "noise": 1.0, "rate": 0.01, "steps": 1}),
        (42.8, {"images": 3, "noise": 2.0, "rate": 1.0, "steps": 16}),
    ],
)
def test_an_exact_epsilon_just_above_a_decimal_is_reported_as_the_next_decimal(epsilon, run):
    delta = exact_delta(epsilon, **run) * (1 - 1e-6)
    assert sampled(**run, delta=delta) == pytest.approx(epsilon + 0.1)


@pytest.fixture
def coarse(monkeypatch):
    """Use few cells, which is quick and makes the errors of the approximation large."""
    monkeypatch.setattr(group_privacy, "CELLS", 256)
    monkeypatch.setattr(group_privacy, "GRID_POINTS", 2048)


@pytest.mark.usefixtures("coarse")
@pytest.mark.parametrize("grid_points", [120, 130, 220, 360, 2000])
@pytest.mark.parametrize(
    "epsilon, run",
    [
        (42.8, {"images": 3, "noise": 2.0, "rate": 1.0, "steps": 16}),
        (1300.0, {"images": 5, "noise": 0.1, "rate": 0.5, "steps": 1}),  # probabilities underflow to 0
    ],
)
def test_a_coarse_grid_only_raises_epsilon(monkeypatch, grid_points, epsilon, run):
    """The Fourier transform has an odd length with some of these grids, and an even one with others."""
    monkeypatch.setattr(group_privacy, "GRID_POINTS", grid_points)
    assert epsilon < sampled(**run, delta=exact_delta(epsilon, **run)) < 1.1 * epsilon


@pytest.mark.parametrize("cells", [8, 16, 32])
def test_cells_much_wider_than_the_grid_only_raise_epsilon(monkeypatch, cells):
    monkeypatch.setattr(group_privacy, "CELLS", cells)
    monkeypatch.setattr(group_privacy, "GRID_POINTS", 2048)
    run = {"images": 3, "noise": 2.0, "rate": 1.0, "steps": 4}
    assert 16 < sampled(**run, delta=exact_delta(16, **run)) < 24


@pytest.mark.parametrize("delta", [1e-9, 1e-12, 1e-15])
def test_rounding_errors_of_many_steps_do_not_lower_epsilon_at_a_tiny_delta(delta):
    run = {"images": 2, "noise": 100.0, "rate": 1.0, "steps": 100_000}
    found = sampled(**run, delta=delta)
    assert exact_delta(found, **run) <= delta < exact_delta(0.8 * found, **run)


@pytest.mark.usefixtures("coarse")
def test_steps_cost_nothing_if_delta_covers_them():
    run = {"images": 2, "noise": 2000.0, "rate": 1.0, "steps": 4}
    assert sampled(**run, delta=1.1 * exact_delta(0, **run)) == 0


def test_probabilities_are_accurate_far_out_in_both_tails():
    masses = group_privacy._normal_masses(np.array([-11.0, -10.0, 10.0, 11.0]))
    far = (math.erfc(10 / math.sqrt(2)) - math.erfc(11 / math.sqrt(2))) / 2
    assert masses == pytest.approx([far, 1, far], rel=1e-9, abs=0)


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
