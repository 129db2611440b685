"""As much of CBOR as is needed to read what a C2PA manifest says.

Owns the reading of one item of definite length: numbers, bytes, texts, lists and maps. Tags are passed over, and what is
neither of these, such as a fraction, is None. It writes nothing.

Source: RFC 8949, section 3.
"""

from __future__ import annotations

from typing import Any, Final

from ...consensus.base.errors import DecodeError

DEPTH_MAX: Final = 16
SIMPLE: Final = {20: False, 21: True}

_UNSIGNED, _NEGATIVE, _BYTES, _TEXT, _LIST, _MAP, _TAG = range(7)


def read_cbor(data: bytes) -> Any:
    """Return the first item of some bytes; DecodeError when there is none."""
    return _read(data, 0, 0)[0]


def _read(data: bytes, at: int, depth: int) -> tuple[Any, int]:
    """Return the item at a place, and the place behind it."""
    if depth > DEPTH_MAX:
        raise DecodeError("CBOR", expected=f"at most {DEPTH_MAX} levels", got="more")
    kind, number, at = _head(data, at)
    if kind in {_UNSIGNED, _NEGATIVE}:
        return (number if kind == _UNSIGNED else -1 - number), at
    if kind in {_BYTES, _TEXT}:
        content = _take(data, at, number)
        return (content if kind == _BYTES else content.decode(errors="replace")), at + number
    if kind == _TAG:
        return _read(data, at, depth + 1)
    if kind not in {_LIST, _MAP}:
        return SIMPLE.get(number), at
    items = []
    for _ in range(number if kind == _LIST else 2 * number):
        item, at = _read(data, at, depth + 1)
        items.append(item)
    if kind == _LIST:
        return items, at
    return {
        key: value for key, value in zip(items[::2], items[1::2], strict=True) if isinstance(key, str)
    }, at


def _head(data: bytes, at: int) -> tuple[int, int, int]:
    """Return the kind of an item, its number, and the place behind both."""
    first = _take(data, at, 1)[0]
    kind, short = first >> 5, first & 0x1F
    if short < 24:
        return kind, short, at + 1
    if short > 27:
        raise DecodeError("CBOR", expected="an item of definite length", got=f"0x{first:02x}")
    size = 1 << (short - 24)
    return kind, int.from_bytes(_take(data, at + 1, size), "big"), at + 1 + size


def _take(data: bytes, at: int, size: int) -> bytes:
    if at + size > len(data):
        raise DecodeError("CBOR", expected=f"{size} bytes at {at}", got=f"{max(len(data) - at, 0)}")
    return data[at : at + size]
