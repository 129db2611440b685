"""Estimates the pattern that one watermark added to an image, so that a new watermark can take its place.

The image may have been enlarged, cropped or partly repainted since. The pattern's amplitude is therefore
fitted at each point of the image, and for each of its waves.
"""

from typing import TYPE_CHECKING, Final

import numpy as np

from .embedding_v1 import MASKING_CONTRAST_MAX
from .error_correction import encode
from .high_pass import LumaPlane, blurred, fold, normalized_detail, unfold
from .reading import COPY_SIDES, search
from .wave_pattern import TILE, Carriers, carriers_of

if TYPE_CHECKING:
    from PIL.Image import Image

    from .reading import DecodedWatermark
    from .straighten_image import StraightenedImage

PLACES_MAX: Final = 12
"""When an old watermark is removed, at most this many candidate positions are decoded to find it.

A collage can contain several watermarks.
"""
ROUNDS: Final = 5
GAIN_SIGMA: Final = 14
"""The radius, in pixels of a straightened image, over which a watermark's local amplitude is fitted."""
WAVE_GAIN_MAX: Final = 2.5
"""When a watermark is fitted for removal, no wave may exceed this multiple of the usual amplitude.

Anything stronger is taken to be part of the image.
"""


def cancelling_change(
    grey: Image, code: bytes, *others: bytes, sides: tuple[int, ...] = COPY_SIDES
) -> LumaPlane | None:
    """Return the change of brightness that cancels one watermark with one of these codes, or None if none is found.

    The change has the aspect ratio of the grey image, but not its size. `sides` is as in `reading.read`.
    """
    for found, view in search(grey, PLACES_MAX, sides):
        if found.code in (code, *others):
            return -pattern_of(found, view)
    return None


def pattern_of(found: DecodedWatermark, view: StraightenedImage, rounds: int = ROUNDS) -> LumaPlane:
    """Estimate the brightness that the watermark `found` added to the source of `view`. More `rounds` fit better."""
    return view.to_source(
        _fitted_pattern(view, carriers_of(encode(np.frombuffer(found.word, np.int8))), rounds)
    )


def _fitted_pattern(view: StraightenedImage, carriers: Carriers, rounds: int) -> LumaPlane:
    """Estimate the brightness pattern that a watermark added to an image, so that it can be subtracted.

    `view` is the image, straightened so that the pattern is upright. `carriers` are the watermark's nominal
    wave amplitudes. The fit is by alternating least squares.
    """
    view = view.corrected()
    shape, signs = view.light.shape, carriers.view(np.float32)
    envelope = np.sqrt(normalized_detail(view.light)[1].clip(0, MASKING_CONTRAST_MAX)) / 2
    response = np.abs(
        fold(_high_pass(unfold(carriers, TILE, (3 * TILE, 3 * TILE)))[TILE:-TILE, TILE:-TILE], TILE)
    )
    gains, amplitude = np.ones_like(signs), np.zeros(shape, np.float32)
    pattern = unfold(carriers, TILE, shape)
    for _ in range(rounds):
        rest = _high_pass(view.light - amplitude * pattern)
        weights = view.inside / (blurred(rest * rest, 1.2) + 0.3)
        effect = _high_pass(np.asarray(envelope * pattern))
        step = blurred(weights * effect * rest, GAIN_SIGMA) / (
            blurred(weights * effect**2, GAIN_SIGMA) + 1e-3
        )
        amplitude = (amplitude + envelope * step).clip(0)
        rest = _high_pass(view.light - amplitude * pattern)
        scale = response * (float((weights * amplitude**2).sum()) / TILE**2 + 1e-6)
        surplus = (fold(weights * amplitude * rest, TILE) / scale).astype(np.complex64)
        gains = (gains + surplus.view(np.float32) / signs).clip(0, WAVE_GAIN_MAX)
        pattern = unfold((gains * signs).view(np.complex64), TILE, shape)
    return amplitude * pattern


def _high_pass(light: LumaPlane) -> LumaPlane:
    return light - blurred(light, 1.2)
