"""Paints synthetic faces into aligned crops, with OpenCV and without torch.

The real face reaches the painting network only through the rounded steering values of `describe`, and in blind mode not
at all. `model_v2` runs the current model format, and `model_v1` the one of commit 4f1e3ac.
"""

from __future__ import annotations

import hashlib
import zipfile
from functools import cache
from pathlib import Path
from typing import Final, Protocol

import cv2
import numpy as np
from numpy.typing import NDArray

from ..errors import ConfigError
from .blending import padded_without_face
from .face_crop import CROP, PADDED_SIDE, SIDE, VALUES, Crops, Floats
from .model_v1 import ModelV1
from .model_v2 import FORMAT_FILE, ModelV2
from .onnx_network import MODEL_HINT, read_model_file

SHIPPED_MODEL: Final = Path(__file__).with_name("model")


class PaintingModel(Protocol):
    """The networks of a model folder. Each method works on one face."""

    @property
    def mask(self) -> NDArray[np.bool_]:
        """The pixels of a padded crop that the model replaces."""
        ...

    @property
    def paints_profiles(self) -> bool: ...

    def describe(self, crop: Crops, *, blind: bool) -> Floats:
        """Return the rounded steering values of a crop; if `blind`, without reading the pixels of the mask."""
        ...

    def paint(self, surroundings: Crops, values: Floats, rng: np.random.Generator) -> Crops:
        """Return a padded crop with a random face, enlarged to the size at which the model paints."""
        ...

    def backdrop(self, values: Floats, rng: np.random.Generator) -> Crops:
        """Return a synthetic crop with hair and background for a face with these steering values."""
        ...


class FacePainter:
    """Replaces faces in aligned crops of 64 x 64 pixels, with the model in a folder or else the built-in one.

    Several threads may share it. Every method that takes `rng` uses fresh system entropy without one. Never seed it from
    an image: anyone with a candidate for the original could then repeat the result.

    Raises:
        ConfigError: a file of the model is missing or damaged.
    """

    def __init__(self, folder: Path | None = None) -> None:
        folder = SHIPPED_MODEL if folder is None else folder
        kind = ModelV2 if (folder / FORMAT_FILE).exists() else ModelV1
        files = [read_model_file(folder / name) for name in kind.FILES]
        self.digest = hashlib.sha256(b"".join(files)).hexdigest()
        """SHA-256 of the model's three files, joined in the order of the model card."""
        try:
            self.model: PaintingModel = kind(*files)
            """The loaded networks. They are internal, and may change without notice."""
        except (cv2.error, zipfile.BadZipFile, EOFError, KeyError, TypeError, ValueError) as error:
            message = f"the anonymizer model in {folder} is damaged, or was made by a newer version"
            raise ConfigError(message, hint=MODEL_HINT) from error

    def replace(self, crops: Crops, *, blind: bool = False, rng: np.random.Generator | None = None) -> Crops:
        """Return the crops with a synthetic face inside the mask and their own pixels outside it."""
        return self.paint(crops, self.describe(crops, blind=blind), rng=rng)

    def describe(self, crops: Crops, *, blind: bool = False) -> Floats:
        """Return the rounded steering values (N, 10); `blind` guesses them from the pixels outside the mask."""
        _check_crops(crops)
        values = [self.model.describe(crop, blind=blind) for crop in crops]
        return np.array(values, dtype=np.float32).reshape(-1, len(VALUES))

    def paint(self, crops: Crops, values: Floats, *, rng: np.random.Generator | None = None) -> Crops:
        """Return the crops with random faces that have the given steering values. Pixels inside the mask are not read."""
        _check_crops(crops)
        _check_values(values, len(crops))
        painted, inside, rng = crops.copy(), self.model.mask[CROP], np.random.default_rng(rng)
        for crop, row in zip(painted, values.astype(np.float32), strict=True):
            new = self.model.paint(padded_without_face(crop[None], self.model.mask)[0], row, rng)
            crop[inside] = cv2.resize(new, (PADDED_SIDE,) * 2, interpolation=cv2.INTER_AREA)[CROP][inside]
        return painted

    def synthesize(self, values: Floats, *, rng: np.random.Generator | None = None) -> Crops:
        """Return wholly synthetic crops with the given steering values, which may be means over several people."""
        _check_values(values, len(values))
        rng = np.random.default_rng(rng)
        crops = np.array([self.model.backdrop(row, rng) for row in values], dtype=np.uint8)
        return self.paint(crops.reshape(-1, SIDE, SIDE, 3), values, rng=rng)


@cache
def shipped_painter() -> FacePainter:
    """Return the shared painter with the built-in model."""
    return FacePainter()


def _check_crops(crops: Crops) -> None:
    if crops.dtype != np.uint8 or crops.shape[1:] != (SIDE, SIDE, 3):
        raise ValueError(f"crops must be uint8 (N, {SIDE}, {SIDE}, 3), not {crops.dtype} {crops.shape}")


def _check_values(values: Floats, count: int) -> None:
    if values.shape != (count, len(VALUES)) or not np.isfinite(values).all():
        raise ValueError(f"steering values must be finite and of shape ({count}, {len(VALUES)})")
