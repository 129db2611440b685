"""Finds the faces in an image, and decides which of them can be replaced with synthetic ones.

The neural network that detects faces only has to find upright ones of moderate size, because it is run on
scaled and rotated copies of the image (*views*).

To be replaced, a face needs an *aligned crop*: a square cut-out with the eyes, nose and mouth at standard
positions. A possible face that has none is still reported, so that it can be covered with a solid fill.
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
"""To find large faces, the image is shrunk repeatedly until its shorter side has at most this many pixels.

The copies have a half, a sixth, an eighteenth and so on of the original width.
"""
LARGE_PIXELS: Final = 4_000_000
TILE: Final = 1_024
OVERLAP: Final = 128
"""Pixels by which neighbouring tiles overlap when a large image is searched tile by tile.

A face that is wider than this is found in the next smaller copy of the image.
"""
DIAGONAL_SIDE: Final = 0.48
"""Size of the largest copy of the image that is rotated by 45 degrees to search for tilted heads.

The value is the side of that square copy, as a fraction of the geometric mean of the image's width and
height.
"""
DIAGONAL: Final = 0.6
"""In a copy of the image that is rotated by 45 degrees, detections below this confidence are ignored."""

CLEAR: Final = 0.9
"""The face detector reaches this confidence only for upright faces, so such a detection shows which way is up."""
SURE: Final = 0.88
"""A detection below this confidence is checked a second time, on an upright crop."""
CONFIRMED: Final = 0.7
"""The confidence that the second check of a doubtful detection must reach to confirm a face."""
TILTS_RADIANS: Final = (0.0, math.radians(40), math.radians(-40))
CORRECTIONS_MAX: Final = 2
FILLED: Final = 0.5
FILLED_IF_TURNED: Final = 0.8
"""Lowest confidence at which an unconfirmed face is covered, if it was found in a rotated copy of the image.

`FILLED` is the same threshold for copies that are not rotated.
"""
UPRIGHT_RADIANS: Final = math.radians(15)
CHECK_MARGIN: Final = 16
"""Margin in pixels around the aligned crop on which a doubtful detection is checked again."""

BOX_HEIGHT: Final = 49
"""Typical height of a detected face, from hairline to chin, in pixels of the standard 64 x 64 face crop."""
SCALE_MIN: Final = 0.1
"""Minimum width of one pixel of a face crop, measured in pixels of the image.

With a smaller crop, the area to erase could fall between the image's pixels, and nothing would be erased.
"""
NOSE_OFFSET_MAX: Final = 10
"""A face counts as seen in profile if its nose is further than this to the left or right of the middle.

The unit is pixels of the aligned face crop.
"""
RIVAL_MARGIN: Final = 0.05
"""Two detections of one face whose confidences differ by less than this are equally credible."""
FILL_MARGIN: Final = 0.1
"""How far the rectangle that hides a face extends beyond the face on each side, as a fraction of its size."""

CELEBA_SIZE: Final = (178, 218)
CELEBA_CROP: Final = (15, 35, 148)
"""The square (left, top, side) that is cut out as the face from a 178 x 218 image of the CelebA data set."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Face:
    """A face that a detector found in an image."""

    box: Box
    """The rectangle to cover if the face is not replaced."""
    placement: Placement | None
    """The position, rotation and scale of the square around the face that is cut out to replace the face.

    None if the face cannot be replaced, and is to be hidden under a solid fill instead.
    """
    fill_reason: FillReason = FillReason.UNCERTAIN
    """Why the face must be hidden instead of replaced. Ignore this field unless `placement` is None."""
    profile_placement: Placement | None = None
    """For a face in profile, the square to cut out if the face generator can paint profiles. Otherwise None."""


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


class AlignedCrop:
    """A `Detector` that treats each image as one face crop in CelebA's framing, without examining its pixels."""

    name = "none (aligned crops)"

    def find(self, image: Array) -> Sequence[Face]:
        """Return the image as one face. Raise ImageRejected unless it is square or has CelebA's size, 178 x 218."""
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
"""Pass this as the detector when each image is already an aligned face crop."""


@dataclass(frozen=True, slots=True, kw_only=True)
class _Candidate:
    """A possible face that the detector found in a scaled or rotated copy ("view") of the image."""

    row: Array
    view: Placement
    """Maps coordinates in the scaled or rotated copy in which the face was found to those of the original image."""
    centre: complex
    height: float
    confidence: float
    is_at_tile_edge: bool
    """Whether the face may be incomplete because it touches a border between the tiles of a large image."""

    @classmethod
    def of(cls, row: Array, view: Placement, *, is_at_tile_edge: bool = False) -> _Candidate:
        left, top, width, height = row[:4].tolist()
        centre = view.origin + view.step * complex(left + width / 2, top + height / 2)
        return cls(
            row=row,
            view=view,
            centre=centre,
            height=height * view.scale,
            confidence=float(row[14]),
            is_at_tile_edge=is_at_tile_edge,
        )

    def landmarks(self) -> Array:
        return self.view.to_image(self.row[4:14:2] + 1j * self.row[5:14:2])

    def placement(self) -> Placement:
        """Return the position, rotation and scale of the square crop around this face.

        The eyes, nose and mouth of a turned head lie close together and would give too small a crop. The
        height of the detected face therefore sets a minimum size.
        """
        return Placement.fit(self.landmarks(), min_scale=max(0.95 * self.height / BOX_HEIGHT, SCALE_MIN))

    def is_upright(self) -> bool:
        """Return whether the face was upright in the copy of the image in which it was detected.

        If it was not, the detected positions of the eyes, nose and mouth are unreliable.
        """
        return abs(cmath.phase(self.placement().step / self.view.step)) < UPRIGHT_RADIANS

    def is_same(self, other: _Candidate) -> bool:
        """Return whether two detections have about the same size and place."""
        smaller, larger = sorted((self.height, other.height))
        return larger < 2 * smaller and abs(self.centre - other.centre) < 0.35 * larger

    def is_part_of(self, other: _Candidate) -> bool:
        """Return whether this detection is probably just a part of the larger face `other`.

        That is so if it lies within `other`, and either has a low confidence or touches the edge of a tile.
        """
        reach = abs(self.centre - other.centre) + (0 if self.confidence < CONFIRMED else self.height / 4)
        is_doubtful = self.is_at_tile_edge or self.confidence < SURE
        return is_doubtful and self.height < other.height and reach < 0.4 * other.height

    def is_beyond_edge(self, image: Array) -> bool:
        """Return whether an eye, the nose or a corner of the mouth lies outside the image."""
        points, (height, width) = self.landmarks(), image.shape[:2]
        return bool(
            ((points.real < -1) | (points.real > width) | (points.imag < -1) | (points.imag > height)).any()
        )

    def may_be_face(self) -> bool:
        """Return whether this detection is confident enough to be hidden, even if a second check does not confirm it.

        The threshold is higher in rotated copies of the image, because they give many more false detections.
        """
        return self.confidence >= (FILLED if cmath.phase(self.view.step) == 0 else FILLED_IF_TURNED)


class FaceSearch:
    """Finds faces of any size and tilt, by running a detector of upright faces on scaled and rotated copies.

    With `checks_results`, the same detector also checks each synthetic face that replaces a real one. It must
    then be able to recognise synthetic faces.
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
        candidates = sorted(
            self._candidates(image), key=lambda item: (item.is_at_tile_edge, -item.confidence)
        )
        for candidate in candidates:
            if is_new(candidate):
                checked = self._check(image, candidate)
                if checked is None:
                    doubtful.append(candidate)
                elif is_new(checked):
                    kept.append(checked)
        cut_off = [item for item in candidates if item.is_beyond_edge(image)]
        faces = [_face(image, candidate, cut_off, is_confirmed=candidate.is_upright()) for candidate in kept]
        for candidate in doubtful:
            if candidate.may_be_face() and is_new(candidate):
                kept.append(candidate)
                faces.append(_face(image, candidate, cut_off, is_confirmed=False))
        return faces

    def _candidates(self, image: Array) -> list[_Candidate]:
        """Return all possible faces that the detector finds in scaled and rotated copies of the image.

        Each size is searched in four orientations. Small copies are also searched for heads tilted by 45
        degrees to either side.

        The rotated copies at full size take most of the time, and add only faces below 20 pixels. They are
        skipped if the image is large or has a clear upright face.
        """
        full, *smaller = scales = list(_scales(image))
        candidates = [item for scale in scales for item in self._search(*scale, (0,))]
        skips_full_size = image.size > 3 * LARGE_PIXELS or any(
            item.confidence >= CLEAR for item in candidates
        )
        turned = smaller if skips_full_size and smaller else (full, *smaller)
        candidates += [item for scale in turned for item in self._search(*scale, (2, 1, 3))]
        tilted = (item for scale in _diagonal_scales(image) for item in self._search(*scale, (0, 1)))
        return candidates + [item for item in tilted if item.confidence >= DIAGONAL]

    def _search(self, level: Array, in_image: Placement, turns: Sequence[int]) -> Iterator[_Candidate]:
        height, width = level.shape[:2]
        for quarters, top, left in product(turns, _tile_starts(height), _tile_starts(width)):
            turned, in_tile = _turned(level[top : top + TILE, left : left + TILE], quarters)
            in_level = in_tile.within(Placement(origin=complex(left, top), step=1))
            for row in self.network(turned):
                is_at_tile_edge = max(height, width) > TILE and _touches_tile_edge(
                    _corners(row, in_level), left, top, level
                )
                yield _Candidate.of(row, in_level.within(in_image), is_at_tile_edge=is_at_tile_edge)

    def _check(self, image: Array, candidate: _Candidate) -> _Candidate | None:
        """Confirm a possible face by cutting it out, turning it upright and running the detector on it again.

        Return the more accurate detection, or None if no face is confirmed. The detector underestimates how
        far a head is tilted. Crops at other angles are therefore tried too, and a face that still looks
        tilted is rotated and detected again.
        """
        if candidate.confidence >= SURE and not candidate.is_at_tile_edge and candidate.is_upright():
            return candidate
        for tilt in TILTS_RADIANS:
            best = self._detect_in_crop(image, candidate, candidate.placement().tilted(tilt))
            for _ in range(CORRECTIONS_MAX):
                if best is None or best.is_upright():
                    break
                best = self._detect_in_crop(image, candidate, best.placement()) or best
            if best is not None and best.confidence >= (
                SURE if tilt or candidate.confidence < FILLED else CONFIRMED
            ):
                return best
        return None

    def _detect_in_crop(self, image: Array, candidate: _Candidate, crop: Placement) -> _Candidate | None:
        view = crop.padded(CHECK_MARGIN)
        detections = (
            _Candidate.of(row, view) for row in self.network(view.cut(image, SIDE + 2 * CHECK_MARGIN))
        )
        return max(filter(candidate.is_same, detections), key=lambda item: item.confidence, default=None)


def _face(image: Array, candidate: _Candidate, cut_off: Sequence[_Candidate], *, is_confirmed: bool) -> Face:
    """Turn a detection into a `Face`, deciding whether it can be replaced or must be hidden.

    `cut_off` has the detections that extend beyond the image's edge. The face is hidden if one of them shows
    the same face with about the same confidence or more. The reason is that the detector may mistake the
    upper half of a face for a whole face that is upside down.
    """
    corners = candidate.centre + (_corners(candidate.row, candidate.view) - candidate.centre) * (
        1 + 2 * FILL_MARGIN
    )
    box, placement = enclosing(corners, image), candidate.placement()
    rivals = (item for item in cut_off if item.confidence > candidate.confidence - RIVAL_MARGIN)
    if candidate.is_beyond_edge(image) or any(map(candidate.is_same, rivals)):
        return Face(box=box, placement=None, fill_reason=FillReason.CUT_OFF)
    if not is_confirmed:
        return Face(box=box, placement=None)
    if abs(placement.to_crop(candidate.landmarks())[2].real - LANDMARKS[2].real) > NOSE_OFFSET_MAX:
        return Face(box=box, placement=None, fill_reason=FillReason.PROFILE, profile_placement=placement)
    return Face(box=box, placement=placement)


def _corners(row: Array, view: Placement) -> Array:
    left, top, width, height = row[:4]
    return view.to_image(complex(left, top) + np.array([0, width, complex(width, height), 1j * height]))


def _scales(image: Array) -> Iterator[tuple[Array, Placement]]:
    """Yield the image and ever smaller copies of it, each with the transform back to the original's coordinates.

    The last copy has a margin, because the face detector misses a face that fills the image.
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
    """Yield ever smaller copies of an image rotated by 45 degrees, each with the transform back to the original."""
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
    """Rotate a part of an image anticlockwise by `quarters` times 90 degrees.

    Return the rotated pixels, and the transform from their coordinates back to the unrotated ones.
    """
    right, bottom = tile.shape[1] - 1, tile.shape[0] - 1
    origin = (0, right, complex(right, bottom), 1j * bottom)[quarters]
    turns = (cv2.ROTATE_90_COUNTERCLOCKWISE, cv2.ROTATE_180, cv2.ROTATE_90_CLOCKWISE)
    turned = cv2.rotate(tile, turns[quarters - 1]) if quarters else tile
    return turned, Placement(origin=origin, step=1j**quarters)


def _touches_tile_edge(corners: Array, left: int, top: int, level: Array) -> bool:
    """Return whether a detected face is close to a border between two tiles of the image `level`.

    `corners` are those of the face's box, and its tile starts at (`left`, `top`). The image's own edges do
    not count.
    """
    box, near = enclosing(corners, level), OVERLAP // 16
    return any(
        (start > 0 and low < start + near) or (start + TILE < length and high > start + TILE - near)
        for start, low, high, length in (
            (left, *box[0::2], level.shape[1]),
            (top, *box[1::2], level.shape[0]),
        )
    )
