"""Find each generated face's nearest training face. Only the operator may see the resulting image pairs."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path

import numpy as np
from PIL import Image, ImageDraw, ImageFont

from ...media.files.atomic_write import write_file
from ..data.datasets import FaceSet, Pixels
from ..faces.contact_sheets import BACKGROUND, CAPTION_HEIGHT, FACE_SIDE, FONT_SIZE, INK, MARGIN
from ..faces.generation import encode_png
from .membership_attacks import choose_people, nearest_images

FOLDER = "operator-only"
SHEET_FILE = "nearest-training-faces.png"
PAIRS = 24
PAIR_COLUMNS = 4
WARNING = "FOR THE OPERATOR ONLY: every right-hand face is a real person of the training set. Do not publish or pass on."
CAPTION = (
    "left: generated; right: nearest training face, which may be mirrored; difference in grey levels (rms)"
)
_RED = (180, 0, 0)


@dataclass(frozen=True, slots=True, kw_only=True)
class Neighbours:
    """How close each generated face is to its nearest training face.

    Real faces that were left out of training ("held-out" faces) serve as a baseline.
    """

    rms: np.ndarray[tuple[int], np.dtype[np.float64]]
    """For each generated face, the RMS difference in grey levels to its nearest training face."""
    index: np.ndarray[tuple[int], np.dtype[np.int64]]
    nearer_to_training: float
    """Share of generated faces that are nearer to a training face than to a held-out one. Chance is 0.5."""
    compared: int
    """How many training faces were used to compute `nearer_to_training`. Equally many held-out faces were used."""

    def facts(self) -> dict[str, object]:
        """Return statistics on how close the generated faces are to training faces. They identify no face.

        They are saved in the training run's privacy record.
        """
        low, middle = np.quantile(self.rms, [0.01, 0.5])
        return {
            "nearest_training_face_rms_least": round(float(self.rms.min()), 3),
            "nearest_training_face_rms_1_percent": round(float(low), 3),
            "nearest_training_face_rms_median": round(float(middle), 3),
            "nearer_to_training_than_to_held_out": round(self.nearer_to_training, 4),
            "nearer_compared_faces": self.compared,
        }


def find_neighbours(generated: Pixels, training: FaceSet, held_out: FaceSet) -> Neighbours:
    """Find each generated face's nearest training face, and return the distances.

    `held_out` has real faces that were left out of training, which serve as a baseline.
    """
    nearest = nearest_images(generated, training.images)
    count = min(len(training), len(held_out))
    inside = choose_people(training, images=count).images[:count]
    seen = nearest_images(generated, inside).rms
    unseen = nearest_images(generated, held_out.images[:count]).rms
    return Neighbours(
        rms=nearest.rms,
        index=nearest.index,
        nearer_to_training=float((seen < unseen).mean() + 0.5 * (seen == unseen).mean()),
        compared=count,
    )


def write_sheet(run: Path, generated: Pixels, training: FaceSet, neighbours: Neighbours) -> Path:
    """Draw the generated faces that are closest to a training face, each next to that face.

    The image shows real people, so it goes into RUN/operator-only, readable only by its owner. Returns its
    path.
    """
    closest = np.argsort(neighbours.rms, kind="stable")[:PAIRS]
    rows = -(-len(closest) // PAIR_COLUMNS)
    cell = (2 * FACE_SIDE + 2 * MARGIN, FACE_SIDE + CAPTION_HEIGHT)
    top = 2 * CAPTION_HEIGHT
    sheet = Image.new("RGB", (PAIR_COLUMNS * cell[0] + MARGIN, top + rows * cell[1] + MARGIN), BACKGROUND)
    draw = ImageDraw.Draw(sheet)
    font = ImageFont.load_default(size=FONT_SIZE)
    draw.text((MARGIN, MARGIN), WARNING, fill=_RED, font=font)
    draw.text((MARGIN, CAPTION_HEIGHT), CAPTION, fill=INK, font=font)
    for number, which in enumerate(closest.tolist()):
        row, column = divmod(number, PAIR_COLUMNS)
        left, upper = MARGIN + column * cell[0], top + row * cell[1]
        for shift, face in ((0, generated[which]), (FACE_SIDE, training.images[neighbours.index[which]])):
            enlarged = Image.fromarray(face).resize((FACE_SIDE, FACE_SIDE), Image.Resampling.NEAREST)
            sheet.paste(enlarged, (left + shift, upper))
        draw.text((left, upper + FACE_SIDE + 1), f"{neighbours.rms[which]:.1f}", fill=INK, font=font)
    folder = run / FOLDER
    folder.mkdir(mode=0o700, exist_ok=True)
    path = folder / SHEET_FILE
    write_file(path, encode_png(np.asarray(sheet, dtype=np.uint8)), mode=0o600)
    return path
