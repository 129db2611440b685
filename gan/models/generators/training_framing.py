"""Finds out how a generator's training photographs were cut.

Real faces can be compared with generated ones only in that framing. A portrait generator's run records it in the
generator's file, and that of celeba-32 is fixed.
"""

import zipfile
from collections.abc import Sequence
from pathlib import Path
from typing import Final

import numpy as np

from facechain.consensus.enums_and_permissions import StageType
from facechain.gan.base.errors import CheckpointError
from facechain.gan.models.portrait_code import SIDE
from facechain.gan.real_faces.datasets import FaceSet
from facechain.gan.real_faces.face_framing import (
    FaceFraming,
    SquareCrop,
    framed_like_celeba_32,
    framed_like_portraits,
    recognise_framing,
)
from facechain.media.built_in_generators import CELEBA_32, built_in_generator
from facechain.media.dataset.stage_records import StageRecord

from .generation import AnyGenerator, draws_portraits
from .onnx_generator import OnnxGenerator

CROP_KEY: Final = "training_crop"
"""The entry of an ONNX file's metadata that has the `SquareCrop` of its training images."""
LABELS_FILE: Final = Path("operator-only", "portrait-labels.npz")
"""The labels in a run folder. Some runs have no other record of their framing."""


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
    except FileNotFoundError, PermissionError:
        return None
    except (EOFError, KeyError, TypeError, ValueError, zipfile.BadZipFile) as error:
        raise CheckpointError(
            f"cannot read the framing of the training images from {labels if recorded is None else generator.path}",
            advice="restore that file from a backup",
        ) from error


def crop_of_labels(origin: complex, step: complex) -> SquareCrop:
    """Convert the two numbers of `PortraitLabels.framing` to a crop."""
    return SquareCrop(left=float(origin.real), top=float(origin.imag), side=float(abs(step) * SIDE))


def training_digest(stages: Sequence[StageRecord]) -> str | None:
    """Return the digest of the data set that a generator's records name."""
    return next(
        (stage.artifact.hex() for stage in reversed(stages) if stage.stage_type is StageType.DATASET), None
    )


def portrait_views(path: Path, faces: FaceSet, crop: SquareCrop | None, digest: str | None) -> list[FaceSet]:
    """Return the faces of `path` in each framing in which a portrait generator may have seen them, the likeliest first.

    Training cut `crop` out of the data set with this `digest`. Other faces need not have the same margins, so their
    own framing counts too, if it is recognised. The list is empty if nothing is known.
    """
    views = [] if crop is None else [framed_like_portraits(path, faces, crop)]
    if (crop is None or faces.digest != digest) and recognise_framing(faces.images) is not FaceFraming.DETECT:
        views.insert(0, framed_like_portraits(path, faces))
    return views


def framed_as_in_training(
    path: Path, faces: FaceSet, generator: AnyGenerator, stages: Sequence[StageRecord]
) -> FaceSet:
    """Return the faces of `path` cut as the generator's training images were, or unchanged if that is not known."""
    if draws_portraits(generator):
        views = portrait_views(path, faces, training_crop(generator), training_digest(stages))
        return (views[0] if views else faces).named_by(generator.people)
    return framed_like_celeba_32(path, faces) if built_in_generator(generator.digest) is CELEBA_32 else faces
