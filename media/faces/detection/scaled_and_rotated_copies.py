"""Makes the scaled, rotated and tiled copies of an image ("views") in which a detector looks for upright faces."""

import cmath
import math
from collections.abc import Iterator
from typing import Final

import cv2

from facechain.media.faces.alignment import Array, Placement, enclosing
from facechain.media.faces.crop_geometry_and_attributes import SIDE

SMALLEST_SIDE: Final = 200
"""To find large faces, the image is shrunk repeatedly until its shorter side has at most this many pixels.

The copies have a half, a sixth, an eighteenth and so on of the original width.
"""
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


def scaled_copies(image: Array) -> Iterator[tuple[Array, Placement]]:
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


def diagonal_copies(image: Array) -> Iterator[tuple[Array, Placement]]:
    """Yield ever smaller copies of an image rotated by 45 degrees, each with the transform back to the original."""
    height, width = image.shape[:2]
    side = round(DIAGONAL_SIDE * math.sqrt(width * height))
    while side >= SIDE + SIDE // 2:
        step = cmath.rect((width + height) / math.sqrt(2) / side, -math.pi / 4)
        view = Placement(origin=complex(width, height) / 2 - step * side / 2 * (1 + 1j), step=step)
        yield view.cut(image, side), view
        side //= 3


def tile_starts(length: int) -> range:
    return range(0, max(length - OVERLAP, 1), TILE - OVERLAP)


def turned_tile(tile: Array, quarters: int) -> tuple[Array, Placement]:
    """Rotate a part of an image anticlockwise by `quarters` times 90 degrees.

    Return the rotated pixels, and the transform from their coordinates back to the unrotated ones.
    """
    right, bottom = tile.shape[1] - 1, tile.shape[0] - 1
    origin = (0, right, complex(right, bottom), 1j * bottom)[quarters]
    turns = (cv2.ROTATE_90_COUNTERCLOCKWISE, cv2.ROTATE_180, cv2.ROTATE_90_CLOCKWISE)
    turned = cv2.rotate(tile, turns[quarters - 1]) if quarters else tile
    return turned, Placement(origin=origin, step=1j**quarters)


def touches_tile_edge(corners: Array, left: int, top: int, level: Array) -> bool:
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
