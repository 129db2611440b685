"""Parses and builds the chunks of PNG and WebP files, the segments of JPEG, the blocks of GIF and the boxes of AVIF and HEIC.

The parsers are lazy, copy nothing, decode no pixels and verify no checksums. A truncated chunk is yielded
with the content that is there. Each parser raises DecodeError after `CHUNKS_MAX` chunks.
Sources: PNG third edition, section 5; RFC 9649, section 2.3; ITU-T T.81, annex B; GIF89a; ISO/IEC 14496-12, section
4.2.
"""

import re
import struct
import zlib
from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

from facechain.consensus.base.errors import DecodeError

CHUNKS_MAX: Final = 2**17
"""Maximum number of chunks parsed in one file. At libpng's 8 kB of pixel data per chunk, this allows a gigabyte."""

PNG_START: Final = 8
WEBP_START: Final = 12
SEGMENT_BYTES_MAX: Final = 0xFFFF - 2

APP0: Final = b"\xe0"
APP1: Final = b"\xe1"
APP2: Final = b"\xe2"
APP11: Final = b"\xeb"
APP13: Final = b"\xed"
APP14: Final = b"\xee"
COMMENT: Final = b"\xfe"
START_OF_SCAN: Final = b"\xda"
END_OF_IMAGE: Final = b"\xd9"

GIF_IMAGE: Final = b"\x2c"
GIF_COMMENT: Final = b"\x21\xfe"
GIF_END: Final = b";"

_GIF_EXTENSION: Final = b"\x21"
_GIF_PIECE_BYTES_MAX: Final = 255
_GIF_PIECES_MAX: Final = 2**20
"""Even the largest file that we accept needs fewer pieces."""
_WITHOUT_LENGTH: Final = frozenset({b"\x01", b"\xd8", END_OF_IMAGE})
_MARKER: Final = re.compile(rb"\xff[^\x00\xd0-\xd7\xff]")
"""Finds the two-byte marker that starts the next segment of a JPEG file.

It skips the other sequences that begin with 0xFF: escaped data bytes, restart markers and padding.
"""


class Chunk(NamedTuple):
    """One chunk, segment or box of an image file. `data[start:end]` includes its header, checksum and padding."""

    name: bytes
    """The four-letter chunk type, the second byte of a JPEG marker, or the one or two bytes that start a GIF block."""
    start: int
    end: int
    """The offset just past the chunk. It exceeds the file's length if the file is truncated."""
    content: memoryview

    def begins(self, prefix: bytes) -> bool:
        """Return whether the content starts with `prefix`."""
        return self.content[: len(prefix)] == prefix


def png_chunks(data: bytes) -> Iterator[Chunk]:
    """Yield the chunks of a PNG up to and including IEND."""
    view, at = memoryview(data), PNG_START
    for _ in _bounded("PNG chunks"):
        if at + 8 > len(data):
            return
        size, name = struct.unpack_from(">I4s", data, at)
        yield Chunk(name, at, at + 12 + size, view[at + 8 : at + 8 + size])
        if name == b"IEND":
            return
        at += 12 + size


def webp_chunks(data: bytes, start: int = WEBP_START) -> Iterator[Chunk]:
    """Yield the chunks of a WebP file. Bytes beyond the length stated in the file's header are ignored.

    To get the chunks inside an animation frame, pass the frame's content as `data` and the offset of its
    first chunk as `start`.
    """
    view, at = memoryview(data), start
    stop = min(len(data), 8 + int.from_bytes(data[4:8], "little")) if start == WEBP_START else len(data)
    for _ in _bounded("WebP chunks"):
        if at + 8 > stop:
            return
        name, size = struct.unpack_from("<4sI", data, at)
        end = at + 8 + size + (size & 1)
        yield Chunk(name, at, end, view[at + 8 : at + 8 + size])
        at = end


def is_bare_webp(data: bytes) -> bool:
    """Return whether a file is a WebP whose only chunk is its pixels, so that it has no metadata."""
    is_simple = data.startswith((b"WEBPVP8 ", b"WEBPVP8L"), 8)
    return is_simple and len(data) - int.from_bytes(data[16:20], "little") - WEBP_START - 8 in {0, 1}


def jpeg_segments(data: bytes) -> Iterator[Chunk]:
    """Yield the segments of a JPEG's first image, up to and including its end marker.

    The entropy-coded data of a scan lies between its `START_OF_SCAN` segment and the next segment. Stray
    bytes between segments are skipped, as libjpeg does.
    """
    view, at = memoryview(data), 2
    for _ in _bounded("JPEG segments"):
        marker = _MARKER.search(data, at)
        if marker is None:
            return
        start, name = marker.start(), marker[0][1:]
        size = 0 if name in _WITHOUT_LENGTH else max(int.from_bytes(data[start + 2 : start + 4], "big"), 2)
        at = start + 2 + size
        yield Chunk(name, start, at, view[start + 4 : at])
        if name == END_OF_IMAGE:
            return


def gif_blocks(data: bytes) -> Iterator[Chunk]:
    """Yield the frames and extensions of a GIF, up to and including its end marker.

    A block's content is a series of pieces, each of which starts with its length. `gif_content` joins them.
    """
    view, at = memoryview(data), 13 + _gif_palette_bytes(data[10:11])
    pieces = _bounded("GIF pieces", _GIF_PIECES_MAX)
    for _ in _bounded("GIF blocks"):
        start = at
        if data.startswith(_GIF_EXTENSION, at):
            name, first = data[at : at + 2], at + 2
        elif data.startswith(GIF_IMAGE, at):
            name, first = GIF_IMAGE, at + 11 + _gif_palette_bytes(data[at + 9 : at + 10])
        else:
            break
        at = first
        while at < len(data) and data[at]:
            next(pieces)
            at += 1 + data[at]
        at += 1
        yield Chunk(name, start, at, view[first : at - 1])
    if data.startswith(GIF_END, at):
        yield Chunk(GIF_END, at, at + 1, view[:0])


def gif_content(block: Chunk) -> bytes:
    """Return the content of a GIF block without the lengths of its pieces."""
    content, at = bytearray(), 0
    while at < len(block.content):
        start, at = at + 1, at + 1 + block.content[at]
        content += block.content[start:at]
    return bytes(content)


def gif_comment(text: bytes) -> bytes:
    """Wrap a text in a GIF's comment extension."""
    pieces = (text[at : at + _GIF_PIECE_BYTES_MAX] for at in range(0, len(text), _GIF_PIECE_BYTES_MAX))
    return GIF_COMMENT + b"".join(bytes([len(piece)]) + piece for piece in pieces) + b"\0"


def _gif_palette_bytes(flags: bytes) -> int:
    """Return the size of the palette that follows a GIF's header or an image descriptor with these flags."""
    value = int.from_bytes(flags)
    return 3 << ((value & 7) + 1) if value & 0x80 else 0


def media_boxes(data: bytes, start: int = 0) -> Iterator[Chunk]:
    """Yield the top-level boxes of an AVIF or HEIC file or, given `start`, the boxes inside another box."""
    view, at = memoryview(data), start
    for _ in _bounded("boxes"):
        if at + 8 > len(data):
            return
        size, name = struct.unpack_from(">I4s", data, at)
        head = 8
        if size == 1:
            size, head = int.from_bytes(data[at + 8 : at + 16], "big"), 16
        elif size == 0:
            size = len(data) - at
        if size < head:
            return
        yield Chunk(name, at, at + size, view[at + head : at + size])
        at += size


def png_chunk(name: bytes, content: bytes) -> bytes:
    """Return a PNG chunk with its length and checksum."""
    checksum = zlib.crc32(content, zlib.crc32(name))
    return struct.pack(">I", len(content)) + name + content + struct.pack(">I", checksum)


def webp_chunk(name: bytes, content: bytes) -> bytes:
    """Return a WebP chunk with its length and padding."""
    return name + struct.pack("<I", len(content)) + content + bytes(len(content) & 1)


def webp_file(chunks: Iterable[bytes]) -> bytes:
    """Wrap encoded chunks in a RIFF header to make a WebP file."""
    return webp_chunk(b"RIFF", b"WEBP" + b"".join(chunks))


def jpeg_segment(name: bytes, content: bytes) -> bytes:
    """Return a JPEG segment with its marker and length; the content has at most `SEGMENT_BYTES_MAX` bytes."""
    return b"\xff" + name + struct.pack(">H", 2 + len(content)) + content


def media_box(name: bytes, content: bytes) -> bytes:
    """Return an ISO media box with its length and type."""
    return struct.pack(">I", 8 + len(content)) + name + content


def _bounded(what: str, most: int | None = None) -> Iterator[int]:
    yield from range(most := most or CHUNKS_MAX)
    raise DecodeError(what, expected=f"fewer than {most}", got="more")
