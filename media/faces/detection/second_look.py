"""Runs the detector again on the surroundings of a weak detection, to tell a poor face from a chance pattern.

A face that is blurred, dark or cut off is still found when it is shown at another size, or mirrored. A hand, a fold of
cloth or a patch of blurred foliage mostly resembles a face only in the one copy of the image in which it was detected.
"""

from collections.abc import Iterator
from typing import Final

import cv2
import numpy as np

from facechain.media.faces.alignment import Array, Placement
from facechain.media.faces.new_face_checks import Network

from .candidates import FaceCandidate, is_same_place

HEIGHTS: Final = (80, 52, 32)
"""The heights, in pixels, at which the possible face is shown to the detector again."""
SURROUNDINGS: Final = 2.4
"""The side of the square that is shown, relative to the height of the possible face."""
GAIN_MAX: Final = 8
"""A dark square is brightened by at most this factor."""


def confidences_again(network: Network, image: Array, *, centre: complex, height: float) -> Iterator[float]:
    """Yield the detector's confidence in a possible face for each size, plain and mirrored. It is 0 if none is found.

    The square is not aligned by the face's landmarks, which are unreliable in a weak detection.
    """
    for shown_height in HEIGHTS:
        side = round(SURROUNDINGS * shown_height)
        step = complex(height / shown_height)
        view = Placement(origin=centre - step * side / 2 * (1 + 1j), step=step)
        square = _brightened_square(image, view, side)
        mirrored = network(cv2.flip(square, 1)).copy()
        mirrored[:, 0] = side - 1 - mirrored[:, 0] - mirrored[:, 2]  # only the box is compared
        for rows in (network(square), mirrored):
            found = (FaceCandidate.of(row, view) for row in rows)
            same = (item for item in found if is_same_place(item.centre, item.height, centre, height))
            yield max((item.confidence for item in same), default=0)


def _brightened_square(image: Array, view: Placement, side: int) -> Array:
    """Cut out a square, which is black beyond the image. Repeated edge pixels would hide a face that is cut off."""
    square = view.cut(image, side)
    points = view.to_image(np.add.outer(1j * np.arange(side), np.arange(side)))
    square = cv2.convertScaleAbs(square, alpha=min(255 / max(int(square.max()), 1), GAIN_MAX))
    height, width = image.shape[:2]
    square[(points.real < 0) | (points.imag < 0) | (points.real >= width) | (points.imag >= height)] = 0
    return square
