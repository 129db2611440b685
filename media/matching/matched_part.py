"""Finds the part of an image that a registered image fills, and decides whether the rest shows something else.

A match says nothing about what lies around it, which may be a real photograph. A frame, or a page of text, does
not count as something else. Coordinates run from 0 to 1 across each image.

A photograph that is almost one flat colour is therefore taken for a frame. Content that was pasted into the
middle of a registered image counts as an edit, however large it is.
"""

from dataclasses import dataclass
from typing import Final

import cv2
import numpy as np

from .changed_regions import ADDED_SHARE_MIN, PLAIN_SHARE_MIN, corners_of, mapped, plain_pixels
from .common_grid import Array, Placement, WorkingCopy, to_pixels

REPLACED_SHARE_MIN: Final = 0.25
"""Differences along the edges that cover less than this fraction of an image are edits, not other content."""

STROKE_DIVISOR: Final = 80
"""Shapes that are narrower than 1/80 of the image's longer side count as text or lines."""

PICTURED_SHARE_MIN: Final = 0.02
"""A plain page or backdrop shows something else if shaded shapes cover this fraction of the image."""

PICTURED_SIDE_MIN: Final = 24
"""A single shaded shape is something else too if it is this many pixels wide and high, which suffices for a face."""

FILLED_SHARE_MIN: Final = 0.8
"""Shapes are fills, such as toolbars and buttons, if this fraction of their pixels has one of two shades."""

SEAM_DIVISOR: Final = 25
"""Differences within 1/25 of a part's side from its edge are put down to its neighbours or its frame."""


@dataclass(frozen=True, slots=True, kw_only=True)
class MatchedArea:
    """The area of an image that matches a registered one."""

    corners: Array
    share: float
    """The fraction of the image that the area covers."""
    has_other_content: bool
    is_edited: bool


def matched_area(image: WorkingCopy, placement: Placement, changed: Array) -> MatchedArea:
    """Locate a registered image in `image`, given their alignment and the mask of their differences.

    The mask is on the registered image's grid. If that image was cropped before it was pasted in, its
    neighbours appear as differences along its edges, and are left out of the area.
    """
    height, width = changed.shape
    to_image = to_pixels(image.luma) @ placement @ np.linalg.inv(to_pixels(changed))
    visible = cv2.warpPerspective(
        np.ones_like(image.luma), to_image, (width, height), flags=cv2.INTER_NEAREST | cv2.WARP_INVERSE_MAP
    )
    agreeing = cv2.warpPerspective(
        (~changed).astype(np.uint8), to_image, image.luma.shape[::-1], flags=cv2.INTER_NEAREST
    ).astype(bool)

    def area(rows: slice, columns: slice) -> MatchedArea:
        edges = columns.start / width, rows.start / height, columns.stop / width, rows.stop / height
        corners, inside = mapped(placement, corners_of(*edges)), np.zeros_like(image.luma)
        cv2.fillConvexPoly(inside, np.rint((to_pixels(inside) @ corners)[:2].T).astype(np.int32), (1,))
        rest = (cv2.dilate(inside, np.ones((7, 7))) == 0) & ~agreeing
        down, across = (length // SEAM_DIVISOR + 1 for length in changed[rows, columns].shape)
        return MatchedArea(
            corners=corners,
            share=float(inside.mean()),
            has_other_content=_shows_content(image.luma, rest),
            is_edited=bool(changed[rows, columns][down:-down, across:-across].any()),
        )

    whole = area(slice(0, height), slice(0, width))
    if not changed.any():
        return whole
    votes = np.where(changed, -1, 1) * visible
    columns = _best_run(votes.sum(axis=0))
    rows = _best_run(votes[:, columns].sum(axis=1))
    trimmed = area(rows, _best_run(votes[rows].sum(axis=0)))
    is_cut = trimmed.has_other_content and whole.share - trimmed.share >= REPLACED_SHARE_MIN
    return trimmed if whole.has_other_content or is_cut else whole


def _best_run(votes: Array) -> slice:
    """Return the run of consecutive values that has the largest sum."""
    sums = np.concatenate([[0], votes.cumsum()])
    stop = int((sums - np.minimum.accumulate(sums))[1:].argmax()) + 1
    return slice(int(sums[:stop].argmin()), stop)


def _shows_content(luma: Array, rest: Array) -> bool:
    """Return whether the pixels in the mask `rest` show more than a frame or a page with text and toolbars."""
    if rest.mean() < ADDED_SHARE_MIN:
        return False
    plain = plain_pixels(luma[rest])
    if plain.mean() < PLAIN_SHARE_MIN:
        return True
    drawn, stroke = np.zeros_like(luma), max(5, max(luma.shape) // STROKE_DIVISOR)
    drawn[rest] = ~plain
    shapes = cv2.morphologyEx(drawn, cv2.MORPH_OPEN, np.ones((stroke, stroke))).astype(bool)
    if shapes.mean() >= PICTURED_SHARE_MIN and _is_shaded(luma[shapes]):
        return True
    boxes = cv2.connectedComponentsWithStats(shapes.astype(np.uint8))[2][1:, :4]
    large = boxes[boxes[:, 2:].min(axis=1) >= PICTURED_SIDE_MIN]
    areas = (np.s_[top : top + height, left : left + width] for left, top, width, height in large)
    return any(_is_shaded(luma[area][shapes[area]]) for area in areas)


def _is_shaded(shades: Array) -> bool:
    return bool(plain_pixels(shades).mean() < FILLED_SHARE_MIN)
