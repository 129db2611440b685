"""The C2PA manifests in a picture file, found and read without C2PA's library.

Owns where they lie in each format, and the little that a node needs of them: the name of the newest one, how it says that
the picture came about, and its soft bindings. It checks no signature, so what is read here is what anybody may have
written.

Source: C2PA technical specification 2.2, sections "Embedding manifests into various file formats" and "JUMBF".
"""

from __future__ import annotations

import base64
import binascii
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from types import MappingProxyType
from typing import Any, Final

from ...consensus.base.errors import DecodeError
from ..files.cbor import read_cbor
from ..files.formats import AVIF, HEIC, JPEG, PNG, TIFF, WEBP, Format, format_of
from ..pixels.picture import open_picture

FINGERPRINT: Final = "io.iscc.v0"
"""ISO 24138, as C2PA's list of soft binding algorithms calls it."""

SAID_BYTES_MAX: Final = 2**18
"""Of all that is decoded of a manifest: lists without content take 64 times their size in memory."""

STORE_LABEL: Final = "c2pa"
ACTIONS: Final = "c2pa.actions"
SOFT_BINDING: Final = "c2pa.soft-binding"
TIFF_TAG: Final = 52_545
MEDIA_BOX: Final = bytes.fromhex("d8fec3d61b0e483c92975828877ec481")
MEDIA_PURPOSE: Final = b"manifest\0"

_JPEG_HEAD: Final = 8
"""Of each part of a box in a JPEG: what it is (2 bytes), which box (2), which part (4)."""

_BOX_HEAD: Final = 8
_MEDIA_HEAD: Final = 20
"""Of a box for C2PA in an ISO media file: whose it is (16 bytes), and its version (4)."""

_DESCRIPTION_HEAD: Final = 17
_START_OF_SCAN: Final = 0xDA


@dataclass(frozen=True, slots=True, kw_only=True)
class Manifest:
    """What the newest manifest of a store says."""

    id: str
    """Its label, by which it is asked for."""
    sources: tuple[str, ...] = ()
    """How the picture came about: addresses of IPTC's Digital Source Types."""
    bindings: tuple[tuple[str, bytes], ...] = ()
    """Algorithm and value of each soft binding."""

    @property
    def image_codes(self) -> tuple[bytes, ...]:
        """The fingerprints of the picture's look, of 32 bytes each."""
        values = (value for algorithm, value in self.bindings if algorithm == FINGERPRINT)
        return tuple(code for value in values for code in read_image_codes(value))


def find_store(data: bytes) -> bytes | None:
    """Return the manifest store in a picture file, None when it has none."""
    found = format_of(data)
    find = None if found is None else _PLACES.get(found)
    return None if find is None else next((item for item in find(data) if _is_store(item)), None)


def read_manifest(store: bytes) -> Manifest:
    """Read the newest manifest of a store, which speaks for the picture.

    Raises:
        DecodeError: it is damaged.
    """
    newest = [content for kind, content in _boxes(_inside(store)) if kind == b"jumb"][-1:]
    if not newest:
        raise DecodeError("manifest store", expected="a manifest", got="none")
    said = dict(_assertions(newest[0]))
    actions = [
        action
        for label, item in said.items()
        if label.startswith(ACTIONS)
        for action in _maps(item, "actions")
    ]
    sources = (action.get("digitalSourceType") for action in actions)
    return Manifest(
        id=_label(newest[0]),
        sources=tuple(dict.fromkeys(source for source in sources if isinstance(source, str))),
        bindings=tuple(
            (str(item.get("alg")), _value(block.get("value")))
            for label, item in said.items()
            if label.startswith(SOFT_BINDING)
            for block in _maps(item, "blocks")
            if not block.get("scope")  # a scope names a part of the image
        ),
    )


def newest_alone(store: bytes) -> bytes:
    """Return a store with its newest manifest and no other; DecodeError when it is damaged."""
    content = _inside(store)
    boxes = [_box(kind, inner) for kind, inner in _boxes(content)]
    return _box(b"jumb", boxes[0] + boxes[-1])


def _assertions(manifest: bytes) -> Iterator[tuple[str, dict[str, Any]]]:
    """Yield the label and content of the assertions that count here."""
    room = SAID_BYTES_MAX
    for kind, content in _boxes(manifest):
        if kind != b"jumb" or _label(content) != "c2pa.assertions":
            continue
        for _, assertion in list(_boxes(content))[1:]:
            label = _label(assertion)
            for inner, data in _boxes(assertion):
                if inner != b"cbor" or not label.startswith((ACTIONS, SOFT_BINDING)):
                    continue
                room -= len(data)
                if room < 0:
                    raise DecodeError(
                        "manifest", expected=f"at most {SAID_BYTES_MAX} bytes of it", got="more"
                    )
                item = read_cbor(data)
                if isinstance(item, dict):
                    yield label, item


def _maps(content: dict[str, Any], name: str) -> list[dict[str, Any]]:
    found = content.get(name)
    return [item for item in found if isinstance(item, dict)] if isinstance(found, list) else []


def _value(value: object) -> bytes:
    """Return the value of a soft binding: bytes as the standard has them, or as C2PA's library writes them."""
    if isinstance(value, list) and all(isinstance(item, int) and 0 <= item < 256 for item in value):
        return bytes(value)
    if isinstance(value, str):
        try:
            return base64.b64decode(value, validate=True)
        except (binascii.Error, ValueError):
            return value.encode()
    return value if isinstance(value, bytes) else b""


def _boxes(content: bytes) -> Iterator[tuple[bytes, bytes]]:
    """Yield kind and content of the boxes in a row."""
    at = 0
    while at < len(content):
        size = int.from_bytes(content[at : at + 4], "big")
        if size < _BOX_HEAD or at + size > len(content):
            raise DecodeError("manifest box", expected=f"{_BOX_HEAD} to {len(content) - at} bytes", got=size)
        yield content[at + 4 : at + _BOX_HEAD], content[at + _BOX_HEAD : at + size]
        at += size


def _box(kind: bytes, content: bytes) -> bytes:
    return (_BOX_HEAD + len(content)).to_bytes(4, "big") + kind + content


def _inside(store: bytes) -> bytes:
    return next(_boxes(store), (b"", b""))[1]


def _label(superbox: bytes) -> str:
    """Return the name of a box of boxes, which its description has; empty without one."""
    kind, description = next(_boxes(superbox), (b"", b""))
    if kind != b"jumd":
        return ""
    return description[_DESCRIPTION_HEAD:].partition(b"\0")[0].decode(errors="replace")


def _is_store(item: bytes) -> bool:
    try:
        return _label(_inside(item)) == STORE_LABEL
    except DecodeError:
        return False


def _in_png(data: bytes) -> Iterator[bytes]:
    at = 8
    while at + 8 <= len(data):
        size = int.from_bytes(data[at : at + 4], "big")
        if data[at + 4 : at + 8] == b"caBX":
            yield data[at + 8 : at + 8 + size]
        at += 12 + size


def _in_jpeg(data: bytes) -> Iterator[bytes]:
    """Yield the boxes in the segments APP11: each part repeats the head of its box (ISO/IEC 19566-5, annex D)."""
    boxes: dict[bytes, list[bytes]] = {}
    at = 2
    while data[at : at + 1] == b"\xff" and data[at + 1 : at + 2] not in {b"", bytes([_START_OF_SCAN])}:
        end = at + 2 + max(int.from_bytes(data[at + 2 : at + 4], "big"), 2)
        part = data[at + 4 : end]
        if data[at + 1] == 0xEB and part[:2] == b"JP":
            found = boxes.setdefault(part[2:4], [])
            found.append(part[_JPEG_HEAD + (_BOX_HEAD if found else 0) :])
        at = end
    yield from map(b"".join, boxes.values())


def _in_webp(data: bytes) -> Iterator[bytes]:
    at = 12
    while at + 8 <= len(data):
        size = int.from_bytes(data[at + 4 : at + 8], "little")
        if data[at : at + 4] == b"C2PA":
            yield data[at + 8 : at + 8 + size]
        at += 8 + size + (size & 1)


def _in_tiff(data: bytes) -> Iterator[bytes]:
    try:
        with open_picture(data) as picture:
            found = getattr(picture, "tag_v2", {}).get(TIFF_TAG)
    except Exception:  # noqa: BLE001 - a decoder may raise anything on hostile bytes
        return
    if isinstance(found, bytes):
        yield found


def _in_media(data: bytes) -> Iterator[bytes]:
    """Yield what the boxes of an AVIF or HEIC file hold for C2PA: version, purpose and an offset stand before it."""
    at = 0
    while at + 8 <= len(data):
        size = int.from_bytes(data[at : at + 4], "big")
        start = at + _BOX_HEAD + _MEDIA_HEAD
        if data[at + 4 : start - 4] == b"uuid" + MEDIA_BOX and data.startswith(MEDIA_PURPOSE, start):
            yield data[start + len(MEDIA_PURPOSE) + 8 : at + size]
        if size < _BOX_HEAD:
            return
        at += size


_PLACES: Final[Mapping[Format, Callable[[bytes], Iterator[bytes]]]] = MappingProxyType(
    {PNG: _in_png, JPEG: _in_jpeg, WEBP: _in_webp, TIFF: _in_tiff, AVIF: _in_media, HEIC: _in_media}
)
