"""Compare generated and real images by the pixel statistics that the PPSA-GAN paper reports.

One of them is UACI (unified average changing intensity, Wu et al. 2011): the mean absolute difference of two
images, in percent of the pixel range. The paper reports it for one kind of pair, as evidence of privacy. Here
it is measured for real-real, real-fake and fake-fake pairs, so that the values can be compared.
"""

from __future__ import annotations

import math

import numpy as np
from numpy.typing import NDArray

from facechain.gan.data.datasets import Pixels

from .results_and_intervals import NORMAL_QUANTILE, MetricResult, normal_interval

LEVELS = 256
LEVEL_MAX = 255
PAIRS = 10_000

Floats = NDArray[np.float64]


def image_statistics(images: Pixels) -> dict[str, Floats]:
    """Return each image's mean, standard deviation, skewness, excess kurtosis and entropy in bits, as arrays (N,)."""
    levels = images.reshape(len(images), -1).astype(np.float64)
    mean = levels.mean(axis=1)
    centred = levels - mean[:, None]
    variance = (centred**2).mean(axis=1)
    deviation = np.sqrt(np.maximum(variance, 1e-12))
    counts = np.stack([np.bincount(row, minlength=LEVELS) for row in images.reshape(len(images), -1)])
    shares = counts / counts.sum(axis=1, keepdims=True)
    entropy = -(shares * np.log2(np.where(shares > 0, shares, 1))).sum(axis=1)
    return {
        "mean": mean,
        "deviation": deviation,
        "skewness": (centred**3).mean(axis=1) / deviation**3,
        "kurtosis": (centred**4).mean(axis=1) / deviation**4 - 3,
        "entropy": entropy,
    }


def compare_statistics(generated: Pixels, real: Pixels) -> list[MetricResult]:
    """Compare generated and real images by pixel statistics such as mean brightness and entropy.

    For each statistic, the result has its average over each set of images, and the effect size of the
    difference (Cohen's d, the difference in standard deviations).
    """
    ours, theirs = image_statistics(generated), image_statistics(real)
    measures = []
    left, right = f"generated ({len(generated)})", f"real ({len(real)})"
    for name, values in ours.items():
        measures += [
            _mean(f"pixel_{name}", values, left),
            _mean(f"pixel_{name}", theirs[name], right),
            _effect(f"effect_{name}", values, theirs[name], left, right),
        ]
    return measures


def compare_pairs(generated: Pixels, real: Pixels, *, seed: int) -> list[MetricResult]:
    """Measure how much the pixels of two random images differ: two real ones, two generated ones, or one of each.

    For each kind of pair, the result has the mean absolute pixel difference in percent, known as UACI. It
    also says by how many standard deviations (Cohen's d) the pairs with generated images differ from the real
    pairs.
    """
    draw = np.random.Generator(np.random.Philox(seed))
    kinds = {
        "real-real": (real, real),
        "real-fake": (real, generated),
        "fake-fake": (generated, generated),
    }
    by_kind = {kind: _uaci(*pair, draw) for kind, pair in kinds.items()}
    labels = {kind: f"{kind} pairs ({len(values)})" for kind, values in by_kind.items()}
    means = [_mean("uaci", by_kind[kind], labels[kind], seed=str(seed)) for kind in kinds]
    effects = [
        _effect("effect_uaci", by_kind[kind], by_kind["real-real"], labels[kind], labels["real-real"])
        for kind in ("real-fake", "fake-fake")
    ]
    return means + effects


def _mean(name: str, values: Floats, left: str, *, seed: str = "") -> MetricResult:
    """Return the mean of `values` with its 95% confidence interval. `left` names the sample in reports."""
    mean = float(values.mean())
    low, high = normal_interval(mean, float(values.std(ddof=1)) / math.sqrt(len(values)))
    return MetricResult(name=name, value=mean, low=low, high=high, method="normal", left=left, seed=seed)


def _uaci(left: Pixels, right: Pixels, draw: np.random.Generator) -> Floats:
    """Draw 10,000 random pairs of different images, one from `left` and one from `right`, and compare each pair.

    Returns each pair's mean absolute pixel difference, in percent of the pixel range. This measure is known
    as UACI.
    """
    first = draw.integers(len(left), size=PAIRS)
    if left is right:
        second = (first + draw.integers(1, len(right), size=PAIRS)) % len(right)
    else:
        second = draw.integers(len(right), size=PAIRS)
    pairs = list(zip(first.tolist(), second.tolist(), strict=True))
    means = {(i, j): np.abs(left[i].astype(np.int16) - right[j]).mean() for i, j in set(pairs)}
    return np.array([means[pair] / LEVEL_MAX * 100 for pair in pairs])


def _effect(name: str, ours: Floats, theirs: Floats, left: str, right: str) -> MetricResult:
    """Return by how many standard deviations the mean of `ours` exceeds that of `theirs` (Cohen's d).

    The result includes a large-sample confidence interval (Hedges and Olkin 1985). `left` and `right` are the
    names under which the two samples are reported.
    """
    n, m = len(ours), len(theirs)
    pooled = math.sqrt(((n - 1) * ours.var(ddof=1) + (m - 1) * theirs.var(ddof=1)) / (n + m - 2))
    value = float(ours.mean() - theirs.mean()) / max(pooled, 1e-12)
    half = NORMAL_QUANTILE * math.sqrt((n + m) / (n * m) + value**2 / (2 * (n + m)))
    return MetricResult(
        name=name,
        value=value,
        low=value - half,
        high=value + half,
        method="Cohen's d",
        left=left,
        right=right,
    )
