"""Reads facechain's watermark from an image, without the original, a key or a trained model.

Most copies were only re-encoded or scaled, so the watermark is first looked for in its original position.
Then the module `autocorrelation_search` allows for cropping and rotation, and for a watermarked image that fills
only part of the input, as in a collage or a screenshot of a page.
"""

import math
from dataclasses import dataclass, field, replace
from itertools import islice
from typing import TYPE_CHECKING, Final

import numpy as np

from facechain.media.pixels.pixel_hashing import decode_if_rotated

from .autocorrelation_search import placements_in
from .error_correction import CHECK_BYTES, code_of, encode, nearest_words
from .high_pass import SIDE, LumaPlane, faint_detail, fold, grey_of, normalized_detail, working_copy
from .straighten_image import StraightenedImage
from .wave_pattern import DATA, PILOTS, SMALL_TILE, TILE, Carriers, signs_of

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Iterator

    from PIL.Image import Image

    from facechain.media.pixels.pixel_hashing import Pixels


READABLE_SIDE: Final = 96
"""No watermark is looked for in an image whose shorter side has fewer pixels than this."""

LEAST_AGREEMENT: Final = 5.2
"""Decoding is attempted only if the watermark's fixed synchronisation pattern shows at least this clearly.

The value is a correlation, in standard deviations above what chance would give.
"""

SEARCH_PIXELS: Final = 2**20
"""A large image is reduced to no fewer than this many pixels before it is searched for a watermark."""

TRIES: Final = 3
"""The most candidate positions at which a watermark is decoded in one image. Each is decoded at most twice."""

COPY_SIDES: Final = (330, 190, 620)
"""The resolutions of the watermark search, as the side of a square with the same area, in pixels.

They suit a nearly whole image, a small crop, and an image that fills only part of a page or collage.
"""

CORRECTIONS: Final = 2
"""If a watermark fails to decode, its position is refined this many times before one more attempt."""

NEIGHBOURS: Final = 41
TINY: Final = 1e-9

FALSE_CLAIM_BOUND: Final = (2 + 2 * TRIES) / 2 ** (8 * CHECK_BYTES)
"""An upper bound on the chance of finding a watermark in an image that has none: 1 in 2,097,152.

Reading makes at most 8 attempts, and in each a 24-bit checksum could match by luck.
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class DecodedWatermark:
    """A watermark that was detected and decoded."""

    code: bytes
    """The watermark's 8-byte code."""
    errors: float
    """The fraction of the watermark's coded bits that error correction had to fix, from 0 to about 0.35."""
    word: bytes = field(default=b"", repr=False, compare=False)
    """All bits of the decoded watermark, one per byte, including the checksum and filler bits.

    They are needed to reconstruct the exact pattern, in order to remove it.
    """
    period: float = field(default=TILE, compare=False)
    """The distance at which the pattern repeats, in pixels of the image's working copy."""
    is_upright: bool = field(default=True, compare=False)
    """Whether the pattern lies where it was embedded, so that no search was needed."""


def read(
    pixels: Pixels, *, sides: tuple[int, ...] = COPY_SIDES, ignored: Collection[bytes] = ()
) -> DecodedWatermark | None:
    """Return an image's watermark, or None if it has none or too little of it remains.

    `sides` are the resolutions at which a cropped or rotated watermark is searched for. Watermarks with one of the
    `ignored` codes are passed over.
    """
    if min(pixels.width, pixels.height) < READABLE_SIDE:
        return None
    grey = grey_of(pixels)
    moved = (found for found, _ in search(grey, sides=sides) if found.code not in ignored)
    return read_unmoved(grey, ignored) or next(moved, None)


def read_in_file[Result](
    data: bytes, pixels: Pixels, reader: Callable[[Pixels], Result | None]
) -> Result | None:
    """Read an image file's watermark with the function `reader`, trying both orientations that the image may have.

    `pixels` is the decoded file `data`. For a PNG or WebP, decoding ignores any rotation that the EXIF asks
    for. The watermark is embedded in the rotated image, so that is tried first. `pixels` is tried next,
    because some files have the watermark in the unrotated image.
    """
    displayed = decode_if_rotated(data)
    return (None if displayed is None else reader(displayed)) or reader(pixels)


def read_whole(pixels: Pixels, *, ignored: Collection[bytes] = ()) -> DecodedWatermark | None:
    """Return the watermark of an image that was not cropped or rotated, or None if none is found.

    This is much faster than `read`, which also allows for cropping and rotation.
    """
    return read_unmoved(grey_of(pixels), ignored)


def read_unmoved(grey: Image, ignored: Collection[bytes] = ()) -> DecodedWatermark | None:
    """Return the watermark of a grey Pillow image that was not cropped or rotated, or None if none is found."""
    light = working_copy(grey)
    return read_working_copy(light, faint_detail(light), ignored)


def read_working_copy(
    light: LumaPlane, detail: LumaPlane, ignored: Collection[bytes] = ()
) -> DecodedWatermark | None:
    """Do the work of `read_unmoved` for a caller that already has the image's working copy and its `faint_detail`."""
    return read_upright(detail, ignored) or read_upright(normalized_detail(light)[0], ignored)


def read_upright(detail: LumaPlane, ignored: Collection[bytes] = ()) -> DecodedWatermark | None:
    """Return the watermark of an image that was not cropped or rotated, or None if none is found.

    `detail` is the resized image after a high-pass filter, such as the function `faint_detail`.
    """
    folds = ((tile, fold(detail, tile)) for tile in (TILE, SMALL_TILE))
    clearest_first = sorted(folds, key=lambda item: -pilot_correlation(item[1]))
    for tile, carriers in clearest_first[: 2 if ignored else 1]:
        found = decode(carriers[None]) if pilot_correlation(carriers) >= LEAST_AGREEMENT else None
        if found is not None and found.code not in ignored:
            return replace(found, period=tile)
    return None


def search(
    grey: Image, tries: int = TRIES, sides: tuple[int, ...] = COPY_SIDES
) -> Iterator[tuple[DecodedWatermark, StraightenedImage]]:
    """Search a grey image for watermarks at any position, and yield each with the straightened image that shows it.

    At most `tries` places are decoded. The same watermark may be yielded more than once.
    """
    factor = math.isqrt(grey.width * grey.height // SEARCH_PIXELS)
    grey = grey.reduce(factor) if factor > 1 else grey
    placements = (place for side in sides for place in placements_in(grey, side, LEAST_AGREEMENT))
    for placement in islice(placements, tries):
        view = StraightenedImage.of(grey, placement)
        found = decode(view.within(placement.window, grey.size).carriers()[None])
        if found is None:
            for _ in range(CORRECTIONS):
                view = view.corrected()
            found = decode(view.carriers()[None])
        if found is not None:
            period = TILE * SIDE / math.sqrt(view.source.size)
            yield replace(found, period=period, is_upright=False), view


def pilot_correlation(carriers: Carriers) -> float:
    """Return how well a watermark's synchronisation (pilot) waves match their known phases.

    The result is a correlation, in standard deviations above what an image without a watermark would give.
    """
    pilots = carriers[DATA:] / local_amplitudes(carriers)[DATA:]
    deviation = math.sqrt(float((np.abs(pilots) ** 2).sum()) / 2 + TINY)
    return float((pilots * PILOTS.conj()).real.sum()) / deviation


def decode(rows: Carriers) -> DecodedWatermark | None:
    """Decode a watermark from the measured amplitudes of the waves that make up its pattern.

    Each row is an alternative measurement, such as for another guess at the image's rotation. Return the
    first result whose checksum matches, or None.
    """
    every = np.stack([signs_of(carriers / local_amplitudes(carriers)) for carriers in rows])
    for signs, word in zip(every, nearest_words(every), strict=True):
        code = code_of(word)
        if code is not None:
            errors = float(np.mean(signs * encode(word) <= 0))
            return DecodedWatermark(code=code, errors=errors, word=word.tobytes())
    return None


def local_amplitudes(carriers: Carriers) -> LumaPlane:
    """Return, for each wave of the watermark pattern, the image's typical amplitude at nearby frequencies.

    `carriers` has the complex amplitude that was measured for each wave, and the result is a moving average
    of their magnitudes. Images have larger amplitudes at low frequencies, so dividing by this average gives
    all waves equal weight.
    """
    around = np.ones(NEIGHBOURS, np.float32)
    counts = np.convolve(np.ones(len(carriers), np.float32), around, "same")
    sizes = np.convolve(np.abs(carriers), around, "same") / counts + TINY
    return sizes.astype(np.float32, copy=False)
