"""Reads and removes the text fields of EXIF metadata.

A removed field is overwritten with zeros instead of being cut out. Nothing else moves, so offsets stay valid,
including those in the camera maker's private data (the maker note).

Source: EXIF 2.32, sections 4.6.4 and 4.6.5.
"""

from collections.abc import Callable, Iterator, Mapping
from types import MappingProxyType
from typing import Final

from .blocks import MetadataBlock, MetadataKind, find_blocks
from .tiff import ASCII, BYTE, C2PA_TAG, UNDEFINED, XMP_TAG, Directory, Tiff, TiffField

EXIF_DIRECTORY: Final = 0x8769
GPS_DIRECTORY: Final = 0x8825
GPS_LATITUDES: Final = frozenset({2, 20})
"""The tags GPSLatitude and GPSDestLatitude."""
EXPOSURE_TAGS: Final = frozenset({0x829A, 0x829D, 0x8827, 0x9201, 0x9202, 0x920A})
"""The tags ExposureTime, FNumber, PhotographicSensitivity, ShutterSpeedValue, ApertureValue and FocalLength."""
CAMERA_CODES: Final[Mapping[int, bytes]] = MappingProxyType({0xA300: b"\x03", 0xA301: b"\x01"})
"""The FileSource "digital still camera" and the SceneType "directly photographed"."""
USER_COMMENT: Final = 0x9286
MAKER_NOTE: Final = 0x927C
WINDOWS_TAGS: Final = range(0x9C9B, 0x9CA0)
"""The EXIF tags XPTitle to XPSubject, which Windows writes in UTF-16."""

NAMES: Final[Mapping[int, str]] = MappingProxyType(
    {
        0x010D: "DocumentName",
        0x010E: "ImageDescription",
        0x010F: "Make",
        0x0110: "Model",
        0x0131: "Software",
        0x013B: "Artist",
        0x8298: "Copyright",
        MAKER_NOTE: "MakerNote",
        USER_COMMENT: "UserComment",
        0x9C9B: "XPTitle",
        0x9C9C: "XPComment",
        0x9C9D: "XPAuthor",
        0x9C9E: "XPKeywords",
        0x9C9F: "XPSubject",
    }
)
"""The names of EXIF text fields by tag. Other fields are named by their tag in hex, such as `0x010c`."""

_UTF8: Final = 129
_IPTC: Final = 33_723
_BINARY_TAGS: Final = frozenset({XMP_TAG, C2PA_TAG, 0x015B, 0x8773})
"""The tags whose bytes are not free text: XMP, C2PA manifests, JPEG tables and the ICC profile."""
_CODE_BYTES_MAX: Final = 8
"""A field of bytes up to this length is a code, such as the EXIF version, and not text."""

TEXT_BYTES_MAX: Final = 2**24
"""Limit on the total bytes of text read from one EXIF block.

Without it, a malicious file could make all its fields point to the same long text.
"""


def exif_texts(data: bytes) -> Iterator[tuple[str, str]]:
    """Yield the name and text of each EXIF field of an image file that may hold text."""
    for block in find_blocks(data):
        tiff = Tiff.of(block.content) if block.kind is MetadataKind.EXIF else None
        if tiff is not None:
            yield from ((_name(field), text) for _, field, text in _texts(tiff))


def states_camera(data: bytes) -> bool:
    """Return whether an image file's EXIF says that a camera took it.

    A make or a model is not enough, because generators and editors put their own texts there.
    """
    for block in find_blocks(data):
        tiff = Tiff.of(block.content) if block.kind is MetadataKind.EXIF else None
        if tiff is not None and any(_is_from_camera(tiff, page) for page in tiff.pages()):
            return True
    return False


def _is_from_camera(tiff: Tiff, page: Directory) -> bool:
    pointer = page.fields.get(EXIF_DIRECTORY)
    fields = {**page.fields, **(tiff.directory(tiff.first_number(pointer)).fields if pointer else {})}
    if not EXPOSURE_TAGS.isdisjoint(fields):
        return True
    return any(tag in fields and tiff.value(fields[tag])[:1] == code for tag, code in CAMERA_CODES.items())


def has_position(data: bytes) -> bool:
    """Return whether an image file states a GPS position, in EXIF or in XMP's copy of it."""
    return any(
        b"GPSLatitude" in block.content if block.kind is MetadataKind.XMP else states_position(block)
        for block in find_blocks(data)
    )


def states_position(block: MetadataBlock) -> bool:
    """Return whether a block is EXIF with the GPS position of the camera or of its subject."""
    tiff = Tiff.of(block.content) if block.kind is MetadataKind.EXIF else None
    if tiff is None:
        return False
    pointers = filter(None, (page.fields.get(GPS_DIRECTORY) for page in tiff.pages()))
    return any(
        not GPS_LATITUDES.isdisjoint(tiff.directory(tiff.first_number(item)).fields) for item in pointers
    )


def without_texts(exif: bytes, is_removed: Callable[[str, str], bool]) -> bytes:
    """Remove the text fields for which `is_removed(name, text)` is true. Their bytes are zeroed, so the length stays."""
    tiff = Tiff.of(exif)
    if tiff is None:
        return exif
    changed, tables = bytearray(exif), dict[int, dict[int, bytes]]()
    for directory, field, text in _texts(tiff):
        if is_removed(_name(field), text):
            entries = tables.setdefault(directory.at, tiff.entries(directory))
            entries.pop(field.tag, None)
            if field.end - field.start > tiff.word_bytes:
                changed[field.start : field.end] = bytes(field.end - field.start)
            table = tiff.table(entries, directory.following)
            changed[directory.at : directory.end] = table.ljust(directory.end - directory.at, b"\0")
    return bytes(changed[: len(exif)])


def _texts(tiff: Tiff) -> Iterator[tuple[Directory, TiffField, str]]:
    budget = min(TEXT_BYTES_MAX, 2 * len(tiff.data))
    for page in tiff.pages():
        pointer = page.fields.get(EXIF_DIRECTORY)
        for directory in (page,) if pointer is None else (page, tiff.directory(tiff.first_number(pointer))):
            for field in directory.fields.values():
                if _may_be_text(field) and field.end - field.start <= budget:
                    budget -= field.end - field.start
                    yield directory, field, _decoded(field.tag, tiff.value(field)).strip("\0\ufeff")


def _may_be_text(field: TiffField) -> bool:
    if field.tag in _BINARY_TAGS:
        return False
    is_bytes = field.type in {BYTE, UNDEFINED} and field.end - field.start > _CODE_BYTES_MAX
    return is_bytes or field.type in {ASCII, _UTF8} or field.tag in NAMES or field.tag == _IPTC


def _name(field: TiffField) -> str:
    return NAMES.get(field.tag, f"{field.tag:#06x}")


def _decoded(tag: int, value: bytes) -> str:
    if tag in WINDOWS_TAGS:
        return value.decode("utf-16-le", "replace")
    if tag == USER_COMMENT and value.startswith(b"UNICODE\0"):
        # Writers disagree on the byte order, regardless of the block's. Guess it: most text is ASCII, whose
        # high bytes are zero.
        text = value[8:]
        is_little = text.startswith(b"\xff\xfe") or text[1::2].count(0) > text[::2].count(0)
        return text.decode("utf-16-le" if is_little else "utf-16-be", "replace")
    if tag == USER_COMMENT and value.startswith((b"ASCII\0\0\0", b"JIS\0\0\0\0\0", bytes(8))):
        value = value[8:]
    return value.decode(errors="replace")
