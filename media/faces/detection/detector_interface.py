"""Defines a detected face, the result of a search, and the interface of a face detector."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Protocol

import numpy as np

from facechain.media.faces.alignment import Array, Box, Placement
from facechain.media.faces.cover_reasons import FillReason


@dataclass(frozen=True, slots=True, kw_only=True)
class Face:
    """A face that a detector found in an image."""

    box: Box
    """The rectangle to cover if the face is not replaced."""
    placement: Placement | None
    """The position, rotation and scale of the square around the face that is cut out to replace the face.

    None if the face cannot be replaced, and is to be covered instead.
    """
    fill_reason: FillReason = FillReason.UNCERTAIN
    """Why the face must be covered instead of replaced. Ignore this field unless `placement` is None."""
    profile_placement: Placement | None = None
    """For a face in profile, the square to cut out if the face generator can paint profiles. Otherwise None."""
    confidence: float = 1.0
    """How sure the detector is that this is a face, from 0 to 1."""
    is_distorted: bool = False
    """Whether a panorama's projection bends the face. No oval fits it then, so all of `box` is covered."""
    is_doubtful: bool = False
    """Whether this may be something else, such as a hand or an animal. Its cover is then kept small."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Findings:
    """The result of searching one image for faces: the faces, doubtful detections and warnings."""

    faces: tuple[Face, ...]
    suggestions: tuple[Face, ...] = ()
    """Detections that are too doubtful to be replaced or covered, most confident first. A person should check them."""
    warnings: tuple[str, ...] = ()
    """Warnings for the user that a real face may remain even after all `faces` are replaced or covered."""

    def merged(self, other: Findings) -> Findings:
        """Return these findings combined with those of another search of the same image, with each face listed once."""
        faces = (*self.faces, *_unlisted(other.faces, self.faces))
        suggestions = _unlisted((*self.suggestions, *_unlisted(other.suggestions, self.suggestions)), faces)
        return Findings(
            faces=faces,
            suggestions=tuple(sorted(suggestions, key=lambda face: -face.confidence)),
            warnings=tuple(dict.fromkeys((*self.warnings, *other.warnings))),
        )


def _unlisted(faces: Sequence[Face], listed: Sequence[Face]) -> list[Face]:
    """Return those of `faces` for which `listed` has no face of about the same size and place."""
    boxes = np.array([face.box for face in listed]).reshape(-1, 4)
    return [
        face
        for face in faces
        if not (np.abs(boxes - face.box).max(axis=1) < max(np.subtract(face.box[2:], face.box[:2])) / 3).any()
    ]


class Detector(Protocol):
    """Finds the faces in an image.

    Get one from `open_detector` for photographs, or use `ALIGNED` for images that are already cropped to one
    face.
    """

    @property
    def name(self) -> str:
        """The detector's name, which is recorded with the anonymised images and in their registration."""
        ...

    def find(self, image: Array) -> Sequence[Face]:
        """Return the faces of an RGB image."""
        ...
