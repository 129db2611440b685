"""Compares an anonymised result with another image that may be the same photograph, at any size and rotation.

No original is needed. Two images are the same photograph if they agree outside the areas that the result hides.
If they differ inside, the other image lacks those covers. A cropped copy is not recognised.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Final

import cv2
import numpy as np

from facechain.media.anonymization.anonymization_json import ResultEntry
from facechain.media.anonymization.conversion.output_options import Size, converted, scaled_box
from facechain.media.anonymization.match_result_to_original import shows_original
from facechain.media.anonymization.strip_metadata import BareImage
from facechain.media.faces.alignment import Array, Box, clipped, within
from facechain.media.formats.identification import JPEG

TURNS: Final = 8
"""The number of ways to rotate and mirror an image. A copy is often turned, because it has lost its EXIF."""
MINIATURE_SIDE: Final = 32
SAME_GRADIENTS: Final = 0.8
"""Two miniatures show the same photograph if their gradients correlate this well."""
GRADIENTS_MIN: Final = 200
"""With fewer gradients outside its hidden areas, out of 1,984, a result says too little about its photograph."""
AREA_SIDE: Final = 16
"""A hidden area is compared in a copy of at most this many pixels a side, which has little compression noise."""
AREA_TOLERANCE: Final = 6
"""Brightness levels by which a copy of a hidden area may differ, beyond twice the difference around that area."""
NEARER: Final = 0.7
"""An area may show the original if it is at most this many times as far from it as from the result."""
BAR_LEVEL: Final = 16
"""A row or column at the edge of a thumbnail belongs to a black bar if its mean brightness is lower."""


def miniature(rgb: Array) -> Array:
    """Return a small grey square of a whole image."""
    return _grey(rgb, (MINIATURE_SIDE, MINIATURE_SIDE))


def turned_gradients(small: Array) -> Array:
    """Return the gradients of a miniature, with a row for each of the `TURNS`."""
    return np.stack([_gradients(_turned(small, turn)) for turn in range(TURNS)])


def without_bars(image: BareImage) -> BareImage:
    """Cut off the equal black bars with which a camera fills its thumbnails to 160 x 120 pixels."""
    is_lit = [image.rgb.mean(axis=(axis, 2)) >= BAR_LEVEL for axis in (0, 1)]
    spans = [(int(line.argmax()), int(line[::-1].argmax()), len(line)) for line in is_lit]
    columns, rows = (
        slice(first, length - last) if abs(first - last) <= 1 else slice(None)
        for first, last, length in spans
    )
    return replace(image, rgb=image.rgb[rows, columns], alpha=None)


@dataclass(frozen=True, slots=True, kw_only=True)
class Scene:
    """The coarse pattern of a photograph, as far as its results leave it visible."""

    gradients: Array
    """NaN where something is hidden."""

    @classmethod
    def of(cls, small: Array, *entries: ResultEntry) -> Scene:
        """Take the pattern from a miniature, without the areas that `entries` hide."""
        small = small.copy()
        for entry in entries:
            for box in hidden_at(entry, (MINIATURE_SIDE, MINIATURE_SIDE)):
                within(small, box)[:] = np.nan
        return cls(gradients=_gradients(small))

    @property
    def is_recognizable(self) -> bool:
        """Whether enough is visible to tell the photograph from others."""
        return bool(np.isfinite(self.gradients).sum() >= GRADIENTS_MIN)

    def find_in(self, images: Array) -> dict[int, int]:
        """Search the stacked `turned_gradients` of images. Return the position and turn of those with this scene."""
        is_visible, own = np.isfinite(self.gradients).astype(np.float32), np.nan_to_num(self.gradients)
        noise = is_visible.sum() / 4 + 1  # makes two plain backgrounds agree
        energies = np.einsum("itg,itg,g->it", images, images, is_visible)
        scores = (images @ own + noise) / np.sqrt((energies + noise) * (own @ own + noise))
        found = np.flatnonzero(scores.max(axis=1) >= SAME_GRADIENTS)
        return {int(at): int(scores[at].round(3).argmax()) for at in found}


class CopyComparison:
    """An image that has the scene of a result after `turn`. The two are compared at the size of the smaller."""

    def __init__(self, image: BareImage, turn: int, result: BareImage, entry: ResultEntry) -> None:
        flat = _at_size(image, image.size)
        upright = replace(flat, rgb=np.ascontiguousarray(_turned(flat.rgb, turn)))
        self._size = min(upright.size[0], entry.width), min(upright.size[1], entry.height)
        self._image, self._result = _at_size(upright, self._size), _at_size(result, self._size)
        self._is_rectangle = {
            scaled: box in entry.boxes
            for box, scaled in zip(entry.hidden, hidden_at(entry, self._size), strict=True)
        }

    def has_same_covers(self) -> bool:
        """Return whether the image looks like the result in every hidden area."""
        distances = (self._distances(self._result, box) for box in self._is_rectangle)
        return all(inside <= AREA_TOLERANCE + 2 * around for inside, around in distances)

    def shows_hidden(self, original: BareImage) -> bool:
        """Return whether the image looks like the photograph `original` in any hidden area."""
        original = _at_size(original, self._size)
        return any(
            self._distances(original, box)[0] + 1 < NEARER * self._distances(self._result, box)[0]
            and shows_original(original, self._image, box, is_rectangle=is_rectangle)
            for box, is_rectangle in self._is_rectangle.items()
        )

    def is_nearer_to_result(self, original: BareImage) -> bool:
        """Return whether all hidden areas together are nearer to the result. This works with faces of a few pixels."""
        mask = _mask(list(self._is_rectangle), (0, 0, *self._size), self._size).view(np.uint8)
        to_result, to_original = (
            cv2.norm(self._image.rgb, other.rgb, cv2.NORM_L2, mask)
            for other in (self._result, _at_size(original, self._size))
        )
        return to_result < to_original

    def _distances(self, other: BareImage, box: Box) -> tuple[float, float]:
        """Return by how many levels the image differs from `other` in `box` and around it, apart from its tones."""
        left, top, right, bottom = box
        margin = max(right - left, bottom - top) // 2 + 2
        outer = clipped((left - margin, top - margin, right + margin, bottom + margin), other.rgb)
        full = outer[2] - outer[0], outer[3] - outer[1]
        size = min(full[0], 2 * AREA_SIDE), min(full[1], 2 * AREA_SIDE)
        one, two = (_grey(within(image.rgb, outer), size) for image in (self._image, other))
        is_inside, is_around = _mask([box], outer, size), ~_mask(list(self._is_rectangle), outer, size)
        if not is_around.any():
            return float((one - two)[is_inside].std()), 0
        contrast = (two[is_around].std() + AREA_TOLERANCE) / (one[is_around].std() + AREA_TOLERANCE)
        difference = contrast * one - two
        return float(difference[is_inside].std()), float(difference[is_around].std())


def hidden_at(entry: ResultEntry, size: Size) -> list[Box]:
    """Return the hidden areas of a result, in pixels of a copy of `size`."""
    return [scaled_box(box, (entry.width, entry.height), size) for box in entry.hidden]


def _mask(boxes: Sequence[Box], outer: Box, size: Size) -> Array:
    """Return where `boxes` lie in the rectangle `outer`, after it is reduced to `size`."""
    mask, full = np.zeros(size[::-1], np.bool_), (outer[2] - outer[0], outer[3] - outer[1])
    shifted = (np.array(boxes) - outer[:2] * 2).clip(0, full * 2)
    for box in shifted[(shifted[:, :2] < shifted[:, 2:]).all(axis=1)].tolist():
        within(mask, scaled_box(box, full, size))[:] = True
    return mask


def _at_size(image: BareImage, size: Size) -> BareImage:
    """Return an image at `size`, laid over white."""
    return converted(image, size, JPEG, None)


def _grey(rgb: Array, size: Size) -> Array:
    return cv2.resize(cv2.cvtColor(rgb, cv2.COLOR_RGB2GRAY), size, interpolation=cv2.INTER_AREA).astype(
        np.float32
    )


def _turned(image: Array, turn: int) -> Array:
    return np.rot90(image[:, ::-1] if turn >= TURNS // 2 else image, turn)


def _gradients(small: Array) -> Array:
    return np.concatenate([np.diff(small, axis=axis).ravel() for axis in (0, 1)])
