"""The release filter for reference sets that are too small to calibrate a threshold.

Those are the sets that a generator memorises. An image is rejected if it is less than half as far from a real face, or
from its mirror image, as that face is from its nearest neighbour. Distances are root mean square differences between
thumbnails, in levels from 0 to 255. docs/benchmarks.md has the measured rates.
"""

from collections.abc import Sequence
from typing import TYPE_CHECKING, Final

import numpy as np
from numpy.typing import NDArray
from PIL import Image

from facechain.gan.models.recognition.similarity import unit_rows
from facechain.gan.real_faces.datasets import FaceSet, Pixels
from facechain.gan.real_faces.decode_image import fit

from . import moved_copies
from .release_filter import BLOCK, Floats, ReferenceFilter, framing_facts, reference_digest

if TYPE_CHECKING:
    from .gpu_search import GpuSearch

SIDE: Final = 16
NEIGHBOUR_FLOOR: Final = 40.0
"""The least distance that counts for a face's nearest neighbour, so that a twin cannot shrink it.

It is about what unrelated faces have in a set of a few hundred, and also stands in if there is no other face.
"""


class NearCopyFilter(ReferenceFilter):
    """Rejects near copies of any number of real faces."""

    def __init__(self, faces: FaceSet) -> None:
        self.reference_digest = reference_digest(faces, faces)
        self.census, self.warnings = faces.census, []
        self._count, self._identities = len(faces), len(set(faces.identities) - {""})
        self._side = min(SIDE, faces.resolution)
        self._rows = np.empty((0, self._side**2 * 3), np.uint8)
        self.add_views(faces.images)

    @property
    def name(self) -> str:
        return "nearest-neighbour-ratio"

    def add_views(self, images: Pixels) -> None:
        self._rows = np.concatenate(
            [self._rows, self._thumbnails(images), self._thumbnails(images[:, :, ::-1])]
        )

    def add_moved_copies(self, views: Sequence[Pixels]) -> None:
        if views[0].shape[1] >= moved_copies.SIDE:
            self._moved_copies = moved_copies.MovedCopies(self._embed, views)

    def reaches_threshold(self, images: Pixels, gpu: GpuSearch | None = None) -> NDArray[np.bool_]:
        found = [np.empty(0, np.bool_)]
        for start in range(0, len(images), BLOCK):
            distances = self._distances(self._thumbnails(images[start : start + BLOCK]))
            # Only its nearest face can be twice as close to an image as to every other face.
            nearest = distances.argmin(axis=1)
            others = self._distances(self._rows[nearest])
            others[np.arange(len(self._rows)) % self._count == nearest[:, None] % self._count] = np.inf
            neighbour = np.nan_to_num(others.min(axis=1), posinf=0).clip(min=NEIGHBOUR_FLOOR)
            found.append(distances.min(axis=1) < neighbour / 2)
        return np.concatenate(found)

    def facts(self) -> dict[str, object]:
        return {
            "features": f"pixels-at-{self._side}x{self._side}",
            "references": self._count,
            "reference_identities": self._identities,
            **self.coverage.facts(),
            **framing_facts(self.framing_warning),
        }

    def _thumbnails(self, images: Pixels) -> Pixels:
        small = [fit(Image.fromarray(image), self._side) for image in images]
        return np.array(small, np.uint8).reshape(len(images), self._side**2 * 3)

    def _embed(self, images: Pixels) -> Floats:
        rows = self._thumbnails(images).astype(np.float32)
        return unit_rows(rows - rows.mean(axis=1, keepdims=True))

    def _distances(self, thumbnails: Pixels) -> NDArray[np.float64]:
        """Return each thumbnail's distance from each real one. The sums are whole numbers, so all machines agree."""
        own, parts = thumbnails.astype(np.float64), []
        for start in range(0, len(self._rows), BLOCK):
            real = self._rows[start : start + BLOCK].astype(np.float64)
            parts.append(np.square(own).sum(axis=1)[:, None] + np.square(real).sum(axis=1) - 2 * own @ real.T)
        return np.asarray(np.sqrt(np.hstack(parts) / own.shape[1]))
