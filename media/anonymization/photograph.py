"""Anonymises one image in memory: decodes the file, replaces its faces and encodes it again without metadata."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

import numpy as np

from ...consensus.base.hashing import sha256
from ..errors import ConfigError
from ..pixels.full_depth_frame import OPAQUE, flatten
from .detection import Detector, Face, FaceSearch
from .painter import FacePainter, shipped_painter
from .replacement import CoveredFace, replace_faces
from .strip_metadata import BareImage, read_bare

if TYPE_CHECKING:
    from .stand_ins.portraits import StandIns


@dataclass(frozen=True, slots=True, kw_only=True)
class AnonymizedImage:
    """The result of `anonymize_image`: an image whose faces are replaced and whose metadata is removed."""

    data: bytes
    """The new file's bytes, in the original's format."""
    width: int
    height: int
    faces: tuple[CoveredFace, ...]
    """The faces that were replaced or covered. An empty tuple does not prove that the image has no face."""
    notes: tuple[str, ...]
    """Messages for the user about properties that were lost, such as a colour profile."""


def anonymize_image(
    data: bytes,
    detector: Detector,
    *,
    steer: bool = True,
    painter: FacePainter | None = None,
    stand_ins: StandIns | None = None,
    rng: np.random.Generator | None = None,
) -> AnonymizedImage:
    """Replace every face of an image with a synthetic one, or cover it with a solid fill.

    With the detector from `open_detector`, each new face is checked for shape, skin colour and sharpness. A
    face that fails, or cannot be aligned, is covered, and its `fill_reason` in the result says why.

    Args:
        data: the bytes of an image file.
        detector: finds the faces. Get one from `open_detector`, or pass `ALIGNED` for an image that is
            already an aligned face crop.
        steer: give each new face the pose, light, skin tone and a few attributes of the real one.
        painter: the model that draws the new faces; by default the built-in one.
        stand_ins: generated portraits, from `open_stand_ins`. A face wider than 105 pixels is then replaced
            with that of a random portrait that fits.
        rng: for repeatable results; by default every call draws new faces.

    Raises:
        ImageRejected: `data` is not an image, is damaged, exceeds a limit, or has several frames or pages.
        ConfigError: `data` is one of the files of `stand_ins`.
    """
    if stand_ins is not None and sha256(data) in stand_ins.file_hashes:
        raise ConfigError(
            "this photograph is also one of the stand-ins, so it could get its own face back",
            hint="use only generated portraits as stand-ins",
        )
    image = read_bare(data)
    faces, kept = replace_faces(
        image.rgb,
        _find_faces(image, detector),
        painter or shipped_painter(),
        steer=steer,
        rng=rng or np.random.default_rng(),
        network=detector.network if isinstance(detector, FaceSearch) and detector.checks_results else None,
        stand_ins=stand_ins,
    )
    if image.alpha is not None:
        image.alpha[kept == 0] = OPAQUE
    height, width = kept.shape
    return AnonymizedImage(data=image.encode(), width=width, height=height, faces=faces, notes=image.notes)


def _find_faces(image: BareImage, detector: Detector) -> list[Face]:
    """Return the faces in an image.

    A face can be drawn with transparency alone. An image with an alpha channel is therefore also searched as
    it appears on a white and on a black background.
    """
    faces = list(detector.find(image.rgb))
    if image.alpha is not None:
        on_white = flatten(np.dstack((image.rgb, image.alpha)))
        for shown in (on_white, on_white - (OPAQUE - image.alpha[..., None])):
            faces += [
                face
                for face in detector.find(shown)
                if not any(_is_same_face(face, other) for other in faces)
            ]
    return faces


def _is_same_face(face: Face, other: Face) -> bool:
    size = max(face.box[2] - face.box[0], face.box[3] - face.box[1])
    return all(abs(one - two) < size / 3 for one, two in zip(face.box, other.box, strict=True))
