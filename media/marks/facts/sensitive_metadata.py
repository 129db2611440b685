"""Finds the metadata that the owner of an image may not want to publish.

These are prompts and workflows, positions, a camera's owner and serial number, contact details, and previews of other
images. An author's name, a credit, a licence and a signer's certificate are meant to be public, and are not reported.

Sources: EXIF 2.32, section 4.6; IPTC Photo Metadata Standard 2023.2; IPTC's Information Interchange Model 4.2.
"""

import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from itertools import islice
from typing import Final

from facechain.consensus.base.errors import DecodeError
from facechain.media.errors import MarkError
from facechain.media.formats.identification import format_of
from facechain.media.formats.png_text import RAW_PROFILE, decode_profile
from facechain.media.marks.manifest_parser import find_store
from facechain.media.metadata import xmp
from facechain.media.metadata.blocks import MetadataBlock, MetadataKind, find_blocks
from facechain.media.metadata.exif import exif_texts, states_position
from facechain.media.pixels.embedded_images import embedded_images
from facechain.media.pixels.other_previews import has_other_preview
from facechain.media.privacy.rules import Finding

from .generator_labels import EXIF_FIELDS_MAX, is_prompt_field, read_labels

PROMPTS: Final[str] = Finding.PROMPTS
POSITIONS: Final = "positions"
CAMERAS: Final = "a camera's owner or serial number"
CONTACTS: Final = "contact details"
PREVIEWS: Final = "previews of other images"

_FIELD_NAMES: Final = {
    POSITIONS: "GPS(?:Dest)?Latitude|Sub-?location|Location",
    CAMERAS: "(?:Camera)?OwnerName|(?:Body|Camera|Lens|Internal)?SerialNumber|0xa43[015]|0xc62f",
    CONTACTS: "Ci(?:Email|Tel)Work|CiAdr(?:Extadr|Pcode)|Contact|E-?mail|(?:Tele)?phone"
    "|Licensor(?:Email|Telephone[12]|StreetAddress|PostalCode)",
}
"""The PNG keywords, XMP properties and EXIF tags (in hex) that hold each kind of data."""
_KEYS: Final = {
    what: re.compile(rf"(?:\w+:)?(?:{names})", re.IGNORECASE) for what, names in _FIELD_NAMES.items()
}
_IN_XMP: Final = {
    what: re.compile(
        rb"""[:<](?:%b)(?:\s*+=\s*+["']|(?:\s[^<>]{,200}+)?>(?:\s*+<(?:!\[CDATA\[|rdf:[^<>]{,200}+>))*+)"""
        rb"""[\s0]*+[^<>"'\]]""" % names.encode(),
        re.IGNORECASE,
    )
    for what, names in _FIELD_NAMES.items()
}
"""Matches such a property with a value, as an attribute or an element. It may be nested, as in IPTC's locations."""
_IPTC_RECORD: Final = re.compile(
    rb"\A(?=\x1c)|8BIM\x04\x04\0\0.{4}|(?=\x1c\x02\0\0\x02\0[\x02\x04])", re.DOTALL
)
_IPTC_FIELDS: Final = {b"\x02\x5c": POSITIONS, b"\x02\x76": CONTACTS}
_IPTC_PROFILES: Final = (f"{RAW_PROFILE}iptc", f"{RAW_PROFILE}8bim")
"""The PNG keywords under which ImageMagick keeps a JPEG's IPTC record."""
_ONLY_SETTINGS: Final = frozenset({"postprocessing", "extras"})
"""The PNG keywords under which AUTOMATIC1111 names an upscaler."""
_MIDJOURNEY: Final = re.compile(r"\S\s+Job ID: [0-9a-f]{8}-[0-9a-f]{4}-")
_PROMPT_IN_MANIFEST: Final = re.compile(
    rb'\x66[Pp]rompt[\x61-\x7a](?!AI generated image[^ ,.])|"[Pp]rompt\\?"\s*:\s*\\?"[^"\\]|class_type|Steps: \d+, '
)
"""Matches a key `prompt` with a text, in CBOR or JSON, and the settings of ComfyUI and AUTOMATIC1111.

FLUX writes the fixed words "AI generated image" there, instead of the prompt.
"""


def find_disclosures(data: bytes) -> tuple[str, ...]:
    """Return which kinds of private data an image file's metadata contains, as phrases for a message."""
    blocks = list(find_blocks(data))
    texts = [
        *islice(exif_texts(data), EXIF_FIELDS_MAX),
        *(item for block in blocks for item in _texts(block)),
    ]
    found = {what for key, text in texts if text.strip("0 ") for what in _KEYS if _KEYS[what].fullmatch(key)}
    for block in blocks:
        if block.kind is MetadataKind.XMP:
            found.update(_in_xmp(block.content))
        elif block.key.lower() in _IPTC_PROFILES:
            found.update(_in_iptc(decode_profile(block.content)))
        elif states_position(block):
            found.add(POSITIONS)
    found.update(_in_iptc(data))
    tools = {label.tool for label in read_labels(data)} if texts else set()
    if _has_prompt(texts, tools) or _has_prompt_in_manifest(data):
        found.add(PROMPTS)
    if has_other_preview(data):
        found.add(PREVIEWS)
    return tuple(sorted(found))


def find_file_disclosures(name: str, data: bytes) -> tuple[str, ...]:
    """Return the private data in an image or an `.xmp` file. Other files, such as tables and texts, have none."""
    if format_of(data) is not None:
        return find_disclosures(data)
    return private_in_sidecar(data) if is_sidecar(name) else ()


def private_in_sidecar(data: bytes) -> tuple[str, ...]:
    """Return the private data in an `.xmp` file.

    XMP may be in UTF-8, UTF-16 or UTF-32, with or without a byte-order mark, and some programs write a legacy encoding.
    All of them spell the markup in ASCII once the zero bytes are dropped.
    """
    packet = data.replace(b"\0", b"")
    found = set(_in_xmp(packet))
    if _has_prompt(list(_xmp_texts(packet)), set()):
        found.add(PROMPTS)
    if any(embedded_images(packet, packets=[packet])):  # the file has no image of its own to compare it with
        found.add(PREVIEWS)
    return tuple(sorted(found))


def is_sidecar(name: str) -> bool:
    return name.lower().endswith(".xmp")


def _in_xmp(packet: bytes) -> Iterator[str]:
    return (what for what, pattern in _IN_XMP.items() if pattern.search(packet))


def _in_iptc(data: bytes) -> Iterator[str]:
    """Search a file, or an IPTC record by itself, for the private fields of IPTC's older standard."""
    if not (data.startswith(b"\x1c") or b"8BIM\x04\x04" in data or b"\x1c\x02\0\0\x02" in data):
        return
    record = _IPTC_RECORD.search(data)
    at = len(data) if record is None else record.end()
    while data.startswith(b"\x1c", at):
        size = int.from_bytes(data[at + 3 : at + 5], "big")
        if size and (what := _IPTC_FIELDS.get(data[at + 1 : at + 3])):
            yield what
        at += 5 + size


def _has_prompt(texts: Sequence[tuple[str, str]], tools: set[str]) -> bool:
    return any(
        is_prompt_field(key, text, tools) or _MIDJOURNEY.search(text)
        for key, text in texts
        if text.strip() and key.lower() not in _ONLY_SETTINGS
    )


def _has_prompt_in_manifest(data: bytes) -> bool:
    with suppress(DecodeError, MarkError):
        return _PROMPT_IN_MANIFEST.search(find_store(data) or b"") is not None
    return False


def _texts(block: MetadataBlock) -> Iterator[tuple[str, str]]:
    if block.kind is MetadataKind.TEXT:
        yield block.key, block.content.decode(errors="replace")
    elif block.kind is MetadataKind.XMP:
        yield from _xmp_texts(block.content)


def _xmp_texts(packet: bytes) -> Iterator[tuple[str, str]]:
    return ((item.name, text) for item in xmp.properties(packet) for text in item.values)
