"""Describes one raw detection of a face detector, and compares it with other detections."""

from __future__ import annotations

import cmath
import math
from dataclasses import dataclass
from typing import Final

import numpy as np

from ..alignment import Array, Placement

SURE: Final = 0.88
"""A detection below this confidence is checked a second time, on an upright crop."""
CONFIRMED: Final = 0.7
"""The confidence that the second check of a doubtful detection must reach to confirm a face."""
FILLED: Final = 0.5
FILLED_IF_TURNED: Final = 0.8
"""Lowest confidence at which an unconfirmed face is covered, if it was found in a rotated copy of the image.

`FILLED` is the same threshold for copies that are not rotated.
"""
UPRIGHT_RADIANS: Final = math.radians(15)
BOX_HEIGHT: Final = 49
"""Typical height of a detected face, from hairline to chin, in pixels of the standard 64 x 64 face crop."""
SCALE_MIN: Final = 0.1
"""Minimum width of one pixel of a face crop, measured in pixels of the image.

With a smaller crop, the area to erase could fall between the image's pixels, and nothing would be erased.
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class Candidate:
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
    def of(cls, row: Array, view: Placement, *, is_at_tile_edge: bool = False) -> Candidate:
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

    def is_same(self, other: Candidate) -> bool:
        """Return whether two detections have about the same size and place."""
        smaller, larger = sorted((self.height, other.height))
        return larger < 2 * smaller and abs(self.centre - other.centre) < 0.35 * larger

    def is_part_of(self, other: Candidate) -> bool:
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


def box_corners(row: Array, view: Placement) -> Array:
    left, top, width, height = row[:4]
    return view.to_image(complex(left, top) + np.array([0, width, complex(width, height), 1j * height]))
