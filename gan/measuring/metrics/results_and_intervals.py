"""The result type of all metrics, and functions for confidence intervals."""

import math
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any, Self

import numpy as np
from numpy.typing import NDArray

NORMAL_QUANTILE = 1.959963984540054
"""The standard normal quantile for a two-sided interval at `CONFIDENCE`."""
TEXTS = ("method", "left", "right", "space", "resizer", "seed", "stamp")
"""The names of the optional descriptive fields of `MetricResult`, which are saved as JSON strings."""


@dataclass(frozen=True, slots=True, kw_only=True)
class MetricResult:
    """One metric's value and how it was measured. Two values are comparable only if they were measured the same way."""

    name: str
    value: float
    low: float | None = None
    high: float | None = None
    """`low` and `high` bound the 95% confidence interval, or are None if no interval was computed.

    The field `method` says how the interval was computed.
    """
    method: str = ""
    left: str
    right: str = ""
    """`left` and `right` name the compared sets of images with their sizes, such as `generated (5000)`."""
    space: str = ""
    """The neural network that extracted the image features for this metric, with the SHA-256 of its weights."""
    resizer: str = ""
    seed: str = ""
    stamp: str = ""
    """A warning that must be quoted with the value, such as too small a sample. Empty if there is none."""

    def to_json(self) -> dict[str, object]:
        """Return the non-empty fields, with numbers rounded to six significant digits."""
        return {
            "name": self.name,
            "value": _rounded(self.value),
            **({"interval": [_rounded(self.low), _rounded(self.high)]} if self.low is not None else {}),
            **{key: text for key in TEXTS if (text := getattr(self, key))},
        }

    @classmethod
    def from_json(cls, value: Mapping[str, Any]) -> Self:
        """Parse the output of `to_json`. Other input raises KeyError, TypeError or ValueError."""
        texts = {key: str(value[key]) for key in TEXTS if key in value}
        low, high = value.get("interval") or (None, None)
        return cls(
            name=str(value["name"]),
            value=float(value["value"]),
            low=None if low is None else float(low),
            high=None if high is None else float(high),
            **texts,
        )


def wilson(successes: int, trials: int, *, z: float = NORMAL_QUANTILE) -> tuple[float, float]:
    """Return the confidence interval of a proportion (Wilson 1927), by default at 95%, or (0, 1) for no trials."""
    if trials == 0:
        return 0.0, 1.0
    share, weight = successes / trials, z * z / trials
    centre = (share + weight / 2.0) / (1.0 + weight)
    half = z * math.sqrt(share * (1.0 - share) / trials + weight / (4.0 * trials)) / (1.0 + weight)
    return centre - half if successes else 0.0, centre + half if successes < trials else 1.0


def normal_interval(value: float, deviation: float) -> tuple[float, float]:
    """Return the normal 95% interval around a value with a known standard deviation."""
    return value - NORMAL_QUANTILE * deviation, value + NORMAL_QUANTILE * deviation


def student_interval(value: float, deviation: float, samples: int) -> tuple[float, float]:
    """Return the 95% interval around a value whose standard deviation was estimated from this many samples."""
    from scipy.special import stdtrit

    half = float(stdtrit(max(1, samples - 1), 0.975)) * deviation
    return value - half, value + half


def bootstrap_deviation(
    statistic: Callable[[NDArray[np.int64], NDArray[np.int64]], float],
    sizes: tuple[int, int],
    *,
    rounds: int,
    draw: np.random.Generator,
) -> float:
    """Estimate the standard error of a metric that compares two sets of images, by the bootstrap (Efron 1979).

    `statistic` is called `rounds` times, with the indices of a random resample of each set. Only the spread
    of its results is used, not their mean: a resample has fewer distinct images, which inflates distances.
    """
    values = [
        statistic(draw.integers(sizes[0], size=sizes[0]), draw.integers(sizes[1], size=sizes[1]))
        for _ in range(rounds)
    ]
    return float(np.std(values, ddof=1)) if rounds > 1 else math.nan


def _rounded(value: float | None) -> float | None:
    return None if value is None or math.isnan(value) else float(f"{value:.6g}")
