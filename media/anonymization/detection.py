"""Finds the faces of an image at several scales and in four orientations, and decides which can be aligned.

The network that it is given needs to find only upright faces of moderate size. What may be a face but cannot be aligned is
reported without a placement, so that it gets a solid fill.
"""

from __future__ import annotations

import cmath
import math
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import product
from typing import Final, Protocol

import cv2
import numpy as np

from ..pixels.limits import ImageRejected
from .alignment import LANDMARKS, Array, Box, Placement, enclosing
from .face_crop import SIDE
from .fill_reasons import FillReason
from .quality import Network as Network  # noqa: PLC0414 - released under this path

SMALLEST_SIDE: Final = 200
"""The image is shrunk to a half, a sixth, an eighteenth and so on, until its shorter side is at most this."""
LARGE_PIXELS: Final = 4_000_000
TILE: Final = 1_024
OVERLAP: Final = 128
"""Large images are searched in tiles. A face that is wider than their overlap is found at the next scale."""
DIAGONAL_SIDE: Final = 0.48
"""Of the largest view that is turned by 45 degrees, as a share of the image's mean side: about a third of the scale."""
DIAGONAL: Final = 0.6
"""The confidence from which a detection in such a view counts."""

CLEAR: Final = 0.9
"""A confidence that faces reach only when they are upright for the network."""
SURE: Final = 0.88
"""A detection of lower confidence is checked again on an upright crop."""
CONFIRMED: Final = 0.7
"""The confidence that this second check must reach to confirm a face."""
TILTS_RADIANS: Final = (0.0, math.radians(40), math.radians(-40))
CORRECTIONS_MAX: Final = 2
FILLED: Final = 0.5
FILLED_IF_TURNED: Final = 0.8
"""The confidence from which a detection that fails the second check gets a solid fill."""
UPRIGHT_RADIANS: Final = math.radians(15)
CHECK_MARGIN: Final = 16
"""Pixels around the aligned crop in the second check."""

BOX_HEIGHT: Final = 49
"""Of a detected box in an aligned crop, from the hairline to the chin."""
SCALE_MIN: Final = 0.1
"""A smaller mask could fall between the pixels of the image."""
NOSE_OFFSET_MAX: Final = 10
"""A face is in profile if its nose is more than this many pixels of the crop beside the middle."""
RIVAL_MARGIN: Final = 0.05
"""Two detections of one face whose confidences differ by less than this are equally credible."""
FILL_MARGIN: Final = 0.1
"""Share of a box's size by which a solid fill exceeds it on each side."""

CELEBA_SIZE: Final = (178, 218)
CELEBA_CROP: Final = (15, 35, 148)
"""Left, top and side of the aligned crop in an image of CelebA's own size."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Face:
    """A face in an image."""

    box: Box
    """What a solid fill covers."""
    placement: Placement | None
    """Where its aligned crop lies in the image; None if the face is to be covered."""
    fill_reason: FillReason = FillReason.UNCERTAIN
    """Why `placement` is None. It has no meaning otherwise."""
    profile_placement: Placement | None = None
    """For a face in profile, the placement to use if the model can paint profiles."""


class Detector(Protocol):
    """Finds faces."""

    @property
    def name(self) -> str:
        """How a registration names it."""
        ...

    def find(self, image: Array) -> Sequence[Face]:
        """Return the faces of an RGB image."""
        ...


class AlignedCrop:
    """Takes each image for one face in the framing of CelebA, without looking at it."""

    name = "none (aligned crops)"

    def find(self, image: Array) -> Sequence[Face]:
        """Return the one face; ImageRejected when the image cannot be such a crop."""
        height, width = image.shape[:2]
        if width != height and (width, height) != CELEBA_SIZE:
            raise ImageRejected(
                "image-size",
                expected="an aligned face crop, square or of 178 x 218 pixels",
                got=f"{width} x {height}; use a detector for photographs",
            )
        left, top, side = (0, 0, width) if width == height else CELEBA_CROP
        step = side / SIDE
        placement = Placement(origin=complex(left, top) + (step - 1) / 2 * (1 + 1j), step=step)
        return [Face(box=(0, 0, width, height), placement=placement)]


ALIGNED: Final[Detector] = AlignedCrop()
"""In place of a detector, for images that are aligned face crops."""


@dataclass(frozen=True, slots=True, kw_only=True)
class _Candidate:
    """One row of the network, which is about a view of the image."""

    row: Array
    view: Placement
    """Of that view in the image."""
    centre: complex
    height: float
    confidence: float
    is_cut: bool
    """Whether it reaches an edge between two tiles."""

    @classmethod
    def of(cls, row: Array, view: Placement, *, is_cut: bool = False) -> _Candidate:
        left, top, width, height = row[:4].tolist()
        centre = view.origin + view.step * complex(left + width / 2, top + height / 2)
        return cls(
            row=row,
            view=view,
            centre=centre,
            height=height * view.scale,
            confidence=float(row[14]),
            is_cut=is_cut,
        )

    def landmarks(self) -> Array:
        return self.view.to_image(self.row[4:14:2] + 1j * self.row[5:14:2])

    def placement(self) -> Placement:
        """The landmarks of a turned head lie close together, so the box sets a lower limit to the size."""
        return Placement.fit(self.landmarks(), min_scale=max(0.95 * self.height / BOX_HEIGHT, SCALE_MIN))

    def is_upright(self) -> bool:
        """Tell whether the face was upright for the network, whose landmarks are unreliable otherwise."""
        return abs(cmath.phase(self.placement().step / self.view.step)) < UPRIGHT_RADIANS

    def is_same(self, other: _Candidate) -> bool:
        """Tell whether both have about the same size and place."""
        smaller, larger = sorted((self.height, other.height))
        return larger < 2 * smaller and abs(self.centre - other.centre) < 0.35 * larger

    def is_part_of(self, other: _Candidate) -> bool:
        """Tell whether this is a doubtful detection within another face."""
        reach = abs(self.centre - other.centre) + (0 if self.confidence < CONFIRMED else self.height / 4)
        is_doubtful = self.is_cut or self.confidence < SURE
        return is_doubtful and self.height < other.height and reach < 0.4 * other.height

    def is_cut_off(self, image: Array) -> bool:
        """Return whether an eye, the nose or a corner of the mouth lies outside the image."""
        points, (height, width) = self.landmarks(), image.shape[:2]
        return bool(
            ((points.real < -1) | (points.real > width) | (points.imag < -1) | (points.imag > height)).any()
        )

    def may_be_face(self) -> bool:
        """Tell whether it is filled if the second check fails. Turned views give many more false detections."""
        return self.confidence >= (FILLED if cmath.phase(self.view.step) == 0 else FILLED_IF_TURNED)


class FaceSearch:
    """A `Detector` that runs a network for upright faces on scaled and rotated views of the image.

    With `checks_results`, the network also judges each new face, so it must recognise painted faces.
    """

    def __init__(self, network: Network, *, name: str, checks_results: bool = False) -> None:
        self.network = network
        self.name = name
        self.checks_results = checks_results

    def find(self, image: Array) -> Sequence[Face]:
        """Return the faces of an RGB image, each once."""
        kept: list[_Candidate] = []

        def is_new(candidate: _Candidate) -> bool:
            return not any(candidate.is_same(other) or candidate.is_part_of(other) for other in kept)

        doubtful = []
        candidates = sorted(self._candidates(image), key=lambda item: (item.is_cut, -item.confidence))
        for found in candidates:
            if is_new(found):
                checked = self._check(image, found)
                if checked is None:
                    doubtful.append(found)
                elif is_new(checked):
                    kept.append(checked)
        cut_off = [item for item in candidates if item.is_cut_off(image)]
        faces = [_face(image, found, cut_off, is_confirmed=found.is_upright()) for found in kept]
        for found in doubtful:
            if found.may_be_face() and is_new(found):
                kept.append(found)
                faces.append(_face(image, found, cut_off, is_confirmed=False))
        return faces

    def _candidates(self, image: Array) -> list[_Candidate]:
        """Search all scales in four orientations, and small scales for heads tilted by 45 degrees to either side.

        The turned views at full size take most of the time, and add only faces below 20 pixels. They are left out for a
        large image, and for one that has a clear upright face.
        """
        full, *smaller = scales = list(_scales(image))
        found = [item for scale in scales for item in self._search(*scale, (0,))]
        is_plain = image.size > 3 * LARGE_PIXELS or any(item.confidence >= CLEAR for item in found)
        turned = smaller if is_plain and smaller else (full, *smaller)
        found += [item for scale in turned for item in self._search(*scale, (2, 1, 3))]
        tilted = (item for scale in _diagonal_scales(image) for item in self._search(*scale, (0, 1)))
        return found + [item for item in tilted if item.confidence >= DIAGONAL]

    def _search(self, level: Array, in_image: Placement, turns: Sequence[int]) -> Iterator[_Candidate]:
        height, width = level.shape[:2]
        for quarters, top, left in product(turns, _tile_starts(height), _tile_starts(width)):
            turned, in_tile = _turned(level[top : top + TILE, left : left + TILE], quarters)
            in_level = in_tile.within(Placement(origin=complex(left, top), step=1))
            for row in self.network(turned):
                is_cut = max(height, width) > TILE and _is_cut(_corners(row, in_level), left, top, level)
                yield _Candidate.of(row, in_level.within(in_image), is_cut=is_cut)

    def _check(self, image: Array, found: _Candidate) -> _Candidate | None:
        """Return the detection that an upright crop gives; None when it shows no face.

        The network underestimates how far a head is tilted, so tilted crops are tried too, and a find is turned further.
        """
        if found.confidence >= SURE and not found.is_cut and found.is_upright():
            return found
        for tilt in TILTS_RADIANS:
            best = self._look(image, found, found.placement().tilted(tilt))
            for _ in range(CORRECTIONS_MAX):
                if best is None or best.is_upright():
                    break
                best = self._look(image, found, best.placement()) or best
            if best is not None and best.confidence >= (
                SURE if tilt or found.confidence < FILLED else CONFIRMED
            ):
                return best
        return None

    def _look(self, image: Array, found: _Candidate, crop: Placement) -> _Candidate | None:
        view = crop.padded(CHECK_MARGIN)
        seen = (_Candidate.of(row, view) for row in self.network(view.cut(image, SIDE + 2 * CHECK_MARGIN)))
        return max(filter(found.is_same, seen), key=lambda item: item.confidence, default=None)


def _face(image: Array, found: _Candidate, cut_off: Sequence[_Candidate], *, is_confirmed: bool) -> Face:
    """Decide whether a detection can be replaced.

    The network may read the upper half of a face as a whole face that is upside down. So a face also counts as cut off if
    an equally credible detection of it is among `cut_off`.
    """
    corners = found.centre + (_corners(found.row, found.view) - found.centre) * (1 + 2 * FILL_MARGIN)
    box, placement = enclosing(corners, image), found.placement()
    rivals = (item for item in cut_off if item.confidence > found.confidence - RIVAL_MARGIN)
    if found.is_cut_off(image) or any(map(found.is_same, rivals)):
        return Face(box=box, placement=None, fill_reason=FillReason.CUT_OFF)
    if not is_confirmed:
        return Face(box=box, placement=None)
    if abs(placement.to_crop(found.landmarks())[2].real - LANDMARKS[2].real) > NOSE_OFFSET_MAX:
        return Face(box=box, placement=None, fill_reason=FillReason.PROFILE, profile_placement=placement)
    return Face(box=box, placement=placement)


def _corners(row: Array, view: Placement) -> Array:
    left, top, width, height = row[:4]
    return view.to_image(complex(left, top) + np.array([0, width, complex(width, height), 1j * height]))


def _scales(image: Array) -> Iterator[tuple[Array, Placement]]:
    """Yield ever smaller versions of an image, each with its placement in it.

    The last one has a margin, because the network misses a face that fills the image.
    """
    level, step = image, 1
    while min(level.shape[:2]) > SMALLEST_SIDE:
        yield level, Placement(origin=(step - 1) / 2 * (1 + 1j), step=step)
        factor = 2 if step == 1 else 3
        height, width = (side // factor for side in level.shape[:2])
        whole = level[: height * factor, : width * factor]
        level, step = cv2.resize(whole, (width, height), interpolation=cv2.INTER_AREA), step * factor
    margin = min(level.shape[:2]) // 10
    framed = cv2.copyMakeBorder(level, margin, margin, margin, margin, cv2.BORDER_CONSTANT)
    yield framed, Placement(origin=(step - 1) / 2 * (1 + 1j), step=step).padded(margin)


def _diagonal_scales(image: Array) -> Iterator[tuple[Array, Placement]]:
    """Yield ever smaller versions of an image turned by 45 degrees, each with its placement in it."""
    height, width = image.shape[:2]
    side = round(DIAGONAL_SIDE * math.sqrt(width * height))
    while side >= SIDE + SIDE // 2:
        step = cmath.rect((width + height) / math.sqrt(2) / side, -math.pi / 4)
        view = Placement(origin=complex(width, height) / 2 - step * side / 2 * (1 + 1j), step=step)
        yield view.cut(image, side), view
        side //= 3


def _tile_starts(length: int) -> range:
    return range(0, max(length - OVERLAP, 1), TILE - OVERLAP)


def _turned(tile: Array, quarters: int) -> tuple[Array, Placement]:
    """Return a tile turned anticlockwise, with its placement in the tile as it was."""
    right, bottom = tile.shape[1] - 1, tile.shape[0] - 1
    origin = (0, right, complex(right, bottom), 1j * bottom)[quarters]
    turns = (cv2.ROTATE_90_COUNTERCLOCKWISE, cv2.ROTATE_180, cv2.ROTATE_90_CLOCKWISE)
    turned = cv2.rotate(tile, turns[quarters - 1]) if quarters else tile
    return turned, Placement(origin=origin, step=1j**quarters)


def _is_cut(corners: Array, left: int, top: int, level: Array) -> bool:
    """Tell whether a box comes close to an edge of its tile behind which the image goes on."""
    box, near = enclosing(corners, level), OVERLAP // 16
    return any(
        (start > 0 and low < start + near) or (start + TILE < length and high > start + TILE - near)
        for start, low, high, length in (
            (left, *box[0::2], level.shape[1]),
            (top, *box[1::2], level.shape[0]),
        )
    )
