"""Decodes small JPEG files without metadata quickly, since a data set may contain a million of them.

For such a file, parsing the header takes as long as decoding. Files from the same encoder mostly have the
same header, so the header that Pillow has parsed is cached. Pillow's decoder is then given the whole file.
This module rejects nothing: any unusual file is left to the module `frames`.
"""

import re
from functools import lru_cache
from typing import TYPE_CHECKING, Final

from facechain.media.formats.chunks import APP0, START_OF_SCAN, jpeg_segments

from .limits import MAX_SIDE_PIXELS
from .open_image import ImageUnreadable, open_with_pillow

if TYPE_CHECKING:
    from PIL.Image import Image

FILE_BYTES_MAX: Final = 2**16
"""The size limit for files that this module decodes.

Pillow passes a larger file to its decoder in pieces. If the file is damaged, that could give different pixels
than decoding it in one piece.
"""
PIXELS_MAX: Final = 256 * 256
HEADER_BYTES_MAX: Final = 2_048

_CODING_SEGMENTS: Final = frozenset({b"\xc0", b"\xc4", b"\xdb", b"\xdd", START_OF_SCAN})
"""The markers of the JPEG segments that encode the image itself (ITU-T T.81, table B.1).

They stand for a baseline frame, Huffman tables, quantisation tables, a restart interval and a scan.
"""
_JFIF_BYTES: Final = 14
"""The size of a JFIF segment without a thumbnail."""
_MARKER: Final = re.compile(rb"\xff[^\x00\xd0-\xd7]")


def decode_plain_jpeg(data: bytes) -> Image | None:
    """Decode a small JPEG with one scan, no metadata and nothing after its end to RGB. Return None for other files."""
    if (found := _mode_and_size(data)) is None:
        return None
    from PIL.Image import frombytes

    mode, size = found
    try:
        image = frombytes(mode, size, data, "jpeg", mode, "")
    except OSError, ValueError:
        return None
    return image if mode == "RGB" else image.convert("RGB")


def _mode_and_size(data: bytes) -> tuple[str, tuple[int, int]] | None:
    if len(data) > FILE_BYTES_MAX or not data.startswith(b"\xff\xd8") or not data.endswith(b"\xff\xd9"):
        return None
    scan = data.find(b"\xff\xda\x00", 0, HEADER_BYTES_MAX)
    if scan < 0:
        return None
    header_end = scan + 2 + data[scan + 3]
    following = _MARKER.search(data, header_end)
    if following is None or following.end() != len(data):
        return None
    return _read_header(bytes(data[:header_end]))


@lru_cache(maxsize=256)
def _read_header(header: bytes) -> tuple[str, tuple[int, int]] | None:
    end = 2
    for segment in jpeg_segments(header):
        is_jfif = segment.name == APP0 and segment.begins(b"JFIF\0") and len(segment.content) == _JFIF_BYTES
        if segment.start != end or not (is_jfif or segment.name in _CODING_SEGMENTS):
            return None
        end = segment.end
        if (segment.name == START_OF_SCAN) != (end == len(header)):
            return None
    try:
        image = open_with_pillow(header, any_size=True)
    except ImageUnreadable:
        return None
    is_small = image.width * image.height <= PIXELS_MAX and max(image.size) <= MAX_SIDE_PIXELS
    return (image.mode, image.size) if is_small and image.tile and image.mode in {"L", "RGB"} else None
