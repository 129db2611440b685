"""Parses the ISCC fingerprints (ISO 24138) in a C2PA manifest, and scores how well two of them match.

A manifest stores several fingerprints in a row, in an entry called a soft binding. Each fingerprint is a
"unit": a header that gives its type and length, followed by the hash bits. Parsing them needs no ISCC
library, so every node can search by them.

Source: IEP-0020 of the ISCC Foundation, "ISCC C2PA Conformance"; the headers are those of ISO 24138.
"""

from collections.abc import Iterator
from typing import Final

IMAGE_CODE: Final = bytes([0x21, 0x07])
DATA_CODE: Final = bytes([0x30, 0x07])
INSTANCE_CODE: Final = bytes([0x40, 0x07])
"""The two header bytes of the 256-bit ISCC fingerprint that matches only identical files.

Likewise, `IMAGE_CODE` starts a fingerprint that matches similar-looking images, and `DATA_CODE` one that
matches files with similar bytes.
"""

UNIT_HEAD_BYTES: Final = 2
BODY_BYTES: Final = 32
SEGMENT_BYTES: Final = 8
SEGMENT_ONES_MIN: Final = 8

_HEAD_BYTES_MAX: Final = 8
_FIELDS: Final = (("0", 4, 0), ("10", 8, 8), ("110", 12, 72), ("1110", 16, 584))
"""The four ways in which a number can be encoded in the header of an ISCC fingerprint, shortest first.

Each is (leading bits that identify it, total size in bits, smallest number that it encodes).
"""
_MAIN_TYPE_MAX: Final = 4
_LENGTH_MAX: Final = 7


def read_units(value: bytes) -> tuple[bytes, ...]:
    """Split a concatenation of ISCC fingerprints, and return those of 256 bits, each with its header.

    Parsing stops at the first damaged fingerprint.
    """
    return tuple(head + body for head, body in _units(value) if len(body) == BODY_BYTES)


def is_searchable(unit: bytes) -> bool:
    """Return whether the ISCC fingerprint `unit` has a supported type and is distinctive enough to search by."""
    return unit.startswith((IMAGE_CODE, DATA_CODE, INSTANCE_CODE)) and not is_featureless(unit)


def is_featureless(unit: bytes) -> bool:
    """Return whether an ISCC fingerprint is the perceptual hash of an image that is too plain to identify.

    Flat colours, gradients and stripes all get nearly the same hash, so a match would mean nothing.
    """
    starts = range(UNIT_HEAD_BYTES, len(unit), SEGMENT_BYTES)
    ones = (int.from_bytes(unit[start : start + SEGMENT_BYTES], "big").bit_count() for start in starts)
    return unit.startswith(IMAGE_CODE) and any(count < SEGMENT_ONES_MIN for count in ones)


def score_of(unit: bytes, distance: int) -> int:
    """Convert the number of bits in which two ISCC fingerprints differ into a similarity score from 0 to 100.

    `unit` is one of the two fingerprints, and supplies their type. The score 100 is reserved for the type
    that identifies the exact file (Instance-Code).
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
    """Return the sizes in bytes of the header and the body of the ISCC fingerprint at the start of `data`.

    Returns None if the header is invalid.
    """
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
