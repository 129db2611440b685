"""Defines the interface that all watermark algorithms share, and implements it for facechain's own watermark.

The algorithms themselves are in `media.watermark.embedding` and `media.watermark.trustmark`.
"""

from dataclasses import dataclass
from typing import Final, Protocol

import numpy as np
from numpy.typing import NDArray

from facechain.media.pixels.pixel_hashing import Pixels

from .embedding import LEAST_SIDE, check_size, embed
from .reading import DecodedWatermark, read_whole
from .registration_code import WATERMARK
from .strength import WatermarkStrength


class Watermarks(Protocol):
    """A watermark algorithm that embeds and reads an 8-byte code."""

    @property
    def field(self) -> str:
        """The JSON key under which this kind of watermark's code is recorded in the image's C2PA manifest."""

    def check_size(self, width: int, height: int) -> None:
        """Raise MarkError if an image of this size cannot carry the watermark."""

    def embed(self, pixels: Pixels, code: bytes) -> Pixels:
        """Return the pixels with a watermark that carries `code`, after verifying that the code can be read back.

        Raise MarkError if the image cannot carry a watermark or already has one.
        """

    def read(self, pixels: Pixels) -> bytes | None:
        """Return the code in an image's watermark, or None if none is found. The image must not be cropped or rotated."""


@dataclass(frozen=True, slots=True)
class BuiltInWatermarks:
    """facechain's own watermark, which every node can read without a trained model."""

    field: str = WATERMARK
    strength: WatermarkStrength = WatermarkStrength.NORMAL
    beside: tuple[DecodedWatermark, ...] = ()
    """Watermarks that the image already has and keeps. `embed` accepts them, and `read` passes them over."""

    def check_size(self, width: int, height: int) -> None:
        check_size(width, height)

    def embed(self, pixels: Pixels, code: bytes) -> Pixels:
        return embed(pixels, code, strength=self.strength, beside=self.beside)

    def read(self, pixels: Pixels) -> bytes | None:
        """Return the code in an image's watermark, or None if none is found. The image must not be cropped or rotated."""
        kept = [item.code for item in self.beside]
        found = read_whole(pixels, ignored=kept) if min(pixels.width, pixels.height) >= LEAST_SIDE else None
        return None if found is None else found.code


BUILT_IN_WATERMARKS: Final = BuiltInWatermarks()


def embed_in(
    image: NDArray[np.uint8], code: bytes, watermarks: Watermarks = BUILT_IN_WATERMARKS
) -> NDArray[np.uint8]:
    """Embed a watermark in an array of shape (height, width, 3). See `Watermarks.embed`."""
    return watermarks.embed(Pixels.from_array(image), code).to_array()
