"""Compute the privacy loss ε of a person with several images, for a run whose guarantee is per image.

The textbook bound for k images is kε, but it also multiplies δ by up to k·exp((k - 1)ε), which soon exceeds 1.
This module keeps δ and accounts for the mechanism itself:

- A sum that is released once with Gaussian noise moves k times as far, so the analytic formula applies with
  1/k of the noise (Dong, Roth and Su 2019, arXiv 1905.02383, section 2.5).
- A step of DP-SGD samples a binomial number of the k images, and each moves the sum by at most the clipping
  norm. The worst case is therefore a mixture of Gaussians (Ganesh 2024, arXiv 2401.10294, theorem 3.1).

Opacus has no accountant for that mixture, and Google's dp-accounting needs an outdated version of attrs. So the
privacy loss distribution is composed here. It is discretised as in Doroshenko et al. 2022 (arXiv 2207.04380), and
every approximation raises ε.
"""

import math
from collections.abc import Mapping
from typing import Final

import numpy as np
from numpy.typing import NDArray
from scipy import fft, optimize, special, stats

Floats = NDArray[np.float64]

CELLS: Final = 2**13
"""Number of intervals into which the range of one training step's noisy output is divided, to compute ε numerically."""
GRID_POINTS: Final = 2**17
"""Approximate size of the grid on which the privacy loss distribution of a whole training run is computed."""
TAIL_SHARE: Final = 1e-4
"""The fraction of the privacy parameter δ that pays for cutting off one tail of a probability distribution.

Tails must be cut off to compute ε numerically. Subtracting their probability from δ keeps the bound valid.
"""
ROUNDING_PER_STEP: Final = 2e-15
"""The part of δ that is set aside, for each training step, for rounding errors in the Fourier transform.

The transform is raised to the power of the number of steps, which multiplies its error. That error is about
the precision of a float, 2e-16.
"""
ORDERS: Final = np.geomspace(1e-5, 1e3, 49)
"""The exponents that are tried in the Chernoff bound on the privacy loss of a whole run."""


def group_epsilon(guarantee: Mapping[str, object], *, images: int) -> float:
    """Return the privacy loss ε of a person who appears in `images` training images, rounded up to one decimal.

    `guarantee` has the privacy parameters, such as `dp_delta`, of a run whose guarantee is per image. The
    result holds at the same δ.
    """
    noise, delta = (float(str(guarantee[name])) for name in ("dp_noise_multiplier", "dp_delta"))
    if "dp_sample_rate" not in guarantee:
        epsilon = _gaussian_epsilon(images / noise, delta)
    elif steps := int(str(guarantee["dp_steps"])):
        rate = float(str(guarantee["dp_sample_rate"]))
        epsilon = _sampled_epsilon(images=images, noise=noise, rate=rate, steps=steps, delta=delta)
    else:
        epsilon = 0.0
    return math.ceil(epsilon * 10) / 10


def _gaussian_epsilon(shift: float, delta: float) -> float:
    """Return the exact ε of the Gaussian mechanism whose sensitivity is `shift` standard deviations of its noise.

    Opacus has this formula too, but searches only up to ε = 500. Logarithms avoid the overflow beyond that.
    """

    def excess(epsilon: float) -> float:
        second = epsilon + special.log_ndtr(-shift / 2 - epsilon / shift)
        return float(special.ndtr(shift / 2 - epsilon / shift) - math.exp(second) - delta)

    most = shift * (shift / 2 + stats.norm.isf(delta) + 1)
    return float(optimize.brentq(excess, 0, most)) if excess(0) > 0 else 0.0


def _sampled_epsilon(*, images: int, noise: float, rate: float, steps: int, delta: float) -> float:
    """Return an upper bound on the ε of adding or removing `images` records in DP-SGD with Poisson sampling."""
    tail = TAIL_SHARE * delta / steps
    counts = np.arange(images + 1)
    counts = counts[stats.binom.sf(counts - 1, images, rate) > tail, None]
    log_weights = stats.binom.logpmf(counts, images, rate)
    reach = noise * stats.norm.isf(tail)
    edges = np.linspace(-reach, counts.max() + reach, CELLS + 1)
    losses = special.logsumexp(log_weights + counts * (edges - counts / 2) / noise**2, axis=0)
    present = (np.exp(log_weights) * _normal_masses((edges - counts) / noise)).sum(axis=0)
    absent = _normal_masses(edges / noise)
    # Four tails are cut off: the binomial's, the Gaussian's two, and that of the total loss.
    left = delta * (1 - 4 * TAIL_SHARE)
    return max(
        _composed_epsilon(present, absent, losses[:-1], losses[1:], steps=steps, delta=left),
        _composed_epsilon(absent, present, -losses[1:], -losses[:-1], steps=steps, delta=left),
    )


def _normal_masses(edges: Floats) -> Floats:
    """Return the standard normal probability between neighbouring edges, accurately in both tails."""
    masses: Floats = np.where(
        edges[..., 1:] < 0, np.diff(special.ndtr(edges)), -np.diff(special.ndtr(-edges))
    )
    return masses


def _composed_epsilon(
    masses: Floats, other_masses: Floats, lows: Floats, highs: Floats, *, steps: int, delta: float
) -> float:
    """Return an upper bound on the total ε of `steps` training steps, given the privacy loss distribution of one step.

    The step's possible outputs are divided into intervals. Interval i has the probability `masses[i]` on one
    data set, and `other_masses[i]` on the neighbouring data set. Its privacy loss lies between `lows[i]` and
    `highs[i]`.
    """
    tail = TAIL_SHARE * delta
    least, most = _loss_range(masses, (lows + highs) / 2, steps, tail)
    spacing = max(most - least, highs.max() - lows.min()) / GRID_POINTS
    below, above = np.floor(lows / spacing), np.floor(highs / spacing) + 1
    # Split each cell between the grid points around it, so that it keeps its probability on both data sets.
    with np.errstate(divide="ignore"):
        excess = masses - np.exp(np.log(other_masses) + below * spacing)
    upper = np.clip(excess / -np.expm1((below - above) * spacing), 0, masses)
    points, weights = np.concatenate([below, above]), np.concatenate([masses - upper, upper])
    least, most = _loss_range(weights, points * spacing, steps, tail)
    left = delta - steps * ROUNDING_PER_STEP
    if left <= 0:
        return most  # The transform cannot resolve so small a δ. The Chernoff bound is looser, but valid.
    first = math.floor(least / spacing)
    size = fft.next_fast_len(math.ceil(most / spacing) - first + 1, real=True)
    one_step = np.bincount(points.astype(np.int64) % size, weights, size)
    total = np.roll(fft.irfft(fft.rfft(one_step) ** steps, size), -first).clip(min=0)
    losses = (first + np.arange(size)) * spacing

    def excess_delta(epsilon: float) -> float:
        beyond = losses > epsilon
        return float(-(total[beyond] * np.expm1(epsilon - losses[beyond])).sum() - left)

    return (
        float(optimize.brentq(excess_delta, 0, losses[-1], xtol=1e-4)) + 1e-4 if excess_delta(0) > 0 else 0.0
    )


def _loss_range(masses: Floats, losses: Floats, steps: int, tail: float) -> tuple[float, float]:
    """Return a lower and an upper Chernoff bound on the total privacy loss of `steps` steps.

    The loss falls outside each bound with a probability of at most `tail`.
    """
    losses, logs = losses[masses > 0], np.log(masses[masses > 0])
    least, most = (
        float(
            (
                (steps * special.logsumexp(logs + side * ORDERS[:, None] * losses, axis=1) - math.log(tail))
                / ORDERS
            ).min()
        )
        for side in (-1, 1)
    )
    return -least, most
