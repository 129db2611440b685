"""Finds what an image file holds besides one image and its metadata, such as bytes after its end or a second page.

The pixel hash ignores such data, so it could be a photograph in a file whose pixels are proven to be none. Each
format's check lists what the file may hold, and reports anything else. Metadata and Content Credentials are allowed,
and are not examined.

Decoders stop when they have enough pixels, so the rest of a compressed strip or tile of a TIFF could be any data.
Source: TIFF 6.0, sections 9 and 13, and its technical note on Deflate.
"""

import struct
import zlib
from collections.abc import Callable, Mapping
from typing import Final

from facechain.consensus.base.display import counted
from facechain.consensus.base.errors import DecodeError
from facechain.media.formats.chunks import png_chunks, webp_chunk, webp_chunks, webp_file
from facechain.media.formats.identification import BMP, PNG, TIFF, WEBP, format_of
from facechain.media.metadata.tiff import SUBDIRECTORIES, TYPE_BYTES, Directory, Tiff, TiffField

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
_TIFF_STRIP_ROWS, _TIFF_PLANES, _TIFF_TILE_WIDTH, _TIFF_TILE_HEIGHT = 278, 284, 322, 323
_TIFF_STRIPS, _TIFF_TILES = (273, 279), (324, 325)
"""The tags with the offsets and the sizes of a TIFF's strips, and those of its tiles."""
_TIFF_PIECE_END_BYTES: Final = 4
"""What may follow the pixels of a compressed strip: the code for its end, and padding."""
_TIFF_PIECES_BYTES_MAX: Final = 2**20
"""Limit of the strips or tiles that are measured. A portrait in one tile of 512x512 pixels stays below it."""
_PALETTE_BYTES_MAX: Final = 1_024

_CLEAR, _END, _FIRST_CODE, _BITS_MAX = 256, 257, 258, 12


def find_further_data(data: bytes) -> str | None:
    """Name what a file that decodes holds besides one image and its metadata. Return None if there is nothing."""
    found = format_of(data)
    checks = {PNG: _in_png, WEBP: _in_webp, BMP: _in_bmp, TIFF: _in_tiff}
    if found is None or found not in checks:
        return "data in a format that is not searched for further images"
    try:
        return checks[found](data)
    except DecodeError, KeyError, struct.error, zlib.error:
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
    if numbers.get(_TIFF_COMPRESSION, 1) not in {1, *USED_BYTES}:
        return "compressed TIFF data, which is not searched for further images"
    directories += (tiff.directory(numbers[tag]) for tag in SUBDIRECTORIES & numbers.keys())
    pixel_bytes, slack_bytes = _tiff_pixel_bytes(tiff, pages[0], numbers)
    unused = len(data) - pixel_bytes - sum(map(_directory_bytes, directories))
    return f"{unused:,} bytes that belong to no pixel or field" if unused > slack_bytes else None


def _tiff_pixel_bytes(tiff: Tiff, page: Directory, numbers: Mapping[int, int]) -> tuple[int, int]:
    """Return how many bytes of a TIFF file are needed for its pixels, and how many more an encoder may write."""
    height, pixel_bits = numbers[_TIFF_HEIGHT], numbers.get(_TIFF_SAMPLES, 1) * numbers.get(_TIFF_BITS, 1)
    row_bytes, compression = -(-numbers[_TIFF_WIDTH] * pixel_bits // 8), numbers.get(_TIFF_COMPRESSION, 1)
    if compression == 1:
        return height * row_bytes, SLACK_BYTES
    is_tiled = _TIFF_STRIPS[0] not in numbers
    starts, sizes = (
        _tiff_numbers(tiff, page.fields[tag]) for tag in (_TIFF_TILES if is_tiled else _TIFF_STRIPS)
    )
    rows = max(1, min(numbers.get(_TIFF_TILE_HEIGHT if is_tiled else _TIFF_STRIP_ROWS, height), height))
    if is_tiled:
        row_bytes, rows = -(-numbers[_TIFF_TILE_WIDTH] * pixel_bits // 8), numbers[_TIFF_TILE_HEIGHT]
    if numbers.get(_TIFF_PLANES) == 2:
        row_bytes //= max(1, numbers.get(_TIFF_SAMPLES, 1))
    pieces = set(zip(starts, sizes, strict=False))
    if max(len(pieces) * row_bytes * rows, sum(size for _, size in pieces)) > _TIFF_PIECES_BYTES_MAX:
        return 0, SLACK_BYTES
    used = (
        USED_BYTES[compression](tiff.data[start : start + size], rows * row_bytes) for start, size in pieces
    )
    return sum(used), SLACK_BYTES + _TIFF_PIECE_END_BYTES * min(len(pieces), 3 * height)


def _tiff_numbers(tiff: Tiff, field: TiffField) -> list[int]:
    size = TYPE_BYTES[field.type]
    return [tiff.number(start, size) for start in range(field.start, field.end, size)]


def _directory_bytes(directory: Directory) -> int:
    values = (field for field in directory.fields.values() if not directory.at < field.start < directory.end)
    return directory.end - directory.at + sum(field.end - field.start + 1 for field in values)


def _after_end(count: int) -> str:
    return f"{counted(count, 'byte')} after the image's end"


def _used_by_lzw(data: bytes, size_bytes: int) -> int:
    """Follow the codes, with only the length of what each stands for."""
    lengths, previous, made, at = [1] * _FIRST_CODE, 0, 0, 0
    while made < size_bytes and at < 8 * len(data):
        bits = min((len(lengths) + 1).bit_length(), _BITS_MAX)  # TIFF widens the codes one code early
        window = int.from_bytes(data[at // 8 : at // 8 + 3].ljust(3, b"\0"), "big")
        code, at = window >> (24 - at % 8 - bits) & (2**bits - 1), at + bits
        if code == _CLEAR:
            lengths, previous = [1] * _FIRST_CODE, 0
            continue
        if previous:
            lengths.append(previous + 1)
        if code == _END or code >= len(lengths):
            break
        previous = lengths[code]
        made += previous
    return -(-at // 8)


def _used_by_deflate(data: bytes, size_bytes: int) -> int:
    inflating = zlib.decompressobj()
    inflating.decompress(data, size_bytes + 1)
    return len(data) - len(inflating.unused_data if inflating.eof else inflating.unconsumed_tail)


def _used_by_packbits(data: bytes, size_bytes: int) -> int:
    made = at = 0
    while made < size_bytes and at < len(data) and (head := data[at]) != 0x80:
        made, at = (made + head + 1, at + head + 2) if head < 0x80 else (made + 257 - head, at + 2)
    return at


USED_BYTES: Final[Mapping[int, Callable[[bytes, int], int]]] = {
    5: _used_by_lzw,
    8: _used_by_deflate,
    32_773: _used_by_packbits,
    32_946: _used_by_deflate,
}
"""For each compression, a function that returns how many bytes of a strip give its `size_bytes` bytes of pixels."""
