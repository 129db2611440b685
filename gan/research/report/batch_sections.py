"""Prepare the parts of the HTML report that describe a batch of generated faces.

They show a grid of sample faces, the provenance of one image, and the predicted facial expressions.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

import numpy as np
from PIL import Image, ImageOps

from facechain.consensus.image_records import NO_CLUSTER
from facechain.gan.base.errors import ReportError
from facechain.gan.models.expression.annotate_batch_folder import read_annotation
from facechain.gan.models.generators.contact_sheets import RegisteredFace, contact_sheet, sample_grid
from facechain.gan.real_faces.thumbnails import is_large
from facechain.gan.research.expression.distribution import Distribution, distribution
from facechain.media.dataset.layout import EXPRESSIONS_FILE
from facechain.media.dataset.stage_records import StageRecord
from facechain.media.marks.generator_model import name_in

from .batch_images import BatchImages, read_records
from .same_generator_checks import identity

SHEET_FACES: Final = 24
SHEET_COLUMNS: Final = 6
GRID_COLUMNS: Final = 8
GRID_CELL: Final = (120, 120)
"""The size to which large images are scaled in the grid: twice that at which the page shows them."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SubmittedPart:
    """One of the signed statements that register a batch's images, with its image count and block height."""

    images: int
    statement: str
    height: int | None
    level: str


def placed_parts(receipt: Mapping[str, Any]) -> tuple[SubmittedPart, ...]:
    """Read from a batch's submission receipt which signed statements register its images, in order.

    A large batch needs several. Those that have not been submitted yet are left out.

    Raises:
        ReportError: the document is not a receipt.
    """
    try:
        return tuple(
            SubmittedPart(
                images=int(item["images"]),
                statement=str(item["id"]),
                height=None if item["height"] is None else int(item["height"]),
                level=str(item["level"]),
            )
            for item in receipt.get("parts", ())
            if item["id"] is not None
        )
    except (KeyError, TypeError, ValueError) as error:
        raise ReportError(
            f"the receipt is damaged ({error!r})", advice="use the output of submit --json"
        ) from error


def first_images(images: BatchImages) -> bytes | None:
    """Return a PNG with a grid of the batch's first images, or None if none of them is intact."""
    cells = [
        np.asarray(ImageOps.pad(Image.fromarray(image), GRID_CELL)) if is_large(image) else image
        for image in images.first(GRID_COLUMNS**2)
    ]
    if not cells:
        return None
    return sample_grid(np.stack(cells), columns=GRID_COLUMNS, scale=1 if is_large(cells[0]) else 2)


def registered_sheet(images: BatchImages, parts: Sequence[SubmittedPart]) -> bytes | None:
    """Return a PNG of sample faces from a batch, each captioned with its block height and pixel hash.

    It corresponds to figure 10 of the PPSA-GAN paper, which this project implements. `parts` are the
    statements that register the batch's images. Returns None if no sampled face is in a block yet.
    """
    records = images.records
    count = min(SHEET_FACES, len(records))
    places = np.linspace(0, len(records) - 1, count).astype(int).tolist() if count else []
    faces = []
    for place in places:
        part = _part_of(place, parts)
        if part is not None and part.height is not None and (pixels := images.read(place)) is not None:
            faces.append(
                RegisteredFace(pixels=pixels, block_height=part.height, pixel_hash=records[place].pixel_hash)
            )
    return contact_sheet(faces, columns=SHEET_COLUMNS) if faces else None


def provenance_rows(
    folder: Path,
    parts: Sequence[SubmittedPart],
    stages: Sequence[StageRecord],
    anchored: Mapping[str, Mapping[str, Any]],
) -> tuple[tuple[str, str], ...]:
    """Return table rows that trace the batch's first image from its pixels back to the training data set.

    The table corresponds to figure 11 of the PPSA-GAN paper.
    """
    records = read_records(folder)
    part = _part_of(0, parts)
    if not len(records) or part is None:
        return ()
    record = records[0]
    cluster = "none" if record.cluster == NO_CLUSTER else str(record.cluster)
    block = "not in a block" if part.height is None else f"block {part.height}"
    steps = [
        ("image", f"generator index {record.generator_index}, cluster {cluster}"),
        ("pixels, SHA-256", record.pixel_hash.hex()),
        ("file, SHA-256", record.file_hash.hex()),
        ("record", f"0 of {len(records)}"),
        ("batch statement", f"{part.statement}, {block} ({part.level})"),
    ]
    for stage in reversed(stages):
        item = anchored.get(identity(stage))
        where = "not anchored" if item is None else f"{item['id']}, {_height(item)}"
        steps.append((f"{stage.stage_type.label}: {name_in(stage)}", where))
    return tuple(steps)


def expressions(folder: Path) -> Distribution | None:
    """Summarise the facial expressions predicted for a batch folder, or return None if it has no predictions.

    Raises:
        DatasetError: the stored predictions are for other images than those in the folder.
    """
    if not (folder / EXPRESSIONS_FILE).is_file():
        return None
    return distribution(read_annotation(folder).probabilities())


def _height(item: Mapping[str, Any]) -> str:
    height = item.get("height")
    return str(item.get("level", "")) if height is None else f"block {height}"


def _part_of(place: int, parts: Sequence[SubmittedPart]) -> SubmittedPart | None:
    end = 0
    for part in parts:
        end += part.images
        if place < end:
            return part
    return None
