"""Opens image files with Pillow, and handles EXIF orientation and 16-bit grey.

It also loads the plugins for formats that Pillow cannot read alone. It works on bytes in memory.
`media.pixels.pixel_hashing` decides which images can be registered.
"""

import importlib
import io
import warnings
from collections.abc import Mapping
from types import MappingProxyType
from typing import TYPE_CHECKING, Final

from facechain.consensus.base.errors import ConsensusError
from facechain.media.formats.identification import (
    AVIF,
    HEIC,
    Format,
    describe_bytes,
    describe_non_image,
    format_of,
)
from facechain.system.install_advice import install_advice

from .limits import COMPLETE_IMAGE, describe_rejection

if TYPE_CHECKING:
    from PIL.Image import Image, Transpose
    from PIL.ImageFile import ImageFile

PNG_DEPTH_AT: Final = 24
"""The offset of the bit depth in a PNG file."""

TIFF_BITS: Final = 258
"""The TIFF tag BitsPerSample."""

TIFF_PHOTOMETRIC: Final = 262
"""The TIFF tag PhotometricInterpretation. The value 0 means that a sample of zero is white."""

GREY_16: Final = "I;16"
"""The prefix of Pillow's modes for 16-bit grey."""

ORIENTATION: Final = 0x0112
"""The EXIF tag Orientation."""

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
"""The name of Pillow's `Transpose` that makes an image upright, by EXIF orientation (EXIF 2.32, section 4.6.4)."""


class ImageUnreadable(ConsensusError):
    """Pillow cannot open a file as an image."""

    def __init__(self, code: str, *, expected: str, got: str) -> None:
        """Create the error. `code` is ``image-format``, ``image-library``, ``image-size`` or ``image-damaged``."""
        super().__init__(code, describe_rejection(code, expected, got))
        self.expected = expected
        self.got = got


def open_with_pillow(data: bytes, *, any_size: bool = False) -> ImageFile:
    """Open an image in any supported format, without decoding its pixels yet.

    `any_size` lifts Pillow's limit on pixels, for a caller that reads only metadata.

    Raises:
        ImageUnreadable: the file is not an image, is damaged, or needs a plugin that is not installed.
    """
    from PIL import Image

    found = format_of(data)
    if found is None:
        rejection = ImageUnreadable("image-format", expected="an image", got=describe_non_image(data))
        rejection.got = describe_bytes(data)  # programs get more detail than the message has
        raise rejection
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
        raise ImageUnreadable(
            "image-size", expected=f"at most {2 * (Image.MAX_IMAGE_PIXELS or 0)} pixels", got="more"
        ) from None
    except Exception as error:  # noqa: BLE001 - a decoder may raise anything on hostile bytes
        raise ImageUnreadable(
            "image-damaged",
            expected=COMPLETE_IMAGE,
            got=f"a damaged {found.name} file ({type(error).__name__})",
        ) from None


def _find_decoder(wanted: Format) -> None:
    """Load the Pillow plugin that a format needs, if any. Raise ImageUnreadable if it is not installed."""
    from PIL import Image, features

    if not wanted.package or (wanted is AVIF and "avif" in features.modules and features.check("avif")):
        return
    try:
        package = importlib.import_module(wanted.package)
    except ImportError:
        advice = (
            install_advice("heic", for_others=True) if wanted is HEIC else "upgrade Pillow, or install it"
        )
        raise ImageUnreadable(
            "image-library",
            expected=f"the Python package {wanted.package.replace('_', '-')}, which reads {wanted.name} files",
            got=f"it is missing, so {advice}",
        ) from None
    if wanted is HEIC and wanted.decoder not in Image.OPEN:
        package.register_heif_opener()


def find_orientation(picture: Image) -> Transpose | None:
    """Return the rotation or flip that makes an image upright according to its EXIF, or None if none is needed."""
    from PIL.Image import Transpose

    picture.load()  # loading rotates a TIFF and clears its orientation
    try:
        name = TURNS.get(picture.getexif().get(ORIENTATION))
    except Exception:  # noqa: BLE001 - damaged metadata leaves the image unrotated
        return None
    return None if name is None else Transpose[name]


def exif_orientation(exif: bytes) -> Transpose | None:
    """Return the rotation or flip that makes an image upright, given its raw EXIF data; None if none is needed."""
    from PIL import Image

    holder = Image.new("1", (1, 1))
    holder.info["exif"] = exif
    return find_orientation(holder)


def turn_upright(picture: Image) -> Image:
    """Rotate or flip an image upright according to its EXIF."""
    turn = find_orientation(picture)
    return picture if turn is None else picture.transpose(turn)


def to_rgb(picture: Image) -> Image:
    """Convert an image to 8-bit RGB, keeping the high byte of 16-bit samples and dropping transparency."""
    if picture.mode == "RGB":
        return picture
    return (high_bytes(picture) if picture.mode.startswith(GREY_16) else picture).convert("RGB")


def high_bytes(picture: Image) -> Image:
    """Convert 16-bit grey to 8-bit grey. Pillow's own conversion would clip all but the darkest shades to white."""
    import numpy as np
    from PIL import Image

    levels = (np.asarray(picture) >> 8).astype(np.uint8)
    return Image.fromarray(~levels if is_negative(picture) else levels)


def is_negative(picture: Image) -> bool:
    """Return whether Pillow's samples are inverted (0 is white), as they are for a 16-bit WhiteIsZero TIFF."""
    return picture.mode.startswith(GREY_16) and getattr(picture, "tag_v2", {}).get(TIFF_PHOTOMETRIC) == 0
