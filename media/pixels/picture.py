"""Picture files as people have them: opened, and as viewers show them.

Owns the packages that read what Pillow alone cannot, the turning that EXIF asks for, and
grey of 16 bits. It works on bytes in memory. Which pictures can be registered is decided in `image`.
"""

from __future__ import annotations

import importlib
import io
import warnings
from collections.abc import Mapping
from types import MappingProxyType
from typing import TYPE_CHECKING, Final

from ...consensus.base.errors import ConsensusError
from ..files.formats import (
    AVIF,
    HEIC,
    PNG_SIGNATURE,
    Format,
    describe_bytes,
    format_of,
)

if TYPE_CHECKING:
    from PIL.Image import Image, Transpose
    from PIL.ImageFile import ImageFile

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


def open_picture(data: bytes, *, any_size: bool = False) -> ImageFile:
    """Read the header of a picture, whatever its format; its pixels are not decoded yet.

    `any_size` lifts Pillow's limit on pixels, for a caller that reads only metadata.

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
            if any_size:
                Image.preinit()
                if found.decoder not in Image.OPEN:
                    Image.init()
                return Image.OPEN[found.decoder][0](io.BytesIO(data), "")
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


def find_turn(picture: Image) -> Transpose | None:
    """Return what brings a picture upright, as its metadata asks for and viewers show it; None when nothing does."""
    from PIL.Image import Transpose

    picture.load()  # turns a TIFF, which then asks for nothing more
    try:
        name = TURNS.get(picture.getexif().get(ORIENTATION))
    except Exception:  # noqa: BLE001 - damaged metadata turns nothing
        return None
    return None if name is None else Transpose[name]


def exif_turn(exif: bytes) -> Transpose | None:
    """Return what a block of EXIF data asks for to bring its image upright."""
    from PIL import Image

    holder = Image.new("1", (1, 1))
    holder.info["exif"] = exif
    return find_turn(holder)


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
