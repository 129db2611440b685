"""A training run of a portrait generator. Its folder has two more files than that of another generator.

RUN/generator.onnx                       the exported generator, which `stage.json` names and `produce` uses
RUN/operator-only/portrait-labels.npz    the chosen photographs' names and labels, which take minutes to compute
"""

import hashlib
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any, Final, cast

import numpy as np
import torch
from numpy.typing import NDArray

from facechain.gan.base.device import Device
from facechain.gan.base.errors import DatasetError
from facechain.gan.measuring.portraits.labels import FACES_MIN, PortraitLabels, label_portraits, read_labels
from facechain.gan.models.checkpoints import GENERATOR_FILE, load_generator
from facechain.gan.models.config import TrainingConfig
from facechain.gan.models.face_embedding import FaceEmbedding
from facechain.gan.models.generators.onnx_generator import ONNX_FILE
from facechain.gan.models.portrait_file import require_onnx
from facechain.gan.models.portrait_networks import PortraitGenerator
from facechain.gan.real_faces.datasets import FaceSet
from facechain.gan.real_faces.fairface import Network, label_files
from facechain.gan.training.step import Trainer
from facechain.gan.training.train_generator import SAMPLE_COLUMNS, TrainingRun
from facechain.media.portraits.codes import COLUMNS, PERSON
from facechain.media.portraits.options import PERSON_ATTRIBUTES
from facechain.system.files.atomic_write import write_file

from .codes import derive_codes, random_codes
from .trainer import PortraitTrainer

IMAGES_PER_SAMPLE_PERSON: Final = 2


def open_labels(
    folder: Path,
    data: Path,
    faces: FaceSet,
    detector: Callable[[], Network],
    *,
    device: Device,
    on_images: Callable[[int], object] = lambda _: None,
) -> PortraitLabels:
    """Return the labels of `faces`, which were read from `data`. They are computed unless the run `folder` has them.

    Of FairFace, only the folder `train` is used. `detector` is called if the face detector is needed. Under
    `torchrun` every process computes the labels, since waiting for one of them could outlast the group's time limit.

    Raises:
        DatasetError: too few photographs are usable.
    """
    require_onnx()
    labels = read_labels(folder)
    if labels is not None and labels.digest == faces.digest:
        return labels
    published = label_files(data, faces.names)
    if published is not None:
        faces = faces.subset(np.array([image is not None for image in published]))
        if not len(faces):
            raise DatasetError(
                f"{data} contains FairFace's labels, but none of the listed images are in a 'train' folder",
                advice="unpack the images into the folder that contains the label tables",
            )
    known = None if published is None else [image for image in published if image is not None]
    return label_portraits(faces, known, detector(), FaceEmbedding().to(device.torch_device), on_images)


class PortraitRun(TrainingRun):
    """Trains on the photographs of `faces` that `labels` names. The other arguments are those of `TrainingRun`."""

    result_file = ONNX_FILE

    def __init__(self, folder: Path, *, faces: FaceSet, labels: PortraitLabels, **options: Any) -> None:
        self._labels = labels
        super().__init__(folder, faces=replace(labels.portraits(faces), real_keys=faces.real_keys), **options)
        if self.group.leads:
            labels.save(folder)

    def _make_trainer(self, config: TrainingConfig, device: Device, *, compiled: bool) -> Trainer:
        if len(self.training) < max(config.batch, FACES_MIN):
            raise DatasetError(
                f"only {len(self.training)} usable photographs are left for training, which is fewer than the batch size of "
                f"{config.batch}"
            )
        labels, rows = self._labels, self._labels.rows_of(self.training)
        faces = derive_codes(
            self.training.images,
            attributes=labels.attributes[rows],
            geometry=labels.geometry[rows],
            embeddings=labels.embeddings[rows],
        )
        return PortraitTrainer(
            config, self.training.images, device, faces=faces, group=self.group, compiled=compiled
        )

    def _sample_latents(self) -> NDArray[np.float32]:
        """Return codes in which neighbours show the same person, as the exported file would draw them."""
        from .export import narrowed

        codes = random_codes(SAMPLE_COLUMNS**2, np.random.default_rng(0))
        codes[:, COLUMNS["glasses"]] = np.arange(len(codes)) % 7 == 1
        columns = np.r_[PERSON, [COLUMNS[name] for name in PERSON_ATTRIBUTES]]
        codes[:, columns] = codes[::IMAGES_PER_SAMPLE_PERSON, columns].repeat(
            IMAGES_PER_SAMPLE_PERSON, axis=0
        )
        return narrowed(torch.from_numpy(codes)).numpy()

    def _write_result(self) -> bytes:
        from .export import export_portraits

        super()._write_result()
        loaded = load_generator(self.folder / GENERATOR_FILE)
        generator = cast("PortraitGenerator", loaded.module)
        content = export_portraits(
            generator,
            loaded.config,
            images_seen=loaded.images_seen,
            crop=self._labels.crop,
            ancestor=loaded.ancestor,
        )
        write_file(self.folder / ONNX_FILE, content)
        return hashlib.sha256(content).digest()
