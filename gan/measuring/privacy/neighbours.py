"""Find each generated face's nearest training face. Only the operator may see the resulting image pairs."""

from dataclasses import dataclass
from pathlib import Path

import numpy as np

from facechain.gan.real_faces.datasets import FaceSet, Pixels

from .membership_attacks import nearest_images
from .pair_sheet import FOLDER, PAIRS, write_pair_sheet

SHEET_FILE = "nearest-training-faces.png"
CHANCE_MAX = 0.05
NEARER = "nearer_to_training_than_to_held_out"
INCONCLUSIVE = "inconclusive: the generated faces are too alike"
CAPTION = (
    "left: generated; right: nearest training face, which may be mirrored; difference in grey levels (rms)"
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Neighbours:
    """How close each generated face is to its nearest training face.

    Real faces that were left out of training ("held-out" faces) serve as a baseline.
    """

    rms: np.ndarray[tuple[int], np.dtype[np.float64]]
    """For each generated face, the RMS difference in grey levels to its nearest training face."""
    index: np.ndarray[tuple[int], np.dtype[np.int64]]
    nearer_to_training: float
    """How much more often a generated face's nearest real face is a training face than a held-out one.

    Each side's count is divided by its number of faces. So chance is 0.5, and a generator that only copies gets 1.
    """
    compared: int
    """How many training faces were searched."""

    is_conclusive: bool = True
    """False if the generated faces are so alike that chance alone could make all of them nearer to training faces."""

    def facts(self) -> dict[str, object]:
        """Return statistics on how close the generated faces are to training faces. They identify no face.

        They are saved in the training run's privacy record.
        """
        low, middle = np.quantile(self.rms, [0.01, 0.5])
        return {
            "nearest_training_face_rms_least": round(float(self.rms.min()), 3),
            "nearest_training_face_rms_1_percent": round(float(low), 3),
            "nearest_training_face_rms_median": round(float(middle), 3),
            NEARER: round(self.nearer_to_training, 4),
            "nearer_compared_faces": self.compared,
        }

    def caveats(self) -> dict[str, object]:
        """Return the texts that replace those `facts` in the published record whose number would mislead."""
        return {} if self.is_conclusive else {NEARER: INCONCLUSIVE}


def find_neighbours(generated: Pixels, training: FaceSet, held_out: FaceSet) -> Neighbours:
    """Find each generated face's nearest training face, and return the distances.

    `held_out` has real faces that were left out of training, which serve as a baseline.
    """
    nearest = nearest_images(generated, training.images)
    unseen = nearest_images(generated, held_out.images).rms
    inside = float((nearest.rms < unseen).mean() + 0.5 * (nearest.rms == unseen).mean())
    per_training_face, per_held_out_face = inside / len(training), (1 - inside) / len(held_out)
    return Neighbours(
        rms=nearest.rms,
        index=nearest.index,
        nearer_to_training=per_training_face / (per_training_face + per_held_out_face),
        compared=len(training),
        is_conclusive=(1 + len(held_out) / len(training)) ** -_distinct(nearest.index) < CHANCE_MAX,
    )


def _distinct(index: np.ndarray[tuple[int], np.dtype[np.int64]]) -> float:
    """Return the effective number of different values in `index`. A value that dominates makes it nearly 1."""
    return float(1 / np.square(np.bincount(index) / len(index)).sum())


def write_sheet(run: Path, generated: Pixels, training: FaceSet, neighbours: Neighbours) -> Path:
    """Draw the generated faces that are closest to a training face, each next to that face.

    The image shows real people, so it goes into RUN/operator-only, readable only by its owner. Returns its
    path.
    """
    closest = np.argsort(neighbours.rms, kind="stable")[:PAIRS]
    pairs = [
        (generated[which], training.images[neighbours.index[which]], f"{neighbours.rms[which]:.1f}")
        for which in closest.tolist()
    ]
    return write_pair_sheet(run / FOLDER / SHEET_FILE, pairs, CAPTION)
