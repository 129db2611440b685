"""Finds what an image file holds besides one image and its metadata, such as bytes after its end or a second page.

The pixel hash ignores such data, so it could be a photograph in a file whose pixels are proven to be none. Each
format's check lists what the file may hold, and reports anything else. Metadata and Content Credentials are allowed,
and are not examined.
"""

from __future__ import annotations

import struct
import zlib
from typing import Final

from ...consensus.base.errors import DecodeError
from ..formats.chunks import png_chunks, webp_chunk, webp_chunks, webp_file
from ..formats.identification import BMP, PNG, TIFF, WEBP, format_of
from ..metadata.tiff import SUBDIRECTORIES, Directory, Tiff
from .frames import read_frames
from .limits import ImageRejected

EXAMINED_SIDE_PIXELS_MAX: Final = 128
"""The side of a portrait. Examining a file decompresses it once more, which callers spare larger images."""
SLACK_BYTES: Final = 64
"""Encoders pad their data. This many bytes cannot hold a face."""

_PNG_CHUNKS: Final = frozenset(
    b"IHDR PLTE IDAT IEND tRNS cHRM gAMA iCCP sBIT sRGB cICP mDCV cLLI bKGD hIST pHYs sPLT tIME eXIf tEXt zTXt iTXt "
    b"oFFs pCAL sCAL caBX orNT caNv vpAg".split()
)
"""The chunks of a still PNG and its registered extensions, that of C2PA, and those of ImageMagick."""
_PNG_ANIMATION: Final = frozenset({b"acTL", b"fcTL", b"fdAT"})
_PNG_CHANNELS: Final = {0: 1, 2: 3, 3: 1, 4: 2, 6: 4}
_ADAM7: Final = (
    (0, 0, 8, 8),
    (4, 0, 8, 8),
    (0, 4, 4, 8),
    (2, 0, 4, 4),
    (0, 2, 2, 4),
    (1, 0, 2, 2),
    (0, 1, 1, 2),
)
"""The first column and row of each pass of an interlaced PNG, and its steps."""
_WEBP_CHUNKS: Final = frozenset({b"VP8L", b"VP8X", b"ICCP", b"EXIF", b"XMP ", b"C2PA"})
_TIFF_WIDTH, _TIFF_HEIGHT, _TIFF_BITS, _TIFF_COMPRESSION, _TIFF_SAMPLES, _TIFF_SUBPAGES = (
    256,
    257,
    258,
    259,
    277,
    330,
)
_PALETTE_BYTES_MAX: Final = 1_024


def find_further_data(data: bytes) -> str | None:
    """Name what a file that decodes holds besides one image and its metadata. Return None if there is nothing."""
    found = format_of(data)
    checks = {PNG: _in_png, WEBP: _in_webp, BMP: _in_bmp, TIFF: _in_tiff}
    if found is None or found not in checks:
        return "data in a format that is not searched for further images"
    try:
        return checks[found](data)
    except (DecodeError, KeyError, struct.error, zlib.error):
        return "data that cannot be accounted for"


def _in_png(data: bytes) -> str | None:
    pieces, end = [], 0
    for chunk in png_chunks(data):
        if chunk.name in _PNG_ANIMATION:
            return "further frames"
        if chunk.name not in _PNG_CHUNKS or (chunk.name == b"IEND" and chunk.content):
            return f"the unknown chunk {chunk.name.decode('latin-1')!a}"
        if chunk.name == b"IDAT":
            pieces.append(chunk.content)
        end = chunk.end
    if end < len(data):
        return _after_end(len(data) - end)
    expected, inflating = _png_row_bytes(data), zlib.decompressobj()
    rows = inflating.decompress(b"".join(pieces), expected + 1)
    is_exact = len(rows) == expected and inflating.eof and not inflating.unused_data
    return None if is_exact else "data after its last row of pixels"


def _png_row_bytes(data: bytes) -> int:
    """Return how many bytes a PNG's pixel data has once it is decompressed."""
    width, height, depth, colour, _, _, is_interlaced = struct.unpack_from(">IIBBBBB", data, 16)
    passes = _ADAM7 if is_interlaced else ((0, 0, 1, 1),)
    sizes = ((len(range(x, width, across)), len(range(y, height, down))) for x, y, across, down in passes)
    return sum(
        rows * (1 + -(-columns * depth * _PNG_CHANNELS[colour] // 8)) for columns, rows in sizes if columns
    )


def _in_webp(data: bytes) -> str | None:
    chunks = list(webp_chunks(data))
    for chunk in chunks:
        if chunk.name not in _WEBP_CHUNKS:
            return (
                "further frames"
                if chunk.name in {b"ANIM", b"ANMF"}
                else f"the chunk {chunk.name.decode('latin-1')!a}"
            )
    if chunks[-1].end < len(data):
        return _after_end(len(data) - chunks[-1].end)
    # The decoder does not say where it stopped. If the image decodes without the end of its data, that is unused.
    pixels = next(chunk.content for chunk in chunks if chunk.name == b"VP8L")
    try:
        next(read_frames(webp_file([webp_chunk(b"VP8L", bytes(pixels[:-SLACK_BYTES]))])))
    except ImageRejected:
        return None
    return "data after its last row of pixels"


def _in_bmp(data: bytes) -> str | None:
    start, header_bytes, width, height, _, bits, compression = struct.unpack_from("<IIiiHHI", data, 10)
    if header_bytes < 40 or compression not in {0, 3}:
        return "data in a kind of BMP that is not searched for further images"
    rows = abs(height) * ((width * bits + 31) // 32 * 4)
    profile = struct.unpack_from("<I", data, 130)[0] if header_bytes >= 124 else 0
    if start > 14 + header_bytes + (_PALETTE_BYTES_MAX if bits <= 8 else SLACK_BYTES):
        return "data between its header and its pixels"
    unused = len(data) - start - rows - profile
    return _after_end(unused) if unused > SLACK_BYTES else None


def _in_tiff(data: bytes) -> str | None:
    tiff = Tiff.of(data)
    if tiff is None:
        return "data that cannot be accounted for"
    directories = list(tiff.pages())
    pages = [page for page in directories if not page.is_manifest_only]
    if len(pages) != 1 or _TIFF_SUBPAGES in pages[0].fields:
        return "a second page"
    numbers = {tag: tiff.first_number(field) for tag, field in pages[0].fields.items()}
    if numbers.get(_TIFF_COMPRESSION, 1) != 1:
        return "compressed TIFF data, which is not searched for further images"
    row_bits = numbers[_TIFF_WIDTH] * numbers.get(_TIFF_SAMPLES, 1) * numbers.get(_TIFF_BITS, 1)
    directories += (tiff.directory(numbers[tag]) for tag in SUBDIRECTORIES & numbers.keys())
    unused = len(data) - numbers[_TIFF_HEIGHT] * -(-row_bits // 8) - sum(map(_directory_bytes, directories))
    return f"{unused:,} bytes that belong to no pixel or field" if unused > SLACK_BYTES else None


def _directory_bytes(directory: Directory) -> int:
    values = (field for field in directory.fields.values() if not directory.at < field.start < directory.end)
    return directory.end - directory.at + sum(field.end - field.start + 1 for field in values)


def _after_end(count: int) -> str:
    return f"{count:,} byte{'' if count == 1 else 's'} after the image's end"
