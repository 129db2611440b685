"""Removes the faces of an image and paints new ones in their place.

The order keeps the real faces out of the result. First the steering values are measured. Then all faces are erased from the
image, at its full resolution. Only then is anything resampled for the painting network, so no real pixel can reach it across
the edge of a mask or from a neighbouring face.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

import cv2
import numpy as np

from .alignment import Array, Box, Placement
from .detection import Face
from .face_crop import CROP, MARGIN, PADDED_SIDE, SIDE

if TYPE_CHECKING:
    from .painter import FacePainter

FILL: Final = 96
"""The grey of a solid fill."""
RIM: Final = 0.75
"""Pixels of the crop around the mask that are erased too, so that rounding leaves none of the mask."""
FEATHER: Final = 2
"""Pixels of the crop, outside the mask, over which the new face fades into the photograph."""
GREY_SPREAD: Final = 4
"""An image is black and white where the channels of a pixel differ by less than this."""


@dataclass(frozen=True, slots=True, kw_only=True)
class CoveredFace:
    """A face that is gone."""

    box: Box
    """Left, top, right and bottom of what was erased, in pixels of the result."""
    is_replaced: bool
    """False for a solid fill."""


@dataclass(frozen=True, slots=True, kw_only=True)
class _Patch:
    """The part of an image that a new face changes."""

    placement: Placement
    """Of the crop with `MARGIN` around it."""
    box: Box
    weight: Array
    """Of the new face, for each pixel of the box. The real pixel is erased where it is 1."""

    @classmethod
    def of(cls, placement: Placement, mask: Array, image: Array) -> _Patch:
        padded = placement.padded(MARGIN)
        box = padded.bounds(PADDED_SIDE, image)
        outside = (~mask).astype(np.uint8)
        distance = padded.spread(cv2.distanceTransform(outside, cv2.DIST_L2, cv2.DIST_MASK_PRECISE), box)
        return cls(placement=padded, box=box, weight=np.clip(1 - (distance - RIM) / FEATHER, 0, 1))


def replace_faces(
    image: Array, faces: Sequence[Face], painter: FacePainter, *, steer: bool, rng: np.random.Generator
) -> tuple[tuple[CoveredFace, ...], Array]:
    """Change an RGB image in place. Return its faces, and a mask that is 255 where real pixels were kept and else 0."""
    placements = sorted((face.placement for face in faces if face.placement), key=lambda item: item.scale)
    patches = [_Patch.of(placement, painter.model.mask, image) for placement in placements]
    fills = [face.box for face in faces if face.placement is None]
    values = None
    if steer and patches:
        values = painter.describe(np.stack([placement.cut(image, SIDE) for placement in placements]))

    kept = np.full(image.shape[:2], 255, np.uint8)
    for box in fills:
        _part(image, box)[:] = _part(kept, box)[:] = 0
    for patch in patches:
        erased = patch.weight == 1
        _part(image, patch.box)[erased] = _part(kept, patch.box)[erased] = 0

    crops = [_surroundings(image, kept, patch.placement) for patch in patches]
    for box in fills:
        _part(image, box)[:] = FILL
    if patches and values is None:
        values = painter.describe(np.stack(crops)[:, *CROP], blind=True)
    for patch, crop, row in zip(patches, crops, () if values is None else values, strict=True):
        _paste(
            image, patch, _in_colours_of(crop, painter.model.paint(crop, row, rng))
        )  # larger faces are in front
    covered = [CoveredFace(box=_erased_box(patch), is_replaced=True) for patch in patches]
    covered += [CoveredFace(box=box, is_replaced=False) for box in fills]
    return tuple(sorted(covered, key=lambda face: face.box)), kept


def _part(image: Array, box: Box) -> Array:
    return image[box[1] : box[3], box[0] : box[2]]


def _surroundings(image: Array, kept: Array, placement: Placement) -> Array:
    """Return the crop of an image whose faces are erased, with the gaps filled from the pixels around them.

    Erased pixels are 0, so dividing by the share of kept ones removes the dark rim that resampling gives them.
    """
    colour = placement.cut(image, PADDED_SIDE).astype(np.float32)
    share = placement.cut(kept, PADDED_SIDE).astype(np.float32) / 255
    wide_colour, wide_share = cv2.blur(colour, (13, 13)), cv2.blur(share, (13, 13))
    guess = (wide_colour + 0.01 * FILL) / (wide_share[..., None] + 0.01)
    filled = np.where(share[..., None] > 0.1, colour / np.maximum(share, 0.1)[..., None], guess)
    return np.asarray(np.clip(np.rint(filled), 0, 255), np.uint8)


def _in_colours_of(surroundings: Array, painted: Array) -> Array:
    """Turn a painted crop grey if its surroundings are black and white."""
    if np.ptp(surroundings, axis=2).max() >= GREY_SPREAD:
        return painted
    return cv2.cvtColor(cv2.cvtColor(painted, cv2.COLOR_RGB2GRAY), cv2.COLOR_GRAY2RGB)


def _paste(image: Array, patch: _Patch, crop: Array) -> None:
    placement = patch.placement.enlarged(len(crop) // PADDED_SIDE)
    if placement.scale < 1:
        crop = cv2.GaussianBlur(crop, (0, 0), 0.35 / placement.scale)
    new = placement.spread(crop, patch.box, interpolation=cv2.INTER_CUBIC)
    part = _part(image, patch.box)
    part[:] = cv2.blendLinear(new, part, patch.weight, 1 - patch.weight)


def _erased_box(patch: _Patch) -> Box:
    left, top, width, height = cv2.boundingRect((patch.weight == 1).astype(np.uint8))
    left, top = left + patch.box[0], top + patch.box[1]
    return left, top, left + width, top + height
