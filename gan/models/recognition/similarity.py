"""Compare every embedding of one set with every embedding of another, tile by tile.

Beyond the embeddings themselves, this needs the memory of a few tiles, whatever the sizes of the sets.
"""

import math
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Final, Self

import numpy as np
from numpy.typing import NDArray

type Floats = NDArray[np.float32]
type Numbers = NDArray[np.int64]
type OnRows = Callable[[int], object]
"""A callback that gets the number of embeddings that have been compared so far."""

TILE_ROWS: Final = 1_024
TILE_COLUMNS: Final = 4_096
THRESHOLD_FACES_MAX: Final = 14_000
"""Most faces on whose pairs a threshold is measured. They make 100 million pairs."""
MARGIN_DEVIATIONS: Final = 1.28
"""Keeps the false-match rate of new pairs below the requested one for nine of ten data sets."""
TAIL_RANKS: Final = (30, 300)
"""The ranks, among the closest pairs of strangers, from whose similarities a rarer one is estimated."""
NOBODY: Final = -1


@dataclass(frozen=True, slots=True, kw_only=True)
class Embeddings:
    """The embeddings of N faces. The similarity of two is the product of their vectors, less both their offsets."""

    vectors: Floats
    """Rows of length 1 (N, D)."""
    offsets: Floats
    people: Numbers
    """The number of each face's person, or `NOBODY` for a face that is to be compared with all others."""

    @classmethod
    def of(cls, vectors: Floats, people: Numbers | None = None) -> Self:
        """Return embeddings whose similarity is their plain cosine."""
        people = np.full(len(vectors), NOBODY) if people is None else people
        return cls(vectors=vectors, offsets=np.zeros(len(vectors), np.float32), people=people)

    def __len__(self) -> int:
        return len(self.vectors)

    def __getitem__(self, rows: slice | Numbers) -> Embeddings:
        return Embeddings(vectors=self.vectors[rows], offsets=self.offsets[rows], people=self.people[rows])

    def compare(self, others: Embeddings) -> Floats:
        """Return the similarities (N, M) to `others`. Keep both small."""
        scores = self.vectors @ others.vectors.T
        scores -= self.offsets[:, None]
        scores -= others.offsets
        return scores

    def compare_strangers(self, others: Embeddings) -> Floats:
        """Return what `compare` does, with minus infinity for two faces of one person."""
        scores = self.compare(others)
        if (self.people != NOBODY).any():
            scores[(self.people[:, None] == others.people) & (others.people != NOBODY)] = -np.inf
        return scores


def unit_rows(vectors: Floats) -> Floats:
    """Scale each row to length 1, in place. A row of zeros stays."""
    vectors /= np.maximum(np.sqrt(np.einsum("ij,ij->i", vectors, vectors)), 1e-12)[:, None]
    return vectors


def spread(rows: Numbers, most: int) -> Numbers:
    """Return at most `most` of the rows, evenly spaced."""
    return rows if len(rows) <= most else rows[np.arange(most) * len(rows) // most]


def slices(count: int, step: int = TILE_ROWS, *, start: int = 0) -> Iterator[slice]:
    return (slice(first, min(first + step, count)) for first in range(start, count, step))


def nearest(probes: Embeddings, gallery: Embeddings) -> tuple[Floats, Numbers]:
    """Return each probe's highest similarity to a face of another person in `gallery`, and that face's row."""
    best, found = np.full(len(probes), -np.inf, np.float32), np.zeros(len(probes), np.int64)
    for rows in slices(len(probes)):
        for columns in slices(len(gallery), TILE_COLUMNS):
            scores = probes[rows].compare_strangers(gallery[columns])
            places = scores.argmax(axis=1)
            highest = scores[np.arange(len(scores)), places]
            found[rows] = np.where(highest > best[rows], places + columns.start, found[rows])
            best[rows] = np.maximum(best[rows], highest)
    return best, found


def matching_pairs(
    faces: Embeddings, threshold: float, on_rows: OnRows = lambda _: None
) -> Iterator[tuple[Numbers, Numbers]]:
    """Yield the pairs of faces whose similarity reaches `threshold`, each once, as two arrays of rows at a time."""
    for rows in slices(len(faces)):
        for columns in slices(len(faces), start=rows.start):
            first, second = np.nonzero(faces[rows].compare(faces[columns]) >= threshold)
            first, second = first + rows.start, second + columns.start
            yield first[first < second], second[first < second]
        on_rows(rows.stop)


def count_pairs(people: Numbers) -> tuple[int, int]:
    """Return how many pairs of these faces show one person, and how many show two."""
    same = sum(math.comb(count, 2) for count in np.unique(people, return_counts=True)[1].tolist())
    return same, math.comb(len(people), 2) - same


def allowed_matches(pairs: int, rate: float) -> int:
    """Return how many of these pairs of strangers may match, if new pairs are to stay below `rate`.

    A low rate rests on a handful of pairs, whose count is noisy. So this is the lower end of its Poisson range.
    """
    expected = pairs * rate
    return max(1, int(expected - MARGIN_DEVIATIONS * math.sqrt(expected)))


def stranger_threshold(faces: Embeddings, rate: float) -> float:
    """Return the similarity that as many pairs of different people reach as `allowed_matches` permits."""
    return float(_closest_strangers(faces, allowed_matches(count_pairs(faces.people)[1], rate))[-1])


def robust_threshold(faces: Embeddings, rate: float) -> tuple[float, int]:
    """Return a threshold for `rate` that a few pairs cannot raise, and how many pairs of different people reach it.

    The closest "strangers" of a real set are twins, or one person under two names. If the rate allows only a handful
    of pairs, those would set the threshold. So it is then extrapolated from `TAIL_RANKS`, as for an exponential tail.
    It is never above `stranger_threshold`.
    """
    pairs, (near, far) = count_pairs(faces.people)[1], TAIL_RANKS
    allowed = allowed_matches(pairs, rate)
    closest = _closest_strangers(faces, max(allowed, far))
    threshold = closest[allowed - 1]
    if len(closest) >= far:
        steps = max(0, math.log(near / (pairs * rate), far / near))
        threshold = min(threshold, closest[near - 1] + steps * (closest[near - 1] - closest[far - 1]))
    return float(threshold), int((closest >= threshold).sum())


def _closest_strangers(faces: Embeddings, kept: int) -> Floats:
    """Return the `kept` highest similarities of different people, highest first, or infinity if there are none."""
    highest = np.empty(0, np.float32)
    for rows in slices(len(faces)):
        for columns in slices(len(faces), start=rows.start):
            scores = faces[rows].compare_strangers(faces[columns])
            if rows == columns:
                scores[np.tril_indices(len(scores))] = -np.inf
            floor = highest[0] if len(highest) == kept else -np.inf
            highest = np.concatenate([highest, scores[scores > floor]])
            if len(highest) >= kept:
                highest = np.partition(highest, -kept)[-kept:]
    return np.sort(highest)[::-1] if len(highest) else np.full(1, np.inf, np.float32)


def true_matches(faces: Embeddings, threshold: float) -> int:
    """Return how many pairs of faces of one person reach `threshold`."""
    order = np.argsort(faces.people, stable=True)
    groups = np.split(order, np.flatnonzero(np.diff(faces.people[order])) + 1)
    return sum(
        len(first) for rows in groups if len(rows) > 1 for first, _ in matching_pairs(faces[rows], threshold)
    )
