"""Locates an image inside a larger one, for example within a plain border or in a screenshot of a page.

The background is assumed to be one colour. The image is split recursively along rows and columns that show
only background (an XY-cut). The region whose shorter side is longest wins, because text falls apart into thin
lines.
"""

from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    from collections.abc import Iterator

    import numpy as np
    from numpy.typing import NDArray

Box = tuple[int, int, int, int]
"""A rectangle as (top, bottom, left, right), with bottom and right exclusive."""

SIDE_MIN: Final = 16
"""Minimum side length, in pixels, of an image that is located inside a border or a screenshot."""

SHARE_MIN: Final = 1 / 32
"""Minimum side length of an image found inside a screenshot or border, as a fraction of the outer longer side."""

SAMPLES_A_SIDE: Final = 512
"""A large screenshot is reduced to about this many pixels a side before an image is searched for in it."""

TONES: Final = 16
"""The number of histogram bins per channel for finding the most common colour."""

TOLERANCE: Final = 10
"""How far (of 255) each channel of a background pixel may differ from the background colour, to allow for JPEG noise."""

SPECKS: Final = 0.01
"""A row or column still counts as background if at most this fraction of its pixels differs."""


def find_inner_images(samples: NDArray[np.uint8]) -> tuple[Box, ...]:
    """Find where an image may lie inside a border or a screenshot, given as an RGB array.

    Up to two guesses are made for the background colour, and each gives at most one rectangle.
    """
    step = max(1, max(samples.shape[:2]) // SAMPLES_A_SIDE)
    coarse = samples[::step, ::step]
    found: dict[Box, None] = {}
    for background in _backgrounds(coarse):
        box = _largest(_differs(coarse, background), max(SIDE_MIN / step, SHARE_MIN * max(coarse.shape)))
        if box is not None:
            found[_refine(samples, background, box, step)] = None
    found.pop((0, samples.shape[0], 0, samples.shape[1]), None)
    return tuple(found)


def _backgrounds(samples: NDArray[np.uint8]) -> Iterator[NDArray[np.int16]]:
    """Yield likely background colours: the most common on the edge, and the most common overall if it differs."""
    import numpy as np

    edge = np.concatenate([samples[0], samples[-1], samples[:, 0], samples[:, -1]])
    first = _most_common(edge)
    yield first
    second = _most_common(samples.reshape(-1, 3))
    if np.abs(first - second).max() > TOLERANCE:
        yield second


def _most_common(colours: NDArray[np.uint8]) -> NDArray[np.int16]:
    """Return the most common colour among RGB pixels. Similar colours count as one, and are averaged."""
    import numpy as np

    channels = np.ascontiguousarray(colours.T)
    red, green, blue = channels // (256 // TONES)
    boxes = (red.astype(np.uint16) * TONES + green) * TONES + blue
    is_common = boxes == int(np.bincount(boxes).argmax())
    found: NDArray[np.int16] = np.rint([channel[is_common].mean() for channel in channels]).astype(np.int16)
    return found


def _differs(samples: NDArray[np.uint8], background: NDArray[np.int16]) -> Any:
    """Return a boolean mask of the pixels that differ from the background colour."""
    import numpy as np

    low, high = (np.clip(background + end, 0, 255).astype(np.uint8) for end in (-TOLERANCE, TOLERANCE))
    found = np.zeros(samples.shape[:2], dtype=np.bool_)
    for channel in range(3):
        # Values below `low` wrap around in uint8, so one comparison tests both bounds.
        found |= samples[..., channel] - low[channel] > high[channel] - low[channel]
    return found


def _largest(differs: Any, side_min: float) -> Box | None:
    """Split a mask of non-background pixels along its empty rows and columns, and return the largest rectangle.

    Rectangles are ranked by their shorter side. Return None if that is below `side_min` pixels for all of
    them.
    """
    best: Box | None = None
    waiting: list[tuple[Box, int, int]] = [((0, differs.shape[0], 0, differs.shape[1]), 0, 0)]
    while waiting:
        box, axis, unsplit_axes = waiting.pop()
        if min(box[1] - box[0], box[3] - box[2]) < side_min:
            continue
        if unsplit_axes == 2:
            best, side_min = box, min(box[1] - box[0], box[3] - box[2]) + 0.5
            continue
        parts = _divide(differs, box, axis)
        is_whole = parts == [box]
        waiting += ((part, 1 - axis, unsplit_axes + 1 if is_whole else 1) for part in parts)
    return best


def _divide(differs: Any, box: Box, axis: int) -> list[Box]:
    """Split a region at the rows (axis 0) or columns (axis 1) that show only background."""
    import numpy as np

    top, bottom, left, right = box
    filled = differs[top:bottom, left:right].mean(axis=1 - axis) > SPECKS
    edges = np.flatnonzero(np.diff(np.concatenate([[False], filled, [False]]).astype(np.int8))).tolist()
    spans = zip(edges[::2], edges[1::2], strict=True)
    if axis == 0:
        return [(top + start, top + end, left, right) for start, end in spans]
    return [(top, bottom, left + start, left + end) for start, end in spans]


def _refine(samples: NDArray[np.uint8], background: NDArray[np.int16], box: Box, step: int) -> Box:
    """Convert a rectangle found in the subsampled image to exact pixel coordinates."""
    height, width = samples.shape[:2]
    top, bottom, left, right = box[0] * step, (box[1] - 1) * step + 1, box[2] * step, (box[3] - 1) * step + 1
    rows, columns = slice(top, bottom), slice(left, right)

    def filled(part: NDArray[np.uint8], axis: int) -> int:
        return int((_differs(part, background).mean(axis=1 - axis) > SPECKS).sum())

    return (
        top - filled(samples[max(0, top - step + 1) : top, columns], 0),
        bottom + filled(samples[bottom : min(height, bottom + step - 1), columns], 0),
        left - filled(samples[rows, max(0, left - step + 1) : left], 1),
        right + filled(samples[rows, right : min(width, right + step - 1)], 1),
    )
