"""Repairs the MPF index of a JPEG that has further images, such as an HDR gain map, after its first one.

The index stores lengths and offsets, which become wrong when the first image changes its length.
Source: CIPA DC-007, section 5.2.3.3.
"""

import struct
from typing import Final

from facechain.media.formats.chunks import APP2, END_OF_IMAGE, Chunk, jpeg_segments
from facechain.media.formats.identification import JPEG, format_of

from .tiff import Tiff

NAME: Final = b"MPF\0"
ENTRIES_TAG: Final = 0xB002
ENTRY_BYTES: Final = 16


def find_index(data: bytes) -> Chunk | None:
    """Return the JPEG segment that lists the file's further images (the MPF index), or None if there is none."""
    if format_of(data) is not JPEG:
        return None
    return next((item for item in jpeg_segments(data) if item.name == APP2 and item.begins(NAME)), None)


def first_image_end(data: bytes) -> int:
    """Return the offset at which a JPEG's first image ends and any appended data starts."""
    return next((item.end for item in jpeg_segments(data) if item.name == END_OF_IMAGE), len(data))


def repair_mpf_index(changed: bytes, original: bytes) -> bytes:
    """Return the edited JPEG `changed` with correct offsets for its further images, such as a gain map.

    The offsets are stored in the file's multi-image (MPF) index, and editing the main image makes
    them wrong. `original` is the file before the edit. The edit must have left the index and the further
    images unchanged.
    """
    new, old = find_index(changed), find_index(original)
    if new is None or old is None:
        return changed
    index = Tiff.of(bytes(old.content[len(NAME) :]))
    field = None if index is None else next((page.fields.get(ENTRIES_TAG) for page in index.pages()), None)
    if index is None or field is None:
        return changed
    shift = (len(changed) - new.start) - (len(original) - old.start)
    content = bytearray(index.data)
    for at in range(field.start, field.end - ENTRY_BYTES + 1, ENTRY_BYTES):
        size, offset = struct.unpack_from(index.order + "II", content, at + 4)
        numbers = (size, (offset + shift) % 2**32) if offset else (first_image_end(changed), 0)
        struct.pack_into(index.order + "II", content, at + 4, *numbers)
    return changed[: new.end - len(content)] + content + changed[new.end :]


def with_index_of(data: bytes, other: bytes) -> bytes:
    """Return the JPEG `data` with its index of further images (MPF segment) replaced by that of the JPEG `other`.

    Both indexes must have the same length.
    """
    own, wanted = find_index(data), find_index(other)
    if own is None or wanted is None:
        return data
    return data[: own.start] + other[wanted.start : wanted.end] + data[own.end :]
