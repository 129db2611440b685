"""Embeds the watermark by the first method, so that faces registered with it can be reproduced exactly.

New images are watermarked by `embedding`. Both methods write the same pattern, with different strengths.

A watermark shows most in flat regions, such as skies, fills and the paper between lines.
"""

import math
from dataclasses import dataclass
from itertools import takewhile
from typing import Final

import numpy as np
from numpy.typing import NDArray
from PIL import Image, ImageChops

from .error_correction import encode, nearest_words, word_of
from .high_pass import FLAT, LumaPlane, fold, jpeg_working_copy, normalized_detail, working_copy
from .reading import local_amplitudes, pilot_correlation
from .wave_pattern import SMALL_SIDE, SMALL_TILE, TILE, WAVES, Carriers, carriers_of, signs_of


@dataclass(frozen=True, slots=True, kw_only=True)
class _JpegTrial:
    """A robustness test: a JPEG copy of the marked image, and limits on how much of the watermark it may lose.

    The limits are stricter than reading needs, so that other kinds of copy stay readable too.
    """

    quality: int
    reduction: int = 1
    margin: float = 0.0
    """The fraction of the test JPEG copy that is ignored on each side, to imitate cropping."""
    errors: float = 0.22
    """The maximum fraction of the watermark's bits that may be wrong in the test copy, before error correction."""
    agreement: float = 6.0
    """How clearly the watermark's synchronisation pattern must stand out in the test copy, in standard deviations.

    The watermark reader uses this fixed pattern to locate the watermark. A test with a cropped copy demands a
    higher value, because the reader must then search for the position.
    """
    amplitude: float = 0.0
    """The minimum mean strength that the watermark's wave pattern must keep in the test copy.

    A weaker pattern would be drowned out by the surrounding text in a screenshot of a page.
    """


STRENGTHS: Final = ((46.0, 0.0095), (42.0, 0.015))
"""How much a watermark may distort an image: a normal limit, and a looser one that allows a stronger watermark.

Each is (lowest PSNR in dB, greatest loss of SSIM). The looser limit is used if the normal watermark would not
survive a JPEG copy. At 39 dB, smooth skin looks mottled.
"""
SMALL_STRENGTH: Final = (42.0, 0.022)
"""The distortion budget (lowest PSNR in dB, greatest loss of SSIM) for small images, which need a stronger mark."""

TRIAL_QUALITY: Final = 30
"""The quality of the test JPEG copy that shows whether a watermark is strong enough."""
TRIAL_ERRORS: Final = 0.25
"""The maximum fraction of watermark bits that may be wrong in a test JPEG copy. About 0.3 can be corrected."""

FLAT_SHARES: Final = (1.0, 0.85, 0.7, 0.55)
"""The factors by which the watermark may be weakened in flat regions, such as skies, where it is most visible.

The smallest factor with which the watermark still survives the test JPEG copies is used. Each factor scales
the watermark's base strength, without the extra that it normally gets next to lines and edges. So even 1.0
weakens it slightly.
"""
FLAT_TRIALS: Final = (
    _JpegTrial(quality=75, margin=0.2, agreement=7.0, amplitude=0.0026),
    _JpegTrial(quality=30),
    _JpegTrial(quality=75, reduction=2),
)
FLAT_TRIAL_PIXELS: Final = 2**20
"""The largest size, in pixels, at which a watermark that was weakened in flat regions is tested against JPEG.

Larger images are scaled down for the test. That makes it stricter, because JPEG harms the watermark more in a
smaller image.
"""

MASKING_CONTRAST_MAX: Final = 30.0
"""The watermark gets stronger with an image's local contrast, but only up to this contrast.

More contrast does not hide a watermark any better.
"""
SIMILARITY_FLOOR: Final = 58.5
"""The constant C2 of the structural similarity (SSIM): (0.03 * 255)^2."""

MARGIN: Final = 0.1
"""The watermark is also optimised for a copy of the image with this fraction cropped off each side."""
LONGEST_PUSH: Final = 3.0
"""The most that embedding may add to one wave of the watermark pattern, as a multiple of the target amplitude.

Each wave carries a bit in its sign, and embedding pushes all waves towards one target amplitude. If the
image's own content opposes a wave too strongly, that wave's bit may stay wrong. Error correction then repairs
it.
"""

Numbers = NDArray[np.float32]

FLAT_UP_TO: Final = 0.3
TEXTURED_FROM: Final = 1.2
"""A region is textured if its pixels differ from their neighbours by this much on average, on a scale of 0 to 255.

For comparison, rounding a smooth image to 8 bits causes a difference of 0.25.
"""

REACH: Final = 3
"""Flat regions are dilated by this many pixels, so that they extend up to the line or edge that bounds them."""


def embed_v1(image: Image.Image, code: bytes) -> Image.Image:
    """Return a Pillow RGB image with the 8-byte `code` embedded by the first method. It is not read back."""
    change = _change(_choose_mark(image.convert("L"), code), image.size)
    return ImageChops.add(image, Image.merge("RGB", (change,) * 3), 1, -128)


def _choose_mark(grey: Image.Image, code: bytes) -> LumaPlane:
    host = _HostImage.of(grey, code)
    strengths = (SMALL_STRENGTH,) if host.tile == SMALL_TILE else STRENGTHS
    for ratio, loss in strengths:
        mark = host.mark(ratio, loss)
        if (ratio, loss) == strengths[-1] or host.errors(mark) <= TRIAL_ERRORS:
            break
    return _weakened(grey, host, ratio, loss, mark)


def _weakened(grey: Image.Image, host: _HostImage, ratio: float, loss: float, mark: LumaPlane) -> LumaPlane:
    """Return a version of the watermark pattern that is fainter in flat regions, where it would be most visible.

    The faintest version that survives the test JPEG copies is chosen. If none does, the full-strength pattern
    `mark` is returned. `ratio` (minimum PSNR in dB) and `loss` (maximum loss of SSIM) limit the distortion.
    """
    scale = math.sqrt(FLAT_TRIAL_PIXELS / (grey.width * grey.height))
    if scale < 1:
        size = (round(grey.width * scale), round(grey.height * scale))
        grey = grey.resize(size, Image.Resampling.BICUBIC, reducing_gap=1.5)
    flatness = flatness_of(host.light)
    weaker = (host.mark(ratio, loss, flatness, share) for share in FLAT_SHARES)
    candidates = list(takewhile(lambda item: host.may_outlast(item, FLAT_TRIALS[0]), weaker))
    for candidate in reversed(candidates):  # the weakest first, because trials take most of the time
        marked = ImageChops.add(grey, _change(candidate, grey.size), 1, -128)
        if all(host.outlasts(marked, trial) for trial in FLAT_TRIALS):
            return candidate
    return mark


@dataclass(frozen=True, slots=True, kw_only=True)
class _HostImage:
    """An image that was analysed so that a watermark can be embedded in it.

    The watermark is a sum of faint waves of brightness. This object holds a resized grey copy of the image,
    its local contrast, and each wave's present amplitude and wanted sign. The complex amplitudes are stored
    as rows of floats, with real and imaginary parts interleaved.
    """

    size: tuple[int, int]
    light: LumaPlane
    strength: LumaPlane
    tile: int
    views: Numbers
    """How much of each wave of the watermark pattern the unmarked image already contains by chance.

    One row of amplitudes is for the whole image, and one for the image with 10% cropped off each side.
    """
    signs: Numbers
    """The bits to embed, as the sign (+1 or -1) that each amplitude of the watermark's waves should have.

    A code has many valid encodings. This is the one that needs the least change to the image.
    """

    @classmethod
    def of(cls, grey: Image.Image, code: bytes) -> _HostImage:
        """Analyse a grey image in preparation for embedding the watermark `code`.

        Many bit patterns represent the same code, and the one that changes the image least is chosen.
        """
        light = working_copy(grey)
        detail, strength = normalized_detail(light)
        tile = SMALL_TILE if grey.width * grey.height < SMALL_SIDE**2 else TILE
        views = np.stack([_carriers(detail, tile, margin) for margin in (0.0, MARGIN)])
        amplitudes = views.mean(axis=0)
        word = nearest_words(signs_of(amplitudes / local_amplitudes(amplitudes))[None], word_of(code))[0]
        return cls(
            size=grey.size,
            light=light,
            strength=strength,
            tile=tile,
            views=views.view(np.float32),
            signs=np.sign(carriers_of(encode(word)).view(np.float32)),
        )

    def mark(
        self, ratio: float, loss: float, flatness: LumaPlane | float = 0.0, share: float = 1.0
    ) -> LumaPlane:
        """Return the strongest watermark pattern that keeps the image's distortion within the given limits.

        `ratio` is the minimum PSNR in dB, and `loss` the maximum loss of SSIM. The pattern is strongest where
        texture hides it.

        `flatness` is a map of the image that is 1 in flat regions, such as skies. In those regions, the
        pattern's strength is `share` times its usual minimum. It is not made stronger elsewhere to
        compensate.
        """
        envelope = np.sqrt(np.minimum(self.strength, MASKING_CONTRAST_MAX))
        psnr_cost = float(np.mean(envelope**2)) / (255**2 / 10 ** (ratio / 10))
        ssim_cost = float(np.mean(envelope**2 / (2 * self.strength**2 + SIMILARITY_FLOOR))) / loss
        envelope += flatness * (share * math.sqrt(math.sqrt(FLAT)) - envelope)
        gain = float(np.mean(envelope / self.strength)) / 2
        pushes = _pushes(self.views * self.signs / gain, power=2 / max(psnr_cost, ssim_cost))
        spectrum = np.zeros((self.tile, self.tile), np.complex64)
        spectrum[WAVES[:, 0], WAVES[:, 1]] = (pushes * self.signs).view(np.complex64)
        pattern = np.fft.ifft2(spectrum).real * self.tile**2
        height, width = self.light.shape
        tiled = np.tile(pattern, (-(-height // self.tile), -(-width // self.tile)))
        return (envelope * tiled[:height, :width]).astype(np.float32, copy=False)

    def errors(self, mark: LumaPlane) -> float:
        """Add the watermark pattern `mark`, make a JPEG copy, and return the fraction of bits read wrongly from it."""
        image = Image.fromarray((self.light + mark).clip(0, 255).astype(np.uint8))
        if self.size[0] < image.width:
            image = image.resize(self.size, Image.Resampling.BICUBIC)
        carriers = fold(self._detail_of_copy(image, TRIAL_QUALITY), self.tile)
        return self._wrong_signs(carriers)

    def may_outlast(self, mark: LumaPlane, trial: _JpegTrial) -> bool:
        """Return whether the watermark pattern `mark` meets the error limits of `trial` without any JPEG compression.

        This cheap check comes before the real JPEG test in `outlasts`. For most images the result is False,
        so the JPEG test can be skipped.
        """
        carriers = _carriers(normalized_detail(self.light + mark)[0], self.tile, trial.margin)
        return self._passes(carriers, trial)

    def outlasts(self, marked: Image.Image, trial: _JpegTrial) -> bool:
        """Make a JPEG copy of the grey image `marked`, and return whether enough of the watermark survives.

        `trial` gives the copy's size and quality, and the limits to meet.
        """
        detail = self._detail_of_copy(marked.reduce(trial.reduction), trial.quality)
        return self._passes(_carriers(detail, self.tile, trial.margin), trial)

    def _passes(self, carriers: Carriers, trial: _JpegTrial) -> bool:
        return (
            self._wrong_signs(carriers) <= trial.errors
            and pilot_correlation(carriers) >= trial.agreement
            and float(np.mean(carriers.view(np.float32) * self.signs)) >= trial.amplitude
        )

    def _detail_of_copy(self, image: Image.Image, quality: int) -> LumaPlane:
        return normalized_detail(jpeg_working_copy(image, quality, self.light.shape))[0]

    def _wrong_signs(self, carriers: Carriers) -> float:
        return float(np.mean(carriers.view(np.float32) * self.signs <= 0))


def _carriers(detail: LumaPlane, tile: int, margin: float) -> Carriers:
    """Measure the amplitude of each wave of the watermark pattern in a high-pass filtered image.

    The fraction `margin` of each edge is ignored, to imitate a crop. The amplitudes are divided by the number
    of pixels used.
    """
    height, width = detail.shape
    down, across = round(height * margin), round(width * margin)
    part, inner = np.s_[down : height - down, across : width - across], np.zeros_like(detail)
    inner[part] = detail[part]
    return fold(inner, tile) / np.float32((height - 2 * down) * (width - 2 * across))


def _pushes(amplitudes: Numbers, *, power: float) -> Numbers:
    """Decide how much to add to each wave of the watermark pattern, within a limit on the total distortion.

    Waves that the image already contains need less. The additions raise all waves towards one common
    amplitude, which is as high as the limit allows.

    `amplitudes` has the current amplitudes, positive in the wanted direction, with one row for the whole
    image and one for a crop. `power` limits the sum of the squared additions.
    """
    low, high = 0.0, math.sqrt(power) + float(np.abs(amplitudes).max())
    for _ in range(20):
        aim = (low + high) / 2
        pushes: Numbers = (aim - amplitudes).clip(0, LONGEST_PUSH * aim).mean(axis=0)
        low, high = (aim, high) if float((pushes**2).sum()) < power else (low, aim)
    return pushes


def _change(mark: LumaPlane, size: tuple[int, int]) -> Image.Image:
    """Resize the watermark pattern to `size`, as a grey image in which 128 means no change."""
    around_grey = Image.fromarray((mark + 128.5).clip(0, 255).astype(np.uint8))
    return around_grey.resize(size, Image.Resampling.BICUBIC)


def flatness_of(light: LumaPlane) -> LumaPlane:
    """Return an array that is 1 in the flat regions of a grey image, and falls to 0 in its textured regions."""
    roughness = _mean_around(np.abs(light - _mean_around(light)))
    least = _around(roughness, REACH, np.minimum)
    flatness = ((TEXTURED_FROM - least) / (TEXTURED_FROM - FLAT_UP_TO)).clip(0, 1)
    return _mean_around(flatness)


def _mean_around(values: LumaPlane) -> LumaPlane:
    return _around(values, 1, np.add) / np.float32(9)


def _around(values: LumaPlane, radius: int, combine: np.ufunc) -> LumaPlane:
    """Reduce the square neighbourhood of each pixel with `combine`, for example to its sum or minimum."""
    height, width = values.shape
    padded = np.pad(values, radius, mode="edge")
    shifts = range(2 * radius + 1)
    rows = combine.reduce([padded[shift : shift + height] for shift in shifts])
    combined: LumaPlane = combine.reduce([rows[:, shift : shift + width] for shift in shifts])
    return combined
