"""Metrics that compare generated with real images through their features in a pretrained network.

The kernel distance and the Inception score are computed by the package torch-fidelity. Precision, recall,
density and coverage are computed by the package prdc. The Fréchet distance comes from
`frechet.frechet_distance`, which the tests check against torch-fidelity.
"""

from __future__ import annotations

import io
import warnings
from collections.abc import Sequence
from contextlib import redirect_stdout
from dataclasses import dataclass

import numpy as np
import torch

from .extractors import FeatureNetwork, Features, Floats
from .frechet import frechet_distance
from .results_and_intervals import MetricResult, bootstrap_deviation, normal_interval, wilson

FID_LEAST = 10_000
"""A Fréchet distance that is measured on fewer images than this gets a warning.

Small samples inflate the distance by more than the differences that one wants to measure.
"""
KID_SUBSETS = 100
KID_SUBSET_MAX = 1_000
KID_LEAST_APART = 2
"""Limits the size of the random subsets over which the kernel Inception distance (KID) is averaged.

KID compares two sets of images. A subset is at most the size of the smaller set divided by this number.
Without that limit, every subset could be the whole set.
"""
INCEPTION_SPLITS = 10
NEIGHBOURS = 5
"""Number of nearest neighbours for precision, recall, density and coverage, as in Naeem et al. 2020."""
PRDC_MAX = 10_000
"""Maximum number of images per set for precision, recall, density and coverage.

At this size, computing them takes 800 MB of memory.
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class Sample:
    """The features of one set of images, with the name under which reports list it."""

    name: str
    features: Features

    @property
    def label(self) -> str:
        """The name and size of this set of images, such as `generated (5000)`."""
        return f"{self.name} ({len(self.features.pooled)})"


def compare(
    left: Sample, right: Sample, network: FeatureNetwork, *, seed: int, rounds: int
) -> list[MetricResult]:
    """Compare two sets of images by Fréchet and kernel distance, precision, recall, density and coverage."""
    common = _Comparison(network=network, seed=seed, left=left, right=right)
    return [_frechet(common, rounds), _kernel(common), *_precision_recall(common)]


def inception_score(sample: Sample, network: FeatureNetwork, *, seed: int) -> MetricResult:
    """Return the Inception score (Salimans et al. 2016) of a set of images.

    The score is meaningful only next to that of real images.

    Raises:
        ValueError: the network is not a classifier.
    """
    if sample.features.logits is None:
        raise ValueError(f"{network.name} has no logits")
    from torch_fidelity.metric_isc import isc_features_to_metric

    result = isc_features_to_metric(
        torch.from_numpy(sample.features.logits), splits=INCEPTION_SPLITS, rng_seed=seed
    )
    mean, deviation = (result[f"inception_score_{part}"] for part in ("mean", "std"))
    low, high = normal_interval(mean, deviation / np.sqrt(INCEPTION_SPLITS))
    return MetricResult(
        name="inception_score" if network.canonical else f"is_{network.name}",
        value=mean,
        low=low,
        high=high,
        method=f"normal, over {INCEPTION_SPLITS} splits",
        left=sample.label,
        space=_space(network),
        resizer=network.resizer,
        seed=str(seed),
    )


@dataclass(frozen=True, slots=True, kw_only=True)
class _Comparison:
    network: FeatureNetwork
    seed: int
    left: Sample
    right: Sample

    @property
    def both(self) -> tuple[Floats, Floats]:
        return self.left.features.pooled, self.right.features.pooled

    def measure(
        self, name: str, value: float, interval: Sequence[float] | None, *, method: str, stamp: str = ""
    ) -> MetricResult:
        low, high = interval if interval is not None else (None, None)
        return MetricResult(
            name=name,
            value=value,
            low=low,
            high=high,
            method=method,
            left=self.left.label,
            right=self.right.label,
            space=_space(self.network),
            resizer=self.network.resizer,
            seed=str(self.seed),
            stamp=stamp,
        )


def _frechet(common: _Comparison, rounds: int) -> MetricResult:
    left, right = common.both
    value = frechet_distance(left, right)
    draw = np.random.Generator(np.random.Philox(common.seed))
    interval, method = None, ""
    if rounds > 1:
        deviation = bootstrap_deviation(
            lambda i, j: frechet_distance(left[i], right[j]),
            (len(left), len(right)),
            rounds=rounds,
            draw=draw,
        )
        interval, method = normal_interval(value, deviation), f"normal, deviation of {rounds} resamples"
    least = min(len(left), len(right))
    stamps = [f"biased upwards: {least} images, {FID_LEAST} are the least"] if least < FID_LEAST else []
    if least <= left.shape[1]:
        stamps.append(f"covariance of {left.shape[1]} values from {least} images")
    name = "fid" if common.network.canonical else f"fd_{common.network.name}"
    return common.measure(name, value, interval, method=method, stamp="; ".join(stamps))


def _kernel(common: _Comparison) -> MetricResult:
    from torch_fidelity.metric_kid import kid_features_to_metric

    left, right = (torch.from_numpy(part).float() for part in common.both)
    least = min(len(left), len(right))
    subset = min(KID_SUBSET_MAX, least // KID_LEAST_APART)
    result = kid_features_to_metric(
        left, right, kid_subsets=KID_SUBSETS, kid_subset_size=subset, rng_seed=common.seed, verbose=False
    )
    mean, deviation = (result[f"kernel_inception_distance_{part}"] for part in ("mean", "std"))
    network = common.network
    return common.measure(
        "kid" if network.canonical else f"kd_{network.name}",
        mean,
        normal_interval(mean, deviation / np.sqrt(min(KID_SUBSETS, least / subset))),
        method=f"normal, {KID_SUBSETS} subsets of {subset}, of which {least / subset:.3g} fit beside each other",
    )


def _precision_recall(common: _Comparison) -> list[MetricResult]:
    from prdc import compute_prdc

    generated, real = (part[:PRDC_MAX] for part in common.both)
    # prdc prints the sizes of both sets. It also runs scikit-learn in eight threads, which race to reset the
    # process's warning filters, can leave them empty, and then warn about that.
    with redirect_stdout(io.StringIO()), warnings.catch_warnings(record=True):
        result = compute_prdc(real_features=real, fake_features=generated, nearest_k=NEIGHBOURS)
    trials = {"precision": len(generated), "recall": len(real), "coverage": len(real)}
    measures = []
    for name in ("precision", "recall", "density", "coverage"):
        value = float(result[name])
        interval = wilson(round(value * trials[name]), trials[name]) if name in trials else None
        method = f"k = {NEIGHBOURS}" + (", Wilson" if interval else "")
        measures.append(common.measure(f"{name}_{common.network.name}", value, interval, method=method))
    return measures


def _space(network: FeatureNetwork) -> str:
    return f"{network.name}, SHA-256 {network.weights_sha256}"
