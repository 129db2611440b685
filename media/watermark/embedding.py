"""Sets a watermark: 8 bytes in the pixels of a picture, which are hard to see, and which everybody can read.

Owns how strong it is, and which pictures can carry one. What it is made of, and how it is read, is for
`media.watermark`. The same picture and bytes give the same pixels, up to the rounding of another machine.
"""

from __future__ import annotations

import io
import math
from dataclasses import dataclass
from itertools import takewhile
from typing import Final

import numpy as np
from numpy.typing import NDArray
from PIL import Image, ImageChops

from ..errors import MarkError
from ..pixels.image import Pixels
from ..pixels.scaling import strips_of
from .code_word import encode, nearest_words, word_of
from .detail import FLAT, Light, fold, grey_of, level, working_copy
from .flatness import flatness_of
from .reading import pilots_agree, read_upright, usual_sizes
from .waves import (
    SMALL_SIDE,
    SMALL_TILE,
    TILE,
    WAVES,
    Carriers,
    carriers_of,
    signs_of,
)


@dataclass(frozen=True, slots=True, kw_only=True)
class _Trial:
    """A JPEG copy, and how clear the watermark must be in it. The limits leave a reserve for other copies."""

    quality: int
    reduction: int = 1
    margin: float = 0.0
    """Share that is cut off each side."""
    errors: float = 0.22
    """Greatest share of wrong signs."""
    agreement: float = 6.0
    """Least agreement of the pilots. A cropped copy needs more, because its position has to be searched for."""
    amplitude: float = 0.0
    """Least mean size of the carriers in the wanted direction. In a screenshot they compete with the page's text."""


LEAST_SIDE: Final = 256
"""Pixels. Shorter sides have too few details to hide a watermark that survives anything."""

MOST_STRETCHED: Final = 8
"""Longer side over shorter side: beyond it, the pattern does not fit into the shorter one."""

STRENGTHS: Final = ((46.0, 0.0095), (42.0, 0.015))
"""Least peak signal-to-noise ratio in dB, and greatest loss of structural similarity. The second ones are taken where the
first would not outlast a copy. At 39 dB, smooth skin looks mottled."""
SMALL_STRENGTH: Final = (42.0, 0.022)
"""The same for small pictures, which always need it."""

TRIAL_QUALITY: Final = 30
"""Of the JPEG copy that shows whether a watermark is strong enough."""
TRIAL_ERRORS: Final = 0.25
"""Share of wrong signs there; the code corrects about 0.3."""

FLAT_SHARES: Final = (1.0, 0.85, 0.7, 0.55)
"""Steps by which the watermark is weakened in flat regions, down to the last one that passes all `FLAT_TRIALS`. The first step removes
only the extra strength next to lines and edges."""
FLAT_TRIALS: Final = (
    _Trial(quality=75, margin=0.2, agreement=7.0, amplitude=0.0026),
    _Trial(quality=30),
    _Trial(quality=75, reduction=2),
)
FLAT_TRIAL_PIXELS: Final = 2**20
"""Larger images are tried at this size, at which a JPEG copy harms the watermark more."""

STRONGEST: Final = 30.0
"""Detail beyond it hides no more."""
SIMILARITY_FLOOR: Final = 58.5
"""Constant of the structural similarity: (0.03 * 255)^2."""

MARGIN: Final = 0.1
"""Cut off each side in the second view of a picture: what hides a watermark there is told from the whole."""
LONGEST_PUSH: Final = 3.0
"""By how many times the aimed size a wave is moved at most. Those that are further off are left to the code."""

Numbers = NDArray[np.float32]


def embed(pixels: Pixels, code: bytes) -> Pixels:
    """Return a picture with 8 bytes in it.

    Raises:
        MarkError: it is too small or too long, has a watermark, or its texture is so dense that none can be read.
    """
    marked = _add(pixels, _choose_mark(grey_of(pixels), code))
    check_readable(grey_of(marked), code)
    return marked


def embed_unchecked(image: Image.Image, code: bytes) -> Image.Image:
    """Return the same pixels for an RGB image of Pillow's, for callers that read the watermark from the finished file."""
    return _with_change(image, _change(_choose_mark(image.convert("L"), code), image.size))


def _choose_mark(grey: Image.Image, code: bytes) -> Light:
    check_size(*grey.size)
    canvas = _Canvas.of(grey, code)
    strengths = (SMALL_STRENGTH,) if canvas.tile == SMALL_TILE else STRENGTHS
    for ratio, loss in strengths:
        mark = canvas.mark(ratio, loss)
        if (ratio, loss) == strengths[-1] or canvas.errors(mark) <= TRIAL_ERRORS:
            break
    return _weakened(grey, canvas, ratio, loss, mark)


def check_readable(grey: Image.Image, code: bytes) -> None:
    """Raise MarkError unless the watermark in the luma of an image says these 8 bytes."""
    found = read_upright(level(working_copy(grey))[0])
    if found is None or found.code != code:
        raise MarkError(
            "a watermark could not be read back from this image, because of its texture or edges",
            hint="mark it without a watermark",
        )


def check_size(width: int, height: int) -> None:
    """Refuse pictures that are too small, or too long, for a watermark (MarkError)."""
    if min(width, height) < LEAST_SIDE or max(width, height) > MOST_STRETCHED * min(width, height):
        raise MarkError(
            "the image cannot carry a watermark",
            expected=f"at least {LEAST_SIDE} pixels a side, and at most {MOST_STRETCHED} times as long as wide",
            got=f"{width} x {height}",
            hint="mark it without a watermark",
        )


def _weakened(grey: Image.Image, canvas: _Canvas, ratio: float, loss: float, mark: Light) -> Light:
    """Return the mark that is weakest in flat regions and still outlasts the trials; `mark` if none does."""
    scale = math.sqrt(FLAT_TRIAL_PIXELS / (grey.width * grey.height))
    if scale < 1:
        size = (round(grey.width * scale), round(grey.height * scale))
        grey = grey.resize(size, Image.Resampling.BICUBIC, reducing_gap=1.5)
    flatness = flatness_of(canvas.light)
    weaker = (canvas.mark(ratio, loss, flatness, share) for share in FLAT_SHARES)
    hopeful = list(takewhile(lambda item: canvas.may_outlast(item, FLAT_TRIALS[0]), weaker))
    for candidate in reversed(hopeful):  # the weakest first, because trials take most of the time
        marked = ImageChops.add(grey, _change(candidate, grey.size), 1, -128)
        if all(canvas.outlasts(marked, trial) for trial in FLAT_TRIALS):
            return candidate
    return mark


@dataclass(frozen=True, slots=True, kw_only=True)
class _Canvas:
    """What a picture offers to a watermark, and what the watermark wants of it.

    Carriers are rows of numbers: real and imaginary parts in turn.
    """

    size: tuple[int, int]
    light: Light
    strength: Light
    tile: int
    views: Numbers
    """The carriers of the whole picture, and without its margin."""
    signs: Numbers
    """Those of the carriers of the code word to which the picture is nearest, of all that carry the 8 bytes."""

    @classmethod
    def of(cls, grey: Image.Image, code: bytes) -> _Canvas:
        """Look at a picture, and choose the code word; MarkError when it has a watermark."""
        light = working_copy(grey)
        detail, strength = level(light)
        earlier = read_upright(detail)
        if earlier is not None:
            raise MarkError(
                (
                    f"the image already has a watermark ({earlier.code.hex()}), and a second one would "
                    "make both unreadable"
                ),
                hint="mark it without a watermark",
            )
        tile = SMALL_TILE if grey.width * grey.height < SMALL_SIDE**2 else TILE
        views = np.stack([_carriers(detail, tile, margin) for margin in (0.0, MARGIN)])
        standing = views.mean(axis=0)
        word = nearest_words(signs_of(standing / usual_sizes(standing))[None], word_of(code))[0]
        return cls(
            size=grey.size,
            light=light,
            strength=strength,
            tile=tile,
            views=views.view(np.float32),
            signs=np.sign(carriers_of(encode(word)).view(np.float32)),
        )

    def mark(self, ratio: float, loss: float, flatness: Light | float = 0.0, share: float = 1.0) -> Light:
        """Return what is added to the working copy: as strong as both limits allow, most of it where it is hidden.

        Where `flatness` is 1, it has a `share` of its least strength. The other regions do not get what that saves.
        """
        veil = np.sqrt(np.minimum(self.strength, STRONGEST))
        seen = float(np.mean(veil**2)) / (255**2 / 10 ** (ratio / 10))
        unlike = float(np.mean(veil**2 / (2 * self.strength**2 + SIMILARITY_FLOOR))) / loss
        veil += flatness * (share * math.sqrt(math.sqrt(FLAT)) - veil)
        gain = float(np.mean(veil / self.strength)) / 2
        pushes = _pushes(self.views * self.signs / gain, power=2 / max(seen, unlike))
        spectrum = np.zeros((self.tile, self.tile), np.complex64)
        spectrum[WAVES[:, 0], WAVES[:, 1]] = (pushes * self.signs).view(np.complex64)
        pattern = np.fft.ifft2(spectrum).real * self.tile**2
        height, width = self.light.shape
        tiled = np.tile(pattern, (-(-height // self.tile), -(-width // self.tile)))
        return (veil * tiled[:height, :width]).astype(np.float32, copy=False)

    def errors(self, mark: Light) -> float:
        """Return the share of signs that would be wrong in a JPEG copy of the marked picture."""
        picture = Image.fromarray((self.light + mark).clip(0, 255).astype(np.uint8))
        if self.size[0] < picture.width:
            picture = picture.resize(self.size, Image.Resampling.BICUBIC)
        carriers = fold(self._detail_of_copy(picture, TRIAL_QUALITY), self.tile)
        return self._wrong_signs(carriers)

    def may_outlast(self, mark: Light, trial: _Trial) -> bool:
        """Tell whether a mark passes a trial in the working copy, before any JPEG harms it. For most images it does not."""
        carriers = _carriers(level(self.light + mark)[0], self.tile, trial.margin)
        return self._passes(carriers, trial)

    def outlasts(self, marked: Image.Image, trial: _Trial) -> bool:
        """Tell whether the watermark in a grey image passes a trial."""
        detail = self._detail_of_copy(marked.reduce(trial.reduction), trial.quality)
        return self._passes(_carriers(detail, self.tile, trial.margin), trial)

    def _passes(self, carriers: Carriers, trial: _Trial) -> bool:
        return (
            self._wrong_signs(carriers) <= trial.errors
            and pilots_agree(carriers) >= trial.agreement
            and float(np.mean(carriers.view(np.float32) * self.signs)) >= trial.amplitude
        )

    def _detail_of_copy(self, image: Image.Image, quality: int) -> Light:
        file = io.BytesIO()
        image.save(file, "JPEG", quality=quality)
        height, width = self.light.shape
        copy = Image.open(file).resize((width, height), Image.Resampling.BICUBIC, reducing_gap=1.5)
        return level(np.asarray(copy, np.float32))[0]

    def _wrong_signs(self, carriers: Carriers) -> float:
        return float(np.mean(carriers.view(np.float32) * self.signs <= 0))


def _carriers(detail: Light, tile: int, margin: float) -> Carriers:
    """Return the carriers to a sample, without a margin at each side."""
    height, width = detail.shape
    down, across = round(height * margin), round(width * margin)
    inner = np.zeros_like(detail)
    inner[down : height - down, across : width - across] = detail[
        down : height - down, across : width - across
    ]
    return fold(inner, tile) / np.float32((height - 2 * down) * (width - 2 * across))


def _pushes(standing: Numbers, *, power: float) -> Numbers:
    """Return how far to move each carrier, so that they stand as high as that much power can bring them.

    `standing`: where they are in each view, upwards being the wanted direction.
    """
    low, high = 0.0, math.sqrt(power) + float(np.abs(standing).max())
    for _ in range(20):
        aim = (low + high) / 2
        pushes: Numbers = (aim - standing).clip(0, LONGEST_PUSH * aim).mean(axis=0)
        low, high = (aim, high) if float((pushes**2).sum()) < power else (low, aim)
    return pushes


def _change(mark: Light, size: tuple[int, int]) -> Image.Image:
    """Return the mark at the size of an image, with 128 for no change."""
    around_grey = Image.fromarray((mark + 128.5).clip(0, 255).astype(np.uint8))
    return around_grey.resize(size, Image.Resampling.BICUBIC)


def _add(pixels: Pixels, mark: Light) -> Pixels:
    """Return a picture with the mark, which is resized to it, in its light; colours stay."""
    change = _change(mark, (pixels.width, pixels.height))
    marked, top = io.BytesIO(), 0
    for strip in strips_of(pixels):
        marked.write(_with_change(strip, change.crop((0, top, strip.width, top + strip.height))).tobytes())
        top += strip.height
    return Pixels(
        width=pixels.width, height=pixels.height, rgb=marked.getvalue(), media_type=pixels.media_type
    )


def _with_change(image: Image.Image, change: Image.Image) -> Image.Image:
    return ImageChops.add(image, Image.merge("RGB", (change,) * 3), 1, -128)
