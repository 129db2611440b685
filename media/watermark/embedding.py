"""Embeds facechain's watermark, choosing its strength so that it is barely visible but survives JPEG copies.

`wave_pattern` defines the pattern, `visibility` its amplitude at each point, and `reading` detects it. The
same image, code and strength give the same pixels, apart from floating-point differences between machines.
"""

import io
import math
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import cache
from types import MappingProxyType
from typing import Final

import cv2
import numpy as np
from PIL import Image

from facechain.consensus.base.steps import Step
from facechain.media.errors import AlreadyWatermarkedError, WatermarkImpossibleError, WatermarkSizeError
from facechain.media.option_advice import KEEP_OTHER_WATERMARK, WITHOUT_WATERMARK
from facechain.media.pixels.pixel_hashing import Pixels
from facechain.media.pixels.scaling import reduced

from .error_correction import encode, nearest_words, word_of
from .high_pass import LumaPlane, faint_detail, fold, grey_of, jpeg_working_copy, unfold, working_copy
from .old_watermark_removal import cancelling_change
from .reading import (
    COPY_SIDES,
    DecodedWatermark,
    local_amplitudes,
    pilot_correlation,
    read_unmoved,
    read_working_copy,
)
from .strength import WatermarkStrength
from .visibility import busy_share, hidden_amplitude, limited
from .wave_pattern import DATA, SMALL_SIDE, SMALL_TILE, TILE, WAVES, Carriers, carriers_of, signs_of


@dataclass(frozen=True, slots=True, kw_only=True)
class _Trial:
    """A robustness test: a degraded JPEG copy from which a new watermark must be readable, or else it is strengthened."""

    quality: int
    """The JPEG quality of the copy on which the watermark is tested."""
    reduction: int = 1
    is_cropped: bool = False
    """If True, the watermark must still be readable after the test copy is cropped to a quarter of its area."""
    gain_max: float = math.inf
    """The most that the watermark is amplified to pass this test. Beyond that, invisibility matters more."""


LEAST_SIDE: Final = 256
"""Minimum width and height, in pixels, for watermarking. A smaller image cannot hide a robust watermark."""

ASPECT_RATIO_MAX: Final = 8
"""The largest aspect ratio that can be watermarked. Beyond it, the pattern does not fit into the shorter side."""

BASE_GAINS: Final = MappingProxyType(
    {WatermarkStrength.FAINT: 0.65, WatermarkStrength.NORMAL: 1.0, WatermarkStrength.STRONG: 1.7}
)
"""The factor on the watermark's amplitude for each strength that a user can choose. 1.0 is barely visible."""
PILOT_GAIN: Final = 1.5
"""The factor by which the watermark's synchronisation waves are stronger than its data waves.

They have the lowest frequencies, where the image's own content is strongest.
"""
WAVE_GAINS: Final = np.where(np.arange(len(WAVES)) < DATA, 1, PILOT_GAIN).astype(np.float32)
GAIN_STEP: Final = 1.25
GAIN_MAX: Final = 6.0
"""The watermark is amplified at most by this factor. An image that needs more cannot carry a watermark."""

CHANGE_MAX: Final = 1.95
"""The largest standard deviation of a normal watermark, in grey levels: a PSNR of 42 dB after rounding."""

ESSENTIAL_TRIAL: Final = _Trial(quality=75)
"""The JPEG test that a watermark must pass even if it then changes the image by more than `CHANGE_MAX`."""
TRIALS: Final = (
    ESSENTIAL_TRIAL,
    _Trial(quality=75, is_cropped=True, gain_max=2.0),
    _Trial(quality=70, reduction=2, gain_max=2.0),
    _Trial(quality=30, gain_max=1.6),
)
TRIAL_SIDE: Final = 1024
"""The image size (side of a square, in pixels) for which the limits on amplifying a watermark were chosen.

A smaller image gets higher limits, because JPEG harms its watermark more.
"""
TRIAL_PIXELS_MAX: Final = 2**21
LEAST_CLARITY: Final = 0.85
"""The signal-to-noise ratio that a watermark's bits must have in a test copy. About 0.65 can still be decoded."""
AGREEMENT_PER_CLARITY: Final = 8.0
"""Converts the score of a watermark's synchronisation pattern to the scale of its bits' signal-to-noise ratio.

The score is divided by this value, so that one threshold, `LEAST_CLARITY`, applies to both.
"""

CANCELLATIONS_MAX: Final = 4
"""The most rounds of finding and subtracting an old watermark. An image can contain it in several places."""
SAME_PERIOD: Final = 0.02
"""Two watermarks disturb each other much more if their periods differ by less than this fraction."""

type Replaced = bytes | tuple[bytes, ...] | None
"""The code of a watermark that a new one replaces, or several such codes."""

STRIP_ROWS: Final = 64
"""The watermark is added to this many rows at a time, which bounds the memory for a large image."""
DITHER: Final = (
    np.array([(0, 8, 2, 10), (12, 4, 14, 6), (3, 11, 1, 9), (15, 7, 13, 5)], np.float32) + 0.5
) / 16
"""A Bayer matrix for dithering the watermark. Plain rounding would turn changes below one grey level into patches."""


def embed(
    pixels: Pixels,
    code: bytes,
    *,
    strength: WatermarkStrength = WatermarkStrength.NORMAL,
    replaces: Replaced = None,
    beside: Sequence[DecodedWatermark] = (),
) -> Pixels:
    """Return the image with the 8-byte `code` embedded, after verifying that it can be read back.

    `replaces` names watermarks that the image may already have, and that are cancelled first. The watermarks in
    `beside` stay in the image, and the new one is placed so that all can be read.

    Raises:
        WatermarkImpossibleError: the image is too small, too elongated or too noisy.
        AlreadyWatermarkedError: the image has a watermark in the same position, which neither argument names.
    """
    marked = _marked(pixels, code, strength, replaces, beside)
    check_readable(grey_of(marked), code, beside)
    return marked


def embed_unchecked(
    image: Image.Image,
    code: bytes,
    *,
    strength: WatermarkStrength = WatermarkStrength.NORMAL,
    replaces: Replaced = None,
    beside: Sequence[DecodedWatermark] = (),
) -> Image.Image:
    """Embed a watermark in a Pillow RGB image without verifying it. The caller reads it back from the final file."""
    return _marked(Pixels.from_pillow(image), code, strength, replaces, beside).to_pillow()


def without_watermark(pixels: Pixels, code: Replaced) -> Pixels:
    """Return the image with the watermarks in `code` cancelled, to make room for a new one. Other watermarks stay."""
    codes = _codes(code)
    upright = read_unmoved(grey_of(pixels)) if codes else None
    sides: tuple[int, ...] = COPY_SIDES
    for _ in range(CANCELLATIONS_MAX * len(codes)):
        change = cancelling_change(grey_of(pixels), *codes, sides=sides)
        if change is None:
            break
        pixels = _add(pixels, change)
        if upright is not None and upright.code in codes:  # it fills the image, which is therefore no collage
            sides = COPY_SIDES[:1]
    return pixels


def _codes(replaced: Replaced) -> Collection[bytes]:
    return (replaced,) if isinstance(replaced, bytes) else replaced or ()


def check_readable(grey: Image.Image, code: bytes, beside: Sequence[DecodedWatermark] = ()) -> None:
    """Raise WatermarkImpossibleError unless a grey image has the watermark `code`, apart from those in `beside`."""
    found = read_unmoved(grey, [item.code for item in beside])
    if found is None or found.code != code:
        raise WatermarkImpossibleError(
            "a watermark could not be read back from this image at any strength, because of its texture or edges"
        )


def check_size(width: int, height: int) -> None:
    """Raise WatermarkSizeError if an image is too small or too elongated to carry a watermark."""
    if min(width, height) < LEAST_SIDE or max(width, height) > ASPECT_RATIO_MAX * min(width, height):
        raise WatermarkSizeError(
            f"the image cannot carry a watermark: it is {width} x {height}, but needs at least {LEAST_SIDE} "
            f"pixels a side and may be at most {ASPECT_RATIO_MAX} times as long as wide"
        ).with_values(
            expected=f"at least {LEAST_SIDE} pixels a side, and at most {ASPECT_RATIO_MAX} times as long as wide",
            got=f"{width} x {height}",
        )


def _marked(
    pixels: Pixels,
    code: bytes,
    strength: WatermarkStrength,
    replaces: Replaced,
    beside: Sequence[DecodedWatermark],
) -> Pixels:
    """Return the image with `code` embedded, amplifying the watermark only until it survives the JPEG tests."""
    check_size(pixels.width, pixels.height)
    pixels = without_watermark(pixels, replaces)
    light = working_copy(grey_of(pixels))
    detail = faint_detail(light)
    # A trace of a replaced watermark may still be readable, until the new one drowns it.
    _check_unmarked(light, detail, [*(item.code for item in beside), *_codes(replaces)])
    tile = _free_tile(pixels, beside)
    carriers = _closest_carriers(fold(detail, tile), code)
    waves = unfold(carriers * WAVE_GAINS, tile, light.shape)
    waves /= waves.std()
    small, base, trials = reduced(pixels, TRIAL_PIXELS_MAX), BASE_GAINS[strength], list(TRIALS)
    allowance = math.sqrt(max(1, TRIAL_SIDE / math.sqrt(pixels.width * pixels.height)))
    amplitude, change_max, gain = hidden_amplitude(light) * np.float32(base), base * CHANGE_MAX, 1.0
    while True:
        change = limited(amplitude, change_max) * waves
        marked = _add(small, change)
        gain *= GAIN_STEP
        trials = [trial for trial in trials if gain <= min(trial.gain_max * allowance, GAIN_MAX / base)]
        trials = _failed_trials(trials, grey_of(marked), carriers, tile, light.shape)
        if not trials:
            return marked if small is pixels else _add(pixels, change)
        if ESSENTIAL_TRIAL in trials:
            change_max = max(change_max, float(change.std()) * GAIN_STEP)
        # Crops fail in textured areas. If only they fail, leave smooth areas, such as skies, as they are.
        share = busy_share(light) if all(trial.is_cropped for trial in trials) else 1
        amplitude *= 1 + (GAIN_STEP - 1) * share


def _free_tile(pixels: Pixels, beside: Sequence[DecodedWatermark]) -> int:
    """Return the tile size that suits an image, or the other one if a watermark in `beside` repeats at that size.

    Two patterns with the same period use the same frequencies, and drown each other out.
    """
    tiles = (SMALL_TILE, TILE) if pixels.width * pixels.height < SMALL_SIDE**2 else (TILE, SMALL_TILE)
    return min(tiles, key=lambda tile: any(abs(item.period / tile - 1) < SAME_PERIOD for item in beside))


def _check_unmarked(light: LumaPlane, detail: LumaPlane, kept: Collection[bytes]) -> None:
    earlier = read_working_copy(light, detail, kept)
    if earlier is not None:
        error = AlreadyWatermarkedError(
            f"the image already has a watermark ({earlier.code.hex()})",
            advice=Step(
                WITHOUT_WATERMARK,
                ", or ",
                KEEP_OTHER_WATERMARK,
                " to keep it and record the watermarked image as the source",
            ),
        )
        error.code = earlier.code
        raise error


def _closest_carriers(present: Carriers, code: bytes) -> Carriers:
    """Return the amplitudes of the watermark waves that encode `code`.

    A code has many valid encodings. The chosen one is closest to `present`, the amplitudes that the image has
    by chance, and so needs the least change.
    """
    word = nearest_words(signs_of(present / local_amplitudes(present))[None], word_of(code))[0]
    return carriers_of(encode(word))


def _failed_trials(
    trials: list[_Trial], grey: Image.Image, carriers: Carriers, tile: int, shape: tuple[int, ...]
) -> list[_Trial]:
    """Return those robustness tests in `trials` that the watermark in the grey image fails.

    Each test measures the watermark in a JPEG copy. A test of cropping measures five quarters of the copy,
    and uses the second worst.
    """

    @cache
    def detail_of_copy(quality: int, reduction: int) -> LumaPlane:
        return faint_detail(jpeg_working_copy(grey.reduce(reduction), quality, shape))

    def clarity(trial: _Trial) -> float:
        detail = detail_of_copy(trial.quality, trial.reduction)
        if not trial.is_cropped:
            return _clarity(fold(detail, tile), carriers)
        return sorted(_clarity(fold(quarter, tile), carriers) for quarter in _quarters(detail))[1]

    return [trial for trial in trials if clarity(trial) < LEAST_CLARITY]


def _quarters(detail: LumaPlane) -> Iterator[LumaPlane]:
    """Yield five quarter-size crops of an image: its corners and its centre.

    Each is padded with zeros at the top and left, so that its pixels keep their coordinates.
    """
    down, across = (length // 4 for length in detail.shape)
    for row, column in ((0, 0), (0, 2), (2, 0), (2, 2), (1, 1)):
        top, left = row * down, column * across
        yield np.pad(detail[top : top + 2 * down, left : left + 2 * across], ((top, 0), (left, 0)))


def _clarity(measured: Carriers, embedded: Carriers) -> float:
    """Return the signal-to-noise ratio of a watermark's bits, or less if its synchronisation waves are too faint."""
    bits = (measured / local_amplitudes(measured))[:DATA].view(np.float32) * embedded[:DATA].view(np.float32)
    return min(float(bits.mean() / (bits.std() + 1e-9)), pilot_correlation(measured) / AGREEMENT_PER_CLARITY)


def _add(pixels: Pixels, change: LumaPlane) -> Pixels:
    """Resize a change of brightness to the image's size, and add it equally to R, G and B."""
    rgb = pixels.to_array()
    tall = cv2.resize(change, (change.shape[1], pixels.height), interpolation=cv2.INTER_CUBIC)
    thresholds = np.tile(DITHER, (STRIP_ROWS // len(DITHER), -(-pixels.width // len(DITHER))))
    changed = io.BytesIO()
    for top in range(0, pixels.height, STRIP_ROWS):
        strip = rgb[top : top + STRIP_ROWS]
        exact = cv2.resize(tall[top : top + STRIP_ROWS], strip.shape[1::-1], interpolation=cv2.INTER_CUBIC)
        steps = np.floor(exact + thresholds[: len(strip), : pixels.width]).astype(np.int16)
        changed.write(cv2.add(strip, cv2.merge([steps] * 3), dtype=cv2.CV_8U).tobytes())
    return replace(pixels, rgb=changed.getvalue())
