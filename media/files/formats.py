"""The formats of image files, and how a file's first bytes identify them. Nothing is decoded here."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

MAX_FILE_BYTES: Final = 192 * 2**20
"""The largest image file that is read."""

BRAND_BYTES: Final = 64
"""Of an ISO media file: its kind and the first kinds that it is compatible with."""

PNG_SIGNATURE: Final = b"\x89PNG\r\n\x1a\n"


@dataclass(frozen=True, slots=True, kw_only=True)
class Format:
    """A format of picture files."""

    name: str
    """As people call it."""
    decoder: str
    """As Pillow calls it."""
    media_type: str
    suffixes: frozenset[str]
    """Endings of file names, lower-case with the dot."""
    package: str = ""
    """Import name of what reads it where Pillow does not."""


PNG: Final = Format(name="PNG", decoder="PNG", media_type="image/png", suffixes=frozenset({".png"}))
WEBP: Final = Format(name="WebP", decoder="WEBP", media_type="image/webp", suffixes=frozenset({".webp"}))
JPEG: Final = Format(
    name="JPEG",
    decoder="JPEG",
    media_type="image/jpeg",
    suffixes=frozenset({".jpg", ".jpeg", ".jpe", ".jfif"}),
)
BMP: Final = Format(name="BMP", decoder="BMP", media_type="image/bmp", suffixes=frozenset({".bmp", ".dib"}))
TIFF: Final = Format(
    name="TIFF", decoder="TIFF", media_type="image/tiff", suffixes=frozenset({".tif", ".tiff"})
)
AVIF: Final = Format(
    name="AVIF",
    decoder="AVIF",
    media_type="image/avif",
    suffixes=frozenset({".avif"}),
    package="pillow_avif",
)
HEIC: Final = Format(
    name="HEIC",
    decoder="HEIF",
    media_type="image/heic",
    suffixes=frozenset({".heic", ".heif", ".hif"}),
    package="pillow_heif",
)
GIF_SUFFIXES: Final = frozenset({".gif"})
GIF: Final = Format(name="GIF", decoder="GIF", media_type="image/gif", suffixes=GIF_SUFFIXES)

PHOTOGRAPHS: Final = (PNG, WEBP, JPEG, BMP, TIFF, AVIF, HEIC)
"""Formats of single pictures in full colour."""

SUFFIXES: Final = frozenset(suffix for item in PHOTOGRAPHS for suffix in item.suffixes)
"""Endings by which photographs and faces are found."""

FORMATS: Final = (*PHOTOGRAPHS, GIF)
"""Formats that can be registered."""

IMAGE_SUFFIXES: Final = SUFFIXES | GIF.suffixes | {".apng"}
"""Endings of the files that can be registered."""

_SIGNATURES: Final = (
    (PNG_SIGNATURE, PNG),
    (b"\xff\xd8\xff", JPEG),
    (b"GIF8", GIF),
    *((start, TIFF) for start in (b"II*\x00", b"MM\x00*", b"II+\x00", b"MM\x00+")),
)
_HEIC_BRANDS: Final = frozenset({b"heic", b"heix", b"heim", b"heis", b"hevc", b"mif1", b"msf1"})


def format_of(data: bytes) -> Format | None:
    """Return the format that a file's first bytes (64 are enough) tell, None when it is no picture."""
    if data[:4] == b"RIFF" and data[8:12] == b"WEBP":
        return WEBP
    # Texts begin with these letters, too; a bitmap has the small size of its second header at byte 14.
    if data[:2] == b"BM" and data[15:18] == bytes(3):
        return BMP
    if data[4:8] == b"ftyp":
        size = min(int.from_bytes(data[:4], "big"), BRAND_BYTES)
        brands = {data[start : start + 4] for start in (8, *range(16, size, 4))}
        if brands & {b"avif", b"avis"}:
            return AVIF
        return HEIC if brands & _HEIC_BRANDS else None
    return next((item for start, item in _SIGNATURES if data.startswith(start)), None)


def describe_bytes(data: bytes) -> str:
    """Return what a file that is no picture is, as far as its first bytes tell."""
    known = {b"PK\x03\x04": "a zip archive", b"%PDF": "a PDF file", b"\x1f\x8b": "a gzip archive"}
    for prefix, name in known.items():
        if data.startswith(prefix):
            return name
    return f"{len(data)} bytes that start with {data[:8].hex()}" if data else "an empty file"
