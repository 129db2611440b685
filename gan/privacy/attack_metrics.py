"""Evaluate a membership inference attack: its AUC, and its true positive rate at low false positive rates.

The attack tries to tell training faces (members) from unseen faces (non-members). Confidence intervals come
from resampling *people*, since images of one person are not independent. If there are too few non-members to
measure some false positive rate, no true positive rate is reported for it.
"""

from __future__ import annotations

import math
from collections.abc import Iterator
from dataclasses import dataclass

import numpy as np
from numpy.typing import NDArray

from ..errors import PrivacyError

FALSE_POSITIVE_RATES = (0.001, 0.01)
RESAMPLINGS = 500
_WEIGHTS_AT_ONCE = 2**14
"""Resamples are evaluated in groups with about this many scores in all, which fit into a processor's cache."""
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
                f"too few {role} for a membership attack: {people} people of the {MIN_PEOPLE} needed"
            )
    ranks = _Ranks.of(members.scores, non_members.scores)
    auc, *true_rates = ranks.measure(np.ones((1, len(ranks.order))))[0].tolist()
    repeated = np.concatenate([ranks.measure(group) for group in _resamples(members, non_members, seed)])
    tails = [(1 - CONFIDENCE) / 2, (1 + CONFIDENCE) / 2]
    (low, high), *intervals = np.quantile(repeated, tails, axis=0).T
    count = len(non_members.scores)
    points = tuple(
        _point(rate, true_rates[k], intervals[k], count) for k, rate in enumerate(FALSE_POSITIVE_RATES)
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


def _resamples(members: AttackScores, non_members: AttackScores, seed: int) -> Iterator[Floats]:
    """Draw bootstrap samples of people, and yield groups of rows that say how often each image occurs in one."""
    draw = np.random.default_rng(seed)
    sides = [(side.people, int(side.people.max()) + 1) for side in (members, non_members)]
    images = len(members.people) + len(non_members.people)
    rows = max(1, _WEIGHTS_AT_ONCE // images)
    for start in range(0, RESAMPLINGS, rows):
        weights = [
            np.bincount(draw.integers(0, count, count), minlength=count)[people]
            for _ in range(min(rows, RESAMPLINGS - start))
            for people, count in sides
        ]
        yield np.concatenate(weights, dtype=np.float64).reshape(-1, images)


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

    def measure(self, weights: Floats) -> Floats:
        """Return a row for each resample: the AUC, then the true positive rate at each reported false positive rate.

        Each row of `weights` says how often each training face, and then each unseen face, occurs in a resample.
        """
        ordered, is_member = weights.take(self.order, axis=1), self.order < self.members
        true, false = (self._shares(ordered * side) for side in (is_member, ~is_member))
        rates = [true.max(axis=1, where=false <= rate + 1e-12, initial=0.0) for rate in FALSE_POSITIVE_RATES]
        return np.column_stack([np.trapezoid(true, false), *rates])

    def _shares(self, ordered: Floats) -> Floats:
        """Return the share of each row's weight that lies above each threshold, from none to all."""
        sums = np.pad(ordered.cumsum(axis=1).take(self.ends, axis=1), ((0, 0), (1, 0)))
        shares: Floats = sums / sums[:, -1:]
        return shares
