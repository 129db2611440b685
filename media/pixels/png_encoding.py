"""Encodes generated images as PNG files, for the producer and for anybody who generates them again.

A batch does not record how its files were compressed. A portrait's registered file is therefore found by trying
each encoding against its hash.
"""

import hashlib
import io
import zlib
from enum import Enum
from typing import TYPE_CHECKING, Final

from PIL import Image

if TYPE_CHECKING:
    from collections.abc import Iterator

    from .full_depth_frame import Samples

PNG_COMPRESSION: Final = 6


class PngEncoding(Enum):
    """A way to compress a PNG file. The values are zlib's strategies, and -1 leaves the choice to Pillow."""

    STANDARD = -1
    RUN_LENGTH = zlib.Z_RLE
    """Five times as fast on a portrait, and the file is no larger."""

    @staticmethod
    def for_new_files(*, are_portraits: bool) -> PngEncoding:
        """Return the encoding that `produce` and `generate` use."""
        return PngEncoding.RUN_LENGTH if are_portraits else PngEncoding.STANDARD


def encode_png(pixels: Samples, encoding: PngEncoding = PngEncoding.STANDARD) -> bytes:
    """Encode a uint8 image (H, W, 3) as PNG. Another version of zlib may give other bytes for the same pixels."""
    buffer = io.BytesIO()
    Image.fromarray(pixels).save(
        buffer, format="PNG", compress_level=PNG_COMPRESSION, compress_type=encoding.value
    )
    return buffer.getvalue()


def possible_files(pixels: Samples) -> Iterator[bytes]:
    """Yield each file that `produce` or `generate` may have written for these pixels, the cheapest first."""
    return (encode_png(pixels, encoding) for encoding in (PngEncoding.RUN_LENGTH, PngEncoding.STANDARD))


def encode_as_registered(pixels: Samples, file_hash: bytes) -> bytes:
    """Return the PNG file of these pixels that has the SHA-256 `file_hash`.

    No encoding gives a file that was marked, or compressed by another version of zlib. The result then has the
    same pixels in other bytes.
    """
    for data in possible_files(pixels):
        if hashlib.sha256(data).digest() == file_hash:
            break
    return data
