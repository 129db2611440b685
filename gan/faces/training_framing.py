"""Finds out how a portrait generator's training run cut its photographs.

Real faces can be compared with generated ones only in that framing. The run records it in the generator's file.
"""

from __future__ import annotations

import zipfile
from pathlib import Path
from typing import Final

import numpy as np

from ..data.face_framing import SquareCrop
from ..errors import CheckpointError
from ..model.portrait_code import SIDE
from .onnx_generator import OnnxGenerator

CROP_KEY: Final = "training_crop"
"""The entry of an ONNX file's metadata that has the `SquareCrop` of its training images."""
LABELS_FILE: Final = Path("operator-only", "portrait-labels.npz")
"""The labels in a run folder. They are the only record of the framing of a run by release 0.5.0."""


def training_crop(generator: object) -> SquareCrop | None:
    """Return the part of each training image that a portrait generator saw, or None if nothing records it.

    Raises:
        CheckpointError: the record is damaged.
    """
    if not (isinstance(generator, OnnxGenerator) and generator.is_portraits):
        return None
    recorded, labels = generator.network.metadata.get(CROP_KEY), generator.path.parent / LABELS_FILE
    try:
        if recorded is not None:
            return SquareCrop.parse(recorded)
        with labels.open("rb") as opened, np.load(opened, allow_pickle=False) as file:
            return crop_of_labels(*file["framing"])
    except (FileNotFoundError, PermissionError):
        return None
    except (EOFError, KeyError, TypeError, ValueError, zipfile.BadZipFile) as error:
        raise CheckpointError(
            f"cannot read the framing of the training images from {labels if recorded is None else generator.path}",
            hint="restore that file from a copy",
        ) from error


def crop_of_labels(origin: complex, step: complex) -> SquareCrop:
    """Convert the two numbers of `PortraitLabels.framing` to a crop."""
    return SquareCrop(left=float(origin.real), top=float(origin.imag), side=float(abs(step) * SIDE))
