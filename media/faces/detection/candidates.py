"""Describes one raw detection of a face detector, and compares it with other detections."""

import cmath
import math
from collections import defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from itertools import product
from typing import Final

import numpy as np

from facechain.media.faces.alignment import Array, Placement

CERTAIN_CONFIDENCE: Final = 0.9
"""From this confidence on, a detected face is certain and upright. The detector never rates rotated faces so high."""
NO_RECHECK_CONFIDENCE: Final = 0.88
"""A detection below this confidence is checked a second time, on an upright crop."""
CONFIRMED: Final = 0.7
"""The confidence that the second check of a doubtful detection must reach to confirm a face."""
COVER_CONFIDENCE: Final = 0.5
COVER_CONFIDENCE_IF_TURNED: Final = 0.8
"""Lowest confidence at which a face from a rotated copy of the image is covered although a second check failed.

`COVER_CONFIDENCE` is the corresponding threshold for copies that are not rotated.
"""
UPRIGHT_RADIANS: Final = math.radians(15)
BOX_HEIGHT: Final = 49
"""Typical height of a detected face, from hairline to chin, in pixels of the standard 64 x 64 face crop."""
SCALE_MIN: Final = 0.1
"""Minimum width of one pixel of a face crop, measured in pixels of the image.

With a smaller crop, the area to erase could fall between the image's pixels, and nothing would be erased.
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class FaceCandidate:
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
    def of(cls, row: Array, view: Placement, *, is_at_tile_edge: bool = False) -> FaceCandidate:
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

    def is_same(self, other: FaceCandidate) -> bool:
        """Return whether two detections have about the same size and place."""
        return is_same_place(self.centre, self.height, other.centre, other.height)

    def is_part_of(self, other: FaceCandidate) -> bool:
        """Return whether this detection is probably just a part of the larger face `other`.

        That is so if it lies within `other`, and either has a low confidence or touches the edge of a tile.
        """
        reach = abs(self.centre - other.centre) + (0 if self.confidence < CONFIRMED else self.height / 4)
        is_doubtful = self.is_at_tile_edge or self.confidence < NO_RECHECK_CONFIDENCE
        return is_doubtful and self.height < other.height and reach < 0.4 * other.height

    def is_beyond_edge(self, image: Array) -> bool:
        """Return whether an eye, the nose or a corner of the mouth lies outside the image."""
        points, (height, width) = self.landmarks(), image.shape[:2]
        return bool(
            ((points.real < -1) | (points.real > width) | (points.imag < -1) | (points.imag > height)).any()
        )

    def may_be_face(self, threshold: float) -> bool:
        """Return whether this detection is confident enough to be hidden, even if a second check does not confirm it.

        `threshold` is for upright copies of the image. Rotated ones give many more false detections.
        """
        return self.confidence >= (
            threshold if cmath.phase(self.view.step) == 0 else COVER_CONFIDENCE_IF_TURNED
        )


class CandidateIndex:
    """A set of detections in which those near a place are found quickly, however large the crowd.

    Detections are filed by their size, rounded up to a power of two, in a grid with cells of that size.
    """

    def __init__(self, candidates: Iterable[FaceCandidate] = ()) -> None:
        self._grids: dict[int, dict[tuple[int, int], list[FaceCandidate]]] = {}
        for candidate in candidates:
            self.add(candidate)

    def add(self, candidate: FaceCandidate) -> None:
        side = 1 << max(int(candidate.height), 1).bit_length()
        column, row = _cell(candidate, side)
        grid = self._grids.setdefault(side, defaultdict(list))
        for right, down in product((-1, 0, 1), repeat=2):
            grid[column + right, row + down].append(candidate)

    def near(self, candidate: FaceCandidate) -> Iterator[FaceCandidate]:
        """Yield the stored detections near `candidate`: all whose distance is below their own height, and maybe more."""
        for side, grid in self._grids.items():
            yield from grid.get(_cell(candidate, side), ())

    def explains(self, candidate: FaceCandidate) -> bool:
        """Return whether `candidate` shows the same face as one of the detections, or a part of it."""
        return any(candidate.is_same(other) or candidate.is_part_of(other) for other in self.near(candidate))


def is_same_place(centre: complex, height: float, other_centre: complex, other_height: float) -> bool:
    """Return whether two faces have about the same size and place."""
    smaller, larger = sorted((height, other_height))
    return larger < 2 * smaller and abs(centre - other_centre) < 0.35 * larger


def _cell(candidate: FaceCandidate, side: int) -> tuple[int, int]:
    return int(candidate.centre.real // side), int(candidate.centre.imag // side)


def box_corners(row: Array, view: Placement) -> Array:
    left, top, width, height = row[:4]
    return view.to_image(complex(left, top) + np.array([0, width, complex(width, height), 1j * height]))
