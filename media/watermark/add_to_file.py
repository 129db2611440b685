"""Adds a watermark to every frame of an image file, preserving the file's format and metadata.

The watermark algorithms work on opaque 8-bit RGB. This module applies them to transparent, 16-bit and
animated images, and decides whether enough of the watermark survives lossy encoding. `media.reencoding`
writes each format.
"""

import io
from typing import Final

import numpy as np
from PIL import Image

from facechain.media.errors import MarkError, WatermarkImpossibleError
from facechain.media.pixels.full_depth_frame import OPAQUE, RGBA, STRIP_PIXELS, Samples, flatten
from facechain.media.pixels.pixel_hashing import Pixels, decode_as_displayed
from facechain.media.pixels.scaling import reduced
from facechain.media.reencoding.edit_helpers import Survival, encoded
from facechain.media.reencoding.edit_result import EditedFile
from facechain.media.reencoding.reencode import reencode

from .embedding import LEAST_SIDE, Replaced, without_watermark
from .interface import BUILT_IN_WATERMARKS, Watermarks

GAINS: Final = (1.0, 1.5, 2.0)
"""Watermark strength multipliers that are tried in turn on an image with alpha.

Transparent regions carry no watermark, so the rest may need a stronger one.
"""
ALPHA_GAIN_MAX: Final = 4
"""Maximum factor by which the watermark is amplified in translucent pixels, which show only part of it."""

TRIAL_QUALITY: Final = 50
"""The JPEG quality of the test copy from which a watermark must still be readable to count as robust."""
TRIAL_SCALE: Final = 0.9
"""The factor by which an image is scaled before it is saved as a JPEG to test its watermark's robustness.

Without scaling, an image that already was a JPEG of `TRIAL_QUALITY` would lose nothing, and the test would be
too easy.
"""
TRIAL_PIXELS: Final = 2**22


def add_watermark(
    data: bytes, code: bytes, watermarks: Watermarks = BUILT_IN_WATERMARKS, *, replaces: Replaced = None
) -> EditedFile:
    """Return a watermarked copy of an image file, with notes on what the copy could not preserve.

    The function verifies that `code` can be read back from the copy. The caller must already have checked the
    file with `decode_image`. `replaces` names built-in watermarks that are cancelled first.

    Raises:
        WatermarkImpossibleError: the image cannot carry a watermark.
        MarkError: the image already has another watermark, or cannot be re-encoded.
    """
    edit = _Watermarking(code, watermarks, replaces)
    written = reencode(data, edit)
    shown = decode_as_displayed(written.data)
    if shown is None or watermarks.read(shown) != code:
        raise WatermarkImpossibleError("the watermark could not be read from the re-encoded file")
    if not edit.frames_without:
        return written
    note = f"The watermark is missing from {edit.frames_without} of its later frames or pages, which cannot carry one."
    return written.noting(note)


class _Watermarking:
    """Adds a watermark to the frames of one image file. `reencode` calls it for each frame that it rewrites."""

    def __init__(self, code: bytes, watermarks: Watermarks, replaces: Replaced) -> None:
        self._code = code
        self._replaces = replaces
        self._watermarks = watermarks
        self._change: Samples | None = None
        self.frames_without = 0

    def apply(self, samples: Samples) -> Samples:
        """Watermark a frame. The previous frame's pattern is tried first, because a new pattern would flicker."""
        if self._replaces:
            flat = _pixels_of(samples)
            samples = _changed(samples, _difference(without_watermark(flat, self._replaces), flat))
        if self._change is not None and self._change.shape[:2] == samples.shape[:2]:
            marked = _changed(samples, self._change)
            if self._is_sturdy(_pixels_of(marked)):
                return marked
        try:
            return self._embed(samples)
        except MarkError:
            if self._change is None:
                raise
            self.frames_without += 1
            return samples

    def survival(self, samples: Samples) -> Survival:
        """Return whether the watermark in a frame is lost, is readable, or would even survive another lossy copy."""
        pixels = _pixels_of(samples)
        if self._watermarks.read(pixels) != self._code:
            return Survival.LOST
        return Survival.STURDY if self._is_sturdy(pixels) else Survival.WEAK

    def _embed(self, samples: Samples) -> Samples:
        flat = _pixels_of(samples)
        change = _difference(self._watermarks.embed(flat, self._code), flat)
        marked = _changed(samples, change)
        if samples.shape[2] == RGBA:
            for gain in GAINS:
                stronger = change if gain == 1 else np.rint(np.float16(gain) * change).astype(np.int16)
                marked = _changed(samples, stronger)
                survival = self.survival(marked)
                if survival is Survival.STURDY:
                    break
            if survival is Survival.LOST:
                raise WatermarkImpossibleError("too little of the image is opaque to carry a watermark")
            change = stronger
        self._change = change
        return marked

    def _is_sturdy(self, pixels: Pixels) -> bool:
        image = reduced(pixels, TRIAL_PIXELS).to_pillow()
        smaller = image.resize((round(image.width * TRIAL_SCALE), round(image.height * TRIAL_SCALE)))
        copy: Image.Image = Image.open(io.BytesIO(encoded(smaller, "JPEG", quality=TRIAL_QUALITY)))
        if min(copy.size) < LEAST_SIDE:  # `read` would not look at so small an image
            copy = copy.resize(image.size)
        return self._watermarks.read(Pixels.from_pillow(copy)) == self._code


def _pixels_of(samples: Samples) -> Pixels:
    return Pixels.from_array(flatten(samples))


def _difference(after: Pixels, before: Pixels) -> Samples:
    return np.subtract(after.to_array(), before.to_array(), dtype=np.int16)


def _changed(samples: Samples, change: Samples) -> Samples:
    """Add `change`, in 8-bit levels, to the visible colours. Alpha and fully transparent pixels are not changed."""
    changed, full = samples.copy(), np.iinfo(samples.dtype).max
    rows = max(1, STRIP_PIXELS // samples.shape[1])
    for top in range(0, len(samples), rows):
        strip = changed[top : top + rows]
        step = change[top : top + rows] * np.float32(full // OPAQUE)
        if samples.shape[2] == RGBA:
            alpha = strip[..., 3:] / np.float32(full)
            step *= (alpha > 0) / np.maximum(alpha, 1 / ALPHA_GAIN_MAX)
        strip[..., :3] = np.rint(strip[..., :3] + step).clip(0, full)
    return changed
