"""Locates a square portrait in a crop that was aligned for face recognition.

Alignment scales and tilts a face until its landmarks meet a template. The usual templates show more than a tight
portrait has, so the crop is padded above and beside it, with one colour or by repeating the edge. In both cases
the brightness stays the same from the crop's border up to the portrait's edge. No face detector is needed.
"""

from collections.abc import Iterator
from dataclasses import replace
from typing import Final

import cv2
import numpy as np

from facechain.media.pixels.find_inner_image import TOLERANCE

from .common_grid import Array, Placement, WorkingCopy, resized, to_pixels
from .outlines import PLAIN_SHARE_MIN

SIDE_PIXELS: Final = 112
TILTS_DEGREES: Final = range(-14, 15)
TILTS_KEPT: Final = 2

PADDING_LEVELS_MAX: Final = 0.8
"""The mean change of brightness from row to row, in 8-bit levels, up to which the top rows may be padding."""

ROUNDING_LEVELS: Final = 0.1
EDGE_RATIO_MIN: Final = 1.5
"""How much more the brightness must change at the portrait's edge than in the padding before it."""

HIDDEN_SHARES: Final = (0.0, 0.025, 0.05)
"""If a side of the portrait is not in the crop, these guesses are made at how much of its width is missing."""


def padded_squares(luma: Array) -> Iterator[Placement]:
    """Yield guesses at where a square image lies in a padded crop of it, and nothing if there is no padding."""
    if not 0.8 <= luma.shape[1] / luma.shape[0] <= 1.25:
        return
    small = resized(luma, SIDE_PIXELS / luma.shape[0]).astype(np.float32)
    if np.abs(np.diff(small[:6], axis=0)).mean() > PADDING_LEVELS_MAX:
        return
    height, width = small.shape
    turns = [cv2.getRotationMatrix2D((width / 2, height / 2), tilt, 1) for tilt in TILTS_DEGREES]
    views = np.stack(
        [cv2.warpAffine(small, turn, (width, height), borderMode=cv2.BORDER_REPLICATE) for turn in turns]
    )
    columns = views[:, height // 3 : -height // 10].transpose(0, 2, 1)
    strips = (
        views[:, : 2 * height // 5, width // 5 : -width // 5],
        columns[:, : width // 4],
        columns[:, : -width // 4 : -1],
    )
    colour = float(small[0].mean()) if np.ptp(small[0]) <= TOLERANCE / 2 else None
    positions, ratios = np.stack([_edges(strip, colour) for strip in strips], axis=-1)
    scores = np.pad(ratios.sum(axis=1), 1)
    peaks = np.flatnonzero((scores[1:-1] >= scores[:-2]) & (scores[1:-1] > scores[2:]))
    for at in peaks[np.argsort(-scores[peaks + 1])][:TILTS_KEPT]:
        has_top, has_left, has_right = is_found = ratios[at] >= EDGE_RATIO_MIN
        if not (has_top and (has_left or has_right)):
            continue
        top, left, right = positions[at] * is_found
        to_crop = np.linalg.inv(np.vstack([turns[at], (0, 0, 1)]) @ to_pixels(small))
        for hidden in HIDDEN_SHARES[: 1 if has_left and has_right else None]:
            side = (width - left - right) / (1 - hidden)
            start = left if has_left else width - right - side
            yield to_crop @ [[side, 0, start - 0.5], [0, side, top - 0.5], [0, 0, 1]]


def without_repeated_edges(crop: WorkingCopy, placement: Placement) -> WorkingCopy:
    """Blacken the pixels around the image at `placement` if they only repeat its edge, so that they count as a frame."""
    inner = np.empty((SIDE_PIXELS, SIDE_PIXELS))
    matrix = (to_pixels(crop.luma) @ placement @ np.linalg.inv(to_pixels(inner)))[:2]
    flags, border, size = cv2.INTER_LINEAR | cv2.WARP_INVERSE_MAP, cv2.BORDER_REPLICATE, crop.luma.shape[::-1]
    upright = cv2.warpAffine(crop.luma, matrix, inner.shape, flags=flags, borderMode=border)
    outside = cv2.warpAffine(np.ones_like(upright), matrix, size) == 0
    differs = cv2.absdiff(crop.luma, cv2.warpAffine(upright, matrix, size, borderMode=border)) > TOLERANCE
    if differs[outside].sum() > (1 - PLAIN_SHARE_MIN) * outside.sum():
        return crop
    return replace(crop, luma=crop.luma * ~outside)


def _edges(strips: Array, colour: float | None) -> Array:
    """Return after how many rows the padding ends in each strip, and how distinctly, as two rows.

    `colour` is the brightness of plain padding, or None if the padding repeats the edge.
    """
    steps = np.abs(np.diff(strips, axis=1)).mean(axis=2)
    # An edge is blurred over two rows, so the row just before it is not counted as padding.
    before = np.pad(np.maximum.accumulate(steps, axis=1), ((0, 0), (2, 0)), "edge")[:, :-2]
    if colour is None:
        ratios = steps / (before + ROUNDING_LEVELS) * (before <= 2 * PADDING_LEVELS_MAX)
    else:
        is_padded = np.abs(strips[:, :1] - colour).mean(axis=2) <= TOLERANCE / 2
        ringing = steps.max(axis=1, keepdims=True) / 10
        ratios = steps / (before + ROUNDING_LEVELS + ringing) * is_padded
    rows = (ratios.argmax(axis=1)[:, None] + (-1, 0, 1)).clip(0, steps.shape[1] - 1)
    ends = np.average(rows + 1, axis=1, weights=np.take_along_axis(steps, rows, axis=1) + 1e-6)
    # A colour ends with one large step. After a repeated edge the steps stay large, so their mean is a row late.
    return np.stack([ends - (colour is None), ratios.max(axis=1)])
