"""Recognises a copy of a real face whose background was removed, replaced or painted over.

The other comparisons of pixels see the whole image, so a new background hides a copy from them. This one sees only
the oval from the brows to the mouth. It is in the same place in every image, namely where the real faces usually are.
"""

from collections.abc import Sequence
from typing import TYPE_CHECKING, Final, Self

import numpy as np
from numpy.typing import NDArray
from PIL import Image

from facechain.gan.models.recognition.similarity import (
    Embeddings,
    Floats,
    Numbers,
    nearest,
    spread,
    unit_rows,
)
from facechain.gan.real_faces.decode_image import Pixels, fit
from facechain.gan.real_faces.framing_check import MeasuredFraming, measure_framing, sample_by_hash

if TYPE_CHECKING:
    from .gpu_search import GpuSearch

SIDE_MIN: Final = 32
"""Smaller images have too little detail in the face to tell a copy from a lookalike."""
WIDTH: Final = 0.38
HEIGHT: Final = 0.44
RAISED: Final = 0.03
"""The oval's size, and how far its middle lies above that of the face, in shares of an aligned crop's side."""
COLUMNS: Final = 12
ROWS: Final = 14
"""The grid on which the oval is sampled. An aligned crop of `SIDE_MIN` pixels has no finer detail."""
CONTRAST_MIN: Final = 1.0
"""An oval whose grey levels deviate by less than this is blank, and matches nothing."""
RIDGE: Final = 1.0
"""Keeps the whitening from amplifying noise. It is added to each variance, as a share of their mean."""
COPY_DISTANCE: Final = 0.35
"""A copy's similarity falls short of 1 by at most this share of what is typical for the closest stranger.

The limit therefore rises with the size of the reference, which keeps the share of innocent matches low.
"""
LIMITS: Final = (0.75, 0.9)
"""The range of that limit. The upper end keeps a reference full of duplicates from turning the search off."""
SAMPLES: Final = 200
"""How many real faces are compared with the others to find the typical similarity."""

_OVAL: Final = np.hypot(*np.meshgrid(*(np.linspace(-1, 1, n) * (1 - 1 / n) for n in (COLUMNS, ROWS)))) <= 1


class InnerFaces:
    """Finds copies of real images by their inner faces.

    Args:
        views: the real images, in each framing in which they are compared.
        people: the number of the person in each real image.
        framing: where the first view has its faces.
    """

    def __init__(self, views: Sequence[Pixels], people: Numbers, framing: MeasuredFraming) -> None:
        self._side, self._count = views[0].shape[1], len(people)
        self._box = _box_around_face(framing, self._side)
        ovals = np.concatenate([self._ovals(view) for view in views])
        self._mean = ovals.mean(axis=0)
        variances, directions = np.linalg.eigh(np.cov(ovals, rowvar=False))
        scales = np.sqrt(variances.clip(0) + RIDGE * variances.mean() + 1e-12)
        self._whitening = (directions / scales).astype(np.float32)
        self._faces = Embeddings.of(self._whitened(ovals), np.tile(people, len(views)))
        closest = nearest(self._faces[spread(np.arange(self._count), SAMPLES)], self._faces)[0]
        self._limit = float(np.clip(1 - COPY_DISTANCE * (1 - np.median(closest)), *LIMITS))

    @classmethod
    def of(cls, views: Sequence[Pixels], people: Numbers) -> Self | None:
        """Locate the real faces. Return None if the images are too small, or have no face in a common place."""
        framing = measure_framing(sample_by_hash(views[0])) if views[0].shape[1] >= SIDE_MIN else None
        return None if framing is None else cls(views, people, framing)

    def find(self, images: Sequence[Pixels] | Pixels) -> tuple[NDArray[np.bool_], Numbers]:
        """Return whether each image or its mirror image is a copy, and the row of the nearest real image."""
        return self._find(self._probes(images))

    def are_copies(self, images: Pixels, gpu: GpuSearch | None) -> NDArray[np.bool_]:
        """Return the first result of `find`, with the help of a GPU if there is one."""
        probes = self._probes(images)
        is_found = None if gpu is None else gpu.reaches(probes, self._faces.vectors, self._limit)
        return self._find(probes)[0] if is_found is None else np.logical_or(*np.split(is_found, 2))

    def _probes(self, images: Sequence[Pixels] | Pixels) -> Floats:
        """Return the vectors of the images, and then those of their mirror images."""
        squares = [fit(Image.fromarray(image), self._side) for image in images]
        return self._whitened(self._ovals([*squares, *(square[:, ::-1] for square in squares)]))

    def _find(self, probes: Floats) -> tuple[NDArray[np.bool_], Numbers]:
        similarity, rows = nearest(Embeddings.of(probes), self._faces)
        plain, mirrored = np.split(similarity, 2)
        closer = np.where(plain >= mirrored, *np.split(rows, 2))
        return np.maximum(plain, mirrored) >= self._limit, closer % self._count

    def find_among_others(self, rows: Numbers) -> NDArray[np.bool_]:
        """Return whether each of these real images counts as a copy of another person's image."""
        return nearest(self._faces[rows], self._faces)[0] >= self._limit

    def _ovals(self, images: Sequence[Pixels] | Pixels) -> Floats:
        """Return the grey levels in each image's oval as a row of length 1, or as zeros if the oval is blank."""
        rows = np.empty((len(images), _OVAL.sum()), np.float32)
        for row, image in zip(rows, images, strict=True):
            grey = Image.fromarray(image).convert("F")
            row[:] = np.asarray(grey.resize((COLUMNS, ROWS), Image.Resampling.BILINEAR, self._box))[_OVAL]
        rows -= rows.mean(axis=1, keepdims=True)
        rows[rows.std(axis=1) < CONTRAST_MIN] = 0
        return unit_rows(rows)

    def _whitened(self, ovals: Floats) -> Floats:
        """Return unit vectors in which the features that all faces share count for little."""
        vectors = (ovals - self._mean) @ self._whitening
        vectors[~ovals.any(axis=1)] = 0
        return unit_rows(vectors)


def _box_around_face(framing: MeasuredFraming, side: int) -> tuple[float, float, float, float]:
    """Return the oval's bounds in half pixels, so that machines whose measurements differ slightly still agree."""
    x, y = framing.centre.real, framing.centre.imag - RAISED * framing.size
    across, down = WIDTH * framing.size / 2, HEIGHT * framing.size / 2
    bounds = np.clip([x - across, y - down, x + across, y + down], 0, 1)
    left, top, right, bottom = (np.rint(bounds * side * 2) / 2).tolist()
    return left, top, right, bottom
