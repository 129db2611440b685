"""Estimate the apparent age, sex, pose and expression of faces with the anonymiser's probe, without PyTorch.

The probe also estimates the skin's colour and the direction of the light. Both are left out here, so clusters
are neither formed nor described by them.
"""

from collections.abc import Callable
from dataclasses import dataclass, field
from functools import cache
from pathlib import Path
from typing import ClassVar, Final, Self

import numpy as np

from facechain.gan.models.recognition.main_face import find_main_face
from facechain.gan.real_faces.datasets import Pixels
from facechain.gan.real_faces.face_framing import FaceFraming, fixed_placement
from facechain.media.anonymization.painter import SHIPPED_MODEL
from facechain.media.faces.alignment import Placement
from facechain.media.faces.crop_geometry_and_attributes import (
    FACE,
    MARGIN,
    PADDED_SIDE,
    VALUES,
    read_estimates,
    scaled,
    to_planes,
)
from facechain.media.faces.detection.yunet import open_detector
from facechain.media.onnx_network import PROBE_FILE, OnnxNetwork, read_model_file

from .feature_space import Floats

WEIGHTS: Final = {"male": 2.0, "older": 1.0, "yaw": 1.5, "pitch": 0.5, "smile": 0.5, "glasses": 0.5}
"""The attributes in the order of their columns, and how much each counts in the distance between two faces.

The three by which clusters are described count most, so that a description fits most faces of its cluster.
"""
MALE, AGE, YAW = map(tuple(WEIGHTS).index, ("male", "older", "yaw"))
_PROBE_COLUMNS: Final = [VALUES.index(name) for name in WEIGHTS]
_ZERO, _ONE = scaled(np.array([[0], [1]], dtype=np.float32))[:, _PROBE_COLUMNS]
FACTORS: Final[Floats] = (_ONE - _ZERO) * np.array(list(WEIGHTS.values()), dtype=np.float32)
"""What each column is multiplied by before distances are taken: its weight, divided by its usual spread."""


@dataclass(frozen=True, slots=True)
class FaceFeatures:
    """Describes each image by the attributes of its main face. The framing `DETECT` needs the detector."""

    space: ClassVar[str] = "pca-of-face-attributes-1"
    framing: FaceFraming
    detector: Callable[[Floats], Floats] | None = field(default=None, compare=False)

    @classmethod
    def open(cls, framing: FaceFraming, detector: Path | None = None) -> Self:
        """Load YuNet from the file `detector` if the framing needs it. By default it is downloaded once."""
        return cls(framing, open_detector(detector).network if framing is FaceFraming.DETECT else None)

    def __call__(self, images: Pixels) -> Floats:
        """Return the attributes (N, 6) of images (N, H, W, 3). The row of an image without a face is NaN."""
        rows = np.full((len(images), len(WEIGHTS)), np.nan, dtype=np.float32)
        for row, image in zip(rows, images, strict=True):
            if (placement := self._locate(image)) is not None:
                face = placement.padded(MARGIN).cut(image, PADDED_SIDE)[FACE]
                row[:] = read_estimates(_probe()(faces=to_planes(face[None])))[0, _PROBE_COLUMNS]
        return rows

    def _locate(self, image: Pixels) -> Placement | None:
        if self.detector is None:
            return fixed_placement(self.framing, image)
        face = find_main_face(image, self.detector)
        return None if face is None else face.placement()


@cache
def _probe() -> OnnxNetwork:
    return OnnxNetwork(read_model_file(SHIPPED_MODEL / PROBE_FILE))
