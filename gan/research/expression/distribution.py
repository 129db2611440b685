"""Summarise the classifier's predictions for unlabelled faces: class shares and confidence, with 95% intervals.

No accuracy is reported, because a synthetic face has no true expression.
"""

from dataclasses import dataclass
from typing import Final

import numpy as np
from numpy.typing import NDArray

from facechain.gan.base.errors import DatasetError
from facechain.gan.measuring.metrics.results_and_intervals import NORMAL_QUANTILE, wilson
from facechain.gan.models.expression.classes import CLASSES
from facechain.gan.models.expression.inference import Probabilities

from .accuracy_metrics import Interval

NOTE: Final = (
    "predicted by a classifier of photographs; these faces have no true expression, so no accuracy exists"
)


@dataclass(frozen=True, slots=True, kw_only=True)
class ClassShare:
    """The share of a set of images that the classifier assigns to one expression."""

    name: str
    probability: float
    """This class's mean predicted probability over all images."""
    probability_interval: Interval
    top: int
    """Number of images for which this class is the most probable."""
    top_share: float
    top_share_interval: Interval


@dataclass(frozen=True, slots=True, kw_only=True)
class Distribution:
    """Summary of the predicted expressions of `n` images."""

    n: int
    classes: tuple[ClassShare, ...]
    confidence: float
    """The probability that the classifier gives to an image's most likely expression, averaged over all images."""
    confidence_interval: Interval


def distribution(probabilities: Probabilities) -> Distribution:
    """Summarise the predicted probabilities (N, 7) of the seven expressions for N images.

    Raises:
        DatasetError: there are none.
    """
    count = len(probabilities)
    if count == 0:
        raise DatasetError("a distribution of expressions needs at least one image")
    top = np.bincount(probabilities.argmax(1), minlength=len(CLASSES))
    confidence, around = _mean(probabilities.max(1))
    shares = []
    for number, name in enumerate(CLASSES):
        mean, interval = _mean(probabilities[:, number])
        shares.append(
            ClassShare(
                name=name,
                probability=mean,
                probability_interval=interval,
                top=int(top[number]),
                top_share=int(top[number]) / count,
                top_share_interval=wilson(int(top[number]), count),
            )
        )
    return Distribution(n=count, classes=tuple(shares), confidence=confidence, confidence_interval=around)


def _mean(values: NDArray[np.float32]) -> tuple[float, Interval]:
    """Return the mean of probabilities and its 95% confidence interval, which is (0, 1) for a single value."""
    mean = float(values.mean(dtype=np.float64))
    if len(values) < 2:
        return mean, (0.0, 1.0)
    half = NORMAL_QUANTILE * float(values.std(ddof=1, dtype=np.float64)) / len(values) ** 0.5
    return mean, (max(0.0, mean - half), min(1.0, mean + half))
