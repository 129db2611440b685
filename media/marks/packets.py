"""Where an XMP packet lies in a file, by format: put there without a change to anything else.

Owns the containers of PNG, JPEG, WebP and TIFF, of files that a decoder has opened before. It decodes no pixel.
"""

from __future__ import annotations

import struct
import zlib
from collections.abc import Callable, Iterator, Mapping
from types import MappingProxyType
from typing import Final

from ..errors import MarkError
from ..files.formats import JPEG, PNG, TIFF, WEBP, Format, format_of

PNG_KEYWORD: Final = b"XML:com.adobe.xmp\0"
JPEG_NAME: Final = b"http://ns.adobe.com/xap/1.0/\0"
JPEG_BYTES_MAX: Final = 0xFFFF - 2 - len(JPEG_NAME)
TIFF_TAG: Final = 700
TIFF_BYTES: Final = 1
"""TIFF type of a field that holds bytes."""
WEBP_HAS_PACKET: Final = 0x04
WEBP_HAS_ALPHA: Final = 0x10


def put_packet(data: bytes, packet: bytes) -> bytes:
    """Return a file with this packet instead of its own; one of another format as it is."""
    found = format_of(data)
    put = None if found is None else PLACES.get(found)
    return data if put is None else put(data, packet)


def _in_png(data: bytes, packet: bytes) -> bytes:
    text = b"iTXt" + PNG_KEYWORD + bytes(4) + packet  # not compressed, in no language
    chunk = struct.pack(">I", len(text) - 4) + text + struct.pack(">I", zlib.crc32(text))
    header, *others = _png_chunks(data)
    kept = [item for item in others if not item[4:].startswith(b"iTXt" + PNG_KEYWORD)]
    return b"".join((data[:8], header, chunk, *kept))


def _png_chunks(data: bytes) -> Iterator[bytes]:
    at = 8
    while at < len(data):
        end = at + 12 + int.from_bytes(data[at : at + 4], "big")
        yield data[at:end]
        at = end


def _in_jpeg(data: bytes, packet: bytes) -> bytes:
    if len(packet) > JPEG_BYTES_MAX:
        raise MarkError("XMP packet", expected=f"at most {JPEG_BYTES_MAX} bytes", got=str(len(packet)))
    segment = b"\xff\xe1" + struct.pack(">H", 2 + len(JPEG_NAME) + len(packet)) + JPEG_NAME + packet
    segments: list[bytes] = []
    at = 2
    while data[at : at + 1] == b"\xff" and 0xE0 <= data[at + 1] <= 0xEF:
        end = at + 2 + int.from_bytes(data[at + 2 : at + 4], "big")
        if not data[at + 4 : end].startswith(JPEG_NAME):
            segments.append(data[at:end])
        at = end
    first = 1 if segments and segments[0][1] == 0xE0 else 0  # JFIF wants to be the first
    return b"".join((data[:2], *segments[:first], segment, *segments[first:], data[at:]))


def _in_webp(data: bytes, packet: bytes) -> bytes:
    chunks = [(name, content) for name, content in _riff_chunks(data) if name != b"XMP "]
    if chunks[0][0] != b"VP8X":
        chunks.insert(0, (b"VP8X", _webp_canvas(*chunks[0])))
    flags, rest = chunks[0][1][0], chunks[0][1][1:]
    chunks[0] = (b"VP8X", bytes([flags | WEBP_HAS_PACKET]) + rest)
    body = b"".join(
        name + struct.pack("<I", len(content)) + content + bytes(len(content) & 1)
        for name, content in (*chunks, (b"XMP ", packet))
    )
    return b"RIFF" + struct.pack("<I", 4 + len(body)) + b"WEBP" + body


def _riff_chunks(data: bytes) -> Iterator[tuple[bytes, bytes]]:
    at = 12
    while at + 8 <= len(data):
        size = int.from_bytes(data[at + 4 : at + 8], "little")
        yield data[at : at + 4], data[at + 8 : at + 8 + size]
        at += 8 + size + (size & 1)


def _webp_canvas(name: bytes, pixels: bytes) -> bytes:
    """Return the content of the chunk that a simple file does not have: flags and size."""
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
    """Append the packet and a new first directory; the old one stays in the file, and nothing leads to it."""
    order = "<" if data[:2] == b"II" else ">"
    is_big = struct.unpack_from(order + "H", data, 2)[0] == 43
    pointer_at, count, entry, word = (8, "Q", "HHQ", "Q") if is_big else (4, "H", "HHI", "I")
    width, head = struct.calcsize("<" + word), struct.calcsize("<" + entry)
    (directory,) = struct.unpack_from(order + word, data, pointer_at)
    (fields,) = struct.unpack_from(order + count, data, directory)
    start, step = directory + struct.calcsize("<" + count), head + width
    entries = [data[at : at + step] for at in range(start, start + fields * step, step)]
    following = data[start + fields * step :][:width]
    padded = data + bytes(len(data) & 1)
    own = struct.pack(order + entry, TIFF_TAG, TIFF_BYTES, len(packet)) + struct.pack(
        order + word, len(padded)
    )
    kept = [item for item in entries if struct.unpack_from(order + "H", item)[0] != TIFF_TAG]
    entries = sorted((*kept, own), key=lambda item: struct.unpack_from(order + "H", item))
    body = padded + packet + bytes(len(packet) & 1)
    table = struct.pack(order + count, len(entries)) + b"".join(entries) + following
    pointer = struct.pack(order + word, len(body))
    return body[:pointer_at] + pointer + body[pointer_at + width :] + table


PLACES: Final[Mapping[Format, Callable[[bytes, bytes], bytes]]] = MappingProxyType(
    {PNG: _in_png, JPEG: _in_jpeg, WEBP: _in_webp, TIFF: _in_tiff}
)
"""Formats whose packets can be put in."""
