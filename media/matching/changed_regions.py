"""Computes the rectangles in which a copy differs from the original (reference) image.

Coordinates run from 0 to 1 across each image, so they do not depend on its resolution.
"""

from collections.abc import Iterator
from typing import Final

import cv2
import numpy as np

from .common_grid import Array, Placement, WorkingCopy, to_pixels

ADDED_SHARE_MIN: Final = 0.08
"""Content added around a copy of an image is ignored if it covers less than this fraction of the total area."""

PLAIN_SHARE_MIN: Final = 0.5
"""Decides whether the area around a copied image is just a plain frame or page, and not added content.

It is plain if at least this fraction of its pixels has one of its two most common shades of grey.
"""

TONE_LEVELS: Final = 9


def changed_areas(changed: Array, placement: Placement) -> Iterator[tuple[Array, Array]]:
    """Yield a bounding rectangle for each connected area in which a copy differs from the original image.

    `changed` is the mask of differing pixels. Each result is a pair: the rectangle's corners in the copy, and
    its corners in the original.
    """
    height, width = changed.shape
    for left, top, across, down, _ in cv2.connectedComponentsWithStats(changed.astype(np.uint8))[2][
        1:
    ].tolist():
        corners = corners_of(left / width, top / height, (left + across) / width, (top + down) / height)
        yield mapped(placement, corners), corners


def added_areas(image: WorkingCopy, placement: Placement) -> Iterator[tuple[Array, Array]]:
    """Yield the margins of `image` that show extra content around a copy of a registered original.

    `placement` says where the original lies in `image`. Each result is a pair: the margin's corners in the
    coordinates of `image`, and the same corners in those of the original. A plain frame or page around the
    original is ignored. Reporting these margins keeps a photograph from counting as identical to a registered
    image that is only a part of it.
    """
    luma = image.luma
    placed = mapped(placement, corners_of(0, 0, 1, 1))
    inside = np.zeros(luma.shape, np.uint8)
    cv2.fillConvexPoly(inside, np.rint((to_pixels(luma) @ placed)[:2].T).astype(np.int32), (1,))
    outside = cv2.dilate(inside, np.ones((7, 7))) == 0
    if outside.mean() < ADDED_SHARE_MIN:
        return
    if plain_pixels(luma[outside]).mean() >= PLAIN_SHARE_MIN:
        return
    (left, top), (right, bottom) = placed[:2].min(axis=1).clip(0, 1), placed[:2].max(axis=1).clip(0, 1)
    for side in ((0, 0, 1, top), (0, bottom, 1, 1), (0, top, left, bottom), (right, top, 1, bottom)):
        if min(side[2] - side[0], side[3] - side[1]) > 0.01:
            yield corners_of(*side), mapped(np.linalg.inv(placement), corners_of(*side))


def bounds(corners: Array, size: tuple[int, int]) -> tuple[int, int, int, int]:
    """Convert corner points whose coordinates run from 0 to 1 into a box (left, top, right, bottom) in pixels.

    `size` is the image's (width, height).
    """
    points = np.rint(corners[:2].clip(0, 1).T * size).astype(int)
    (left, top), (right, bottom) = points.min(axis=0).tolist(), points.max(axis=0).tolist()
    return left, top, right, bottom


def plain_pixels(luma: Array) -> Array:
    """Return which values of a flat array of 8-bit pixels have one of its two most common shades of grey."""
    counts, is_plain = np.bincount(luma, minlength=256), np.zeros(256, bool)
    for _ in range(2):
        tone = int(np.convolve(counts, np.ones(TONE_LEVELS), "valid").argmax())
        counts[tone : tone + TONE_LEVELS], is_plain[tone : tone + TONE_LEVELS] = 0, True
    return is_plain[luma]


def mapped(placement: Array, corners: Array) -> Array:
    """Return where a placement puts the points `corners`."""
    points = placement @ corners
    moved: Array = points / points[2]
    return moved


def corners_of(left: float, top: float, right: float, bottom: float) -> Array:
    """Return the corners of a rectangle, as columns of homogeneous coordinates."""
    return np.array([[left, right, right, left], [top, top, bottom, bottom], [1, 1, 1, 1]], np.float64)
