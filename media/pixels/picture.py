"""Picture files as people have them: which format they are in, and the picture as viewers show it.

Owns the table of formats, the packages that read what Pillow alone cannot, the turning that EXIF asks for, and
grey of 16 bits. It works on bytes in memory. Which pictures can be registered is decided in `image`.
"""

from __future__ import annotations

import importlib
import io
import warnings
from collections.abc import Mapping
from dataclasses import dataclass
from types import MappingProxyType
from typing import TYPE_CHECKING, Final

from ...consensus.base.errors import ConsensusError

if TYPE_CHECKING:
    from PIL.Image import Image, Transpose
    from PIL.ImageFile import ImageFile

BRAND_BYTES: Final = 64
"""Of an ISO media file: its kind and the first kinds that it is compatible with."""

PNG_SIGNATURE: Final = b"\x89PNG\r\n\x1a\n"
PNG_DEPTH_AT: Final = 24
"""Where a PNG says how many bits a sample has."""

TIFF_BITS: Final = 258
"""TIFF tag with the bits of each sample."""

TIFF_PHOTOMETRIC: Final = 262
"""TIFF tag that says what samples mean; 0: the least one is white."""

GREY_16: Final = "I;16"
"""How Pillow's modes for grey of 16 bits begin."""

ORIENTATION: Final = 0x0112
"""EXIF tag that says how a picture lies."""

TURNS: Final[Mapping[object, str]] = MappingProxyType(
    {
        2: "FLIP_LEFT_RIGHT",
        3: "ROTATE_180",
        4: "FLIP_TOP_BOTTOM",
        5: "TRANSPOSE",
        6: "ROTATE_270",
        7: "TRANSVERSE",
        8: "ROTATE_90",
    }
)
"""What brings a picture upright, by its orientation (EXIF 2.32, section 4.6.4), under Pillow's names."""


class PictureUnreadable(ConsensusError):
    """No picture can be made of the bytes; says what was expected and what came."""

    def __init__(self, code: str, *, expected: str, got: str) -> None:
        """Name the cause: ``image-format``, ``image-library``, ``image-size`` or ``image-damaged``."""
        super().__init__(code, f"expected {expected}, got {got}")
        self.expected = expected
        self.got = got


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
GIF: Final = Format(name="GIF", decoder="GIF", media_type="image/gif", suffixes=frozenset({".gif"}))

PHOTOGRAPHS: Final = (PNG, WEBP, JPEG, BMP, TIFF, AVIF, HEIC)
"""Formats of single pictures in full colour."""

SUFFIXES: Final = frozenset(suffix for item in PHOTOGRAPHS for suffix in item.suffixes)
"""Endings by which photographs and faces are found."""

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


def open_picture(data: bytes) -> ImageFile:
    """Read the header of a picture, whatever its format; its pixels are not decoded yet.

    Raises:
        PictureUnreadable: it is none, it is damaged, or the package that reads its format is not installed.
    """
    from PIL import Image

    found = format_of(data)
    if found is None:
        raise PictureUnreadable("image-format", expected="a picture", got=describe_bytes(data))
    _find_decoder(found)
    try:
        with warnings.catch_warnings():
            warnings.simplefilter("ignore")
            return Image.open(io.BytesIO(data), formats=(found.decoder,))
    except Image.DecompressionBombError:
        raise PictureUnreadable(
            "image-size", expected=f"at most {2 * (Image.MAX_IMAGE_PIXELS or 0)} pixels", got="more"
        ) from None
    except Exception as error:  # noqa: BLE001 - a decoder may raise anything on hostile bytes
        raise PictureUnreadable(
            "image-damaged",
            expected="a complete picture",
            got=f"a damaged {found.name} file ({type(error).__name__})",
        ) from None


def _find_decoder(wanted: Format) -> None:
    """See that Pillow knows a format, with the help of its package where that is installed."""
    from PIL import Image, features

    if not wanted.package or (wanted is AVIF and "avif" in features.modules and features.check("avif")):
        return
    try:
        package = importlib.import_module(wanted.package)
    except ImportError:
        raise PictureUnreadable(
            "image-library",
            expected=f"the Python package {wanted.package.replace('_', '-')}, which reads {wanted.name} files",
            got="none installed",
        ) from None
    if wanted is HEIC and wanted.decoder not in Image.OPEN:
        package.register_heif_opener()


def describe_bytes(data: bytes) -> str:
    """Return what a file that is no picture is, as far as its first bytes tell."""
    known = {b"PK\x03\x04": "a zip archive", b"%PDF": "a PDF file", b"\x1f\x8b": "a gzip archive"}
    for prefix, name in known.items():
        if data.startswith(prefix):
            return name
    return f"{len(data)} bytes that start with {data[:8].hex()}" if data else "an empty file"


def find_turn(picture: Image) -> Transpose | None:
    """Return what brings a picture upright, as its metadata asks for and viewers show it; None when nothing does."""
    from PIL.Image import Transpose

    picture.load()  # turns a TIFF, which then asks for nothing more
    try:
        name = TURNS.get(picture.getexif().get(ORIENTATION))
    except Exception:  # noqa: BLE001 - damaged metadata turns nothing
        return None
    return None if name is None else Transpose[name]


def turn_upright(picture: Image, *, as_in: Image | None = None) -> Image:
    """Return a picture as viewers show it, turned as its metadata, or that of the file `as_in`, asks for."""
    turn = find_turn(picture if as_in is None else as_in)
    return picture if turn is None else picture.transpose(turn)


def to_rgb(picture: Image) -> Image:
    """Return a picture with 8 bits a channel: of longer samples the high byte; transparency is dropped."""
    if picture.mode == "RGB":
        return picture
    return (high_bytes(picture) if picture.mode.startswith(GREY_16) else picture).convert("RGB")


def high_bytes(picture: Image) -> Image:
    """Return grey of 16 bits as grey of 8; plain conversion would turn all but the darkest into white."""
    import numpy as np
    from PIL import Image

    levels = (np.asarray(picture) >> 8).astype(np.uint8)
    return Image.fromarray(~levels if is_negative(picture) else levels)


def is_negative(picture: Image) -> bool:
    """Tell whether Pillow holds white as 0, as it does for grey of 16 bits in a TIFF that says so."""
    return picture.mode.startswith(GREY_16) and getattr(picture, "tag_v2", {}).get(TIFF_PHOTOMETRIC) == 0


def eight_bits(picture: ImageFile, data: bytes) -> Image | None:
    """Return a picture with 8 bits a sample; None when the file's samples are longer and say more than that.

    Programs that store 8 bits in 16 repeat the byte or append a zero.
    """
    import numpy as np

    if picture.mode.startswith(GREY_16):
        samples = np.asarray(picture)
        high, low = samples >> 8, samples & 0xFF
    elif picture.mode in {"I", "F"} or _tiff_bits(picture) > 8:
        return None
    elif data.startswith(PNG_SIGNATURE) and data[PNG_DEPTH_AT] > 8:
        lower = _png_low_bytes(data)
        if lower is None:
            return None
        high, low = np.asarray(picture), np.asarray(lower)
    else:
        return picture
    if low.any() and not np.array_equal(high, low):
        return None
    return high_bytes(picture) if picture.mode.startswith(GREY_16) else picture


def _tiff_bits(picture: ImageFile) -> int:
    """Bits of the longest sample of a TIFF; 8 of everything else."""
    return max(map(int, getattr(picture, "tag_v2", {}).get(TIFF_BITS, (8,))))


def _png_low_bytes(data: bytes) -> Image | None:
    """Decode the low bytes of a colour PNG of 16 bits: the same samples, read as if their bytes were swapped."""
    picture = open_picture(data)
    tile = picture.tile[0]
    if tile.args not in {"RGB;16B", "RGBA;16B"}:
        return None
    picture.tile = [tile._replace(args=tile.args.replace("16B", "16L"))]
    picture.load()
    return picture
