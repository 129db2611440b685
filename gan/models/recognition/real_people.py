"""Keep the embeddings of a real data set in memory, and decide whether another face shows one of its people.

Plain cosines are high for any two faces that a recogniser knows little about, such as two infants. Such pairs
would set the threshold for everybody. So the mean embedding is removed, and each face's similarities are lowered
by half of what it has with its nearest strangers (cross-domain similarity local scaling, Conneau et al. 2018).
"""

from collections.abc import Callable, Iterable
from dataclasses import dataclass, replace
from itertools import islice
from pathlib import Path
from typing import Final

import numpy as np
from numpy.typing import NDArray

from facechain.gan.real_faces.datasets import FaceSet

from .face_reader import IMAGES_AT_ONCE, FaceReader, named_files, read_whole
from .similarity import (
    THRESHOLD_FACES_MAX,
    Embeddings,
    Floats,
    Numbers,
    allowed_matches,
    count_pairs,
    nearest,
    robust_threshold,
    slices,
    spread,
    stranger_threshold,
    true_matches,
    unit_rows,
)

type Progress = Callable[[str, int, int | None], object]
"""A callback that gets the name of a step, the amount done, and the total if that is known."""

COHORT_PEOPLE_MAX: Final = 2_000
"""Most people, with one face each, among whom the nearest strangers of a face are sought."""
NEIGHBOURS: Final = 10
VERIFICATION_RATE: Final = 1e-3
"""The false-match rate at which a set's own people are compared. It is usual in benchmarks of face verification."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Share:
    """How many of some images or pairs match."""

    matches: int
    total: int

    @property
    def rate(self) -> float | None:
        return self.matches / self.total if self.total else None


@dataclass(frozen=True, slots=True, kw_only=True)
class Threshold:
    """The similarity from which two faces match, with the real pairs that reach it."""

    value: float
    different_people: Share
    same_person: Share


def embed_files(
    reader: FaceReader, path: Path, faces: FaceSet, on_progress: Progress
) -> tuple[Floats, NDArray[np.bool_]]:
    """Read the data set `faces` again from `path`, at full size.

    Returns the embeddings of the images in which a face is found, and a flag for each image that says so.
    """
    vectors, count = np.empty((len(faces), reader.recognizer.dimensions), np.float32), 0
    has_face, images = np.zeros(len(faces), np.bool_), map(read_whole, named_files(path, faces.names))
    for rows in slices(len(faces), IMAGES_AT_ONCE):
        part, has_face[rows] = reader.embed(list(islice(images, IMAGES_AT_ONCE)))
        part = part[has_face[rows]]
        vectors[count : count + len(part)] = part
        count += len(part)
        on_progress("real faces", rows.stop, len(faces))
    return vectors[:count], has_face


class RealPeople:
    """The embeddings of real faces, and the threshold from which another face matches one of them.

    Args:
        vectors: the recogniser's embeddings. They are changed in place, to save memory.
        people: the number of each face's person.
        threshold_rows: the faces on whose pairs the thresholds are measured.
        false_match_rate: the share of the pairs of different people that may match; see `robust_threshold`.
        forms: the number of parts in each embedding, one for each form of input. Each part has a threshold of its
            own, and two faces match if they do in any part. Similarities are shifted to the first part's threshold.
    """

    def __init__(
        self,
        vectors: Floats,
        people: Numbers,
        threshold_rows: Numbers,
        false_match_rate: float,
        forms: int = 1,
    ) -> None:
        sample = spread(threshold_rows, THRESHOLD_FACES_MAX)
        self.verification = _verification(Embeddings.of(vectors[sample], people[sample]))
        """The threshold for plain cosines, at `VERIFICATION_RATE`."""
        self._parts = [_Gallery(part, people, sample, false_match_rate) for part in np.hsplit(vectors, forms)]
        each = [part.threshold for part in self._parts]
        strangers = sum(threshold.different_people.matches for threshold in each)
        self.threshold = Threshold(
            value=each[0].value,
            different_people=replace(each[0].different_people, matches=strangers),
            same_person=max((threshold.same_person for threshold in each), key=lambda share: share.matches),
        )
        """With several parts, it counts the most false matches and the fewest true ones that there can be."""

    def add(self, vectors: Floats, people: Numbers) -> None:
        """Compare with more of the recogniser's embeddings, without changing the thresholds."""
        for part, columns in zip(self._parts, np.hsplit(vectors, len(self._parts)), strict=True):
            part.add(columns, people)

    def nearest(self, vectors: Floats) -> tuple[Floats, Numbers]:
        """Return the highest similarity of each of the recogniser's embeddings to a real face, and that face's row."""
        columns = np.hsplit(vectors, len(self._parts))
        return self._nearest(map(_Gallery.probes, self._parts, columns, strict=True))

    def nearest_strangers(self, rows: Numbers) -> Floats:
        """Return the highest similarity of each of these real faces to a face of another person."""
        return self._nearest(part.faces[rows] for part in self._parts)[0]

    def _nearest(self, probes: Iterable[Embeddings]) -> tuple[Floats, Numbers]:
        found = [nearest(some, part.faces) for some, part in zip(probes, self._parts, strict=True)]
        similarities, rows = (np.stack(arrays) for arrays in zip(*found, strict=True))
        for shifted, part in zip(similarities[1:], self._parts[1:], strict=True):
            shifted += self.threshold.value - part.threshold.value  # noqa: PLW2901 - a view
        best = similarities.argmax(axis=0), np.arange(similarities.shape[1])
        return similarities[best], rows[best]


class _Gallery:
    """The real faces under one form of input, centred and with their offsets."""

    def __init__(self, vectors: Floats, people: Numbers, sample: Numbers, false_match_rate: float) -> None:
        cohort = spread(np.unique(people, return_index=True)[1], COHORT_PEOPLE_MAX)
        self._mean = vectors[cohort].mean(axis=0)
        vectors -= self._mean
        centred = Embeddings.of(unit_rows(vectors), people)
        self._cohort = centred[cohort]
        self.faces = self._with_offsets(centred)
        measured = self.faces[sample]
        self.threshold = _measure(measured, *robust_threshold(measured, false_match_rate))

    def add(self, vectors: Floats, people: Numbers) -> None:
        more = self.probes(vectors, people)
        self.faces = Embeddings(
            vectors=np.concatenate([self.faces.vectors, more.vectors]),
            offsets=np.concatenate([self.faces.offsets, more.offsets]),
            people=np.concatenate([self.faces.people, more.people]),
        )

    def probes(self, vectors: Floats, people: Numbers | None = None) -> Embeddings:
        return self._with_offsets(Embeddings.of(unit_rows(vectors - self._mean), people))

    def _with_offsets(self, faces: Embeddings) -> Embeddings:
        """The very nearest face of the cohort does not count, since it may be the person who is sought."""
        offsets = np.empty(len(faces), np.float32)
        for rows in slices(len(faces)):
            scores = np.sort(faces[rows].compare_strangers(self._cohort), axis=1)
            offsets[rows] = scores[:, -NEIGHBOURS - 1 : -1].mean(axis=1) / 2
        return replace(faces, offsets=offsets)


def _verification(faces: Embeddings) -> Threshold:
    matches = allowed_matches(count_pairs(faces.people)[1], VERIFICATION_RATE)
    return _measure(faces, stranger_threshold(faces, VERIFICATION_RATE), matches)


def _measure(faces: Embeddings, value: float, matches: int) -> Threshold:
    same, different = count_pairs(faces.people)
    return Threshold(
        value=value,
        different_people=Share(matches=matches, total=different),
        same_person=Share(matches=true_matches(faces, value), total=same),
    )
