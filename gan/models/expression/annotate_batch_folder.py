"""Predicts the facial expressions of a batch of generated images, and reads the predictions from its folder.

Reading the predictions checks that they still belong to the folder's images. They stay off the chain: they
are neither signed nor submitted.
"""

from pathlib import Path

import numpy as np
import torch
from PIL import Image

from facechain.gan.base.device import Device, load_on_device
from facechain.gan.base.errors import DatasetError
from facechain.gan.real_faces.decode_image import Pixels, fit
from facechain.media.dataset.layout import EXPRESSIONS_FILE

from .checkpoints import LoadedClassifier, load_classifier
from .dataset import LabelledFaces, to_grey
from .inference import BATCH, Probabilities, predict
from .inference_inputs import batch_file_hashes
from .predictions_file import ExpressionTable, read_table


class FaceClassifier:
    """The built-in classifier on a device, for images that are still in memory."""

    def __init__(self, device: str) -> None:
        self._loaded, self._device = load_on_device(device, _load_and_try)
        self.digest = self._loaded.digest

    def __call__(self, images: Pixels) -> Probabilities:
        """Return for RGB images what `facechain expression predict` gives for their files."""
        side = self._loaded.config.classifier.resolution
        grey = np.stack([to_grey(fit(Image.fromarray(image), side)) for image in images])
        return predict(self._loaded.module, grey, self._device)


def _load_and_try(where: torch.device) -> tuple[LoadedClassifier, Device]:
    loaded, device = load_classifier(None), Device(torch_device=where, bf16=False)
    if where.type == "cuda":
        side = loaded.config.classifier.resolution
        predict(loaded.module, np.zeros((BATCH, side, side), np.uint8), device)
    return loaded, device


def read_annotation(folder: Path) -> ExpressionTable:
    """Return the saved facial expressions of a folder's images, checking that each image has exactly one."""
    return read_table(folder / EXPRESSIONS_FILE, file_hashes=batch_file_hashes(folder))


def check_matches_manifest(folder: Path, faces: LabelledFaces) -> None:
    """Raise `DatasetError` unless `faces` are the images that the folder's `manifest.json` lists, in that order."""
    expected = batch_file_hashes(folder)
    if faces.file_hashes != expected:
        raise DatasetError(
            f"{folder} has changed since it was produced: its {len(faces)} images do not match the "
            f"{len(expected)} in its manifest"
        )
