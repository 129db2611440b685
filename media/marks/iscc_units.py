"""Parses and scores ISCC soft bindings, which are sequences of units that each have a header and a body.

It needs no ISCC library, so every node can search by these units.
Source: IEP-0020 of the ISCC Foundation, "ISCC C2PA Conformance"; the headers are those of ISO 24138.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

IMAGE_CODE: Final = bytes([0x21, 0x07])
DATA_CODE: Final = bytes([0x30, 0x07])
INSTANCE_CODE: Final = bytes([0x40, 0x07])
"""Headers of the 256-bit ISCC units: Image-Code (perceptual), Data-Code (similar bytes), Instance-Code (same bytes)."""

UNIT_HEAD_BYTES: Final = 2
BODY_BYTES: Final = 32
SEGMENT_BYTES: Final = 8
SEGMENT_ONES_MIN: Final = 8

_HEAD_BYTES_MAX: Final = 8
_FIELDS: Final = (("0", 4, 0), ("10", 8, 8), ("110", 12, 72), ("1110", 16, 584))
"""The variable-length encodings of an ISCC header field, as (prefix bits, size in bits, smallest value)."""
_MAIN_TYPE_MAX: Final = 4
_LENGTH_MAX: Final = 7


def read_units(value: bytes) -> tuple[bytes, ...]:
    """Return the 256-bit units in a soft binding, with their headers. Parsing stops at the first damaged unit."""
    return tuple(head + body for head, body in _units(value) if len(body) == BODY_BYTES)


def read_image_codes(value: bytes) -> tuple[bytes, ...]:
    """Return the 32-byte body of each Image-Code in a soft binding."""
    return tuple(unit[UNIT_HEAD_BYTES:] for unit in read_units(value) if unit.startswith(IMAGE_CODE))


def is_searchable(unit: bytes) -> bool:
    """Return whether an ISCC unit has a supported type and is distinctive enough to search by."""
    return unit.startswith((IMAGE_CODE, DATA_CODE, INSTANCE_CODE)) and not is_featureless(unit)


def is_featureless(unit: bytes) -> bool:
    """Return whether a unit is the Image-Code of a flat colour, a gradient or stripes. Such codes all collide."""
    starts = range(UNIT_HEAD_BYTES, len(unit), SEGMENT_BYTES)
    ones = (int.from_bytes(unit[start : start + SEGMENT_BYTES], "big").bit_count() for start in starts)
    return unit.startswith(IMAGE_CODE) and any(count < SEGMENT_ONES_MIN for count in ones)


def score_of(unit: bytes, distance: int) -> int:
    """Convert the Hamming distance between two ISCC codes of the same type as `unit` into a score from 0 to 100.

    Only an Instance-Code, which identifies the exact file, scores 100.
    """
    bits = 8 * BODY_BYTES
    return 100 if unit.startswith(INSTANCE_CODE) else min(99, 100 * (bits - distance) // bits)


def _units(value: bytes) -> Iterator[tuple[bytes, bytes]]:
    at = 0
    while (sizes := _read_header(value[at : at + _HEAD_BYTES_MAX])) is not None:
        start, end = at + sizes[0], at + sum(sizes)
        if end > len(value):
            return
        yield value[at:start], value[start:end]
        at = end


def _read_header(data: bytes) -> tuple[int, int] | None:
    """Return (header bytes, body bytes) of the ISCC unit at the start of `data`, or None if its header is invalid."""
    bits, at, fields = "".join(f"{byte:08b}" for byte in data), 0, []
    for _ in ("main type", "subtype", "version", "length"):
        form = next((form for form in _FIELDS if bits.startswith(form[0], at)), None)
        if form is None or at + form[1] > len(bits):
            return None
        prefix, size, least = form
        fields.append(least + int(bits[at + len(prefix) : at + size], 2))
        at += size
    head_bytes = -(-at // 8)
    if fields[0] > _MAIN_TYPE_MAX or fields[3] > _LENGTH_MAX or "1" in bits[at : 8 * head_bytes]:
        return None
    return head_bytes, 4 * (fields[3] + 1)
