"""Evaluate finished images against real faces: a batch, a fetched set, or the output of another program.

Nothing proves which generator made such images, so their evaluation has no provenance record and is never registered.
"""

import warnings
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path, PurePosixPath
from typing import Final, Self

import numpy as np

from facechain.consensus.audit.privacy_claims import data_commitment
from facechain.consensus.enums_and_permissions import StageType
from facechain.gan.base.device import Device
from facechain.gan.base.errors import ConfigError, DatasetError
from facechain.gan.base.provenance_records import training_record
from facechain.gan.base.result_folders import check_result_folder, face_folder, folder_stages, is_chart
from facechain.gan.models.generators.copy_details import is_framed_as_celeba_32, is_framed_as_portrait
from facechain.gan.real_faces.datasets import IMAGE_SUFFIXES, FaceSet, Pixels, split_by_identity
from facechain.gan.real_faces.decode_image import decode_image
from facechain.gan.real_faces.face_framing import (
    FaceFraming,
    framed_like_celeba_32,
    framed_like_portraits,
    recognise_framing,
)
from facechain.gan.real_faces.framing_check import framing_difference
from facechain.gan.real_faces.identities import PeopleRule
from facechain.gan.real_faces.ingest_statistics import IngestStatistics
from facechain.gan.real_faces.list_files import File, list_files
from facechain.gan.real_faces.reading_rules import LATEST_RULES, READING_RULES, ReadingRules
from facechain.media.built_in_generators import built_in_generator
from facechain.media.dataset.layout import STAGE_FILE
from facechain.media.dataset.stage_records import StageRecord
from facechain.media.pixels.open_image import open_with_pillow

from .evaluate import Evaluation, EvaluationOptions, OnProgress, measure_images, real_samples, sample_facts
from .evaluated_faces import EvaluatedFaces, secret_of_this_process
from .extractors import FeatureNetwork
from .png_timing import measure_codec

SIDE_MAX: Final = 128
"""Larger images are shrunk to this many pixels a side, because all the real faces are kept in memory at that size."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RecordedSplit:
    """What the records of some images say about the people whom their generator never saw."""

    faces: FaceSet
    """The real faces, with their people named as in training if `is_confirmed`."""
    share: float | None = None
    """The share of the people that was held out. None unless the records say that the generator learned these faces."""
    is_confirmed: bool = False
    """Whether holding out that share of `faces` gives the numbers of images and people that the training recorded."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ImageSample:
    """Evenly spaced images of a folder or archive, as squares of one size. Copies stay in, since they are published too."""

    images: Pixels
    available: int
    """The number of images from which the sample was taken."""
    stages: tuple[StageRecord, ...]
    """The records that facechain wrote beside the images, if any."""
    has_one_size: bool
    """Whether the files of the sample all had the same width and height."""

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
        side, sizes = 0, set()
        for number, file in enumerate(_image_files(folder)):
            if number in chosen:
                data = file.read()
                side = side or min(SIDE_MAX, *decode_image(file.path, data, None).shape[:2])
                images.append(decode_image(file.path, data, side))
                with warnings.catch_warnings(action="ignore"), open_with_pillow(data) as header:
                    sizes.add(header.size)
                advance(1)
        return cls(
            images=np.stack(images),
            available=available,
            stages=folder_stages(path),
            has_one_size=len(sizes) == 1,
        )

    @property
    def side(self) -> int:
        return int(self.images.shape[1])

    @property
    def reading_rules(self) -> ReadingRules:
        """The rules by which to read the real faces: those that `rules_of_generator` gives for the images' generator."""
        training, data = training_record(self.stages), self._data_stage
        if data is not None and not (training and built_in_generator(training.artifact)):
            with suppress(DatasetError):  # `recorded_split` notices if a later release chose other files
                return ReadingRules.recorded_as(dict(data.details).get(READING_RULES))
        return LATEST_RULES

    @property
    def _data_stage(self) -> StageRecord | None:
        return next((stage for stage in reversed(self.stages) if stage.stage_type is StageType.DATASET), None)

    def recorded_split(self, faces: FaceSet) -> RecordedSplit:
        """Work out from the records which people of `faces` the images' generator held out.

        The records do not say by which rule the people were named, so every rule is tried against the recorded counts.
        A private run does not publish the digest of its faces, so their number has to do.
        """
        stage = self._data_stage
        if stage is None or "heldout_share" not in (details := dict(stage.details)):
            return RecordedSplit(faces=faces)
        share = float(details["heldout_share"])
        recorded = [details.get(name) for name in ("images", "identities", "heldout_images")]
        fitting: dict[frozenset[str], FaceSet] = {}
        for rule in PeopleRule:
            named = faces.named_by(rule)
            held_out = split_by_identity(named, holdout_share=share)[1].names
            counts = (len(named), len(set(named.identities) - {""}), len(held_out))
            if list(map(str, counts)) == recorded:
                fitting.setdefault(frozenset(held_out), named)
        has_digest = stage.artifact.hex() in {faces.digest, faces.former_digest}
        if len(fitting) == 1 and (has_digest or data_commitment(self.stages) is not None):
            return RecordedSplit(faces=fitting.popitem()[1], share=share, is_confirmed=True)
        is_same = has_digest or details.get("images") == str(len(faces))
        return RecordedSplit(faces=faces, share=share if is_same else None)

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
