"""Metrics that compare generated with real images through their features in a pretrained network.

The kernel distance and the Inception score are computed by the package torch-fidelity. Precision, recall,
density and coverage are computed by the package prdc. The Fréchet distance comes from
`frechet.frechet_distance`, which the tests check against torch-fidelity.
"""

import io
import warnings
from collections.abc import Sequence
from contextlib import redirect_stdout
from dataclasses import dataclass

import numpy as np
import torch

from .extractors import FeatureNetwork, Features, Floats
from .frechet import frechet_distance
from .results_and_intervals import (
    MetricResult,
    bootstrap_deviation,
    normal_interval,
    student_interval,
    wilson,
)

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
SPLIT_LEAST = 10
"""A small set gets fewer splits for its Inception score, so that each has this many images if there can be two."""
SPLIT_USUAL = 500
"""The Inception score of smaller splits gets a warning. It grows with their size, and can never exceed it."""
NEIGHBOURS = 5
"""Number of nearest neighbours for precision, recall, density and coverage, as in Naeem et al. 2020."""
PRDC_MAX = 10_000
"""Maximum number of images per set for precision, recall, density and coverage.

At this size, computing them takes 800 MB of memory.
"""
HALVINGS = 30
HALVED_MAX = 2_000
"""How often the intervals of precision and recall draw half of the images again, and of how many at most."""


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


def inception_scores(samples: Sequence[Sample], network: FeatureNetwork, *, seed: int) -> list[MetricResult]:
    """Return the Inception scores of several sets of images, measured on splits of one size so that they compare."""
    split_size = _split_size(min(len(sample.features.pooled) for sample in samples))
    return [inception_score(sample, network, seed=seed, split_size=split_size) for sample in samples]


def inception_score(
    sample: Sample, network: FeatureNetwork, *, seed: int, split_size: int | None = None
) -> MetricResult:
    """Return the Inception score (Salimans et al. 2016) of a set of images.

    The score is meaningful only next to that of real images, and only if both have the same `split_size`. By default,
    a split has a tenth of the images.

    Raises:
        ValueError: the network is not a classifier.
    """
    if (logits := sample.features.logits) is None:
        raise ValueError(f"{network.name} has no logits")
    from torch_fidelity.metric_isc import isc_features_to_metric

    size = split_size or _split_size(len(logits))
    splits = len(logits) // size
    result = isc_features_to_metric(torch.from_numpy(logits[: splits * size]), splits=splits, rng_seed=seed)
    mean, deviation = (result[f"inception_score_{part}"] for part in ("mean", "std"))
    low, high = student_interval(mean, deviation / np.sqrt(max(1, splits - 1)), splits)
    stamp = f"biased downwards, because its splits have only {size} images; published scores use thousands"
    return MetricResult(
        name="inception_score" if network.canonical else f"is_{network.name}",
        value=mean,
        low=max(1.0, low),
        high=high,
        method=f"Student's t, over {splits} splits of {size} images",
        left=sample.label,
        space=_space(network),
        resizer=network.resizer,
        seed=str(seed),
        stamp=stamp if size < SPLIT_USUAL else "",
    )


def _split_size(images: int) -> int:
    return max(1, images // min(INCEPTION_SPLITS, max(2, images // SPLIT_LEAST)))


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
        low, high = student_interval(value, deviation, rounds)
        interval, method = (min(value, max(0.0, low)), high), f"Student's t, deviation of {rounds} resamples"
    least = min(len(left), len(right))
    bias = f"biased upwards, because it rests on {least} images and needs at least {FID_LEAST}"
    stamps = [bias] if least < FID_LEAST else []
    if least <= left.shape[1]:
        stamps.append(f"it estimates the covariance of {left.shape[1]} values from {least} images")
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
    # The subsets overlap, so they differ less than independent samples would. Hence the correction of 1.
    return common.measure(
        "kid" if network.canonical else f"kd_{network.name}",
        mean,
        normal_interval(mean, deviation / np.sqrt(min(KID_SUBSETS, least / subset - 1))),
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
    deviations, measures = _share_deviations(generated, real, common.seed), []
    for name in ("precision", "recall", "density", "coverage"):
        value, interval, method = float(result[name]), None, f"k = {NEIGHBOURS}"
        if name in trials:
            bounds = (
                *wilson(round(value * trials[name]), trials[name]),
                *normal_interval(value, deviations[name]),
            )
            interval = max(0.0, min(bounds)), min(1.0, max(bounds))
            method += f", Wilson, widened to the deviation of {HALVINGS} half samples"
        measures.append(common.measure(f"{name}_{common.network.name}", value, interval, method=method))
    return measures


def _share_deviations(generated: Floats, real: Floats, seed: int) -> dict[str, float]:
    """Estimate the standard errors of precision, recall and coverage, by measuring random halves of both sets.

    Wilson's interval allows only for the images that are counted. The neighbourhoods in which they are counted come
    from a sample too, and one unusual image can have a very large one. A bootstrap would not do, because an image that
    is drawn twice becomes its own neighbour.
    """
    from prdc.prdc import get_kth_value
    from sklearn.metrics.pairwise import euclidean_distances

    draw = np.random.Generator(np.random.Philox(seed))
    ours, theirs = (part[draw.permutation(len(part))[:HALVED_MAX]] for part in (generated, real))
    among_ours, among_theirs = euclidean_distances(ours), euclidean_distances(theirs)
    between, shares = euclidean_distances(theirs, ours), []
    for _ in range(HALVINGS):
        i, j = (draw.permutation(len(part))[: max(NEIGHBOURS + 2, len(part) // 2)] for part in (theirs, ours))
        in_real = between[np.ix_(i, j)] < get_kth_value(among_theirs[np.ix_(i, i)], NEIGHBOURS + 1)[:, None]
        in_generated = between[np.ix_(i, j)] < get_kth_value(among_ours[np.ix_(j, j)], NEIGHBOURS + 1)
        shares.append(
            (in_real.any(axis=0).mean(), in_generated.any(axis=1).mean(), in_real.any(axis=1).mean())
        )
    scale = np.sqrt(max(len(ours) / len(generated), len(theirs) / len(real)))
    return dict(zip(("precision", "recall", "coverage"), scale * np.std(shares, axis=0, ddof=1), strict=True))


def _space(network: FeatureNetwork) -> str:
    return f"{network.name}, SHA-256 {network.weights_sha256}"
