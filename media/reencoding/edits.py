"""What the writers of all formats share: the edit that they apply, the orientation, and the choice of a quality.

An edit sees each frame as viewers display it. The file keeps the orientation in which it was stored, so its EXIF, XMP,
thumbnail and gain map all stay true.
"""

from __future__ import annotations

import io
from bisect import bisect_left
from collections.abc import Callable, Iterable, Iterator, Sequence
from enum import IntEnum
from functools import cache
from typing import Any, Final, Protocol, TypeVar

import numpy as np
from PIL import Image
from PIL.Image import Transpose

from ..files.formats import format_of
from ..pixels.frames import AS_STORED, read_frames
from ..pixels.samples import RGBA, Box, Frame, Samples, turned

Setting = TypeVar("Setting")

QUALITIES: Final = range(20, 101, 5)
"""Those of WebP and AVIF among which a file's own is looked for."""
QUALITY_RAISED: Final = "It was encoded at a higher quality than the original, which the watermark needs."

INK_GAIN_MAX: Final = 4
"""An ink has little effect under much of another one. It is moved at most this many times as far as on white."""

_INVERSES: Final = {Transpose.ROTATE_90: Transpose.ROTATE_270, Transpose.ROTATE_270: Transpose.ROTATE_90}


class Survival(IntEnum):
    """What is left of an edit after lossy encoding."""

    LOST = 0
    WEAK = 1
    STURDY = 2


class Edit(Protocol):
    """A change to the frames of one file."""

    def apply(self, samples: Samples) -> Samples:
        """Return the next frame, changed, in an array of the same shape and type."""

    def survival(self, samples: Samples) -> Survival:
        """Judge the first frame as it was decoded again."""


def edited_frames(data: bytes, edit: Edit, turn: Transpose | None) -> Iterator[Samples]:
    """Yield the changed frames of a file in their stored orientation; `turn` displays them."""
    is_stored = format_of(data) in AS_STORED
    for frame in read_frames(data):
        yield as_stored(edit.apply((turned(frame, turn) if is_stored else frame).samples()), turn)


def as_stored(samples: Samples, turn: Transpose | None) -> Samples:
    """Undo the turn that displays a frame."""
    return samples if turn is None else turned(Frame.of(samples), _INVERSES.get(turn, turn)).samples()


def with_changed_boxes(frames: Iterable[Samples]) -> Iterator[tuple[Samples, Box]]:
    """Yield each frame with a box around all that differs from the frame before; it starts at even coordinates."""
    before = None
    for samples in frames:
        box = (0, 0, samples.shape[1], samples.shape[0])
        if before is not None and before.shape == samples.shape:
            differs = (samples != before).any(axis=2)
            rows, columns = np.flatnonzero(differs.any(axis=1)), np.flatnonzero(differs.any(axis=0))
            box = (0, 0, 1, 1)
            if len(rows):
                box = (int(columns[0]) & ~1, int(rows[0]) & ~1, int(columns[-1]) + 1, int(rows[-1]) + 1)
        yield samples, box
        before = samples


def channels_of(samples: Samples, *, is_grey: bool, has_alpha: bool) -> Samples:
    """Return the channels that a file stores: grey or RGB, with or without alpha."""
    colours = samples[..., :3]
    if is_grey:
        colours = ((colours.sum(axis=2, keepdims=True, dtype=np.uint32) + 1) // 3).astype(samples.dtype)
    if not has_alpha:
        return colours
    if samples.shape[2] < RGBA:
        return np.dstack((colours, np.full(samples.shape[:2], np.iinfo(samples.dtype).max, samples.dtype)))
    return np.dstack((colours, samples[..., 3])) if is_grey else samples


def inks_for(inks: Samples, rgb: Samples) -> Samples:
    """Return CMYK close to `inks` that Pillow converts to about this RGB. Black changes only where the colours cannot."""
    found = np.empty_like(inks)
    for row, (old, wanted) in enumerate(zip(inks, rgb, strict=True)):
        clear = 1 - old.astype(np.float32) / 255
        colours, black, aim = clear[:, :3], clear[:, 3:], wanted[:, :3] / np.float32(255)
        change = aim - np.rint(255 * colours * black) / 255
        moved = (colours + change / np.maximum(black, 1 / INK_GAIN_MAX)).clip(0, 1)
        rest = (change - (moved - colours) * black).mean(axis=1, keepdims=True)
        black = (black + rest / np.maximum(moved.mean(axis=1, keepdims=True), 1 / INK_GAIN_MAX)).clip(0, 1)
        found[row] = np.rint(255 * (1 - np.hstack((moved, black))))
    return found


def image_of(channels: Samples) -> Image.Image:
    """Return 8-bit grey or RGB, with or without alpha, as Pillow holds it."""
    return Image.fromarray(channels[..., 0] if channels.shape[2] == 1 else channels)


def encoded(image: Image.Image, decoder: str, **options: Any) -> bytes:
    """Return the file that Pillow writes."""
    file = io.BytesIO()
    image.save(file, decoder, **options)
    return file.getvalue()


def first_sturdy(
    settings: Sequence[Setting], encode: Callable[[Setting], bytes], edit: Edit, turn: Transpose | None
) -> Setting:
    """Return the first setting that leaves an edit sturdy, or else the first that leaves most of it.

    `encode` returns a file of the first frame in its stored orientation, without metadata.
    """
    results = []
    for setting in settings:
        results.append(edit.survival(turned(next(read_frames(encode(setting))), turn).samples()))
        if results[-1] is Survival.STURDY:
            break
    return settings[results.index(max(results))]


def choose_quality(
    encode: Callable[[int], bytes], size: int, edit: Edit, turn: Transpose | None
) -> tuple[int, tuple[str, ...]]:
    """Return the quality that gives about `size` bytes, or a higher one that the edit needs, and the note on that.

    WebP and AVIF files do not state their quality.
    """
    encode = cache(encode)
    at = min(bisect_left(QUALITIES, size, key=lambda quality: len(encode(quality))), len(QUALITIES) - 1)
    quality = first_sturdy([*QUALITIES[at:-1:2], QUALITIES[-1]], encode, edit, turn)
    return quality, () if quality == QUALITIES[at] else (QUALITY_RAISED,)
