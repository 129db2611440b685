"""Hides a face under an oval with a soft rim, or everything in a rectangle, such as a number plate.

An ordinary blur keeps a weakened copy of every detail, and can be partly undone. These covers cannot: the
pixels are erased, and the cover is drawn from at most 25 rounded mean colours of them. A fill uses none: it
hides a face under a plain grey oval, and continues the surrounding colours into a rectangle.
"""

from dataclasses import dataclass
from enum import StrEnum
from typing import Final

import cv2
import numpy as np

from facechain.media.faces.alignment import Array, Box, clipped, within

FILL: Final = 96
"""The grey level (0 to 255) that hides a face when there are no surrounding pixels to take a colour from."""
CELLS: Final = 5
"""The blur or mosaic that hides a face uses a grid of mean colours with at most this many cells a side."""
CELL_PIXELS_MIN: Final = 4
COLOUR_STEP: Final = 8
"""The mean colours of a blur or mosaic are rounded to multiples of this many levels (of 255)."""
OVAL_SIZE: Final = 1.15
"""Width and height of the oval that hides a face, as a multiple of those of the face's box."""
FITTED_OVAL_SIZE: Final = 1.0
"""The same for the fill of an aligned face. The box has a margin, so the oval still exceeds the face by a fifth."""
DOUBTFUL_OVAL_SIZE: Final = 0.95
"""The same for a doubtful detection."""
SMALLER_OVAL_PIXELS_MIN: Final = 32
"""A lower box always gets `OVAL_SIZE`: the detector is less exact there, and a larger cover harms little."""
OVAL_EXPONENT: Final = 2.4
"""The exponent of the superellipse that hides a face. It is squarer than an ellipse (2), to include jaw and temples."""
SOFT_RIM: Final = 0.2
"""Width of the soft edge around the oval that hides a face, as a fraction of the oval's radius."""
NARROW_RIM: Final = 0.05
"""The same for a fill and for the smaller ovals. A grey oval with a wide rim would look like fog."""
SHADES: Final = (178, 118)
"""The grey levels of a filled oval at its lightest and its darkest point."""

_GRID: Final = 12
_POINTS: Final = (np.arange(_GRID) + 1j * np.arange(_GRID)[:, None]).ravel()
_NEARNESS: Final[Array] = (1 / (np.abs(_POINTS - _POINTS[:, None]) ** 2 + 1) ** 2).astype(np.float32)


class Cover(StrEnum):
    """How a face or a rectangle is hidden."""

    BLUR = "blur"
    """A smooth blend of a few mean colours of the hidden area."""
    MOSAIC = "mosaic"
    """A few large tiles in the mean colours of the hidden area."""
    FILL = "fill"
    """A grey oval over a face, and the surrounding colours in a rectangle. Nothing of the hidden area is used."""


@dataclass(frozen=True, slots=True, kw_only=True)
class CoverArea:
    """A blur, mosaic or fill that will hide one area of an image, with the few mean colours that it needs.

    Create all of an image's covers first, then `erase` them all, and then `draw` them. No cover can then take
    its colours from a neighbouring face.
    """

    cover: Cover
    is_oval: bool
    box: Box
    """The rectangle around the pixels that are erased."""
    outer: Box
    """The rectangle around all pixels that hiding this area changes or reads, including the soft edge."""
    weight: Array
    """The opacity of the blur, mosaic or fill at each pixel of the rectangle `outer`.

    Where it is 1, the real pixel is erased.
    """
    colours: Array | None
    """A tiny image of the hidden area's mean colours, or of a grey oval's shades; None to continue the surroundings."""

    @classmethod
    def of(cls, image: Array, box: Box, cover: Cover, *, is_oval: bool, size: float = OVAL_SIZE) -> CoverArea:
        """Prepare to hide the rectangle `box` of an RGB image, or with `is_oval` an oval around the face in that box."""
        box = clipped(box, image)
        size = size if box[3] - box[1] >= SMALLER_OVAL_PIXELS_MIN else max(size, OVAL_SIZE)
        rim = NARROW_RIM if size < OVAL_SIZE or cover is Cover.FILL else SOFT_RIM
        fill = _shades() if is_oval else None
        outer, weight = _oval(box, image, size, rim) if is_oval else _rectangle(box, image, cover)
        left, top, width, height = cv2.boundingRect((weight == 1).astype(np.uint8))
        left, top = left + outer[0], top + outer[1]
        return cls(
            cover=cover,
            is_oval=is_oval,
            box=(left, top, left + width, top + height),
            outer=outer,
            weight=weight,
            colours=fill if cover is Cover.FILL else _mean_colours(within(image, outer)),
        )

    def erase(self, image: Array, kept: Array) -> None:
        """Set the pixels that are to be hidden to 0, both in `image` and in `kept`, the mask of untouched pixels."""
        hidden = self.weight == 1
        within(image, self.outer)[hidden] = within(kept, self.outer)[hidden] = 0

    def draw(self, image: Array, kept: Array) -> None:
        """Draw the blur, mosaic or fill into `image`. The mask `kept` is 0 at erased pixels, and 255 elsewhere."""
        part = within(image, self.outer)
        colours = _continued(part, within(kept, self.outer)) if self.colours is None else self.colours
        interpolation = cv2.INTER_NEAREST_EXACT if self.cover is Cover.MOSAIC else cv2.INTER_CUBIC
        new = cv2.resize(colours, part.shape[1::-1], interpolation=interpolation)
        part[:] = cv2.blendLinear(new, part, self.weight, 1 - self.weight)


def oval_size_around(box: Box, points: Array) -> float:
    """Return how large the oval around `box` must be to cover all `points` with full opacity.

    The size is a multiple of the box's size. `points` has one row of x and y for each point.
    """
    low, high = np.array(box[:2]), np.array(box[2:])
    offsets = np.abs(2 * points - (low + high - 1)) / np.maximum(high - low, 1)
    return 0.001 + float((offsets**OVAL_EXPONENT).sum(axis=1).max(initial=0) ** (1 / OVAL_EXPONENT))


def _oval(box: Box, image: Array, size: float, rim: float) -> tuple[Box, Array]:
    """Return the rectangle around the oval that hides the face in `box`, and the oval's opacity in it.

    A face whose box touches an edge of the image continues beyond it, so the oval does not narrow there.
    """
    spans, powers = [], []
    for low, high, length in zip(box[:2], box[2:], image.shape[1::-1], strict=True):
        middle, radius = (low + high - 1) / 2, size * (high - low) / 2
        reach = radius * (1 + rim) + 1
        spans.append((max(round(middle - reach), 0), min(round(middle + reach) + 1, length)))
        offsets = (np.arange(*spans[-1], dtype=np.float32) - middle) / radius
        offsets = np.clip(offsets, 0 if low == 0 else -2, 0 if high == length else 2)
        powers.append(np.abs(offsets) ** OVAL_EXPONENT)
    distance = (powers[0] + powers[1][:, None]) ** (1 / OVAL_EXPONENT)
    fade = np.clip((distance - 1) / rim, 0, 1)
    (left, right), (top, bottom) = spans
    return (left, top, right, bottom), (1 - fade * fade * (3 - 2 * fade)).astype(np.float32)


def _rectangle(box: Box, image: Array, cover: Cover) -> tuple[Box, Array]:
    """Return (enlarged rectangle, opacity mask) for hiding exactly the rectangle `box`.

    A fill needs the added margin to take its colours from. The mask is 1 inside `box`, and 0 in the margin.
    """
    left, top, right, bottom = box
    margin = min(right - left, bottom - top) // 10 + 2 if cover is Cover.FILL else 0
    outer = clipped((left - margin, top - margin, right + margin, bottom + margin), image)
    weight = np.zeros(within(image, outer).shape[:2], np.float32)
    weight[top - outer[1] : bottom - outer[1], left - outer[0] : right - outer[0]] = 1
    return outer, weight


def _shades() -> Array:
    """Return a tiny grey image that is lit from above like a head. It is the same for every face."""
    distance = np.abs(_POINTS / (_GRID - 1) - (0.5 + 0.35j)).reshape(_GRID, _GRID, 1)
    grey = np.interp(distance**2, (0, 0.4), SHADES)
    return np.asarray(np.rint(grey).repeat(3, axis=2), np.uint8)


def _mean_colours(part: Array) -> Array:
    """Shrink an image to a grid of at most `CELLS` x `CELLS` rounded colours."""
    cell = max(max(part.shape[:2]) / CELLS, CELL_PIXELS_MIN)
    size = [max(round(side / cell), 1) for side in part.shape[1::-1]]
    means = cv2.resize(part, size, interpolation=cv2.INTER_AREA)
    return np.asarray(means // COLOUR_STEP * COLOUR_STEP + COLOUR_STEP // 2, np.uint8)


def _continued(part: Array, kept: Array) -> Array:
    """Return a tiny copy of the image `part` in which erased pixels (`kept` is 0) take the colours around them."""
    colour, share = (
        cv2.resize(plane.astype(np.float32), (_GRID, _GRID), interpolation=cv2.INTER_AREA).reshape(
            _GRID**2, -1
        )
        for plane in (cv2.bitwise_and(part, part, mask=kept), kept)
    )
    mixed = (_NEARNESS @ colour + 1e-9 * FILL) / (_NEARNESS @ share / 255 + 1e-9)
    return np.asarray(np.rint(mixed).clip(0, 255), np.uint8).reshape(_GRID, _GRID, 3)
