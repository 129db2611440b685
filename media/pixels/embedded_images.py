"""Finds the images that a file carries beside its main one, such as thumbnails and a camera's previews.

Makers store them in many places: EXIF, maker notes, Photoshop's resources, XMP, C2PA manifests and trailers.
Nearly all are plain JPEG or PNG files, so they are found by their signatures.
"""

import base64
import re
from collections.abc import Iterable, Iterator
from contextlib import suppress
from itertools import chain, islice
from typing import Final

from facechain.media.metadata.blocks import MetadataKind, find_blocks
from facechain.media.metadata.tiff import TYPE_BYTES, Tiff

from .frames import decoding, open_checked
from .limits import ImageRejected

CANDIDATES_MAX: Final = 32
"""Most signatures that are tried in one file. A video can have one for each frame."""
STRIP_OFFSETS: Final = 273
TILE_OFFSETS: Final = 324
JPEG_TABLES: Final = 347

_SIGNATURES: Final = (re.compile(rb"\xff\xd8\xff[\xc0-\xc4\xdb-\xef\xfe]"), re.compile(rb"\x89PNG\r\n\x1a\n"))
_IN_BASE64: Final = re.compile(rb"(?:/9j/|iVBORw0K)[A-Za-z0-9+/]+={0,2}")
_LINE_BREAK: Final = re.compile(rb"&#\w+;|\s")


def embedded_images(data: bytes, *, packets: Iterable[bytes] = ()) -> Iterator[bytes]:
    """Yield each image inside a file of any kind. Only its header is checked, and other bytes may follow its end.

    `packets` is further XMP to search, for a file that is not an image.
    """
    for candidate in islice(chain(_candidates(data), *map(_from_base64, packets)), CANDIDATES_MAX):
        try:
            with decoding():
                open_checked(candidate)
        except ImageRejected:
            continue  # compressed data can contain a signature by chance
        yield candidate


def _candidates(data: bytes) -> Iterator[bytes]:
    yield from _from_signatures(data)
    for block in find_blocks(data):
        if block.content not in data:  # it was compressed
            yield from _from_signatures(block.content)
        if block.kind is not MetadataKind.EXIF:
            yield from _from_base64(block.content)
        elif tiff := Tiff.of(block.content):
            yield from _later_pages(tiff)


def _from_base64(text: bytes) -> Iterator[bytes]:
    for match in _IN_BASE64.finditer(_LINE_BREAK.sub(b"", text)):
        with suppress(ValueError):
            yield base64.b64decode(match[0])


def _from_signatures(data: bytes) -> Iterator[bytes]:
    own = set(_main_image_offsets(data))
    starts = (match.start() for signature in _SIGNATURES for match in signature.finditer(data, 1))
    return (data[start:] for start in starts if start not in own)


def _main_image_offsets(data: bytes) -> Iterator[int]:
    """Yield the offsets of the tables and parts of a JPEG-compressed TIFF page, which look like JPEG files."""
    if (tiff := Tiff.of(data)) and (page := next(tiff.pages(), None)) and JPEG_TABLES in page.fields:
        yield page.fields[JPEG_TABLES].start
        for field in filter(None, map(page.fields.get, (STRIP_OFFSETS, TILE_OFFSETS))):
            size = TYPE_BYTES[field.type]
            yield from (tiff.number(at, size) for at in range(field.start, field.end, size))


def _later_pages(tiff: Tiff) -> Iterator[bytes]:
    """Yield each uncompressed thumbnail, as a TIFF file that begins with it."""
    for page in islice(tiff.pages(), 1, None):
        if STRIP_OFFSETS in page.fields:
            yield tiff.data[: tiff.word_bytes] + tiff.word(page.at) + tiff.data[2 * tiff.word_bytes :]
