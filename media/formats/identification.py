"""Lists the supported image file formats, and identifies a file's format from its first bytes."""

from dataclasses import dataclass
from typing import Final

BRAND_BYTES: Final = 64
"""How many bytes at the start of a file are searched for the four-letter codes ("brands") of AVIF and HEIC."""

PNG_SIGNATURE: Final = b"\x89PNG\r\n\x1a\n"


@dataclass(frozen=True, slots=True, kw_only=True)
class Format:
    """An image file format."""

    name: str
    """The name shown to users."""
    decoder: str
    """Pillow's name for the format."""
    media_type: str
    suffixes: frozenset[str]
    """File name suffixes, in lower case and with the dot."""
    package: str = ""
    """The module name of the Pillow plugin that decodes the format; empty if none is needed."""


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
"""The formats for full-colour still images: all except GIF."""

SUFFIXES: Final = frozenset(suffix for item in PHOTOGRAPHS for suffix in item.suffixes)
"""The file name suffixes of all supported still-image formats except GIF."""

FORMATS: Final = (*PHOTOGRAPHS, GIF)
"""All image formats that can be registered."""

IMAGE_SUFFIXES: Final = SUFFIXES | GIF.suffixes | {".apng"}
"""The file name suffixes of all images that can be registered."""

_SIGNATURES: Final = (
    (PNG_SIGNATURE, PNG),
    (b"\xff\xd8\xff", JPEG),
    (b"GIF8", GIF),
    *((start, TIFF) for start in (b"II*\x00", b"MM\x00*", b"II+\x00", b"MM\x00+")),
)
_HEIC_BRANDS: Final = frozenset({b"heic", b"heix", b"heim", b"heis", b"hevc", b"mif1", b"msf1"})


def format_of(data: bytes) -> Format | None:
    """Identify a file's format from its first 64 bytes. Return None if it is not a supported image."""
    if data[:4] == b"RIFF" and data[8:12] == b"WEBP":
        return WEBP
    # Text can start with "BM" too, so also require a small DIB header size at byte 14.
    if data[:2] == b"BM" and data[15:18] == bytes(3):
        return BMP
    if data[4:8] == b"ftyp":
        size = min(int.from_bytes(data[:4], "big"), BRAND_BYTES)
        brands = {data[start : start + 4] for start in (8, *range(16, size, 4))}
        if brands & {b"avif", b"avis"}:
            return AVIF
        return HEIC if brands & _HEIC_BRANDS else None
    return next((item for start, item in _SIGNATURES if data.startswith(start)), None)


def describe_non_image(data: bytes) -> str:
    """Complete the sentence "the file is ..." for a file that is not an image."""
    return (_known_kind(data) or "in an unknown format") if data else "empty"


def describe_bytes(data: bytes) -> str:
    """Describe a file that is not an image, for an error's `got`. An unknown one is given by its first bytes."""
    return _known_kind(data) or f"{len(data)} bytes that start with {data[:8].hex()}"


def _known_kind(data: bytes) -> str | None:
    if not data:
        return "an empty file"
    known = {b"PK\x03\x04": "a zip archive", b"%PDF": "a PDF file", b"\x1f\x8b": "a gzip archive"}
    return next((name for prefix, name in known.items() if data.startswith(prefix)), None)
