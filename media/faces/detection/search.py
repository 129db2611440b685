"""Finds the faces in an image, and decides which of them can be replaced with synthetic ones.

The neural network that detects faces only has to find upright ones of moderate size, because it is run on
scaled and rotated copies of the image (*views*).

To be replaced, a face needs an *aligned crop*: a square cut-out with the eyes, nose and mouth at standard
positions. A possible face that has none is still reported, so that it can be covered.
"""

import math
from collections.abc import Iterator, Sequence
from dataclasses import replace
from enum import StrEnum
from itertools import product
from statistics import fmean
from typing import Final

import cv2

from facechain.media.faces.alignment import LANDMARKS, Array, Box, Placement, enclosing
from facechain.media.faces.cover_reasons import FillReason
from facechain.media.faces.crop_geometry_and_attributes import SIDE
from facechain.media.faces.new_face_checks import Network

from .animal_check import is_person, underrated_by
from .candidates import (
    BOX_HEIGHT,
    CERTAIN_CONFIDENCE,
    CONFIRMED,
    COVER_CONFIDENCE,
    NO_RECHECK_CONFIDENCE,
    SCALE_MIN,
    CandidateIndex,
    FaceCandidate,
    box_corners,
)
from .detector_interface import Face, Findings
from .scaled_and_rotated_copies import (
    TILE,
    diagonal_copies,
    scaled_copies,
    tile_starts,
    touches_tile_edge,
    turned_tile,
)

LARGE_PIXELS: Final = 4_000_000
DIAGONAL_CONFIDENCE_MIN: Final = 0.6
"""In a copy of the image that is rotated by 45 degrees, detections below this confidence are ignored."""

TILTS_RADIANS: Final = (0.0, math.radians(40), math.radians(-40))
CORRECTIONS_MAX: Final = 2
COVER_CONFIDENCE_IF_SENSITIVE: Final = 0.4
"""With high sensitivity, the lowest confidence at which an unconfirmed upright face is covered.

Below `ANIMAL_HEIGHT`, where a needless cover does little harm, every upright detection is covered.
"""

TINY_HEIGHT: Final = 24
"""In an image that has a face, every upright detection below this height (pixels) is covered, however weak it is.

Most of them are no faces, but some are distant people, and a needless cover of this size does little harm.
"""

ANIMAL_HEIGHT: Final = 40
"""A doubtful detection that is at least this many pixels high is checked for being an animal or an object."""
ANIMAL_HEIGHT_AMONG_PEOPLE: Final = 96
"""In an image with a certain face or a crowd, only doubtful faces of this height (pixels) or more get the animal check.

Smaller ones in such an image are mostly people.
"""
CROWD: Final = 4
"""An image with this many likely faces shows a crowd."""
SECOND_ZOOMS: Final = (2 / 3, 1, 5 / 3)
"""The sizes, relative to an aligned crop, at which the detector looks again at a possible animal."""

PAINT_CONFIDENCE: Final = 0.85
"""The confidence from which a confirmed face is painted. Hands and patterns are confirmed too, but less surely."""
PAINT_CONFIDENCE_IF_MIRRORED: Final = 0.8
MIRRORED_CONFIDENCE: Final = 0.75
"""A face with `PAINT_CONFIDENCE_IF_MIRRORED` is painted too, if its mirror image is detected with this confidence."""
FAINT_CONFIDENCE: Final = 0.6
FAINT_AGAIN: Final = 0.25
"""A large detection below `FAINT_CONFIDENCE` is faint if zoomed crops give it less than this mean confidence."""

CHECK_MARGIN: Final = 16
"""Margin in pixels around the aligned crop on which a doubtful detection is checked again."""

NOSE_OFFSET_MAX: Final = 10
"""A face counts as seen in profile if its nose is further than this to the left or right of the middle.

The unit is pixels of the aligned face crop.
"""
RIVAL_MARGIN: Final = 0.05
"""Two detections of one face whose confidences differ by less than this are equally credible."""
FILL_MARGIN: Final = 0.1
"""How far the box of a `Face` extends beyond the face on each side, as a fraction of its size."""


class Sensitivity(StrEnum):
    """How hard a search tries not to miss a face."""

    NORMAL = "normal"
    HIGH = "high"
    """Also search an enlarged copy, and cover weaker detections. Slower, and covers more non-faces."""


class FaceSearch:
    """Finds faces of any size and tilt, by running a detector of upright faces on scaled and rotated copies.

    With `checks_results`, the same detector also checks each synthetic face that replaces a real one. It must
    then be able to recognise synthetic faces. `second_network` is another detector, which adds upright faces.
    """

    def __init__(
        self,
        network: Network,
        *,
        name: str,
        checks_results: bool = False,
        sensitivity: Sensitivity = Sensitivity.NORMAL,
        second_network: Network | None = None,
    ) -> None:
        self.network = network
        self.name = name
        self.checks_results = checks_results
        self.sensitivity = Sensitivity(sensitivity)
        self.second_network = second_network

    def find(self, image: Array) -> Sequence[Face]:
        """Return the faces of an RGB image, each once."""
        return list(self.search(image).faces)

    def search(self, image: Array, *, upright_only: bool = False) -> Findings:
        """Return the faces of an RGB image, each once, and the detections that are too doubtful to count as faces."""
        candidates = self._upright_candidates(image)
        crowd = sum(item.confidence >= CONFIRMED and item.view.scale == 1 for item in candidates)
        is_upright = any(item.confidence >= CERTAIN_CONFIDENCE for item in candidates)
        if not upright_only:
            candidates += self._turned_candidates(image, is_upright=is_upright)
        candidates += self._extra_candidates(image)
        candidates.sort(key=lambda item: (item.is_at_tile_edge, -item.confidence))
        height_min = ANIMAL_HEIGHT_AMONG_PEOPLE if is_upright or crowd >= CROWD else ANIMAL_HEIGHT
        faint_height = self._faint_height(candidates, is_crowd=crowd >= CROWD)
        cut_off = CandidateIndex(item for item in candidates if item.is_beyond_edge(image))
        faces, listed = [], CandidateIndex()
        for candidate, is_confirmed in self._credible(image, candidates, listed):
            if is_confirmed or candidate.height < faint_height or not self._is_faint(image, candidate):
                is_sure = is_confirmed and self._is_sure(image, candidate, height_min)
                listed.add(candidate)
                faces.append(_face(image, candidate, cut_off, is_confirmed=is_sure))
        weak, shows_people = list[Face](), bool(faces)
        for candidate in candidates:
            if not listed.explains(candidate):
                listed.add(candidate)
                is_covered = shows_people and candidate.height < TINY_HEIGHT and candidate.may_be_face(0)
                (faces if is_covered else weak).append(_face(image, candidate, cut_off, is_confirmed=False))
        return Findings(
            faces=tuple(faces), suggestions=tuple(sorted(weak, key=lambda face: -face.confidence))
        )

    def find_in_box(self, image: Array, box: Box) -> Face:
        """Return the face that a person has marked with `box`. It has a placement only if the detector can align it.

        A face that lies on its side or upside down is accepted only at a very high confidence, because the
        detector also sees such faces in parts of upright ones.
        """
        left, top, right, bottom = box
        centre, height = complex(left + right, top + bottom) / 2, max(right - left, bottom - top)
        step = max(height / BOX_HEIGHT, SCALE_MIN)
        crop = Placement(origin=centre - step * complex(SIDE / 2, 0.6 * SIDE), step=step)
        marked = []
        for quarters in range(4):
            view = crop.tilted(quarters * math.pi / 2).padded(CHECK_MARGIN)
            for row in self.network(view.cut(image, SIDE + 2 * CHECK_MARGIN)):
                found = FaceCandidate.of(row, view)
                is_marked = found.height > height / 2 and abs(found.centre - centre) < 0.35 * height
                if is_marked and (checked := self._check(image, found)):
                    marked.append((checked, quarters))
        best, quarters = max(marked, key=lambda item: item[0].confidence, default=(None, 0))
        if best is None or (quarters and best.confidence < CERTAIN_CONFIDENCE):
            return Face(box=box, placement=None)
        return replace(_face(image, best, CandidateIndex(), is_confirmed=best.is_upright()), box=box)

    def _upright_candidates(self, image: Array) -> list[FaceCandidate]:
        return [item for copy in scaled_copies(image) for item in _detect(self.network, *copy)]

    def _turned_candidates(self, image: Array, *, is_upright: bool) -> list[FaceCandidate]:
        """Return the possible faces in copies of the image that are rotated by quarter turns, and by 45 degrees.

        The rotated copies at full size take most of the time, and add only faces below 20 pixels. They are
        skipped if the image is large, or if a clear face shows that it `is_upright`.
        """
        copies = list(scaled_copies(image))
        if len(copies) > 1 and (is_upright or image.size > 3 * LARGE_PIXELS):
            del copies[0]
        turned = [item for copy in copies for item in _detect(self.network, *copy, turns=(2, 1, 3))]
        tilted = (
            item for copy in diagonal_copies(image) for item in _detect(self.network, *copy, turns=(0, 1))
        )
        return turned + [item for item in tilted if item.confidence >= DIAGONAL_CONFIDENCE_MIN]

    def _extra_candidates(self, image: Array) -> Iterator[FaceCandidate]:
        """Yield the possible faces that high sensitivity and a second detector add."""
        if self.sensitivity is Sensitivity.HIGH:
            yield from _detect(self.network, image, Placement(origin=0, step=1), zoom=2)
        if self.second_network is not None:
            for copy in scaled_copies(image):
                yield from _detect(self.second_network, *copy)

    def _credible(
        self, image: Array, candidates: Sequence[FaceCandidate], listed: CandidateIndex
    ) -> Iterator[tuple[FaceCandidate, bool]]:
        """Yield the detections that count as faces, each with whether it is confirmed and upright.

        Confirmed ones come first. A detection is skipped if `listed` already has that face. The caller may
        add to `listed` while it iterates.
        """
        doubtful = []
        for candidate in candidates:
            if not listed.explains(candidate):
                checked = self._check(image, candidate)
                if checked is None:
                    doubtful.append(candidate)
                elif not listed.explains(checked):
                    yield checked, checked.is_upright()
        for candidate in doubtful:
            threshold = COVER_CONFIDENCE
            if self.sensitivity is Sensitivity.HIGH:
                threshold = COVER_CONFIDENCE_IF_SENSITIVE if candidate.height >= ANIMAL_HEIGHT else 0
            if candidate.may_be_face(threshold) and not listed.explains(candidate):
                yield candidate, False

    def _is_sure(self, image: Array, candidate: FaceCandidate, animal_height: int) -> bool:
        """Return whether a confirmed detection is so surely a person's face that a new one may be painted there."""
        confidence = candidate.confidence + underrated_by(image, candidate)
        if confidence < PAINT_CONFIDENCE_IF_MIRRORED:
            return False
        if (
            confidence < PAINT_CONFIDENCE
            and self._mirrored_confidence(image, candidate) < MIRRORED_CONFIDENCE
        ):
            return False
        return candidate.height < animal_height or is_person(
            image, candidate, self._second_opinions(image, candidate)
        )

    def _faint_height(self, candidates: Sequence[FaceCandidate], *, is_crowd: bool) -> float:
        """Return the height from which a faint detection is only suggested. Without a clear face, all are covered."""
        has_clear_face = any(item.confidence >= PAINT_CONFIDENCE for item in candidates)
        if self.sensitivity is Sensitivity.HIGH or not has_clear_face:
            return math.inf
        return ANIMAL_HEIGHT_AMONG_PEOPLE if is_crowd else ANIMAL_HEIGHT

    def _is_faint(self, image: Array, candidate: FaceCandidate) -> bool:
        """Return whether an unconfirmed detection is too weak for the large cover that it would need.

        Beside a clear face, such detections are arms, hands and flags, so they are only suggested. Faces that
        are cut off by the image's edge or half hidden in a crowd are weak too, and stay covered.
        """
        left, top, right, bottom = enclosing(box_corners(candidate.row, candidate.view), image)
        return (
            candidate.confidence < FAINT_CONFIDENCE
            and min(left, top, image.shape[1] - right, image.shape[0] - bottom) > 0
            and fmean(self._second_opinions(image, candidate)) < FAINT_AGAIN
        )

    def _mirrored_confidence(self, image: Array, candidate: FaceCandidate) -> float:
        view, side = candidate.placement().padded(CHECK_MARGIN), SIDE + 2 * CHECK_MARGIN
        rows = self.network(cv2.flip(view.cut(image, side), 1)).copy()
        rows[:, 0] = side - 1 - rows[:, 0] - rows[:, 2]  # only the box is compared, so the landmarks stay
        detections = (FaceCandidate.of(row, view) for row in rows)
        return max((item.confidence for item in detections if candidate.is_same(item)), default=0)

    def _second_opinions(self, image: Array, candidate: FaceCandidate) -> Iterator[float]:
        for zoom in SECOND_ZOOMS:
            again = self._detect_in_crop(image, candidate, candidate.placement(), zoom)
            yield again.confidence if again else 0

    def _check(self, image: Array, candidate: FaceCandidate) -> FaceCandidate | None:
        """Confirm a possible face by cutting it out, turning it upright and running the detector on it again.

        Return the more accurate detection, or None if no face is confirmed. The detector underestimates how
        far a head is tilted. Crops at other angles are therefore tried too, and a face that still looks
        tilted is rotated and detected again.
        """
        if (
            candidate.confidence >= NO_RECHECK_CONFIDENCE
            and not candidate.is_at_tile_edge
            and candidate.is_upright()
        ):
            return candidate
        for tilt in TILTS_RADIANS:
            best = self._detect_in_crop(image, candidate, candidate.placement().tilted(tilt))
            for _ in range(CORRECTIONS_MAX):
                if best is None or best.is_upright():
                    break
                best = self._detect_in_crop(image, candidate, best.placement()) or best
            if best is not None and best.confidence >= (
                NO_RECHECK_CONFIDENCE if tilt or candidate.confidence < COVER_CONFIDENCE else CONFIRMED
            ):
                return best
        return None

    def _detect_in_crop(
        self, image: Array, candidate: FaceCandidate, crop: Placement, zoom: float = 1
    ) -> FaceCandidate | None:
        view = crop.padded(CHECK_MARGIN).enlarged(zoom)
        rows = self.network(view.cut(image, round((SIDE + 2 * CHECK_MARGIN) * zoom)))
        detections = (FaceCandidate.of(row, view) for row in rows)
        return max(filter(candidate.is_same, detections), key=lambda item: item.confidence, default=None)


def _detect(
    network: Network, copy: Array, in_image: Placement, *, turns: Sequence[int] = (0,), zoom: int = 1
) -> Iterator[FaceCandidate]:
    """Run a detector on each tile of a copy of the image, enlarged `zoom` times and rotated by each of `turns` quarters."""
    height, width = copy.shape[:2]
    for quarters, top, left in product(turns, tile_starts(height), tile_starts(width)):
        tile = copy[top : top + TILE, left : left + TILE]
        if zoom > 1:
            tile = cv2.resize(tile, None, fx=zoom, fy=zoom, interpolation=cv2.INTER_CUBIC)
        turned, in_tile = turned_tile(tile, quarters)
        in_copy = in_tile.within(Placement(origin=complex(left, top), step=1).enlarged(zoom))
        for row in network(turned):
            is_at_tile_edge = max(height, width) > TILE and touches_tile_edge(
                box_corners(row, in_copy), left, top, copy
            )
            yield FaceCandidate.of(row, in_copy.within(in_image), is_at_tile_edge=is_at_tile_edge)


def _face(image: Array, candidate: FaceCandidate, cut_off: CandidateIndex, *, is_confirmed: bool) -> Face:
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
    rivals = (
        item for item in cut_off.near(candidate) if item.confidence > candidate.confidence - RIVAL_MARGIN
    )
    if candidate.is_beyond_edge(image) or any(map(candidate.is_same, rivals)):
        return replace(face, fill_reason=FillReason.CUT_OFF)
    if not is_confirmed:
        return replace(face, is_doubtful=True)
    if abs(placement.to_crop(candidate.landmarks())[2].real - LANDMARKS[2].real) > NOSE_OFFSET_MAX:
        return replace(face, fill_reason=FillReason.PROFILE, profile_placement=placement)
    return replace(face, placement=placement)
