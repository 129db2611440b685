"""Encodes generated images, in one way for the producer and for anybody who generates them again."""

from __future__ import annotations

import io
from typing import TYPE_CHECKING, Final

from PIL import Image

if TYPE_CHECKING:
    from .full_depth_frame import Samples

PNG_COMPRESSION: Final = 6


def encode_png(pixels: Samples) -> bytes:
    """Encode a uint8 image (H, W, 3) as PNG. Another version of zlib may give other bytes for the same pixels."""
    buffer = io.BytesIO()
    Image.fromarray(pixels).save(buffer, format="PNG", compress_level=PNG_COMPRESSION)
    return buffer.getvalue()
