"""Finds and parses the signed C2PA metadata in an image file, without the C2PA library.

A file keeps all its manifests (signed records of origin) in one block, the manifest store. This module knows
where each image format embeds that block. From the newest manifest, it extracts the label, how the image was
made, and the fingerprints and watermark codes ("soft bindings"). No signature is verified, so the results are
untrusted.

Source: C2PA technical specification 2.2, sections "Embedding manifests into various file formats" and
"JUMBF".
"""

import base64
import binascii
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from types import MappingProxyType
from typing import Any, Final

from facechain.consensus.base.bounded_json import parse_json
from facechain.consensus.base.errors import DecodeError
from facechain.media.formats import jumbf
from facechain.media.formats.cbor import read_cbor
from facechain.media.formats.chunks import (
    APP11,
    START_OF_SCAN,
    jpeg_segments,
    media_box,
    media_boxes,
    png_chunks,
    webp_chunks,
)
from facechain.media.formats.identification import AVIF, GIF, HEIC, JPEG, PNG, TIFF, WEBP, Format, format_of
from facechain.media.metadata.tiff import C2PA_TAG, Tiff

FINGERPRINT: Final = "io.iscc.v0"
"""The name by which a C2PA manifest identifies the image fingerprint algorithm ISCC (ISO 24138)."""

ASSERTION_BYTES_MAX: Final = 2**18
"""Maximum total size in bytes of the entries ("assertions") that are decoded from one C2PA manifest.

The limit is low because decoded CBOR can take 64 times its size in memory.
"""

MANIFESTS_MAX: Final = 100
INFLATED_BYTES_MAX: Final = 2**24
"""Limit on the total decompressed size of all C2PA manifests in one block ("manifest store")."""

STORE_BOXES_MAX: Final = 20_000
STORE_TEXT_BYTES_MAX: Final = 2**21
"""Limit on the total bytes of CBOR and JSON in all C2PA manifests of one file. Thumbnails do not count."""
NESTING_MAX: Final = 8

STORE_LABEL: Final = "c2pa"
ACTIONS: Final = "c2pa.actions"
SOFT_BINDING: Final = "c2pa.soft-binding"
FACES_COVERED: Final = "org.facechain.faces_covered"
"""The C2PA action which says that a photograph's faces were covered, and that nothing in it was generated."""
FACES_REPLACED: Final = "org.facechain.faces_replaced"
"""The name under which a C2PA manifest's list of edits says that facechain replaced a photograph's faces."""
REGISTRATION: Final = "org.facechain.registration"
TIFF_TAG: Final = C2PA_TAG
MEDIA_BOX: Final = bytes.fromhex("d8fec3d61b0e483c92975828877ec481")
MEDIA_PURPOSE: Final = b"manifest\0"
GIF_EXTENSION: Final = b"\x21\xff\x0bC2PA_GIF\x01\x00\x00"

_JPEG_HEAD: Final = 8
"""Header size of a JPEG APP11 segment: identifier (2 bytes), box number (2) and sequence number (4)."""

_MEDIA_HEAD: Final = 20
"""Header size of C2PA's `uuid` box in an ISO media file: the UUID (16 bytes) and a version (4)."""

_GIF_BLOCKS_MAX: Final = 2**18


@dataclass(frozen=True, slots=True, kw_only=True)
class Manifest:
    """An unverified summary of a file's newest C2PA manifest: its id, how the image was made, and its fingerprints."""

    id: str
    """The manifest's unique name (its "label" in C2PA), by which it can be requested from a node."""
    sources: tuple[str, ...] = ()
    """How the image was made according to the manifest, as URIs from IPTC's Digital Source Type vocabulary."""
    bindings: tuple[tuple[str, bytes], ...] = ()
    """The image fingerprints and watermark codes that the manifest lists, each as (algorithm name, value)."""


def find_store(data: bytes) -> bytes | None:
    """Return the block of an image file that contains its C2PA manifests (the "manifest store").

    Return None if the file has no such block, or is too damaged to find it.
    """
    try:
        return next(filter(_is_store, embedded_stores(data)), None)
    except DecodeError:
        return None


def embedded_stores(data: bytes) -> Iterator[bytes]:
    """Yield each block of C2PA manifests that is embedded in an image file, as raw bytes. May raise DecodeError.

    Unlike `find_store`, this also yields damaged blocks, so that the caller can report the damage.
    """
    found = format_of(data)
    if found in _STORE_FINDERS:
        yield from _STORE_FINDERS[found](data)


def read_manifest(store: bytes) -> Manifest:
    """Parse the newest manifest in `store`, a file's block of C2PA manifests. That manifest describes the image.

    Raises:
        DecodeError: the manifest is damaged.
    """
    newest, _ = _inflate(_manifests(store)[-1], INFLATED_BYTES_MAX)
    assertions = list(read_assertions(newest, (ACTIONS, SOFT_BINDING)))
    sources = (
        action.get("digitalSourceType")
        for label, item in assertions
        if label.startswith(ACTIONS)
        for action in maps_in(item, "actions")
    )
    return Manifest(
        id=jumbf.label_of(newest),
        sources=tuple(dict.fromkeys(source for source in sources if isinstance(source, str))),
        bindings=tuple(
            (str(item.get("alg")), _value(block.get("value")))
            for label, item in assertions
            if label.startswith(SOFT_BINDING)
            for block in maps_in(item, "blocks")
            if not block.get("scope")  # a scope names a part of the image
        ),
    )


def split_store(store: bytes) -> dict[str, bytes]:
    """Split a file's block of C2PA manifests into a dict from each manifest's label to its decompressed bytes.

    The newest manifest comes last.

    Raises:
        DecodeError: the block is damaged, or has too many or too large manifests.
    """
    manifests = _manifests(store)
    if len(manifests) > MANIFESTS_MAX:
        raise DecodeError("manifest store", expected=f"at most {MANIFESTS_MAX} manifests", got=len(manifests))
    inflated = []
    budget = INFLATED_BYTES_MAX
    for packed in manifests:
        manifest, used = _inflate(packed, budget)
        budget -= used
        inflated.append(manifest)
    _check_size(inflated)
    newest_first: dict[str, bytes] = {}
    for manifest in reversed(inflated):
        newest_first.setdefault(jumbf.label_of(manifest), manifest)
    return dict(reversed(newest_first.items()))


def store_with_newest_manifest(store: bytes) -> bytes:
    """Return a copy of a block of C2PA manifests with only the newest one. Raise DecodeError if it is damaged."""
    return store_of(store, _manifests(store)[-1])


def store_of(store: bytes, manifest: bytes) -> bytes:
    """Wrap a single C2PA manifest in a container ("manifest store") of its own, so that it can be read alone.

    The container's header is copied from the existing container `store`.
    """
    description = media_box(*next(jumbf.boxes(_inside(store))))
    return media_box(jumbf.SUPERBOX, description + media_box(jumbf.SUPERBOX, manifest))


def read_assertions(manifest: bytes, labels: tuple[str, ...]) -> Iterator[tuple[str, dict[str, Any]]]:
    """Yield (label, content) for each entry ("assertion") of a C2PA manifest whose label starts with one of `labels`.

    Raises:
        DecodeError: a matching entry is damaged, or the matching entries exceed 256 KiB in total.
    """
    budget = ASSERTION_BYTES_MAX
    stores = (content for part, content in jumbf.superboxes(manifest) if part == "c2pa.assertions")
    for label, assertion in jumbf.superboxes(next(stores, b"")):
        if not label.startswith(labels):
            continue
        encoded, decode = jumbf.first_box(assertion, b"cbor"), read_cbor
        if encoded is None:
            encoded, decode = jumbf.first_box(assertion, b"json") or b"", _read_json
        budget -= len(encoded)
        if budget < 0:
            raise DecodeError("manifest", expected=f"at most {ASSERTION_BYTES_MAX} bytes of it", got="more")
        item = decode(encoded)
        if isinstance(item, dict):
            yield label, item


def maps_in(content: Mapping[str, Any], name: str) -> list[dict[str, Any]]:
    """Return the dicts in the list `content[name]`, ignoring anything else that an untrusted file put there."""
    found = content.get(name)
    return [item for item in found if isinstance(item, dict)] if isinstance(found, list) else []


def _read_json(data: bytes) -> Any:
    try:
        return parse_json(data)
    except ValueError, RecursionError:
        return None


def _value(value: object) -> bytes:
    """Convert a fingerprint or watermark code from a C2PA manifest to bytes.

    The C2PA library may have written it as bytes, as a list of numbers or as text.
    """
    if isinstance(value, list) and all(isinstance(item, int) and 0 <= item < 256 for item in value):
        return bytes(value)
    if isinstance(value, str):
        try:
            return base64.b64decode(value, validate=True)
        except binascii.Error, ValueError:
            return value.encode()
    return value if isinstance(value, bytes) else b""


def _inside(store: bytes) -> bytes:
    return next(jumbf.boxes(store), (b"", b""))[1]


def _manifests(store: bytes) -> list[bytes]:
    found = [content for _, content in jumbf.superboxes(_inside(store))]
    if not found:
        raise DecodeError("manifest store", expected="a manifest", got="none")
    return found


def _check_size(level: list[bytes]) -> None:
    """Raise DecodeError if C2PA manifests are so large or deeply nested that decoding them would be slow.

    `level` has the contents of the outermost containers (JUMBF superboxes) to examine.
    """
    count = text_bytes = 0
    for _ in range(NESTING_MAX):
        below = []
        for kind, content in (box for superbox in level for box in jumbf.boxes(superbox)):
            count += 1
            text_bytes += len(content) if kind in {b"cbor", b"json"} else 0
            if count > STORE_BOXES_MAX or text_bytes > STORE_TEXT_BYTES_MAX:
                limits = f"at most {STORE_BOXES_MAX} boxes and {STORE_TEXT_BYTES_MAX} bytes of CBOR and JSON"
                raise DecodeError("manifest store", expected=limits, got="more")
            if kind == jumbf.SUPERBOX:
                below.append(content)
        level = below
    if level:
        raise DecodeError("manifest store", expected=f"at most {NESTING_MAX} levels of boxes", got="more")


def _inflate(manifest: bytes, bytes_max: int) -> tuple[bytes, int]:
    """Return a C2PA manifest in uncompressed form, and the number of bytes that decompression produced.

    That number is 0 if the manifest was not compressed.
    """
    packed = jumbf.first_box(manifest, b"brob")
    if packed is None:
        return manifest, 0
    content = jumbf.decompress(packed, bytes_max)
    return _inside(content), len(content)


def _is_store(item: bytes) -> bool:
    return jumbf.label_of(item[jumbf.HEADER_BYTES : jumbf.LABEL_BYTES_MAX]) == STORE_LABEL


def _in_png(data: bytes) -> Iterator[bytes]:
    return (bytes(chunk.content) for chunk in png_chunks(data) if chunk.name == b"caBX")


def _in_jpeg(data: bytes) -> Iterator[bytes]:
    """Yield the blocks of C2PA manifests in a JPEG, each joined from the APP11 segments over which it is split.

    Every segment repeats the block's header, which is kept only once (ISO/IEC 19566-5, annex D).
    """
    boxes: dict[bytes, list[memoryview]] = {}
    for segment in jpeg_segments(data):
        if segment.name == START_OF_SCAN:
            break
        if segment.name == APP11 and segment.begins(b"JP"):
            parts = boxes.setdefault(bytes(segment.content[2:4]), [])
            parts.append(segment.content[_JPEG_HEAD + (jumbf.HEADER_BYTES if parts else 0) :])
    return filter(_is_store, map(b"".join, boxes.values()))  # other standards use these segments too


def _in_webp(data: bytes) -> Iterator[bytes]:
    return (bytes(chunk.content) for chunk in webp_chunks(data) if chunk.name == b"C2PA")


def _in_tiff(data: bytes) -> Iterator[bytes]:
    """Yield the blocks of C2PA manifests in a TIFF file.

    Every page's table of tags is searched, because the C2PA library may add a last table that has no image.
    """
    tiff = Tiff.of(data)
    if tiff is not None:
        yield from (tiff.value(page.fields[TIFF_TAG]) for page in tiff.pages() if TIFF_TAG in page.fields)


def _in_gif(data: bytes) -> Iterator[bytes]:
    """Yield the content of a GIF's C2PA application extension, joined from its length-prefixed sub-blocks."""
    at = data.find(GIF_EXTENSION)
    if at < 0:
        return
    at += len(GIF_EXTENSION)
    content = bytearray()
    for _ in range(_GIF_BLOCKS_MAX):
        if at >= len(data) or not data[at]:
            yield bytes(content)
            return
        content += data[at + 1 : at + 1 + data[at]]
        at += 1 + data[at]
    raise DecodeError("manifest store", expected=f"fewer than {_GIF_BLOCKS_MAX} GIF blocks", got="more")


def _in_media(data: bytes) -> Iterator[bytes]:
    """Yield the blocks of C2PA manifests in an AVIF or HEIC file, without the header fields that precede them."""
    for box in media_boxes(data):
        rest = box.content[_MEDIA_HEAD:]
        if (
            box.name == b"uuid"
            and box.begins(MEDIA_BOX)
            and bytes(rest[: len(MEDIA_PURPOSE)]) == MEDIA_PURPOSE
        ):
            yield bytes(rest[len(MEDIA_PURPOSE) + 8 :])


_STORE_FINDERS: Final[Mapping[Format | None, Callable[[bytes], Iterator[bytes]]]] = MappingProxyType(
    {
        PNG: _in_png,
        JPEG: _in_jpeg,
        WEBP: _in_webp,
        TIFF: _in_tiff,
        GIF: _in_gif,
        AVIF: _in_media,
        HEIC: _in_media,
    }
)


def read_registrations(data: bytes) -> list[dict[str, Any]]:
    """Return the data that facechain stored in a file's C2PA manifests, such as the watermark code, newest first.

    All manifests are searched, because another program may have added its own after facechain's.
    """
    store = find_store(data)
    try:
        manifests = () if store is None else reversed(split_store(store).values())
        return [item for manifest in manifests for _, item in read_assertions(manifest, (REGISTRATION,))]
    except DecodeError:
        return []
