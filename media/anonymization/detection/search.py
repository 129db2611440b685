"""Finds the faces in an image, and decides which of them can be replaced with synthetic ones.

The neural network that detects faces only has to find upright ones of moderate size, because it is run on
scaled and rotated copies of the image (*views*).

To be replaced, a face needs an *aligned crop*: a square cut-out with the eyes, nose and mouth at standard
positions. A possible face that has none is still reported, so that it can be covered.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import product
from typing import Final

from ..alignment import LANDMARKS, Array, Box, Placement, enclosing
from ..face_crop import SIDE
from ..fill_reasons import FillReason
from ..quality import Network
from .candidates import BOX_HEIGHT, CONFIRMED, FILLED, SCALE_MIN, SURE, Candidate, box_corners
from .faces import Face, Findings
from .views import TILE, diagonal_copies, scaled_copies, tile_starts, touches_tile_edge, turned_tile

LARGE_PIXELS: Final = 4_000_000
DIAGONAL: Final = 0.6
"""In a copy of the image that is rotated by 45 degrees, detections below this confidence are ignored."""

CLEAR: Final = 0.9
"""The face detector reaches this confidence only for upright faces, so such a detection shows which way is up."""
TILTS_RADIANS: Final = (0.0, math.radians(40), math.radians(-40))
CORRECTIONS_MAX: Final = 2
CHECK_MARGIN: Final = 16
"""Margin in pixels around the aligned crop on which a doubtful detection is checked again."""

NOSE_OFFSET_MAX: Final = 10
"""A face counts as seen in profile if its nose is further than this to the left or right of the middle.

The unit is pixels of the aligned face crop.
"""
RIVAL_MARGIN: Final = 0.05
"""Two detections of one face whose confidences differ by less than this are equally credible."""
FILL_MARGIN: Final = 0.1
"""How far the rectangle that hides a face extends beyond the face on each side, as a fraction of its size."""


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
        return list(self.search(image).faces)

    def search(self, image: Array) -> Findings:
        """Return the faces of an RGB image, each once, and the detections that are too doubtful to count as faces."""
        kept: list[Candidate] = []

        def is_new(candidate: Candidate) -> bool:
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
        suggestions = []
        for candidate in doubtful:
            if is_new(candidate):
                kept.append(candidate)
                suggestions.append(_face(image, candidate, cut_off, is_confirmed=False))
        return Findings(faces=tuple(faces), suggestions=tuple(suggestions))

    def find_in_box(self, image: Array, box: Box) -> Face:
        """Return the face that a person has marked with `box`. It has a placement only if the detector can align it."""
        left, top, right, bottom = box
        centre, height = complex(left + right, top + bottom) / 2, max(right - left, bottom - top)
        step = max(height / BOX_HEIGHT, SCALE_MIN)
        crop = Placement(origin=centre - step * complex(SIDE / 2, 0.6 * SIDE), step=step)
        for quarters in range(4):
            view = crop.tilted(quarters * math.pi / 2).padded(CHECK_MARGIN)
            for row in self.network(view.cut(image, SIDE + 2 * CHECK_MARGIN)):
                found = Candidate.of(row, view)
                is_marked = found.height > height / 2 and abs(found.centre - centre) < 0.35 * height
                if is_marked and (checked := self._check(image, found)):
                    return replace(_face(image, checked, (), is_confirmed=checked.is_upright()), box=box)
        return Face(box=box, placement=None)

    def _candidates(self, image: Array) -> list[Candidate]:
        """Return all possible faces that the detector finds in scaled and rotated copies of the image.

        Each size is searched in four orientations. Small copies are also searched for heads tilted by 45
        degrees to either side.

        The rotated copies at full size take most of the time, and add only faces below 20 pixels. They are
        skipped if the image is large or has a clear upright face.
        """
        full, *smaller = scales = list(scaled_copies(image))
        candidates = [item for scale in scales for item in self._search(*scale, (0,))]
        skips_full_size = image.size > 3 * LARGE_PIXELS or any(
            item.confidence >= CLEAR for item in candidates
        )
        turned = smaller if skips_full_size and smaller else (full, *smaller)
        candidates += [item for scale in turned for item in self._search(*scale, (2, 1, 3))]
        tilted = (item for scale in diagonal_copies(image) for item in self._search(*scale, (0, 1)))
        return candidates + [item for item in tilted if item.confidence >= DIAGONAL]

    def _search(self, level: Array, in_image: Placement, turns: Sequence[int]) -> Iterator[Candidate]:
        height, width = level.shape[:2]
        for quarters, top, left in product(turns, tile_starts(height), tile_starts(width)):
            turned, in_tile = turned_tile(level[top : top + TILE, left : left + TILE], quarters)
            in_level = in_tile.within(Placement(origin=complex(left, top), step=1))
            for row in self.network(turned):
                is_at_tile_edge = max(height, width) > TILE and touches_tile_edge(
                    box_corners(row, in_level), left, top, level
                )
                yield Candidate.of(row, in_level.within(in_image), is_at_tile_edge=is_at_tile_edge)

    def _check(self, image: Array, candidate: Candidate) -> Candidate | None:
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

    def _detect_in_crop(self, image: Array, candidate: Candidate, crop: Placement) -> Candidate | None:
        view = crop.padded(CHECK_MARGIN)
        detections = (
            Candidate.of(row, view) for row in self.network(view.cut(image, SIDE + 2 * CHECK_MARGIN))
        )
        return max(filter(candidate.is_same, detections), key=lambda item: item.confidence, default=None)


def _face(image: Array, candidate: Candidate, cut_off: Sequence[Candidate], *, is_confirmed: bool) -> Face:
    """Turn a detection into a `Face`, deciding whether it can be replaced or must be hidden.

    `cut_off` has the detections that extend beyond the image's edge. The face is hidden if one of them shows
    the same face with about the same confidence or more. The reason is that the detector may mistake the
    upper half of a face for a whole face that is upside down.
    """
    corners = candidate.centre + (box_corners(candidate.row, candidate.view) - candidate.centre) * (
        1 + 2 * FILL_MARGIN
    )
    box, placement = enclosing(corners, image), candidate.placement()
    face = Face(box=box, placement=None, confidence=candidate.confidence)
    rivals = (item for item in cut_off if item.confidence > candidate.confidence - RIVAL_MARGIN)
    if candidate.is_beyond_edge(image) or any(map(candidate.is_same, rivals)):
        return replace(face, fill_reason=FillReason.CUT_OFF)
    if not is_confirmed:
        return face
    if abs(placement.to_crop(candidate.landmarks())[2].real - LANDMARKS[2].real) > NOSE_OFFSET_MAX:
        return replace(face, fill_reason=FillReason.PROFILE, profile_placement=placement)
    return replace(face, placement=placement)
