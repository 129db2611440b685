"""Provides shared helpers for writing an image file again after its pixels were edited, as by a watermark.

It defines the `Edit` interface, handles EXIF rotation, and chooses the quality for lossy formats. Each frame
is turned upright for the edit and turned back afterwards, so the file's EXIF, XMP, thumbnail and gain map
stay correct.
"""

import io
from bisect import bisect_left
from collections.abc import Callable, Iterable, Iterator, Sequence
from enum import IntEnum
from functools import cache
from typing import Any, Final, Protocol

import numpy as np
from PIL import Image
from PIL.Image import Transpose

from facechain.media.formats.identification import format_of
from facechain.media.pixels.frames import AS_STORED, read_frames
from facechain.media.pixels.full_depth_frame import RGBA, Box, Frame, Samples, turned

QUALITIES: Final = range(20, 101, 5)
"""The WebP and AVIF qualities that are searched to estimate the original file's quality."""
QUALITY_RAISED: Final = "It was encoded at a higher quality than the original to preserve the watermark."

INK_GAIN_MAX: Final = 4
"""When a CMYK image is edited, a change to one ink is amplified by at most this factor.

Amplifying is needed in dark areas, where the other inks would hide the change.
"""

_INVERSES: Final = {Transpose.ROTATE_90: Transpose.ROTATE_270, Transpose.ROTATE_270: Transpose.ROTATE_90}


class Survival(IntEnum):
    """How well a pixel edit, such as a watermark, survived lossy encoding."""

    LOST = 0
    WEAK = 1
    STURDY = 2


class Edit(Protocol):
    """A change to the pixels of each frame of one file, such as adding a watermark."""

    def apply(self, samples: Samples) -> Samples:
        """Edit the next frame, and return an array of the same shape and type."""

    def survival(self, samples: Samples) -> Survival:
        """Report how well this edit survived lossy encoding. `samples` is the first frame, encoded and decoded."""


def edited_frames(data: bytes, edit: Edit, turn: Transpose | None) -> Iterator[Samples]:
    """Apply `edit` to each frame of an image file, and yield the results.

    `turn` is the rotation that makes a frame upright. Each frame is edited upright, and then rotated back.
    """
    is_stored = format_of(data) in AS_STORED
    for frame in read_frames(data):
        yield as_stored(edit.apply((turned(frame, turn) if is_stored else frame).samples()), turn)


def as_stored(samples: Samples, turn: Transpose | None) -> Samples:
    """Convert an upright frame back to its stored orientation, by undoing `turn`."""
    return samples if turn is None else turned(Frame.of(samples), _INVERSES.get(turn, turn)).samples()


def with_changed_boxes(frames: Iterable[Samples]) -> Iterator[tuple[Samples, Box]]:
    """Yield each frame of an animation with the rectangle in which it differs from the previous frame.

    The rectangle's left and top coordinates are even, as WebP requires.
    """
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
    """Convert RGB or RGBA samples to the channels that a file stores: grey or RGB, with or without alpha."""
    colours = samples[..., :3]
    if is_grey:
        colours = ((colours.sum(axis=2, keepdims=True, dtype=np.uint32) + 1) // 3).astype(samples.dtype)
    if not has_alpha:
        return colours
    if samples.shape[2] < RGBA:
        return np.dstack((colours, np.full(samples.shape[:2], np.iinfo(samples.dtype).max, samples.dtype)))
    return np.dstack((colours, samples[..., 3])) if is_grey else samples


def inks_for(inks: Samples, rgb: Samples) -> Samples:
    """Apply an edit that was made in RGB to a CMYK image, and return the new CMYK values.

    `inks` is the original CMYK array, and `rgb` is how the result should look. Black ink changes only where
    cyan, magenta and yellow cannot make the change.
    """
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
    """Convert an 8-bit grey or RGB array, with or without alpha, to a Pillow image."""
    return Image.fromarray(channels[..., 0] if channels.shape[2] == 1 else channels)


def encoded(image: Image.Image, decoder: str, **options: Any) -> bytes:
    """Encode an image and return the file's bytes. `decoder` is Pillow's name for the format, such as "PNG"."""
    file = io.BytesIO()
    image.save(file, decoder, **options)
    return file.getvalue()


def first_sturdy[Setting](
    settings: Sequence[Setting], encode: Callable[[Setting], bytes], edit: Edit, turn: Transpose | None
) -> Setting:
    """Return the first encoder setting under which a pixel edit, such as a watermark, survives with a safety margin.

    If there is none, return the setting that preserves the edit best. `encode` takes a setting and returns a
    trial file of the first frame, without metadata. `turn` is the rotation that makes that frame upright.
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
    """Choose the WebP or AVIF quality at which `encode` gives about `size` bytes, and return (quality, notes).

    These formats do not state their quality, so it is estimated from `size`, the size of the original. If the
    pixel edit would not survive at that quality, a higher one is chosen, and `notes` tells the user so.
    """
    encode = cache(encode)
    at = min(bisect_left(QUALITIES, size, key=lambda quality: len(encode(quality))), len(QUALITIES) - 1)
    quality = first_sturdy([*QUALITIES[at:-1:2], QUALITIES[-1]], encode, edit, turn)
    return quality, () if quality == QUALITIES[at] else (QUALITY_RAISED,)
