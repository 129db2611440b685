"""Cuts the faces out of one photograph, and drops the unusable ones, such as blurred faces.

Each face is aligned and scaled as in the CelebA data set, which is the framing of the built-in generator.
Whether a face is usable depends only on its own photograph.
"""

from dataclasses import dataclass
from enum import StrEnum
from typing import Final

import cv2
import numpy as np

from facechain.gan.real_faces.datasets import Pixels
from facechain.media.faces.alignment import LANDMARKS, Array, Box, Placement
from facechain.media.faces.cover_reasons import FillReason
from facechain.media.faces.crop_geometry_and_attributes import SIDE
from facechain.media.faces.detection import Face, FaceSearch, Sensitivity
from facechain.media.faces.detection.candidates import COVER_CONFIDENCE, NO_RECHECK_CONFIDENCE
from facechain.media.faces.detection.search import FILL_MARGIN
from facechain.media.faces.detection.second_look import confidences_again
from facechain.media.faces.new_face_checks import CONFIDENCE_MIN, FACE_WIDTH

ZOOM: Final = 1.04
"""Factor by which to zoom in on an aligned face, so that it is framed as in the CelebA data set.

The alignment comes from the face anonymiser, whose crops are this much wider (the median over 150 faces of
CelebA).
"""
INNER_FACE: Final = (slice(26, 56), slice(17, 47))
"""The rows and columns from the brows to below the mouth, in a crop of 64 x 64 pixels."""
RIVAL_SIZE: Final = 0.5
"""A weak detection can be a second person only if its size is at least this fraction of the one face's size."""
RIVAL_CONFIDENCE: Final = 0.4
"""The confidence with which a second look must find such a detection again."""
SAME_FACE_OVERLAP: Final = 0.5
"""A weak detection shows the same person if more than this share of it, or of the face, lies in the other's box."""
SAME_FACE_SIZE: Final = 3
"""That does not apply from this many times the face's size, because a bystander may stand beside a close-up."""
PADDED_SHARE: Final = 0.25
"""A crop counts as padded if more than this share of it lies outside the photograph."""


class DropReason(StrEnum):
    """Why a detected face is not in the data set. The values appear in JSON output and in `crops.jsonl`."""

    TOO_SMALL = "too-small"
    BLURRED = "blurred"
    DUPLICATE = "duplicate"
    PROFILE = "profile"
    CUT_OFF = "cut-off"
    UNCERTAIN = "uncertain"


_UNALIGNED: Final = {FillReason.PROFILE: DropReason.PROFILE, FillReason.CUT_OFF: DropReason.CUT_OFF}


@dataclass(frozen=True, slots=True, kw_only=True)
class CropOptions:
    """The size of the crops, and the limits below which a face is dropped."""

    size: int = 64
    """Width and height of a crop, in pixels."""
    min_face: int = 32
    """Least width of a face in its photograph, from cheek to cheek, in pixels."""
    min_sharpness: float = 0.3
    """Faces for which the function `sharpness` gives less than this are dropped as blurred."""


@dataclass(frozen=True, slots=True, kw_only=True)
class FaceCrop:
    """A face that was cut out of a photograph and aligned."""

    pixels: Pixels
    placement: Placement
    """The position, scale and rotation of this face in its photograph, for a crop of 64 x 64 pixels."""
    is_padded: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class PhotographFaces:
    """The faces of one photograph: the usable ones from left to right, and why the others were dropped."""

    crops: tuple[FaceCrop, ...]
    dropped: tuple[DropReason, ...]
    is_group: bool
    """Whether the photograph may show several faces. If so, its label cannot tell which face is the named person."""


def crop_faces(photograph: Array, detector: FaceSearch, options: CropOptions) -> PhotographFaces:
    """Find, align and cut out the faces of an RGB image."""
    found = detector.search(photograph)
    # The weakest detections are covered in an anonymised photograph to be safe, but are no more than suggestions here.
    faces = sorted((face for face in found.faces if not _is_hint(face, detector)), key=lambda face: face.box)
    hints = [*found.suggestions, *(face for face in found.faces if _is_hint(face, detector))]
    results = [_crop(photograph, face, options) for face in faces]
    has_rival = len(faces) == 1 and any(_may_be_rival(photograph, detector, hint, faces[0]) for hint in hints)
    return PhotographFaces(
        crops=tuple(result for result in results if isinstance(result, FaceCrop)),
        dropped=tuple(result for result in results if isinstance(result, DropReason)),
        is_group=len(faces) > 1 or has_rival,
    )


def standard_crop(photograph: Array, placement: Placement) -> Pixels:
    """Cut a face out at 64 x 64 pixels, the size at which faces are judged and compared."""
    return placement.cut(photograph, SIDE, interpolation=cv2.INTER_CUBIC)


def sharpness(crop: Pixels) -> float:
    """Measure the fine detail of the face in a crop of 64 x 64 pixels, relative to its coarse detail.

    The ratio does not depend on contrast, so a dark or pale face does not count as blurred.
    """
    grey = cv2.cvtColor(crop, cv2.COLOR_RGB2GRAY).astype(np.float32)
    soft, softer = (cv2.GaussianBlur(grey, (0, 0), sigma) for sigma in (1, 4))
    return float((grey - soft)[INNER_FACE].std() / ((soft - softer)[INNER_FACE].std() + 1e-3))


def _is_hint(face: Face, detector: FaceSearch) -> bool:
    is_weak = face.placement is None and face.confidence < COVER_CONFIDENCE
    return is_weak and detector.sensitivity is Sensitivity.NORMAL


def _may_be_rival(photograph: Array, detector: FaceSearch, hint: Face, face: Face) -> bool:
    """Return whether a weak detection may be a second person, to whom the photograph's name could belong.

    It must be large enough, lie beside the face and not on it, and be found again. Hands and clothes rarely are.
    """
    if _side(hint) < RIVAL_SIZE * _side(face):
        return False
    if _side(hint) < SAME_FACE_SIZE * _side(face) and _overlap(hint.box, face.box) > SAME_FACE_OVERLAP:
        return False
    left, top, right, bottom = hint.box
    centre, height = complex(left + right, top + bottom) / 2, _side(hint) / (1 + 2 * FILL_MARGIN)
    again = confidences_again(detector.network, photograph, centre=centre, height=height)
    return any(confidence >= RIVAL_CONFIDENCE for confidence in again)


def _overlap(one: Box, other: Box) -> float:
    """Return the share of the smaller box that lies in the larger one."""
    boxes = np.array([one, other])
    shared = (boxes[:, 2:].min(axis=0) - boxes[:, :2].max(axis=0)).clip(0).prod()
    return float(shared / max((boxes[:, 2:] - boxes[:, :2]).prod(axis=1).min(), 1))


def _side(face: Face) -> int:
    left, top, right, bottom = face.box
    return max(right - left, bottom - top)


def _crop(photograph: Array, face: Face, options: CropOptions) -> FaceCrop | DropReason:
    if face.placement is None:
        reason = _UNALIGNED.get(face.fill_reason, DropReason.UNCERTAIN)
        return DropReason.TOO_SMALL if _side(face) < options.min_face else reason
    step = face.placement.step / ZOOM
    origin = face.placement.origin + (face.placement.step - step) * complex(LANDMARKS.mean())
    placement = Placement(origin=origin, step=step)
    if placement.scale * FACE_WIDTH < options.min_face:
        return DropReason.TOO_SMALL
    is_turned = abs(step.imag) > step.real  # an upright face can pass for one that lies or is upside down
    if face.confidence < (NO_RECHECK_CONFIDENCE if is_turned else CONFIDENCE_MIN):
        return DropReason.UNCERTAIN
    if sharpness(standard_crop(photograph, placement)) < options.min_sharpness:
        return DropReason.BLURRED
    sized = placement.enlarged(options.size / SIDE)
    pixels = sized.cut(photograph, options.size, interpolation=cv2.INTER_CUBIC)
    beyond = _distances_beyond_edge(sized, options.size, photograph)
    return FaceCrop(
        pixels=_faded(pixels, beyond) if beyond.any() else pixels,
        placement=placement,
        is_padded=bool((beyond > 0).mean() > PADDED_SHARE),
    )


def _distances_beyond_edge(placement: Placement, size: int, photograph: Array) -> Array:
    """Return how far each pixel of a crop lies outside the photograph, as a share of the crop's width."""
    points = placement.to_image(np.add.outer(1j * np.arange(size), np.arange(size)))
    height, width = photograph.shape[:2]
    nearest = points.real.clip(-0.5, width - 0.5) + 1j * points.imag.clip(-0.5, height - 0.5)
    return np.asarray(np.abs(points - nearest) / (placement.scale * size))


def _faded(pixels: Pixels, beyond: Array) -> Pixels:
    """Blur the part of a crop that lies outside the photograph, whose repeated edge pixels would form stripes."""
    blurred = cv2.GaussianBlur(pixels, (0, 0), len(pixels) / 6)
    weight = np.minimum(beyond * 16, 1)[:, :, None]
    faded: Pixels = (pixels + weight * (blurred.astype(float) - pixels)).round().astype(np.uint8)
    return faded
