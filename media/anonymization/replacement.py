"""Removes the faces of an image and paints new ones in their place.

The order of the steps keeps the real faces out of the result. First each face's attributes, such as pose and
skin colour, are measured. Then all faces are erased from the image, at its full resolution. Only then is the
image resampled for the painting network. Resampling therefore cannot carry in a pixel of the erased face or
of a neighbouring one.

If a new face fails the checks in the module `new_face_checks`, the area gets a cover instead (see `face_covers`).
So does a face that could be a child's or an adult's (see `age_checks`).
"""

import math
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from enum import StrEnum
from functools import cache
from itertools import islice
from typing import TYPE_CHECKING, Final

import cv2
import numpy as np

from facechain.media.faces.alignment import Array, Box, Placement, clipped, union, within
from facechain.media.faces.cover_reasons import FillReason
from facechain.media.faces.crop_geometry_and_attributes import (
    AGE,
    AGE_GROUPS,
    CROP,
    DETAIL,
    MALE,
    MARGIN,
    PADDED_SIDE,
    SIDE,
    SKIN,
    enlarged,
    padded,
)
from facechain.media.faces.detection import Face
from facechain.media.faces.detection.candidates import CONFIRMED
from facechain.media.faces.new_face_checks import Network, find_flaw, looks_blurred

from .age_checks import AGE_RAISES, asks_for_child, is_age_in_doubt, looks_like_child
from .background_fill import filler
from .face_covers import (
    DOUBTFUL_OVAL_SIZE,
    FILL,
    FITTED_OVAL_SIZE,
    OVAL_SIZE,
    Cover,
    CoverArea,
    oval_size_around,
)
from .painter import FacePainter

if TYPE_CHECKING:
    from facechain.media.anonymization.stand_ins.portraits import StandIns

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
AGES: Final = dict(
    zip(
        ("baby", "child", "teenager", "young-adult", "adult", "older-adult", "senior"),
        AGE_GROUPS.values(),
        strict=True,
    )
)
"""The age groups that a person can choose for a new face, with their steering values."""
SEXES: Final = {"female": 0.0, "male": 1.0}


class Action(StrEnum):
    """What to do with a face or a rectangle: paint a new face, leave it as it is, or hide it under a `Cover`."""

    REPLACE = "replace"
    KEEP = "keep"
    BLUR = "blur"
    MOSAIC = "mosaic"
    FILL = "fill"


@dataclass(frozen=True, slots=True, kw_only=True)
class Treatment:
    """A face or a rectangle of an image, and what to do with it."""

    target: Face | Box
    """A face gets an oval cover. A rectangle, such as a number plate, is covered entirely and never replaced."""
    action: Action
    seed: int | None = None
    """The same seed paints the same new face again. Choose it at random, and do not publish it."""
    age: str | None = None
    """The age group of the new face, one of `AGES`. By default it is estimated, and in doubt the face is covered."""
    sex: str | None = None
    """The apparent sex of the new face, one of `SEXES`. By default it is estimated."""
    is_decided: bool = field(default=False, compare=False)
    """Whether a reviewer chose `action` for this target, instead of an option that applies to all faces."""

    @property
    def box(self) -> Box:
        """The target's rectangle."""
        return self.target.box if isinstance(self.target, Face) else self.target


@dataclass(frozen=True, slots=True, kw_only=True)
class CoveredFace:
    """A face that was removed from an image."""

    box: Box
    """Left, top, right and bottom of the erased area, in pixels of the result."""
    is_replaced: bool
    """True for a synthetic face, and False for a cover."""
    fill_reason: str | None = None
    """Why the face got a cover, such as `cut-off` or `too-large`; None if it was replaced or no reason is known."""
    has_stand_in: bool = False
    """Whether the new face was taken from a ready-made generated portrait, instead of painted by the network."""
    cover: Cover | None = None
    """The kind of cover that hides the face; None if it was replaced or the kind is not known."""


@dataclass(frozen=True, slots=True, kw_only=True)
class _Patch:
    """The part of an image that a new face changes."""

    aligned: Placement
    placement: Placement
    """The position, scale and rotation, within the image, of the square crop that holds the face and a margin."""
    box: Box
    weight: Array
    """The opacity of the new face at each pixel of `box`. The real pixel is erased where it is 1."""
    fallback: CoverArea
    """The cover that the face gets if no new face passes the quality checks."""

    @classmethod
    def of(cls, face: Face, placement: Placement, mask: Array, image: Array, cover: Cover) -> _Patch:
        wide = placement.padded(MARGIN)
        box = wide.bounds(PADDED_SIDE, image)
        outside = (~mask).astype(np.uint8)
        distance = wide.spread(cv2.distanceTransform(outside, cv2.DIST_L2, cv2.DIST_MASK_PRECISE), box)
        weight = np.clip(1 - (distance - RIM) / FEATHER, 0, 1)
        whole, size = union(face.box, _erased_box(box, weight)), _oval_size(face, cover)
        if whole[2] - whole[0] >= image.shape[1] or whole[3] - whole[1] >= image.shape[0]:
            # An oval is open towards each edge that its box touches, so this one would blot out a close crop.
            whole, size = _erased_box(box, weight), OVAL_SIZE
        erased = np.argwhere(weight == 1)[:, ::-1] + box[:2]
        size = max(size, oval_size_around(whole, erased))
        fallback = CoverArea.of(image, whole, cover, is_oval=True, size=size)
        return cls(aligned=placement, placement=wide, box=box, weight=weight, fallback=fallback)

    def erase(self, image: Array, kept: Array) -> None:
        """Set the real face's pixels to 0, both in `image` and in `kept`, the mask of untouched pixels."""
        erased = self.weight == 1
        within(image, self.box)[erased] = within(kept, self.box)[erased] = 0


@dataclass(frozen=True, slots=True, kw_only=True)
class _FaceMaker:
    """Makes replacement faces, and checks their quality, for an image whose real faces are already erased."""

    image: Array
    kept: Array
    painter: FacePainter
    network: Network | None
    stand_ins: StandIns | None

    def beside(
        self, spared: Sequence[Box], areas: Sequence[CoverArea], patches: Collection[_Patch]
    ) -> _FaceMaker:
        """Return a copy whose image shows what the new faces in `patches` may take their surroundings from.

        The real faces in `spared`, which the result keeps, are erased so that they cannot shape new ones. The
        `areas` that get a cover are filled in. Left erased, they would count as
        skin, and a new face would seem to float on its neighbour's cover.
        """
        if not (patches and (spared or areas)):
            return self
        image, kept = self.image.copy(), self.kept.copy()
        for box in spared:
            within(image, box)[:] = within(kept, box)[:] = 0
        for area in areas:
            colours = area.colours if area.cover is Cover.FILL else None  # a blur's are those of a real face
            replace(area, cover=Cover.FILL, colours=colours, weight=np.floor(area.weight)).draw(image, kept)
            within(kept, area.outer)[area.weight == 1] = 255
        for patch in patches:
            patch.erase(image, kept)
        return replace(self, image=image, kept=kept)

    def make(
        self, patch: _Patch, values: Array | None, wanted: Treatment, rng: np.random.Generator
    ) -> tuple[Array, bool] | FillReason:
        """Return a crop with a new face and whether it is from a stand-in, or the reason why there is none.

        `values` are the real face's attributes. If they are None, they are guessed from the surroundings.
        """
        filled_with = _surroundings(self.image, self.kept, patch.placement)
        plain = filled_with(FILL)
        if values is None:
            values = self.painter.describe(plain[None, *CROP], blind=True)[0]
            if asks_for_child(values) and _needs_sure_age(wanted, self.painter):  # a guess is never sure
                return FillReason.UNCERTAIN_AGE
        values = values.copy()
        values[AGE] = AGES.get(wanted.age or "", values[AGE])
        values[MALE] = SEXES.get(wanted.sex or "", values[MALE])
        crop = _in_colours_of(plain, filled_with(values[SKIN]))
        if _has_own_paint(self.painter):
            return self.paint_as_subclass(crop, values, rng), False
        is_minor = asks_for_child(values) or wanted.age == "teenager"  # many estimated teenagers are adults
        if (stand_in := self.from_stand_in(patch, crop, values, rng, is_minor=is_minor)) is not None:
            return stand_in, True
        new = self.paint(patch, crop, values, rng, is_minor=is_minor)
        return new if isinstance(new, FillReason) else (new, False)

    def paint_as_subclass(self, surroundings: Array, values: Array, rng: np.random.Generator) -> Array:
        """Return a crop with whatever the painter's own `paint` draws. It may be no face, so it is not checked."""
        new = padded(self.painter.paint(surroundings[None, *CROP].copy(), values[None], rng=rng))[0]
        mask = self.painter.model.mask.copy()
        mask[CROP] = True
        return np.where(mask[..., None], new, surroundings)

    def from_stand_in(
        self, patch: _Patch, surroundings: Array, values: Array, rng: np.random.Generator, *, is_minor: bool
    ) -> Array | None:
        """Return a crop in which the erased face is replaced with that of a randomly chosen generated portrait.

        `values` are the real face's attributes, such as pose and age. Return None if there are no portraits,
        if the face is small enough to be painted sharply, or if no suitable portrait passes the quality
        checks.
        """
        if self.stand_ins is None or patch.placement.scale <= DETAIL:
            return None
        factor = min(math.ceil(patch.placement.scale), STAND_IN_DETAIL_MAX)
        painted = enlarged(self.painter.model.paint(surroundings, values, rng), PADDED_SIDE * factor)
        is_blurred = cache(lambda detail: looks_blurred(self.image, self.kept, patch.placement, detail))
        drawn = self.stand_ins.draw(values, self.painter, rng)
        for stand_in in islice((item for item in drawn if not is_blurred(int(item.portrait.detail))), DRAWS):
            crop = _in_colours_of(surroundings, stand_in.fit(painted, values, self.painter.model.mask))
            suits_age = is_minor or not looks_like_child(self.painter.model, crop)
            if suits_age and not (self.network and find_flaw(crop, self.network)):
                return crop
        return None

    def paint(
        self, patch: _Patch, surroundings: Array, values: Array, rng: np.random.Generator, *, is_minor: bool
    ) -> Array | FillReason:
        """Paint a new face into the crop `surroundings`, and return the first attempt that passes the quality checks.

        `values` are the wanted attributes, such as pose and age. If no acceptable face can be painted, return
        the reason. The caller then covers the area.
        """
        if self.network and looks_blurred(self.image, self.kept, patch.placement):
            return FillReason.TOO_LARGE
        for _ in range(DRAWS):
            crop, flaw = self.paint_old_enough(surroundings, values, rng, is_minor=is_minor)
            flaw = flaw or (find_flaw(crop, self.network) if self.network else None)
            if flaw is None:
                break
        if (
            patch.placement.scale <= 1 and len(crop) > PADDED_SIDE
        ):  # leave an aligned crop exact outside the mask
            small = cv2.resize(crop, (PADDED_SIDE, PADDED_SIDE), interpolation=cv2.INTER_AREA)
            crop = np.where(self.painter.model.mask[..., None], small, surroundings)
        return flaw or crop

    def paint_old_enough(
        self, surroundings: Array, values: Array, rng: np.random.Generator, *, is_minor: bool
    ) -> tuple[Array, FillReason | None]:
        """Paint a face. Unless the person `is_minor`, paint older ones for as long as it looks like a child's.

        Return the last crop, with the reason to reject it if it still looks so.
        """
        for added in AGE_RAISES:
            older = values.copy()
            older[AGE] += added
            crop = _in_colours_of(surroundings, self.painter.model.paint(surroundings, older, rng))
            if is_minor or not looks_like_child(self.painter.model, crop):
                return crop, None
        return crop, FillReason.UNCERTAIN_AGE


def apply_treatments(
    image: Array,
    treatments: Sequence[Treatment],
    painter: FacePainter,
    *,
    steer: bool,
    rng: np.random.Generator,
    network: Network | None = None,
    stand_ins: StandIns | None = None,
    cover: Cover = Cover.FILL,
) -> tuple[tuple[CoveredFace | None, ...], Array]:
    """Replace, cover or keep faces and rectangles of an RGB image, changing the image in place.

    Return what became of each treatment's target (None if it was kept), and a mask that is 0 where pixels
    were erased and 255 elsewhere.

    `network` is the face detector, which the quality checks of the new faces need. Without it, those checks
    are skipped. A face that cannot be replaced gets `cover`.
    """
    patches: dict[int, _Patch] = {}
    covers: dict[int, tuple[CoverArea, FillReason]] = {}
    spared: list[Box] = []
    for number, item in enumerate(treatments):
        face = item.target if isinstance(item.target, Face) else None
        if item.action is Action.KEEP:
            spared.append(clipped(item.box, image))
        elif item.action is not Action.REPLACE or face is None:
            kind = cover if item.action is Action.REPLACE else Cover(item.action)
            covers[number] = _cover_area(image, item.target, kind), _reason_for_cover(item)
        elif placement := face.placement or (
            face.profile_placement if painter.model.paints_profiles else None
        ):
            patches[number] = _Patch.of(face, placement, painter.model.mask, image, cover)
        else:
            covers[number] = _cover_area(image, face, cover), face.fill_reason
    crops = {number: patch.aligned.cut(image, SIDE) for number, patch in patches.items() if steer}
    values = {number: painter.describe(crop[None])[0] for number, crop in crops.items()}
    for number, crop in crops.items():
        if _needs_sure_age(treatments[number], painter) and is_age_in_doubt(
            painter.model, crop, values[number]
        ):
            covers[number] = patches.pop(number).fallback, FillReason.UNCERTAIN_AGE

    kept, areas = np.full(image.shape[:2], 255, np.uint8), [area for area, _ in covers.values()]
    for area in areas:
        area.erase(image, kept)
    for patch in patches.values():
        patch.erase(image, kept)
    maker = _FaceMaker(image=image, kept=kept, painter=painter, network=network, stand_ins=stand_ins)
    maker = maker.beside(spared, areas, patches.values())
    accepted = []
    for number, patch in patches.items():
        item = treatments[number]
        own_rng = rng if item.seed is None else np.random.default_rng(item.seed)
        new = maker.make(patch, values.get(number), item, own_rng)
        if isinstance(new, FillReason):
            covers[number] = patch.fallback, new
        else:
            accepted.append((number, patch, *new))
    return _draw(image, kept, covers, accepted, len(treatments)), kept


def _reason_for_cover(wanted: Treatment) -> FillReason:
    """Return why a target gets the cover that was asked for. If it may be no face at all, that doubt is the reason."""
    face = wanted.target
    if wanted.is_decided or not isinstance(face, Face) or face.placement:
        return FillReason.REQUESTED
    return FillReason.UNCERTAIN if face.is_doubtful or face.confidence < CONFIRMED else FillReason.REQUESTED


def _has_own_paint(painter: FacePainter) -> bool:
    return getattr(painter.paint, "__func__", None) is not FacePainter.paint


def _needs_sure_age(wanted: Treatment, painter: FacePainter) -> bool:
    """Return whether the estimated age decides the new face: no age was chosen, and the model paints it."""
    return wanted.age not in AGES and not _has_own_paint(painter)


def _draw(
    image: Array,
    kept: Array,
    covers: Mapping[int, tuple[CoverArea, FillReason]],
    new_faces: Sequence[tuple[int, _Patch, Array, bool]],
    count: int,
) -> tuple[CoveredFace | None, ...]:
    """Draw covers and new faces into an erased image, and describe them in the order of the `count` treatments.

    Each new face comes with the number of its treatment, and with whether it is from a stand-in.
    """
    outcomes: list[CoveredFace | None] = [None] * count
    for number, (area, reason) in covers.items():
        area.erase(image, kept)
        outcomes[number] = CoveredFace(box=area.box, is_replaced=False, fill_reason=reason, cover=area.cover)
    for area, _ in covers.values():
        area.draw(image, kept)
    # Larger faces are in front, so they are pasted last.
    for number, patch, crop, has_stand_in in sorted(new_faces, key=lambda item: item[1].placement.scale):
        _paste(image, patch, crop)
        outcomes[number] = CoveredFace(
            box=_erased_box(patch.box, patch.weight), is_replaced=True, has_stand_in=has_stand_in
        )
    for area, _ in covers.values():
        if not area.is_oval and new_faces:  # a rectangle hides all that it contains, new faces too
            area.draw(image, kept)
    return tuple(outcomes)


def _cover_area(image: Array, target: Face | Box, cover: Cover) -> CoverArea:
    if isinstance(target, Face):
        size = _oval_size(target, cover)
        return CoverArea.of(image, target.box, cover, is_oval=not target.is_distorted, size=size)
    return CoverArea.of(image, target, cover, is_oval=False)


def _oval_size(face: Face, cover: Cover) -> float:
    if face.is_doubtful:
        return DOUBTFUL_OVAL_SIZE
    return FITTED_OVAL_SIZE if face.placement and cover is Cover.FILL else OVAL_SIZE


def _surroundings(image: Array, kept: Array, placement: Placement) -> Callable[[Array | int], Array]:
    """Crop the area around an erased face. Return a function that fills its erased pixels from the colours near them.

    `kept` is 0 where the image was erased, and 255 elsewhere. Erased pixels are black, so resampling darkens
    their neighbours. Dividing by the resampled `kept` undoes that.
    """
    colour, share = (placement.cut(item, PADDED_SIDE).astype(np.float32) for item in (image, kept))
    return filler(colour, share / np.float32(255))


def _in_colours_of(surroundings: Array, painted: Array) -> Array:
    """Return the crop with the new face (`painted`), converted to greyscale if the photograph around it is grey."""
    if np.ptp(cv2.split(surroundings), axis=0).max() >= GREY_SPREAD:  # far faster than along the last axis
        return painted
    return cv2.cvtColor(cv2.cvtColor(painted, cv2.COLOR_RGB2GRAY), cv2.COLOR_GRAY2RGB)


def _paste(image: Array, patch: _Patch, crop: Array) -> None:
    placement = patch.placement.enlarged(len(crop) // PADDED_SIDE)
    if placement.scale < 1:
        crop = cv2.GaussianBlur(crop, (0, 0), 0.35 / placement.scale)
    new = placement.spread(crop, patch.box, interpolation=cv2.INTER_CUBIC)
    part = within(image, patch.box)
    part[:] = cv2.blendLinear(new, part, patch.weight, 1 - patch.weight)


def _erased_box(box: Box, weight: Array) -> Box:
    left, top, width, height = cv2.boundingRect((weight == 1).astype(np.uint8))
    left, top = left + box[0], top + box[1]
    return left, top, left + width, top + height
