"""Every field of a proof file, changed one at a time so that the form stays valid.

A field inside packed bytes is a field too: of a header, a role entry, a link. Each comes with the layer that must notice the
change.
"""

import struct
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any

import msgpack

Path = tuple[int, ...]
PREFIX_BYTES = 10
HEADER = struct.Struct(">IQ32s32s32sQI32sQ")


@dataclass(frozen=True, slots=True, kw_only=True)
class Tampering:
    """A proof file that must not be believed."""

    what: str
    layer: str
    """The layer that must not hold."""
    proof: bytes


@dataclass(frozen=True, slots=True)
class Codec:
    """How packed bytes become a list of fields, and back."""

    split: Callable[[bytes], list[Any]]
    join: Callable[[list[Any]], bytes]


def _parts(size: int) -> Codec:
    return Codec(lambda data: [data[at : at + size] for at in range(0, len(data), size)], b"".join)


PACKED = Codec(msgpack.unpackb, lambda value: bytes(msgpack.packb(value)))
HASHES = _parts(32)
SEALED = Codec(
    lambda data: [*HEADER.unpack(data[:160]), data[160:]], lambda parts: HEADER.pack(*parts[:9]) + parts[9]
)
HEADERS = Codec(
    lambda data: [list(HEADER.unpack(data[at : at + 160])) for at in range(0, len(data), 160)],
    lambda items: b"".join(HEADER.pack(*item) for item in items),
)
RECORD = Codec(lambda data: [data[:32], data[32:64], data[64:]], b"".join)

ANY = -1
"""In a path: whatever the number."""

_ENTRY = ((1,), PACKED), ((1, 0), HASHES)
_ENTRIES_OF_VERSION_4 = (17, 0, ANY), (17, 1, ANY, ANY)
CODECS: dict[Path, Codec] = {
    (0,): PACKED,
    (0, 0): PACKED,
    (1,): SEALED,
    (2,): HASHES,
    (3,): HASHES,
    (5, ANY, 0): SEALED,
    (5, ANY, 1): HASHES,
    (6,): HEADERS,
    (9, 1): PACKED,
    (9, 8): HASHES,
    (11, 0): RECORD,
    (11, 2): HASHES,
    (12, ANY, 1): PACKED,
    (12, ANY, 3): PACKED,
    (12, ANY, 8): HASHES,
    (13, 1): HASHES,
    (14, ANY): PACKED,
    (14, ANY, 0): SEALED,
    (14, ANY, 1): HASHES,
    (14, ANY, 3, ANY, 0): PACKED,
    (15, ANY): PACKED,
    (15, ANY, 0): PACKED,
    (15, ANY, 2): PACKED,
} | {
    (*place, *inner): codec
    for place in ((4,), (7,), (8, ANY), (10,), (13, 0), (14, ANY, 2), (16, ANY), *_ENTRIES_OF_VERSION_4)
    for inner, codec in _ENTRY
}
"""Which packed bytes hold fields."""

LAYERS: dict[Path, str] = {
    (0,): "signature",
    (1,): "header",
    (2,): "chain",
    (2, 1): "authority",
    (2, 3): "authority",
    (3,): "chain",
    (4,): "header",
    (5,): "header",
    (5, 0, 0, 1): "authority",
    (5, 0, 0, 3): "body root",
    (5, ANY, 1): "chain",
    (6,): "header",
    (7,): "header",
    (8,): "authority",
    (9,): "body root",
    (9, 1): "signature",
    (9, 1, 6, 0): "batch root",
    (9, 1, 6, 1): "batch root",
    (9, 2): "signature",
    (9, 3): "signature",
    (10,): "authority",
    (11,): "batch root",
    (11, 0, 0): "pixels",
    (12,): "provenance",
    (13,): "chain",
    (14,): "chain",
    (15,): "provenance",
    (16,): "provenance",
    (17,): "provenance",
}
"""The layer that notices a change; the longest path that fits counts."""

LISTS: dict[Path, bool] = dict.fromkeys([(6,), (8,), (14,), (14, ANY, 3)], True) | {
    path: True for path, codec in CODECS.items() if codec is HASHES and path != (2,)
}
"""Lists of which each part counts. Others may hold more than is needed, or be told in part: `docs/formats.md`."""


def _find(table: dict[Path, Any], path: Path) -> Any:
    """Return what a table says of a path or, for layers, of the nearest one above it."""
    for known, value in table.items():
        if len(known) == len(path) and all(a in (ANY, b) for a, b in zip(known, path, strict=True)):
            return value
    return None


def layer_of(path: Path) -> str:
    """Return the layer that must notice a change of a field."""
    for length in range(len(path), 0, -1):
        found = _find(LAYERS, path[:length])
        if found is not None:
            return str(found)
    raise AssertionError(f"no layer for field {path}")


def _changed(value: Any) -> Any:
    """Return another value of the same kind, None when there is no telling one."""
    if isinstance(value, bool):
        return not value
    if isinstance(value, int):
        return value - 1 if value else 1
    if isinstance(value, bytes):
        return value[:-1] + bytes([value[-1] ^ 1]) if value else b"x"
    if isinstance(value, str):
        return value[:-1] + ("x" if value[-1:] != "x" else "y")
    return None


def _variants(value: Any, path: Path) -> Iterator[tuple[str, Any]]:
    """Yield what was done to which field, with the whole value in which it is so."""
    codec = _find(CODECS, path)
    name = ".".join(map(str, path))
    if codec is not None and isinstance(value, bytes) and value:
        for what, parts in _variants(codec.split(value), path):
            yield what, codec.join(parts)
    elif isinstance(value, list):
        for number, item in enumerate(value):
            for what, changed in _variants(item, (*path, number)):
                yield what, [*value[:number], changed, *value[number + 1 :]]
        if value and _find(LISTS, path):
            yield f"{name} without its last part", value[:-1]
            yield f"{name} with its last part twice", [*value, value[-1]]
    else:
        other = _changed(value)
        if other is not None:
            yield f"{name} changed", other


def _swapped(fields: list[Any]) -> list[Any]:
    """Swap the last two fields of a file of version 4, so that the counts are number 16 in every version."""
    return [*fields[:16], *reversed(fields[16:])]


def tamperings(proof: bytes) -> Iterator[Tampering]:
    """Yield every way in which one field of a proof file is another; some of these have no valid form."""
    for what, changed in _variants(_swapped(msgpack.unpackb(proof[PREFIX_BYTES:])), ()):
        path = tuple(int(part) for part in what.split()[0].split("."))
        data = proof[:PREFIX_BYTES] + bytes(msgpack.packb(_swapped(changed)))
        yield Tampering(what=what, layer=layer_of(path), proof=data)
