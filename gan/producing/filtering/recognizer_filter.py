"""Reject generated images that the user's face recogniser matches with a real person, and copies of a photograph.

The recogniser compares the largest face of each generated image with every face of the real ones, in the region that
both sets of images show. It misses a copy that is noisy or has no detectable face. So the pixels are compared too, at
a threshold so high that only copies reach it. `facechain privacy-report` checks a finished set by the same rule.
"""

import hashlib
from collections.abc import Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING, Final

import numpy as np
from numpy.typing import NDArray
from PIL import Image

from facechain.gan.models.recognition.face_reader import FaceReader
from facechain.gan.models.recognition.onnx_recognizer import INPUT_FORMS
from facechain.gan.models.recognition.other_faces import embed_other_faces
from facechain.gan.models.recognition.real_people import Progress, RealPeople, Share, embed_files
from facechain.gan.models.recognition.recognizer_trial import try_recognizer
from facechain.gan.models.recognition.similarity import (
    THRESHOLD_FACES_MAX,
    Embeddings,
    Floats,
    Numbers,
    count_pairs,
    nearest,
    slices,
    spread,
    stranger_threshold,
    unit_rows,
)
from facechain.gan.real_faces.datasets import FaceSet, Pixels, people_of
from facechain.gan.real_faces.decode_image import fit
from facechain.gan.real_faces.training_files import Coverage

from .inner_faces import InnerFaces
from .release_filter import (
    DEFAULT_FALSE_MATCH_RATE,
    NOT_MEASURED,
    TOO_LENIENT,
    FilterDecision,
    PixelEmbedder,
    check_calibration_faces,
    framing_facts,
    reference_digest,
    unnamed_caveat,
)

if TYPE_CHECKING:
    from .gpu_search import GpuSearch

COPY_SIDE: Final = 16
"""The size at which pixels are compared. It suffices to find a copy."""
COPY_CORRELATION_MIN: Final = 0.8
"""Confirms a copy by its plain pixels. In the principal components of faces, any two images without a face are close."""
COPY_FIT_IMAGES_MAX: Final = 8_000
STRANGERS_MAX: Final = 5_000
NAMES_SHOWN: Final = 10


@dataclass(frozen=True, slots=True, kw_only=True)
class Comparison:
    """How N images compare with the real faces. A row of a real image is its place in `RecognizerFilter.names`."""

    vectors: Floats
    """The recogniser's embeddings of the N images."""
    has_face: NDArray[np.bool_]
    similarity: Floats
    """The highest similarity to a real face, or minus infinity for an image without a face."""
    nearest: Numbers
    is_person: NDArray[np.bool_]
    """Whether the recogniser takes the face for the real one in `nearest`."""
    nearest_by_pixels: Numbers
    is_copy: NDArray[np.bool_]
    """Whether the pixels are those of the real image in `nearest_by_pixels`."""

    @property
    def is_match(self) -> NDArray[np.bool_]:
        return self.is_person | self.is_copy


class CopyFinder:
    """Finds copies of real images by their pixels, also mirrored and noisy ones.

    `views` are the real images in each framing in which a generator may have seen them. The threshold lies halfway
    between the similarity of the closest strangers and that of an exact copy. `with_inner_faces` also finds copies
    that have another background.
    """

    def __init__(self, views: Sequence[FaceSet], people: Numbers, *, with_inner_faces: bool = True) -> None:
        self._inner = InnerFaces.of([view.images for view in views], people) if with_inner_faces else None
        self._side, self._count = views[0].resolution, len(people)
        small = [self._shrink(view.images) for view in views]
        self._pixels = np.concatenate([images for view in small for images in (view, view[:, :, ::-1])])
        is_fitted = people % -(-len(people) // COPY_FIT_IMAGES_MAX) == 0
        self._embedder = PixelEmbedder.fit(replace(views[0], images=small[0]).subset(is_fitted))
        vectors = [self._embedder.embed(self._pixels[rows]) for rows in slices(len(self._pixels))]
        self._images = Embeddings.of(np.concatenate(vectors), np.tile(people, 2 * len(views)))
        plain = self._images[spread(np.arange(len(people)), THRESHOLD_FACES_MAX)]
        self.threshold = min((1 + stranger_threshold(plain, DEFAULT_FALSE_MATCH_RATE)) / 2, 0.99)

    def find(self, images: Sequence[Pixels] | Pixels) -> tuple[NDArray[np.bool_], Numbers]:
        """Return whether each image is a copy, and the row of the nearest real image."""
        small = self._shrink([fit(Image.fromarray(image), self._side) for image in images])
        is_copy, rows = self._find(Embeddings.of(self._embedder.embed(small)), small)
        if self._inner is None:
            return is_copy, rows
        has_same_face, face_rows = self._inner.find(images)
        return is_copy | has_same_face, np.where(has_same_face & ~is_copy, face_rows, rows)

    def find_among_others(self, rows: Numbers) -> NDArray[np.bool_]:
        """Return whether each of these real images counts as a copy of another person's image."""
        is_copy = self._find(self._images[rows], self._pixels[rows])[0]
        return is_copy if self._inner is None else is_copy | self._inner.find_among_others(rows)

    def _find(self, probes: Embeddings, small: Pixels) -> tuple[NDArray[np.bool_], Numbers]:
        similarity, rows = nearest(probes, self._images)
        correlation = (_contrast(small) * _contrast(self._pixels[rows])).sum(axis=1)
        return (similarity >= self.threshold) & (correlation >= COPY_CORRELATION_MIN), rows % self._count

    def _shrink(self, images: Sequence[Pixels] | Pixels) -> Pixels:
        return np.stack([fit(Image.fromarray(image), min(COPY_SIDE, self._side)) for image in images])


def _contrast(images: Pixels) -> Floats:
    """Return each image as a row of length 1, without its mean colour."""
    values = images.astype(np.float32)
    return unit_rows((values - values.mean(axis=(1, 2), keepdims=True)).reshape(len(images), -1))


class RecognizerFilter:
    """Rejects an image whose main face matches a real face, or whose pixels are those of a real image.

    Args:
        reader: the recogniser, with the window of the generated images.
        path: the real data set. Its files are read again, at full size.
        views: thumbnails of all its images, in each framing in which the generator may have seen them.
        split: its people in two groups. The threshold is measured on the first, and tested on the second.
        false_match_rate: the share of the pairs of different people that may match.
        with_other_faces: whether to compare with every face of a real image. If not, only its main face counts.
        with_inner_faces: whether to compare the pixels of the inner face too, and not only those of the whole image.
        with_rival_ranges: whether a match counts under every range of values that the trial leaves, or only the best.
        on_progress: gets the steps that take long.

    Raises:
        FilterError: there are too few faces, or the recogniser cannot tell their people apart.
    """

    name = "top-1-recognizer-similarity"
    coverage = Coverage()
    held_sets: frozenset[str] = frozenset()
    samples: Sequence[Sequence[Pixels]] = ()
    framing_warning: str | None = None
    hashed_samples: Sequence[Sequence[Pixels]] = ()
    """These are as in `ReferenceFilter`."""

    def __init__(
        self,
        reader: FaceReader,
        path: Path,
        views: Sequence[FaceSet],
        split: tuple[FaceSet, FaceSet],
        *,
        false_match_rate: float,
        with_other_faces: bool = True,
        with_inner_faces: bool = True,
        with_rival_ranges: bool = True,
        on_progress: Progress = lambda *_: None,
    ) -> None:
        _check_enough(split, false_match_rate)
        named = {name: who for part in split for name, who in zip(part.names, part.identities, strict=True)}
        faces = replace(views[0], identities=tuple(named.get(name, "") for name in views[0].names))
        self.path, self.names, self.census = path, faces.names, faces.census
        trial = try_recognizer(reader, path, faces)
        self.reader = replace(reader, window=reader.window & trial.window)
        both = reference_digest(*split) + reader.recognizer.digest
        forms = reader.recognizer.forms = reader.recognizer.forms[: None if with_rival_ranges else 1]
        self._input = " or ".join(map(str, forms))
        if forms[1:] or forms[0] not in INPUT_FORMS[:2]:  # stopped runs have digests without these two
            both += self._input
        self.reference_digest = hashlib.sha256(both.encode()).hexdigest()
        """A hash by which two processes can tell that they have the same faces and recogniser. It is never published."""
        vectors, has_face = embed_files(self.reader, path, faces, on_progress)
        self._rows, people = np.flatnonzero(has_face), people_of(faces)
        training, held_out = (np.isin(faces.names, part.names) & has_face for part in split)
        _check_enough((faces.subset(training), faces.subset(held_out)), false_match_rate)
        self.people = RealPeople(
            vectors, people[has_face], np.flatnonzero(training[has_face]), false_match_rate, len(forms)
        )
        self._main_rows = self._rows
        if with_other_faces:
            others, rows = embed_other_faces(self.reader, path, faces.names, on_progress)
            self.people.add(others, people[rows])
            self._rows = np.concatenate([self._rows, rows])
        self.without_face = [self.names[row] for row in np.setdiff1d(np.arange(len(faces)), self._rows)]
        self._copies = CopyFinder([faces, *views[1:]], people, with_inner_faces=with_inner_faces)
        self.strangers = self._test_strangers(spread(np.flatnonzero(held_out), STRANGERS_MAX))
        """How many held-out faces match a real face of another person. That is what chance gives."""
        self._identities = len(set(faces.identities) - {""})
        self._caveat = unnamed_caveat(*split, TOO_LENIENT)
        self.warnings = [*self._caveat.values(), *trial.warnings]
        """The reasons for which the filter may reject too little."""
        if self.without_face:
            self.warnings.append(no_face_warning(self.without_face, "real images"))

    def compare(self, images: Sequence[Pixels] | Pixels) -> Comparison:
        """Compare RGB images of any sizes with all real faces."""
        vectors, has_face = self.reader.embed(images)
        similarity, rows = self.people.nearest(vectors)
        similarity[~has_face] = -np.inf
        is_copy, nearest_by_pixels = self._copies.find(images)
        return Comparison(
            vectors=vectors,
            has_face=has_face,
            similarity=similarity,
            nearest=self._rows[rows],
            is_person=similarity >= self.people.threshold.value,
            nearest_by_pixels=nearest_by_pixels,
            is_copy=is_copy,
        )

    def check(self, images: Pixels, gpu: GpuSearch | None = None) -> FilterDecision:
        return FilterDecision(accepted=~self.compare(images).is_match)

    def finds_by_pixels(self, images: Pixels) -> NDArray[np.bool_]:
        """Return for each image whether it would be rejected even if no face were found in it."""
        return self._copies.find(images)[0]

    def facts(self) -> dict[str, object]:
        threshold, recognizer = self.people.threshold, self.reader.recognizer
        true_match_rate = threshold.same_person.rate
        return {
            "features": "onnx-recognizer-and-pixels",
            "recognizer_sha256": recognizer.digest,
            "recognizer_input": self._input,
            "references": len(self.names),
            "references_without_face": len(self.without_face),
            "reference_identities": self._identities,
            "threshold": threshold.value,
            "copy_threshold": self._copies.threshold,
            "false_match_rate": threshold.different_people.rate,
            "impostor_pairs": threshold.different_people.total,
            "true_match_rate": NOT_MEASURED if true_match_rate is None else true_match_rate,
            "genuine_pairs": threshold.same_person.total,
            "unrelated_real_faces_rejected": self.strangers.rate,
            **self._caveat,
            **self.coverage.facts(),
            **framing_facts(self.framing_warning),
        }

    def _test_strangers(self, rows: Numbers) -> Share:
        similarity = self.people.nearest_strangers(np.searchsorted(self._main_rows, rows))
        is_person = similarity >= self.people.threshold.value
        is_copy = self._copies.find_among_others(rows)
        return Share(matches=int((is_person | is_copy).sum()), total=len(rows))


def no_face_warning(names: Sequence[str], what: str = "images") -> str:
    """Return a sentence that names the first of the images in which no face is found."""
    shown = ", ".join(names[:NAMES_SHOWN]) + (", ..." if names[NAMES_SHOWN:] else "")
    return f"{what} with no detectable face are compared only by their pixels ({len(names):,}): {shown}"


def _check_enough(split: tuple[FaceSet, FaceSet], rate: float) -> None:
    training, held_out = split
    check_calibration_faces(training, held_out, rate, pairs=count_pairs(people_of(training))[1])
