"""The picture inside a picture: behind a plain border, or on a page with text around it.

Owns the search for its rectangle. The ground is one colour. Where whole lines of a part show nothing else, they divide
it, first from top to bottom, then from left to right, and so on; what has the longest shorter side in the end is the
picture, since text falls apart into its lines.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    from collections.abc import Iterator

    import numpy as np
    from numpy.typing import NDArray

Box = tuple[int, int, int, int]
"""Top, bottom, left, right; the second and the fourth are behind the last sample."""

SIDE_MIN: Final = 16
"""Shortest side of a picture that is looked for."""

SHARE_MIN: Final = 1 / 32
"""Nor is it shorter than this share of the whole picture's longer side."""

SAMPLES_A_SIDE: Final = 512
"""Of a larger picture, every second or n-th sample is looked at first."""

TONES: Final = 16
"""Steps of each channel when colours are counted."""

TOLERANCE: Final = 10
"""Difference in any channel up to which a sample still has the colour of the ground; JPEG files need some."""

SPECKS: Final = 0.01
"""Share of other samples that a line of the ground may have."""


def find_framed(samples: NDArray[np.uint8]) -> tuple[Box, ...]:
    """Return where a picture may lie in one of shape (height, width, 3): at most one place for each likely ground."""
    step = max(1, max(samples.shape[:2]) // SAMPLES_A_SIDE)
    coarse = samples[::step, ::step]
    found: dict[Box, None] = {}
    for ground in _grounds(coarse):
        box = _largest(_differs(coarse, ground), max(SIDE_MIN / step, SHARE_MIN * max(coarse.shape)))
        if box is not None:
            found[_refine(samples, ground, box, step)] = None
    found.pop((0, samples.shape[0], 0, samples.shape[1]), None)
    return tuple(found)


def _grounds(samples: NDArray[np.uint8]) -> Iterator[NDArray[np.int16]]:
    """Yield the most common colour along the outer edge, and that of the whole picture if it is another."""
    import numpy as np

    edge = np.concatenate([samples[0], samples[-1], samples[:, 0], samples[:, -1]])
    first = _most_common(edge)
    yield first
    second = _most_common(samples.reshape(-1, 3))
    if np.abs(first - second).max() > TOLERANCE:
        yield second


def _most_common(colours: NDArray[np.uint8]) -> NDArray[np.int16]:
    """Return the mean of the colours in the fullest of the boxes into which they are sorted."""
    import numpy as np

    red, green, blue = (colours // (256 // TONES)).astype(np.intp).T
    boxes = (red * TONES + green) * TONES + blue
    common = np.bincount(boxes).argmax()
    found: NDArray[np.int16] = colours[boxes == common].mean(axis=0).round().astype(np.int16)
    return found


def _differs(samples: NDArray[np.uint8], ground: NDArray[np.int16]) -> Any:
    """Tell of each sample whether it has another colour than the ground."""
    import numpy as np

    low, high = (np.clip(ground + end, 0, 255).astype(np.uint8) for end in (-TOLERANCE, TOLERANCE))
    found = np.zeros(samples.shape[:2], dtype=np.bool_)
    for channel in range(3):
        # What is below the lowest wraps around and is above the span as well.
        found |= samples[..., channel] - low[channel] > high[channel] - low[channel]
    return found


def _largest(differs: Any, side_min: float) -> Box | None:
    """Return the part with the longest shorter side that no line of the ground divides; None when all are small."""
    best: Box | None = None
    waiting: list[tuple[Box, int, int]] = [((0, differs.shape[0], 0, differs.shape[1]), 0, 0)]
    while waiting:
        box, axis, whole = waiting.pop()
        if min(box[1] - box[0], box[3] - box[2]) < side_min:
            continue
        if whole == 2:
            best, side_min = box, min(box[1] - box[0], box[3] - box[2]) + 0.5
            continue
        parts = _divide(differs, box, axis)
        is_whole = parts == [box]
        waiting += ((part, 1 - axis, whole + 1 if is_whole else 1) for part in parts)
    return best


def _divide(differs: Any, box: Box, axis: int) -> list[Box]:
    """Cut a part at the lines of the ground: its rows (axis 0) or its columns."""
    import numpy as np

    top, bottom, left, right = box
    filled = differs[top:bottom, left:right].mean(axis=1 - axis) > SPECKS
    edges = np.flatnonzero(np.diff(np.concatenate([[False], filled, [False]]).astype(np.int8))).tolist()
    spans = zip(edges[::2], edges[1::2], strict=True)
    if axis == 0:
        return [(top + start, top + end, left, right) for start, end in spans]
    return [(top, bottom, left + start, left + end) for start, end in spans]


def _refine(samples: NDArray[np.uint8], ground: NDArray[np.int16], box: Box, step: int) -> Box:
    """Return a place that was found among every n-th sample, to the sample."""
    height, width = samples.shape[:2]
    top, bottom, left, right = box[0] * step, (box[1] - 1) * step + 1, box[2] * step, (box[3] - 1) * step + 1
    rows, columns = slice(top, bottom), slice(left, right)

    def filled(part: NDArray[np.uint8], axis: int) -> int:
        return int((_differs(part, ground).mean(axis=1 - axis) > SPECKS).sum())

    return (
        top - filled(samples[max(0, top - step + 1) : top, columns], 0),
        bottom + filled(samples[bottom : min(height, bottom + step - 1), columns], 0),
        left - filled(samples[rows, max(0, left - step + 1) : left], 1),
        right + filled(samples[rows, right : min(width, right + step - 1)], 1),
    )
