"""Re-encodes an image file with the re-encoder for its format.

Colour mode, transparency, frames, orientation and metadata are kept. Each format loses the following:

    PNG     a palette, a transparent colour (it becomes alpha), interlacing, chunks that are unsafe to copy
    JPEG    subsampling other than 4:4:4, 4:2:2 and 4:2:0
    WebP    nothing
    TIFF    layers, thumbnails, extra channels, a palette, JPEG compression
    AVIF    more than 8 bits, gain maps, depth maps, HDR light levels, a crop
"""

from collections.abc import Callable, Mapping
from types import MappingProxyType
from typing import Final

from facechain.media.formats.identification import AVIF, JPEG, PNG, TIFF, WEBP, Format, format_of

from .edit_helpers import Edit
from .edit_result import EditedFile
from .replace_avif_pixels import reencode_avif
from .replace_jpeg_pixels import reencode_jpeg
from .replace_png_pixels import reencode_png
from .replace_tiff_pixels import reencode_tiff
from .replace_webp_pixels import reencode_webp

WRITERS: Final[Mapping[Format, Callable[[bytes, Edit], EditedFile]]] = MappingProxyType(
    {PNG: reencode_png, JPEG: reencode_jpeg, WEBP: reencode_webp, TIFF: reencode_tiff, AVIF: reencode_avif}
)


def reencode(data: bytes, edit: Edit) -> EditedFile:
    """Apply `edit` to an image file's pixels, and return the re-encoded file without any C2PA manifest.

    The caller must already have validated the file by decoding it with `decode_image`.
    """
    found = format_of(data)
    if found is None or found not in WRITERS:
        raise ValueError("this image format cannot be re-encoded")
    return WRITERS[found](data, edit)
