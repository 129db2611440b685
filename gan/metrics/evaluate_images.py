"""Evaluate finished images against real faces: a batch, a fetched set, or the output of another program.

Nothing proves which generator made such images, so their evaluation has no provenance record and is never registered.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from pathlib import Path, PurePosixPath
from typing import Final, Self

import numpy as np

from facechain.consensus.enums_and_permissions import StageType
from facechain.gan.data.datasets import IMAGE_SUFFIXES, FaceSet, Pixels
from facechain.gan.data.decode_image import decode_image
from facechain.gan.data.face_framing import (
    FaceFraming,
    framed_like_celeba_32,
    framed_like_portraits,
    recognise_framing,
)
from facechain.gan.data.framing_check import framing_difference
from facechain.gan.data.ingest_statistics import IngestStatistics
from facechain.gan.data.list_files import File, list_files
from facechain.gan.data.reading_rules import LATEST_RULES
from facechain.gan.device import Device
from facechain.gan.errors import ConfigError, DatasetError
from facechain.gan.faces.copy_details import is_framed_as_celeba_32, is_framed_as_portrait
from facechain.gan.provenance_records import StageRecord
from facechain.gan.result_folders import check_result_folder, face_folder, folder_stages, is_chart
from facechain.media.dataset.layout import STAGE_FILE

from .evaluate import Evaluation, EvaluationOptions, OnProgress, measure_images, real_samples, sample_facts
from .evaluated_faces import EvaluatedFaces, secret_of_this_process
from .extractors import FeatureNetwork
from .png_timing import measure_codec

SIDE_MAX: Final = 128
"""Larger images are shrunk to this many pixels a side, because all the real faces are kept in memory at that size."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ImageSample:
    """Evenly spaced images of a folder or archive, as squares of one size. Copies stay in, since they are published too."""

    images: Pixels
    available: int
    """The number of images from which the sample was taken."""
    stages: tuple[StageRecord, ...]
    """The records that facechain wrote beside the images, if any."""

    @classmethod
    def open(cls, path: Path, count: int, advance: Callable[[int], object] = lambda _: None) -> Self:
        """Decode at most `count` images, at the size of the first. `advance` is called with 1 for each.

        Raises:
            DatasetError: there is no image, or one of the sample cannot be decoded.
        """
        folder = face_folder(path)
        if not (available := sum(1 for _ in _image_files(folder))):
            raise DatasetError(
                f"no images found in {path}", advice="specify a batch, a folder or a zip archive"
            )
        chosen = set(np.linspace(0, available - 1, min(count, available)).round().astype(np.int64).tolist())
        images: list[Pixels] = []
        side = 0
        for number, file in enumerate(_image_files(folder)):
            if number in chosen:
                data = file.read()
                side = side or min(SIDE_MAX, *decode_image(file.path, data, None).shape[:2])
                images.append(decode_image(file.path, data, side))
                advance(1)
        return cls(images=np.stack(images), available=available, stages=folder_stages(path))

    @property
    def side(self) -> int:
        return int(self.images.shape[1])

    def holdout_share(self, faces: FaceSet) -> float | None:
        """Return the share of people that the images' generator held out, if their records say that it learned `faces`.

        A private run does not publish the digest of its faces, so their number has to do.
        """
        for stage in self.stages:
            details = dict(stage.details)
            is_same = stage.artifact.hex() == faces.digest or details.get("images") == str(len(faces))
            if stage.stage_type is StageType.DATASET and is_same and "heldout_share" in details:
                return float(details["heldout_share"])
        return None

    def framed_alike(self, path: Path, faces: FaceSet) -> FaceSet:
        """Return the real `faces` of `path`, cut like these images if those have a built-in generator's framing."""
        details = [dict(stage.details) for stage in self.stages]
        if any(map(is_framed_as_portrait, details)):
            return framed_like_portraits(path, faces)
        if any(map(is_framed_as_celeba_32, details)):
            return framed_like_celeba_32(path, faces)
        if framing_difference([faces.images], self.images) is None:
            return faces
        is_tight = recognise_framing(self.images) is FaceFraming.FAIRFACE
        cut = framed_like_portraits(path, faces) if is_tight else framed_like_celeba_32(path, faces)
        return cut if framing_difference([cut.images], self.images) is None else faces


def evaluate_images(
    sample: ImageSample,
    faces: FaceSet,
    networks: Sequence[FeatureNetwork],
    *,
    options: EvaluationOptions,
    device: Device,
    on_progress: OnProgress = lambda *_: None,
    open_secret: Callable[[], bytes] = secret_of_this_process,
) -> Evaluation:
    """Compare finished images with the held-out people among `faces`, as `evaluate` does for a generator.

    `options.count` limits the held-out faces. The baseline has as many real faces as there are images, if possible.

    Raises:
        DatasetError: there are too few images or real faces.
    """
    own = replace(options, count=len(sample.images))
    (_, seen), (unseen, _) = real_samples(faces, own), real_samples(faces, options)
    names = EvaluatedFaces.salted(faces, open_secret)
    return Evaluation(
        facts={
            "images": sample.available,
            "resolution": sample.side,
            **sample_facts(names, own, device, unseen=unseen, seen=seen),
        },
        faces=names,
        measures=tuple(measure_images((sample.images, unseen, seen), networks, options, on_progress)),
        judgement=None,
        speed=(),
        codec=measure_codec(sample.images),
        generated=sample.images,
        unseen=unseen,
    )


def check_unregistered_folder(out: Path) -> None:
    """Raise `ConfigError` if an evaluation of images in `out` would stand beside provenance records."""
    check_result_folder(out)
    if (out / STAGE_FILE).exists():
        raise ConfigError(
            f"{out} has provenance records ({STAGE_FILE}), and an evaluation of images is not part of them",
            advice="choose a new folder for --out",
        )


def _image_files(folder: Path) -> Iterator[File]:
    for file in list_files(folder, IngestStatistics(), LATEST_RULES):
        if PurePosixPath(file.path).suffix.lower() in IMAGE_SUFFIXES and not is_chart(file.path):
            yield file
