"""Paints synthetic faces into crops (aligned squares cut from photographs), without torch.

The painting network never sees the real face. It gets only ten rounded "steering values", such as pose and
skin colour, which `describe` estimates. In blind mode, even those are guessed from the face's surroundings.

`model_v2` runs models in the current file format, and `model_v1` those in format 1.
"""

import hashlib
import zipfile
from functools import cache
from pathlib import Path
from typing import Final, Protocol

import cv2
import numpy as np
from numpy.typing import NDArray

from facechain.media.faces.crop_geometry_and_attributes import CROP, PADDED_SIDE, SIDE, VALUES, Crops, Floats
from facechain.media.onnx_network import MODEL_ADVICE, read_model_file
from facechain.system.errors import ConfigError

from .background_fill import padded_without_face
from .model_v1 import BACKDROPS_FILE, ModelV1
from .model_v2 import FORMAT_FILE, ModelV2

SHIPPED_MODEL: Final = Path(__file__).with_name("model")


class PaintingModel(Protocol):
    """The interface of a loaded anonymizer model, whatever its file format. Each method works on one face."""

    @property
    def mask(self) -> NDArray[np.bool_]:
        """True for the pixels that the model replaces, in a face crop with its padding (see `crop_geometry_and_attributes.padded`)."""
        ...

    @property
    def paints_profiles(self) -> bool: ...

    def describe(self, crop: Crops, *, blind: bool) -> Floats:
        """Estimate a face's ten attributes, such as pose and skin colour, and return them rounded.

        With `blind`, they are guessed from the face's surroundings, without reading the face itself.
        """
        ...

    def estimate_ages(self, crop: Crops) -> Floats:
        """Return the unrounded age of a face and that of its mirror image, on the scale of `AGE_GROUPS`."""
        ...

    def paint(self, surroundings: Crops, values: Floats, rng: np.random.Generator) -> Crops:
        """Paint a random face with the attributes `values` into `surroundings`, a padded crop without its face.

        The result is enlarged to the resolution at which the model paints.
        """
        ...

    def backdrop(self, values: Floats, rng: np.random.Generator) -> Crops:
        """Return a synthetic image of hair and background, to surround a face with the attributes `values`."""
        ...


class FacePainter:
    """Replaces the faces in aligned crops of 64 x 64 pixels with synthetic ones.

    It uses the model in `folder`, or the built-in model if that is None. Several threads may share one
    instance.

    If you do not pass `rng`, the methods use fresh randomness from the system. Never seed `rng` from an
    image, because anyone who has a candidate for the original could then reproduce the result.

    Raises:
        ConfigError: one of the model's files is missing or damaged.
    """

    def __init__(self, folder: Path | None = None) -> None:
        folder = SHIPPED_MODEL if folder is None else folder
        is_v1 = (folder / BACKDROPS_FILE).exists() and not (folder / FORMAT_FILE).exists()
        kind = ModelV1 if is_v1 else ModelV2
        files = [read_model_file(folder / name) for name in kind.FILES]
        self.digest = hashlib.sha256(b"".join(files)).hexdigest()
        """SHA-256 of the model's three files, concatenated in the order listed in `model/MODEL_CARD.md`."""
        try:
            self.model: PaintingModel = kind(*files)
            """The loaded networks. They are internal, and may change without notice."""
        except (zipfile.BadZipFile, EOFError, KeyError, TypeError, ValueError) as error:
            message = f"the anonymiser model in {folder} is damaged or was made by a newer version"
            raise ConfigError(message, advice=MODEL_ADVICE) from error

    def replace(self, crops: Crops, *, blind: bool = False, rng: np.random.Generator | None = None) -> Crops:
        """Return the crops with each face replaced by a synthetic one. Pixels outside the face are unchanged.

        With `blind`, the new face's attributes are guessed from the surroundings instead of from the real
        face. This method does not check its results, so an adult may be given a child's face. Use
        `anonymize_image` to guard against that.
        """
        return self.paint(crops, self.describe(crops, blind=blind), rng=rng)

    def describe(self, crops: Crops, *, blind: bool = False) -> Floats:
        """Estimate each face's ten attributes, such as pose and skin colour, and return them rounded (N, 10).

        With `blind`, the attributes are guessed from the face's surroundings, without reading the face
        itself.
        """
        _check_crops(crops)
        values = [self.model.describe(crop, blind=blind) for crop in crops]
        return np.array(values, dtype=np.float32).reshape(-1, len(VALUES))

    def paint(self, crops: Crops, values: Floats, *, rng: np.random.Generator | None = None) -> Crops:
        """Return the crops with each face replaced by a random one that has the attributes in `values`.

        `values` has the form that `describe` returns. The pixels that get replaced are never read.
        """
        _check_crops(crops)
        _check_values(values, len(crops))
        painted, inside, rng = crops.copy(), self.model.mask[CROP], np.random.default_rng(rng)
        for crop, row in zip(painted, values.astype(np.float32), strict=True):
            new = self.model.paint(padded_without_face(crop[None], self.model.mask)[0], row, rng)
            crop[inside] = cv2.resize(new, (PADDED_SIDE,) * 2, interpolation=cv2.INTER_AREA)[CROP][inside]
        return painted

    def synthesize(self, values: Floats, *, rng: np.random.Generator | None = None) -> Crops:
        """Return crops in which both face and background are synthetic, one for each row of `values`.

        Each row holds a face's attributes in the form that `describe` returns, and may be the mean over
        several people.
        """
        _check_values(values, len(values))
        rng = np.random.default_rng(rng)
        crops = np.array([self.model.backdrop(row, rng) for row in values], dtype=np.uint8)
        return self.paint(crops.reshape(-1, SIDE, SIDE, 3), values, rng=rng)


@cache
def shipped_painter() -> FacePainter:
    """Return a `FacePainter` with the built-in model. It is loaded once, and all callers get the same object."""
    return FacePainter()


def _check_crops(crops: Crops) -> None:
    if crops.dtype != np.uint8 or crops.shape[1:] != (SIDE, SIDE, 3):
        raise ValueError(f"crops must be uint8 (N, {SIDE}, {SIDE}, 3), not {crops.dtype} {crops.shape}")


def _check_values(values: Floats, count: int) -> None:
    if values.shape != (count, len(VALUES)) or not np.isfinite(values).all():
        raise ValueError(f"steering values must be finite and of shape ({count}, {len(VALUES)})")
