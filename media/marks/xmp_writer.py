"""Inserts or replaces the XMP packet of a PNG, JPEG, WebP or TIFF file, leaving everything else unchanged.

It decodes no pixels, and assumes that a decoder has already accepted the file.
"""

import struct
from collections.abc import Callable, Mapping
from types import MappingProxyType
from typing import Final

from facechain.media.formats.chunks import (
    APP0,
    APP1,
    WEBP_START,
    jpeg_segments,
    png_chunks,
    webp_chunk,
    webp_chunks,
)
from facechain.media.formats.identification import JPEG, PNG, TIFF, WEBP, Format, format_of
from facechain.media.metadata.blocks import (
    EXIF_NAME,
    GIF_XMP,
    MetadataBlock,
    MetadataKind,
    Splice,
    apply_splices,
    find_blocks,
    jpeg_packet,
    png_packet,
)
from facechain.media.metadata.tiff import BYTE, XMP_TAG, Tiff

WEBP_HAS_PACKET: Final = 0x04
WEBP_HAS_ALPHA: Final = 0x10


def main_packet(data: bytes) -> MetadataBlock | None:
    """Return the first block of XMP metadata in an image file, or None.

    The overflow segments in which a JPEG stores XMP that is too long ("extended XMP") are ignored.
    """
    return next(
        (item for item in find_blocks(data) if item.kind is MetadataKind.XMP and not item.is_extension), None
    )


def put_packet(data: bytes, packet: bytes) -> bytes:
    """Return an image file with its XMP metadata replaced by `packet`.

    A PNG, JPEG, WebP or TIFF without XMP has the packet inserted. Any other file without XMP is returned
    unchanged.

    Raises:
        PacketTooLarge: the packet does not fit into the file.
    """
    earlier = main_packet(data)
    if earlier is not None:
        return apply_splices(data, earlier.replace(packet))
    found = format_of(data)
    put = None if found is None else PACKET_INSERTERS.get(found)
    return data if put is None else put(data, packet)


def gif_with_packet(data: bytes, packet: bytes) -> bytes:
    """Return a GIF that was just encoded, with `packet` in an application extension before its last byte.

    The descending bytes after the packet lead a decoder to the extension's end, wherever it begins to read them.
    """
    return b"".join(
        (b"GIF89a", data[6:-1], GIF_XMP, packet, b"\x01", bytes(range(255, -1, -1)), b"\0", data[-1:])
    )


def bmp_with_packet(data: bytes, packet: bytes) -> bytes:
    """Return a BMP that was just encoded, with `packet` after its pixels, where decoders ignore it."""
    return data[:2] + struct.pack("<I", len(data) + len(packet)) + data[6:] + packet


def _in_png(data: bytes, packet: bytes) -> bytes:
    at = next(png_chunks(data)).end
    return data[:at] + png_packet(packet) + data[at:]


def _in_jpeg(data: bytes, packet: bytes) -> bytes:
    """Insert an XMP packet after the JFIF and EXIF segments, which must come first in a JPEG."""
    at = next(
        item.start
        for item in jpeg_segments(data)
        if item.name != APP0 and not (item.name == APP1 and item.begins(EXIF_NAME))
    )
    return apply_splices(data, [Splice(at, at, jpeg_packet(packet))])


def _in_webp(data: bytes, packet: bytes) -> bytes:
    found = list(webp_chunks(data))
    first, end = found[0], min(found[-1].end, len(data))
    is_extended = first.name == b"VP8X"
    canvas = bytes(first.content) if is_extended else _webp_canvas(first.name, bytes(first.content[:10]))
    header = webp_chunk(b"VP8X", bytes([canvas[0] | WEBP_HAS_PACKET]) + canvas[1:])
    added = Splice(end, end, bytes(end & 1) + webp_chunk(b"XMP ", packet))
    return apply_splices(data, [Splice(WEBP_START, first.end if is_extended else WEBP_START, header), added])


def _webp_canvas(name: bytes, pixels: bytes) -> bytes:
    """Build the VP8X header (flags and canvas size) that a simple WebP file lacks and needs in order to hold XMP."""
    if name == b"VP8L":
        packed = int.from_bytes(pixels[1:5], "little")
        width, height, alpha = packed & 0x3FFF, packed >> 14 & 0x3FFF, packed >> 28 & 1
    else:
        width, height = (number & 0x3FFF for number in struct.unpack_from("<HH", pixels, 6))
        width, height, alpha = width - 1, height - 1, 0
    return (
        struct.pack("<I", alpha * WEBP_HAS_ALPHA) + width.to_bytes(3, "little") + height.to_bytes(3, "little")
    )


def _in_tiff(data: bytes, packet: bytes) -> bytes:
    """Add XMP metadata to a TIFF file without moving any existing data.

    The XMP is appended, followed by a new table of tags for the first page. The old table stays in the file,
    unused.
    """
    tiff = Tiff.of(data)
    if tiff is None:
        return data
    first = next(tiff.pages())
    padded = data + bytes(len(data) & 1)
    own = tiff.entry(XMP_TAG, BYTE, len(packet), tiff.word(len(padded)))
    body = padded + packet + bytes(len(packet) & 1)
    table = tiff.table({**tiff.entries(first), XMP_TAG: own}, first.following)
    return body[: tiff.word_bytes] + tiff.word(len(body)) + body[2 * tiff.word_bytes :] + table


PACKET_INSERTERS: Final[Mapping[Format, Callable[[bytes, bytes], bytes]]] = MappingProxyType(
    {PNG: _in_png, JPEG: _in_jpeg, WEBP: _in_webp, TIFF: _in_tiff}
)
"""Maps each image format to the function that adds XMP metadata to a file that has none yet."""
