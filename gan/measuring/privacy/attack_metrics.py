"""Evaluate a membership inference attack: its AUC, and its true positive rate at low false positive rates.

The attack tries to tell training faces (members) from unseen faces (non-members). Confidence intervals come
from resampling *people*, since images of one person are not independent. If there are too few non-members to
measure some false positive rate, no true positive rate is reported for it.
"""

import math
from dataclasses import dataclass
from statistics import NormalDist

import numpy as np
from numpy.typing import NDArray

from facechain.gan.base.errors import PrivacyError

FALSE_POSITIVE_RATES = (0.001, 0.01)
RESAMPLINGS = 500
CONFIDENCE = 0.95
COARSE_FALSE_POSITIVES = 10
"""An attack's true positive rate is flagged as imprecise if it rests on fewer false positives than this.

That number is the chosen false positive rate times the number of unseen faces tested.
"""
MIN_PEOPLE = 10

Floats = NDArray[np.float64]
Ints = NDArray[np.int64]


@dataclass(frozen=True, slots=True, kw_only=True)
class AttackScores:
    """An attack's scores for one group of faces: either training faces (members) or unseen ones (non-members).

    A higher score means that the attack thinks the face more likely to have been trained on.
    """

    scores: Floats
    people: Ints
    """The person that each score belongs to, numbered from 0 without gaps."""

    def by_person(self) -> AttackScores:
        """Return one score per person: the mean over that person's images."""
        counts = np.bincount(self.people)
        means = np.bincount(self.people, weights=self.scores) / counts
        return AttackScores(scores=means, people=np.arange(len(means)))


@dataclass(frozen=True, slots=True, kw_only=True)
class OperatingPoint:
    """An attack's true positive rate at a fixed false positive rate, with its confidence interval."""

    false_positive_rate: float
    true_positive_rate: float | None
    """Share of the training faces that the attack detects. None if there are too few unseen faces to measure it."""
    low: float | None
    high: float | None
    note: str

    def to_json(self) -> dict[str, object]:
        return {
            "fpr": self.false_positive_rate,
            "tpr": self.true_positive_rate,
            "interval": None if self.low is None else [self.low, self.high],
            "note": self.note,
        }


@dataclass(frozen=True, slots=True, kw_only=True)
class Attack:
    """The result of one membership inference attack. An AUC of 0.5 equals guessing."""

    name: str
    unit: str
    members: int
    non_members: int
    auc: float
    low: float
    high: float
    points: tuple[OperatingPoint, ...]

    @property
    def succeeds(self) -> bool:
        """Whether the AUC's whole confidence interval is above 0.5, so that the attack beats guessing."""
        return self.low > 0.5

    def to_json(self) -> dict[str, object]:
        return {
            "attack": self.name,
            "unit": self.unit,
            "members": self.members,
            "non_members": self.non_members,
            "auc": self.auc,
            "interval": [self.low, self.high],
            "confidence": CONFIDENCE,
            "succeeds": self.succeeds,
            "points": [point.to_json() for point in self.points],
        }


def max_true_positive_rate(false_positive_rate: float, *, epsilon: float, delta: float) -> float:
    """Return the highest true positive rate that (ε, δ)-differential privacy allows at this false positive rate."""
    return min(1.0, math.exp(epsilon) * false_positive_rate + delta)


def gaussian_true_positive_rate(false_positive_rate: float, *, noise_multiplier: float) -> float:
    """Return the highest true positive rate against one sum with Gaussian noise, at this false positive rate.

    This is the exact trade-off curve (Dong, Roth and Su, arXiv 1905.02383). A single pair of ε and δ bounds it far
    more loosely.
    """
    normal = NormalDist()
    return normal.cdf(normal.inv_cdf(false_positive_rate) + 1 / noise_multiplier)


def copier_auc(*, generated: int, training: int) -> float:
    """Return the AUC that an attack on `generated` images reaches if each is a copy of a random training face.

    The attack finds only the faces that were copied, and has to guess about the others.
    """
    copied = 1 - (1 - 1 / training) ** generated
    return (1 + copied) / 2


def evaluate_attack(
    name: str, members: AttackScores, non_members: AttackScores, *, unit: str = "image", seed: int = 0
) -> Attack:
    """Evaluate a membership attack from its scores for training faces (`members`) and for unseen faces.

    Returns the AUC and true positive rates, with bootstrap intervals that `seed` makes reproducible.

    Raises:
        PrivacyError: one of the two groups has too few people for an interval.
    """
    for side, role in ((members, "members"), (non_members, "non-members")):
        people = len(np.unique(side.people))
        if people < MIN_PEOPLE:
            raise PrivacyError(
                f"too few {role} for a membership attack: found {people}, but {MIN_PEOPLE} people are needed"
            )
    ranks = _Ranks.of(members.scores, non_members.scores)
    auc, true_rates = ranks.measure(np.ones(len(members.scores)), np.ones(len(non_members.scores)))
    draw = np.random.default_rng(seed)
    repeated = [
        ranks.measure(_weights(members, draw), _weights(non_members, draw)) for _ in range(RESAMPLINGS)
    ]
    tails = [(1 - CONFIDENCE) / 2, (1 + CONFIDENCE) / 2]
    low, high = np.quantile([area for area, _ in repeated], tails)
    count = len(non_members.scores)
    points = tuple(
        _point(rate, true_rates[k], np.quantile([rates[k] for _, rates in repeated], tails), count)
        for k, rate in enumerate(FALSE_POSITIVE_RATES)
    )
    return Attack(
        name=name,
        unit=unit,
        members=len(members.scores),
        non_members=count,
        auc=round(auc, 4),
        low=round(float(low), 4),
        high=round(float(high), 4),
        points=points,
    )


def _point(rate: float, true_rate: float, interval: Floats, count: int) -> OperatingPoint:
    allowed = int(count * rate)
    if allowed < 1:
        note = f"not measurable: needs {round(1 / rate):,} non-members, got {count:,}"
        return OperatingPoint(
            false_positive_rate=rate, true_positive_rate=None, low=None, high=None, note=note
        )
    coarse = allowed < COARSE_FALSE_POSITIVES
    return OperatingPoint(
        false_positive_rate=rate,
        true_positive_rate=round(true_rate, 5),
        low=round(float(interval[0]), 5),
        high=round(float(interval[1]), 5),
        note=f"coarse: {allowed} false positives of {count:,}" if coarse else "",
    )


def _weights(side: AttackScores, draw: np.random.Generator) -> Floats:
    """Draw a bootstrap sample of people, and return how often each image occurs in it."""
    people = int(side.people.max()) + 1
    return np.bincount(draw.integers(0, people, people), minlength=people)[side.people].astype(np.float64)


@dataclass(frozen=True, slots=True, kw_only=True)
class _Ranks:
    """An attack's scores for training faces (members) and unseen faces (non-members), in sorted order.

    They are sorted once, so that evaluating each bootstrap resample needs only cumulative sums.
    """

    order: Ints
    """Indices that sort the concatenated member and non-member scores in descending order."""
    ends: Ints
    """For each group of tied scores, its last position in the sorted order."""
    members: int

    @classmethod
    def of(cls, members: Floats, non_members: Floats) -> _Ranks:
        both = np.concatenate([members, non_members])
        order = np.argsort(-both, kind="stable")
        ends = np.append(np.flatnonzero(np.diff(both[order])), len(both) - 1)
        return cls(order=order, ends=ends, members=len(members))

    def measure(self, members: Floats, non_members: Floats) -> tuple[float, tuple[float, ...]]:
        """Return the attack's AUC, and its true positive rate at each reported false positive rate, for one resample.

        The arguments say how often each training face (`members`) and each unseen face occurs in the
        resample.
        """
        weights = np.concatenate([members, non_members])[self.order]
        is_member = self.order < self.members
        true = np.append(0.0, np.cumsum(np.where(is_member, weights, 0.0))[self.ends])
        false = np.append(0.0, np.cumsum(np.where(is_member, 0.0, weights))[self.ends])
        true, false = true / true[-1], false / false[-1]
        rates = tuple(float(true[false <= rate + 1e-12].max()) for rate in FALSE_POSITIVE_RATES)
        return float(np.trapezoid(true, false)), rates
