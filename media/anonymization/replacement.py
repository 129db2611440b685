"""Removes the faces of an image and paints new ones in their place.

The order of the steps keeps the real faces out of the result. First each face's attributes, such as pose and
skin colour, are measured. Then all faces are erased from the image, at its full resolution. Only then is the
image resampled for the painting network. Resampling therefore cannot carry in a pixel of the erased face or
of a neighbouring one.

If a new face fails the checks in the module `quality`, the area is covered with solid grey instead.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from dataclasses import dataclass
from functools import cache
from itertools import islice
from typing import TYPE_CHECKING, Final

import cv2
import numpy as np

from .alignment import Array, Box, Placement
from .detection import Face
from .face_crop import CROP, DETAIL, MARGIN, PADDED_SIDE, SIDE, enlarged
from .fill_reasons import FillReason
from .quality import Network, find_flaw, looks_blurred

if TYPE_CHECKING:
    from .painter import FacePainter
    from .stand_ins.portraits import StandIns

FILL: Final = 96
"""The grey level (0 to 255) with which a face is covered if it cannot be replaced."""
RIM: Final = 0.75
"""Width of an extra margin that is erased around a face, so that rounding leaves none of its pixels.

The unit is one pixel of the face's aligned 64 x 64 crop.
"""
FEATHER: Final = 2
"""Width of the band around an erased face in which the new face fades into the photograph.

The unit is one pixel of the face's aligned 64 x 64 crop.
"""
GREY_SPREAD: Final = 4
"""A region counts as black and white if, in each of its pixels, red, green and blue differ by less than this."""
DRAWS: Final = 3
"""Maximum number of attempts to make a replacement face that passes the quality checks.

Up to this many ready-made portraits are tried. If none passes, up to this many faces are painted.
"""
STAND_IN_DETAIL_MAX: Final = 10
"""Limits the resolution at which a generated portrait (a "stand-in") is fitted in place of a real face.

The limit is this many times the resolution of an aligned 64 x 64 face crop.
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class CoveredFace:
    """A face that was removed from an image."""

    box: Box
    """Left, top, right and bottom of the erased area, in pixels of the result."""
    is_replaced: bool
    """True for a synthetic face, and False for a solid fill."""
    fill_reason: str | None = None
    """Why the face got a solid fill, such as `cut-off` or `too-large`; None if it was replaced or no reason is known."""
    has_stand_in: bool = False
    """Whether the new face was taken from a ready-made generated portrait, instead of painted by the network."""


@dataclass(frozen=True, slots=True, kw_only=True)
class _Patch:
    """The part of an image that a new face changes."""

    face: Face
    aligned: Placement
    placement: Placement
    """The position, scale and rotation, within the image, of the square crop that holds the face and a margin."""
    box: Box
    weight: Array
    """The opacity of the new face at each pixel of `box`. The real pixel is erased where it is 1."""

    @classmethod
    def of(cls, face: Face, placement: Placement, mask: Array, image: Array) -> _Patch:
        padded = placement.padded(MARGIN)
        box = padded.bounds(PADDED_SIDE, image)
        outside = (~mask).astype(np.uint8)
        distance = padded.spread(cv2.distanceTransform(outside, cv2.DIST_L2, cv2.DIST_MASK_PRECISE), box)
        weight = np.clip(1 - (distance - RIM) / FEATHER, 0, 1)
        return cls(face=face, aligned=placement, placement=padded, box=box, weight=weight)


@dataclass(frozen=True, slots=True, kw_only=True)
class _FaceMaker:
    """Makes replacement faces, and checks their quality, for an image whose real faces are already erased."""

    image: Array
    kept: Array
    painter: FacePainter
    network: Network | None
    stand_ins: StandIns | None
    rng: np.random.Generator

    def from_stand_in(self, patch: _Patch, surroundings: Array, values: Array) -> Array | None:
        """Return a crop in which the erased face is replaced with that of a randomly chosen generated portrait.

        `values` are the real face's attributes, such as pose and age. Return None if there are no portraits,
        if the face is small enough to be painted sharply, or if no suitable portrait passes the quality
        checks.
        """
        if self.stand_ins is None or patch.placement.scale <= DETAIL:
            return None
        factor = min(math.ceil(patch.placement.scale), STAND_IN_DETAIL_MAX)
        view, side = patch.placement.enlarged(factor), PADDED_SIDE * factor
        sharp: Array = view.cut(self.image, side, interpolation=cv2.INTER_CUBIC).astype(np.float32)
        missing = 1 - view.cut(self.kept, side, interpolation=cv2.INTER_CUBIC)[..., None] / np.float32(255)
        sharp = cv2.convertScaleAbs(sharp + missing * enlarged(surroundings, side))
        is_blurred = cache(lambda detail: looks_blurred(self.image, self.kept, patch.placement, detail))
        drawn = self.stand_ins.draw(values, self.painter, self.rng)
        for stand_in in islice((item for item in drawn if not is_blurred(int(item.portrait.detail))), DRAWS):
            crop = _in_colours_of(surroundings, stand_in.fit(sharp, values, self.painter.model.mask))
            if not (self.network and find_flaw(crop, self.network)):
                return crop
        return None

    def paint(self, patch: _Patch, surroundings: Array, values: Array) -> Array | FillReason:
        """Paint a new face into the crop `surroundings`, and return the first attempt that passes the quality checks.

        `values` are the wanted attributes, such as pose and age. If no acceptable face can be painted, return
        the reason. The caller then covers the area with grey.
        """
        if self.network and looks_blurred(self.image, self.kept, patch.placement):
            return FillReason.TOO_LARGE
        for _ in range(DRAWS):
            crop = _in_colours_of(surroundings, self.painter.model.paint(surroundings, values, self.rng))
            flaw = find_flaw(crop, self.network) if self.network else None
            if flaw is None:
                break
        if (
            patch.placement.scale <= 1 and len(crop) > PADDED_SIDE
        ):  # leave an aligned crop exact outside the mask
            small = cv2.resize(crop, (PADDED_SIDE, PADDED_SIDE), interpolation=cv2.INTER_AREA)
            crop = np.where(self.painter.model.mask[..., None], small, surroundings)
        return flaw or crop


def replace_faces(
    image: Array,
    faces: Sequence[Face],
    painter: FacePainter,
    *,
    steer: bool,
    rng: np.random.Generator,
    network: Network | None = None,
    stand_ins: StandIns | None = None,
) -> tuple[tuple[CoveredFace, ...], Array]:
    """Replace the `faces` of an RGB image with synthetic ones, changing the image in place.

    Return a description of each removed face, and a mask that is 0 where pixels were erased and 255
    elsewhere.

    `network` is the face detector, which the quality checks of the new faces need. Without it, those checks
    are skipped.
    """
    patches, covered = [], []
    for face in faces:
        if placement := face.placement or (face.profile_placement if painter.model.paints_profiles else None):
            patches.append(_Patch.of(face, placement, painter.model.mask, image))
        else:
            covered.append(CoveredFace(box=face.box, is_replaced=False, fill_reason=face.fill_reason))
    # Larger faces are in front, so they are pasted last.
    patches.sort(key=lambda patch: patch.placement.scale)
    values = None
    if steer and patches:
        values = painter.describe(np.stack([patch.aligned.cut(image, SIDE) for patch in patches]))

    kept = _erase(image, patches, [face.box for face in covered])
    crops = [_surroundings(image, kept, patch.placement) for patch in patches]
    if patches and values is None:
        values = painter.describe(np.stack(crops)[:, *CROP], blind=True)
    maker = _FaceMaker(image=image, kept=kept, painter=painter, network=network, stand_ins=stand_ins, rng=rng)
    accepted = []
    for patch, crop, row in zip(patches, crops, () if values is None else values, strict=True):
        stand_in = maker.from_stand_in(patch, crop, row)
        new = maker.paint(patch, crop, row) if stand_in is None else stand_in
        if isinstance(new, FillReason):
            box = _union(patch.face.box, _erased_box(patch))
            covered.append(CoveredFace(box=box, is_replaced=False, fill_reason=new))
        else:
            accepted.append((patch, new, stand_in is not None))

    for fill in covered:
        _part(image, fill.box)[:], _part(kept, fill.box)[:] = FILL, 0
    for patch, new, has_stand_in in accepted:
        _paste(image, patch, new)
        covered.append(CoveredFace(box=_erased_box(patch), is_replaced=True, has_stand_in=has_stand_in))
    return tuple(sorted(covered, key=lambda face: face.box)), kept


def _erase(image: Array, patches: Sequence[_Patch], boxes: Sequence[Box]) -> Array:
    """Blacken the faces of an image. Return a mask that is 0 where pixels were erased, and 255 elsewhere."""
    kept = np.full(image.shape[:2], 255, np.uint8)
    for box in boxes:
        _part(image, box)[:] = _part(kept, box)[:] = 0
    for patch in patches:
        erased = patch.weight == 1
        _part(image, patch.box)[erased] = _part(kept, patch.box)[erased] = 0
    return kept


def _union(one: Box, other: Box) -> Box:
    return min(one[0], other[0]), min(one[1], other[1]), max(one[2], other[2]), max(one[3], other[3])


def _part(image: Array, box: Box) -> Array:
    return image[box[1] : box[3], box[0] : box[2]]


def _surroundings(image: Array, kept: Array, placement: Placement) -> Array:
    """Crop the area around an erased face, and fill the erased pixels from the colours near them.

    `kept` is 0 where the image was erased, and 255 elsewhere. Erased pixels are black, so resampling darkens
    their neighbours. Dividing by the resampled `kept` undoes that.
    """
    colour = placement.cut(image, PADDED_SIDE).astype(np.float32)
    share = placement.cut(kept, PADDED_SIDE).astype(np.float32) / 255
    wide_colour, wide_share = cv2.blur(colour, (13, 13)), cv2.blur(share, (13, 13))
    guess = (wide_colour + 0.01 * FILL) / (wide_share[..., None] + 0.01)
    filled = np.where(share[..., None] > 0.1, colour / np.maximum(share, 0.1)[..., None], guess)
    return np.asarray(np.clip(np.rint(filled), 0, 255), np.uint8)


def _in_colours_of(surroundings: Array, painted: Array) -> Array:
    """Return the crop with the new face (`painted`), converted to greyscale if the photograph around it is grey."""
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
