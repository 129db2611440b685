"""The release filter rejects generated images that are too close to a real face of the training set.

This module defines the interface of such filters, and sets their threshold from faces that were not trained
on. It also has a filter that compares pixels, which is built in memory from the training faces and never
written to disk. It compares large images by their thumbnails, so its cost does not depend on their size.

That filter recognises copies and near copies of a photograph. It is a safety net, not a proof: at 32x32 it
seldom recognises *another* photograph of the same person. The privacy report states the measured rate,
and `face_recognition_filter` and `recognizer_filter` do better. Neither the threshold nor a rate
is published, nor the decision for a single image.
"""

import hashlib
import json
import math
from collections.abc import Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Protocol, Self

import numpy as np
from numpy.typing import NDArray
from PIL import Image

from facechain.consensus.audit.privacy_claims import COMPARISON, UNNAMED, UNRELIABLE
from facechain.gan.base.errors import FilterError
from facechain.gan.producing.clusters.feature_space import pixel_rows
from facechain.gan.real_faces.datasets import FaceSet, Pixels, people_of
from facechain.gan.real_faces.decode_image import fit
from facechain.gan.real_faces.thumbnails import FULL_SIZE_MAX, THUMBNAIL_SIDE
from facechain.gan.real_faces.training_files import Coverage

from . import moved_copies
from .inner_faces import InnerFaces

if TYPE_CHECKING:
    from .gpu_search import GpuSearch

FEATURES = "within-class-whitened-pca"
PLAIN_FEATURES = "whitened-pca"
"""The name under which reports list the image features that are used if every person has only one image.

They are plain whitened principal components, because the variation within one person cannot be measured.
"""
NOT_MEASURED = "not measured"
TOO_LENIENT = "the threshold may rest on pairs of one person and reject too little"
COMPONENTS = 128
FACES_PER_COMPONENT = 16
"""Limits the number of principal components to one for this many faces, because more would fit noise.

The limit applies only to data sets in which every person has a single image.
"""
EXACT_ROWS_MAX = 3_072
"""The most rows of a matrix that is decomposed in full. The time for that grows with their cube."""
POWER_ITERATIONS = 4
SHRINKAGE = 0.1
RIDGE = 1e-6
DEFAULT_FALSE_MATCH_RATE = 1e-5
MAX_FALSE_MATCH_RATE = 1e-4
MIN_IDENTITIES = 20
MAX_CALIBRATION_PAIRS = 20_000_000
BLOCK = 512
RGB = 3

Floats = NDArray[np.float32]


class TooFewFacesError(FilterError):
    """The reference faces do not suffice to set a threshold."""


@dataclass(frozen=True, slots=True, kw_only=True)
class FilterDecision:
    """Which of N generated images differ enough from every training face to be released.

    `accepted` (N,) is true for those images.
    """

    accepted: NDArray[np.bool_]


class ReleaseFilter(Protocol):
    """The interface of a filter that rejects generated images which resemble a real face of the training set.

    Images pass through it before they are clustered, stored or signed.
    """

    @property
    def name(self) -> str:
        """The filter's short name, which is recorded on the chain."""

    def check(self, images: Pixels, gpu: GpuSearch | None = None) -> FilterDecision:
        """Decide which of the uint8 images (N, H, W, 3) may be released. A `gpu` changes only the speed."""

    def facts(self) -> dict[str, object]:
        """Describe the filter. A batch's provenance has all of this except the `FILTER_MEASUREMENTS`."""


class ImageEmbedder(Protocol):
    """Maps images to feature vectors, by which generated faces are compared with training faces."""

    def embed(self, images: Pixels) -> Floats:
        """Map N uint8 images (N, H, W, 3) to N feature vectors of length 1, one per row."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PixelEmbedder:
    """Maps face images to unit vectors, for comparing them without a neural network.

    It projects the pixels onto their principal components. Directions in which photographs of the same person
    vary get less weight (whitening).
    """

    mean: Floats
    matrix: Floats

    @classmethod
    def fit(cls, faces: FaceSet) -> Self:
        """Learn from real faces how to map pixels to feature vectors.

        People with two or more images show how photographs of the same person vary. If there are none, all
        principal components get the same weight.
        """
        side = compared_side(faces.resolution)
        centred = np.empty((len(faces), side * side * RGB))
        for start in range(0, len(faces), BLOCK):
            centred[start : start + BLOCK] = pixel_rows(_at_side(faces.images[start : start + BLOCK], side))
        mean = centred.mean(axis=0)
        centred -= mean
        kept = min(COMPONENTS, len(faces) - 1, len(mean))
        if _count_people(faces) == len(faces):
            kept = min(kept, max(len(faces) // FACES_PER_COMPONENT, FACES_PER_COMPONENT))
        basis = principal_directions(centred, kept)
        whitening = _within_class_whitening(centred @ basis, people_of(faces))
        return cls(mean=mean.astype(np.float32), matrix=(basis @ whitening).astype(np.float32))

    def embed(self, images: Pixels) -> Floats:
        """Map N uint8 images (N, H, W, 3) to N feature vectors of length 1, one per row."""
        centred = pixel_rows(_at_side(images, math.isqrt(len(self.mean) // RGB)))
        centred -= self.mean
        points = centred @ self.matrix
        lengths = np.linalg.norm(points, axis=1, keepdims=True)
        unit: Floats = (points / np.maximum(lengths, 1e-12)).astype(np.float32)
        return unit


def principal_directions(centred: NDArray[np.float64], count: int) -> NDArray[np.float64]:
    """Return the `count` leading principal directions of the rows `centred`, as orthonormal columns.

    They are exact if there are few rows or few columns. Otherwise they come from a subspace iteration (Halko et al.
    2011, arXiv 0909.4061), whose start is fixed so that every worker and every resumed run gets the same ones.
    """
    rows, columns = centred.shape
    if columns <= min(rows, EXACT_ROWS_MAX):
        return _leading_eigenvectors(centred.T @ centred / rows, count)
    if rows <= EXACT_ROWS_MAX:
        return _orthonormal(centred.T @ _leading_eigenvectors(centred @ centred.T, count))
    start = hashlib.shake_256(b"facechain/release-filter").digest(columns * 2 * count)
    basis: NDArray[np.float64] = np.frombuffer(start, np.int8).reshape(columns, -1).astype(np.float64)
    for _ in range(POWER_ITERATIONS):
        basis = _orthonormal(centred.T @ (centred @ basis))
    points = centred @ basis
    return basis @ _leading_eigenvectors(points.T @ points, count)


def _leading_eigenvectors(matrix: NDArray[np.float64], count: int) -> NDArray[np.float64]:
    values, vectors = np.linalg.eigh(matrix)
    return np.asarray(vectors[:, np.argsort(values)[::-1][:count]], np.float64)


def _orthonormal(columns: NDArray[np.float64]) -> NDArray[np.float64]:
    return np.asarray(np.linalg.qr(columns)[0], np.float64)


def compared_side(resolution: int) -> int:
    """Return the side at which the pixel filter compares images of `resolution` pixels a side."""
    return resolution if resolution <= FULL_SIZE_MAX else THUMBNAIL_SIDE


def _at_side(images: Pixels, side: int) -> Pixels:
    """Resize the central square of each image to `side`, exactly as the images of a data set are resized."""
    if images.shape[1:3] == (side, side):
        return images
    resized = [fit(Image.fromarray(image), side) for image in images]
    return np.array(resized, dtype=np.uint8).reshape(-1, side, side, RGB)


@dataclass(frozen=True, slots=True, kw_only=True)
class FilterCalibration:
    """The similarity at which a generated face is rejected as too like a training face, and its error rates.

    The rates are measured on people who were left out of training.
    """

    threshold: float
    """Cosine similarity from which two faces count as a match."""
    false_match_rate: float
    """Share of pairs of different people whose similarity reaches the threshold."""
    impostor_pairs: int
    true_match_rate: float
    """Share of pairs of photographs of the same person whose similarity reaches the threshold."""
    genuine_pairs: int
    unrelated_rejected: float
    """Share of real faces of people outside the training set that are wrongly matched with a training face."""


class ReferenceFilter:
    """Rejects a generated image if its cosine similarity to any training face reaches a threshold.

    Mirrored training faces count too.

    Args:
        training: the faces on which the generator was trained.
        held_out: faces of other people, from which the threshold is chosen.
        false_match_rate: the share of pairs of different people that may reach the threshold; at most
            `MAX_FALSE_MATCH_RATE`.

    Raises:
        FilterError: there are too few people to choose a threshold, or `false_match_rate` is out of range.
    """

    coverage = Coverage()
    held_sets: frozenset[str] = frozenset()
    """The digests of the generator's training sets that the reference includes in full."""
    samples: Sequence[Sequence[Pixels]] = ()
    """Some real images in each framing that is compared, with which `filter_framing` tests the filter."""
    framing_warning: str | None = None
    """Why the filter cannot be relied on for the images that it is to check, if `filter_framing` found a reason."""
    hashed_samples: Sequence[Sequence[Pixels]] = ()
    """Larger samples, chosen by the images' hashes, for a closer test. Versions 1 and 2 of the filter have none."""
    _moved_copies: moved_copies.MovedCopies | None = None
    _inner_faces: InnerFaces | None = None

    def __init__(
        self,
        training: FaceSet,
        held_out: FaceSet,
        *,
        false_match_rate: float = DEFAULT_FALSE_MATCH_RATE,
    ) -> None:
        check_calibration_faces(training, held_out, false_match_rate)
        self._embedder, self._references = self._enrol(training)
        self.reference_digest = reference_digest(training, held_out)
        """A hash by which two processes can tell that they read the same faces. It is never published."""
        self._count = len(training)
        self._identities = len(set(training.identities) - {""})
        self._features = FEATURES if _count_people(training) < len(training) else PLAIN_FEATURES
        self._caveat = unnamed_caveat(training, held_out, TOO_LENIENT)
        self.census = training.census
        """The counts of the reference files that were used and left out."""
        self.warnings = list(self._caveat.values())
        """The reasons for which the filter may reject too little."""
        self.calibration = self._calibrate(held_out, false_match_rate)

    @property
    def name(self) -> str:
        return "top-1-similarity"

    def add_references(self, faces: FaceSet) -> None:
        """Make the filter also reject images that resemble `faces`, without calibrating its threshold again.

        `faces` must show other people than the filter's present reference faces.
        """
        self.add_views(faces.images)
        self._count += len(faces)
        self._identities += len(set(faces.identities) - {""})

    def add_views(self, images: Pixels) -> None:
        """Make the filter also reject what resembles `images`, which show its reference faces in another framing."""
        added = [self._embedder.embed(view) for view in (images, images[:, :, ::-1])]
        self._references = np.concatenate([self._references, *added])

    def add_moved_copies(self, views: Sequence[Pixels]) -> None:
        """Make the filter also reject slightly moved copies of the images in `views`, if those are large enough."""
        if views[0].shape[1] >= moved_copies.SIDE:
            self._moved_copies = moved_copies.MovedCopies(self._embedder.embed, views)

    def add_inner_faces(self, views: Sequence[FaceSet]) -> None:
        """Make the filter also reject copies of the faces in `views` that have another background."""
        self._inner_faces = InnerFaces.of([view.images for view in views], people_of(views[0]))

    def reaches_threshold(self, images: Pixels, gpu: GpuSearch | None = None) -> NDArray[np.bool_]:
        """Return for each image whether it resembles a real one as a whole, without being aligned with it."""
        found, threshold = [np.empty(0, np.bool_)], self.calibration.threshold
        for start in range(0, len(images), BLOCK):
            points = self._embedder.embed(images[start : start + BLOCK])
            is_found = None if gpu is None else gpu.reaches(points, self._references, threshold)
            found.append(
                (points @ self._references.T).max(axis=1) >= threshold if is_found is None else is_found
            )
        return np.concatenate(found)

    def finds_in_place(self, images: Pixels, gpu: GpuSearch | None = None) -> NDArray[np.bool_]:
        """Return for each image whether it is rejected as it is, either as a whole or for its inner face."""
        is_found = self.reaches_threshold(images, gpu)
        return is_found if self._inner_faces is None else is_found | self._inner_faces.are_copies(images, gpu)

    def check(self, images: Pixels, gpu: GpuSearch | None = None) -> FilterDecision:
        accepted = ~self.finds_in_place(images, gpu)
        if self._moved_copies is not None:
            accepted[np.flatnonzero(accepted)] = ~self._moved_copies.find(images[accepted], gpu)
        return FilterDecision(accepted=accepted)

    def facts(self) -> dict[str, object]:
        calibration = self.calibration
        return {
            "features": self._features,
            "references": self._count,
            "reference_identities": self._identities,
            "threshold": calibration.threshold,
            "false_match_rate": calibration.false_match_rate,
            "impostor_pairs": calibration.impostor_pairs,
            "true_match_rate": calibration.true_match_rate if calibration.genuine_pairs else NOT_MEASURED,
            "genuine_pairs": calibration.genuine_pairs,
            "unrelated_real_faces_rejected": calibration.unrelated_rejected,
            **self._caveat,
            **self.coverage.facts(),
            **framing_facts(self.framing_warning),
        }

    def _enrol(self, training: FaceSet) -> tuple[ImageEmbedder, Floats]:
        """Prepare the training faces for comparison with generated images.

        Returns the object that maps images to feature vectors, and the vectors of all training faces and
        their mirror images.
        """
        embedder = PixelEmbedder.fit(training)
        views = (training.images, training.images[:, :, ::-1])
        return embedder, np.concatenate([embedder.embed(images) for images in views])

    def _calibrate(self, held_out: FaceSet, target: float) -> FilterCalibration:
        probes = self._embedder.embed(held_out.images)
        plain = self._references[: self._count]
        probe_count = max(1, min(len(probes), MAX_CALIBRATION_PAIRS // len(plain)))
        spread = probes[:: max(1, len(probes) // probe_count)][:probe_count]
        impostors = np.sort((spread @ plain.T).ravel())
        allowed = int(len(impostors) * target)
        threshold = float(np.nextafter(impostors[len(impostors) - 1 - allowed], np.float32(2)))
        genuine = _genuine_scores(probes, held_out)
        nearest = (spread @ self._references.T).max(axis=1)
        return FilterCalibration(
            threshold=threshold,
            false_match_rate=float((impostors >= threshold).mean()),
            impostor_pairs=len(impostors),
            true_match_rate=float((genuine >= threshold).mean()) if len(genuine) else 0.0,
            genuine_pairs=len(genuine),
            unrelated_rejected=float((nearest >= threshold).mean()),
        )


def framing_facts(warning: str | None) -> dict[str, str]:
    """Return the detail by which a stage records an unreliable comparison, or nothing if there is no warning."""
    return {} if warning is None else {COMPARISON: UNRELIABLE}


def unnamed_caveat(training: FaceSet, held_out: FaceSet, consequence: str) -> dict[str, str]:
    """Return a caveat for a provenance record if some images have no named person, and otherwise an empty dict.

    `consequence` completes the sentence, and says what this means for the reported figures.
    """
    identities = (*training.identities, *held_out.identities)
    if all(identities):
        return {}
    which = (
        f"{identities.count(''):,} of {len(identities):,} images name nobody"
        if any(identities)
        else "nobody is named"
    )
    return {UNNAMED: f"{which}, so {consequence}"}


def reference_digest(training: FaceSet, held_out: FaceSet) -> str:
    """Hash the files of a data set, whom each shows, and on which side of the split it is."""
    sides = [(faces.digest, faces.names, faces.identities) for faces in (training, held_out)]
    return hashlib.sha256(json.dumps(sides).encode()).hexdigest()


def _count_people(faces: FaceSet) -> int:
    return len(set(faces.identities) - {""}) + faces.identities.count("")


def check_calibration_faces(
    training: FaceSet, held_out: FaceSet, rate: float, *, pairs: int | None = None
) -> None:
    """Raise `FilterError` unless these faces suffice to set a release filter to the false-match rate `rate`.

    An image without an identity counts as a separate person. `pairs` is the number of pairs on which the threshold is
    measured, unless they are those of a training face and a held-out one.
    """
    if not 0 < rate <= MAX_FALSE_MATCH_RATE:
        raise FilterError(
            f"the false-match rate must be above 0 and at most {MAX_FALSE_MATCH_RATE}, not {rate}"
        )
    for faces, role in ((training, "training"), (held_out, "held-out")):
        people = _count_people(faces)
        if people < MIN_IDENTITIES:
            raise TooFewFacesError(
                f"too few {role} identities to calibrate the release filter: found {people}, but "
                f"{MIN_IDENTITIES} are needed",
                advice="add faces of more people, or raise --holdout-share",
            )
    shared = (set(training.identities) & set(held_out.identities)) - {""}
    if shared:
        raise FilterError(
            f"some people appear in both the training faces and the held-out faces ({len(shared)} in total)"
        )
    pairs = len(training) * len(held_out) if pairs is None else pairs
    if pairs * rate < 1:
        higher_rate = f", or raise --false-match-rate (at most {MAX_FALSE_MATCH_RATE:g})"
        raise TooFewFacesError(
            f"too few impostor pairs for this false-match rate: found {pairs}, but {round(1 / rate)} are needed",
            advice="use more faces" + (higher_rate if rate < MAX_FALSE_MATCH_RATE else ""),
        )


def _within_class_whitening(points: NDArray[np.float64], person: NDArray[np.int64]) -> NDArray[np.float64]:
    counts = np.bincount(person)
    means = np.zeros((len(counts), points.shape[1]))
    np.add.at(means, person, points)
    means /= counts[:, None]
    several = counts[person] > 1
    residuals = (points - means[person])[several]
    freedom = int(several.sum()) - int((counts > 1).sum())
    spread = np.diag(points.var(axis=0))
    scatter = residuals.T @ residuals / freedom if freedom else spread
    covariance = (1 - SHRINKAGE) * scatter + SHRINKAGE * spread
    covariance += RIDGE * float(np.trace(spread)) / len(spread) * np.eye(len(spread))
    whitening: NDArray[np.float64] = np.linalg.cholesky(np.linalg.inv(covariance))
    return whitening


def _genuine_scores(probes: Floats, faces: FaceSet) -> Floats:
    scores = []
    for members in faces.images_by_person().values():
        upper = np.triu_indices(len(members), 1)
        scores.append((probes[members] @ probes[members].T)[upper])
    return np.concatenate(scores).astype(np.float32) if scores else np.empty(0, dtype=np.float32)
