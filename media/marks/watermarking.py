"""What marking and production need of a watermark, whichever kind it is, and facechain's own kind.

Owns no pattern: `watermark` and `trustmark` do.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final, Protocol

import numpy as np
from numpy.typing import NDArray

from ..pixels.image import Pixels
from ..watermark.embedding import LEAST_SIDE, check_size, embed
from ..watermark.reading import read_whole
from .manifest import WATERMARK


class Watermarks(Protocol):
    """A kind of watermark that carries 8 bytes."""

    @property
    def field(self) -> str:
        """What the registration in a manifest calls these bytes."""

    def check_size(self, width: int, height: int) -> None:
        """Refuse pictures that are too small (MarkError)."""

    def embed(self, pixels: Pixels, code: bytes) -> Pixels:
        """Return a picture with one that was read back; MarkError when it cannot carry it, or has one."""

    def read(self, pixels: Pixels) -> bytes | None:
        """Return what that of a finished picture says."""


@dataclass(frozen=True, slots=True)
class OwnWatermarks:
    """Those that every node reads."""

    field: str = WATERMARK

    def check_size(self, width: int, height: int) -> None:
        """See `watermark.check_size`."""
        check_size(width, height)

    def embed(self, pixels: Pixels, code: bytes) -> Pixels:
        """See `watermark.embed`."""
        return embed(pixels, code)

    def read(self, pixels: Pixels) -> bytes | None:
        """See `media.watermark`; of pictures that were neither cut nor turned."""
        found = read_whole(pixels) if min(pixels.width, pixels.height) >= LEAST_SIDE else None
        return None if found is None else found.code


OWN: Final = OwnWatermarks()


def embed_in(image: NDArray[np.uint8], code: bytes, watermarks: Watermarks = OWN) -> NDArray[np.uint8]:
    """Return an image of shape (height, width, 3) with a watermark; see `Watermarks.embed`."""
    height, width = image.shape[:2]
    pixels = Pixels(width=width, height=height, rgb=image.tobytes(), media_type="")
    return np.frombuffer(watermarks.embed(pixels, code).rgb, np.uint8).reshape(image.shape)
