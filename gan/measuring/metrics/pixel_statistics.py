"""Compare generated and real images by the pixel statistics that the PPSA-GAN paper reports.

One of them is UACI (unified average changing intensity, Wu et al. 2011): the mean absolute difference of two
images, in percent of the pixel range. The paper reports it for one kind of pair, as evidence of privacy. Here
it is measured for real-real, real-fake and fake-fake pairs, so that the values can be compared.
"""

import math
from dataclasses import dataclass, replace

import numpy as np
from numpy.typing import NDArray

from facechain.gan.real_faces.datasets import Pixels

from .results_and_intervals import NORMAL_QUANTILE, MetricResult, student_interval

LEVELS = 256
LEVEL_MAX = 255
PAIRS = 10_000
BY_IMAGE = "Student's t, allowing for pairs that share an image"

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
    sides = {"real": (real, 0), "fake": (generated, len(real))}
    pairs = {
        f"{left}-{right}": _uaci(sides[left], sides[right], len(real) + len(generated), draw)
        for left, right in (("real", "real"), ("real", "fake"), ("fake", "fake"))
    }
    least, real_pairs = min(len(real), len(generated)), pairs["real-real"]
    labels = {kind: f"{kind} pairs ({PAIRS})" for kind in pairs}
    measures = []
    for kind, own in pairs.items():
        mean, samples = (
            float(own.values.mean()),
            {"real-real": len(real), "fake-fake": len(generated)}.get(kind, least),
        )
        low, high = student_interval(mean, _pair_deviation(samples, own), samples)
        measures.append(
            MetricResult(
                name="uaci",
                value=mean,
                low=low,
                high=high,
                method=BY_IMAGE,
                left=labels[kind],
                seed=str(seed),
            )
        )
    for kind in ("real-fake", "fake-fake"):
        own = pairs[kind]
        effect = _effect("effect_uaci", own.values, real_pairs.values, labels[kind], labels["real-real"])
        pooled = max(math.sqrt((own.values.var(ddof=1) + real_pairs.values.var(ddof=1)) / 2), 1e-12)
        # The second term is the uncertainty of `pooled` itself, as in `_effect`.
        variance = (_pair_deviation(least, own, real_pairs) / pooled) ** 2 + effect.value**2 / (4 * least)
        low, high = student_interval(effect.value, math.sqrt(variance), least)
        measures.append(replace(effect, low=low, high=high, method=f"Cohen's d; {BY_IMAGE}"))
    return measures


def _mean(name: str, values: Floats, left: str) -> MetricResult:
    """Return the mean of `values` with its 95% confidence interval. `left` names the sample in reports."""
    mean = float(values.mean())
    low, high = student_interval(mean, float(values.std(ddof=1)) / math.sqrt(len(values)), len(values))
    return MetricResult(name=name, value=mean, low=low, high=high, method="Student's t", left=left)


@dataclass(frozen=True, slots=True, kw_only=True)
class _Pairs:
    """The pixel differences of random pairs of images."""

    values: Floats
    influence: Floats
    """For each image of both sets, by how much the pairs that contain it move the mean of `values`."""


def _uaci(
    left_side: tuple[Pixels, int], right_side: tuple[Pixels, int], total: int, draw: np.random.Generator
) -> _Pairs:
    """Draw 10,000 random pairs of different images, one from each side, and compare each pair.

    A side is a set of images, and the number of its first image among all `total`. A pair's value is its mean absolute
    pixel difference, in percent of the pixel range. This measure is known as UACI.
    """
    (left, left_start), (right, right_start) = left_side, right_side
    first = draw.integers(len(left), size=PAIRS)
    if left is right:
        second = (first + draw.integers(1, len(right), size=PAIRS)) % len(right)
    else:
        second = draw.integers(len(right), size=PAIRS)
    pairs = list(zip(first.tolist(), second.tolist(), strict=True))
    means = {(i, j): np.abs(left[i].astype(np.int16) - right[j]).mean() for i, j in set(pairs)}
    values = np.array([means[pair] / LEVEL_MAX * 100 for pair in pairs])
    images = np.concatenate([left_start + first, right_start + second])
    influence = np.bincount(images, np.tile(values - values.mean(), 2), minlength=total) / PAIRS
    return _Pairs(values=values, influence=influence.astype(np.float64))


def _pair_deviation(images: int, pairs: _Pairs, minus: _Pairs | None = None) -> float:
    """Return the standard error of the mean of `pairs`, or of its difference from the mean of `minus`.

    Pairs that share an image are not independent, so the error depends mostly on the number of `images`. This is the
    cluster-robust estimate for pairs (Aronow et al. 2015), corrected for small samples.
    """
    influence = pairs.influence if minus is None else pairs.influence - minus.influence
    counted_twice = sum(float(own.values.var()) / PAIRS for own in (pairs, minus) if own is not None)
    variance = max(float(np.square(influence).sum()) - counted_twice, counted_twice)
    return math.sqrt(variance * images / max(1, images - 2))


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
