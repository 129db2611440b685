"""One picture of a data set as an array of the size that is wanted.

Owns the cut to the central square, the resizing, and the memory that decoding may take. A photograph of many
megapixels is shrunk while it is decoded, where its format allows that, or right after.
"""

from __future__ import annotations

import math
import warnings
from types import MappingProxyType
from typing import TYPE_CHECKING, Final

import numpy as np
from numpy.typing import NDArray
from PIL import Image, ImageChops
from PIL.JpegImagePlugin import get_sampling
from PIL.TiffImagePlugin import BITSPERSAMPLE, IMAGEWIDTH, ROWSPERSTRIP, TILELENGTH, TILEWIDTH, TiffImageFile

from ...media.pixels.picture import (
    ORIENTATION,
    TURNS,
    PictureUnreadable,
    find_turn,
    is_negative,
    open_picture,
    to_rgb,
)
from ..errors import DatasetError

if TYPE_CHECKING:
    from PIL.ImageFile import ImageFile

Pixels = NDArray[np.uint8]

RESIZER: Final = "pillow-bicubic-antialias"
MAX_SOURCE_PIXELS: Final = 4096 * 4096
"""Larger pictures are shrunk by a whole factor before they are cut and resized."""

MAX_DECODER_BYTES: Final = 512 * 2**20
"""Memory that the decoding of one picture may take, beside its file."""

PIXEL_BYTES: Final = 4
"""What Pillow takes for a pixel."""

DECODER_PIXEL_BYTES: Final = MappingProxyType({"WEBP": 17, "AVIF": 10, "HEIF": 10})
"""The same with the decoder's own memory, measured at 100 megapixels, where that is more."""

COEFFICIENT_BYTES: Final = MappingProxyType({0: 6, 1: 4, 2: 3})
"""What a progressive JPEG keeps for a pixel until the file is read to its end, by Pillow's number of its sampling."""

MOST_COEFFICIENT_BYTES: Final = 8

SHRUNK_COPIES: Final = 3
"""That lie beside the decoded picture: in colour, upright, and cut to its square."""

LONG_SAMPLES: Final = frozenset({"I", "F"})
"""Pillow's names for grey of 32 bits: whole numbers, and floating point."""

SHRINKING: Final = (1, 2, 4, 8)
"""Factors by which a JPEG can be shrunk while it is decoded."""

STRIP_ROWS: Final = 16
"""Of a shrunk picture that are made at once."""


def decode_image(name: str, data: bytes, resolution: int | None) -> Pixels:
    """One file as (H, W, 3) uint8, upright; with a resolution its central square, resized.

    Raises:
        DatasetError: it is no picture, damaged, or too large for the memory that decoding may take.
    """
    try:
        with warnings.catch_warnings():
            warnings.simplefilter("ignore")  # about metadata, mostly
            with open_picture(data) as picture:
                colour = _decode(name, picture, resolution)
    except PictureUnreadable as error:
        is_other = error.code == "image-format"
        raise DatasetError(
            f"{name} cannot be decoded",
            expected="" if is_other else error.expected,
            got="nothing that is an image" if is_other else error.got,
            hint="install it, or save the file as JPEG"
            if error.code == "image-library"
            else "remove or repair this file",
        ) from error
    except (OSError, ValueError, SyntaxError) as error:
        raise DatasetError(
            f"{name} cannot be decoded", got=str(error), hint="remove or repair this file"
        ) from error
    return fit(colour, resolution)


def fit(picture: Image.Image, resolution: int | None) -> Pixels:
    """The central square of a picture, resized; without a resolution, or where it has that size, as it is."""
    if resolution is not None and picture.size != (resolution, resolution):
        picture = _square(picture).resize((resolution, resolution), Image.Resampling.BICUBIC)
    return np.asarray(picture, dtype=np.uint8)


def _decode(name: str, picture: ImageFile, resolution: int | None) -> Image.Image:
    """The picture in colour and upright, shrunk when it is large."""
    if picture.mode in LONG_SAMPLES:
        raise DatasetError(
            f"{name} has samples of 32 bits, whose black and white levels are not defined",
            hint="save it with 8 or 16 bits",
        )
    factor = _shrink_factor(picture.size)
    if factor > 1 and resolution is None:
        raise DatasetError(
            f"{name} is too large",
            expected=f"at most {MAX_SOURCE_PIXELS} pixels",
            got=f"{picture.width}x{picture.height}",
        )
    drafted = 1
    if factor > 1 and picture.format in {"JPEG", "MPO"}:
        drafted = min(factor, SHRINKING[-1])
    _check_memory(name, picture, drafted)
    if drafted > 1:
        picture.draft("RGB", (picture.width // drafted, picture.height // drafted))
    factor = _shrink_factor(picture.size)
    turn = find_turn(picture)
    colour = _shrunk(picture, factor) if factor > 1 else to_rgb(picture)
    return colour if turn is None else colour.transpose(turn)


def _shrunk(picture: Image.Image, factor: int) -> Image.Image:
    """In colour, a strip at a time: Pillow shrinks no palette and no 16 bits, and would copy all of a picture with alpha."""
    width, height = picture.size
    small = Image.new("RGB", (math.ceil(width / factor), math.ceil(height / factor)))
    for row in range(0, small.height, STRIP_ROWS):
        strip = picture.crop((0, row * factor, width, min(height, (row + STRIP_ROWS) * factor)))
        small.paste(to_rgb(strip).reduce(factor), (0, row))
    return ImageChops.invert(small) if is_negative(picture) else small  # a strip has no tags


def _shrink_factor(size: tuple[int, int]) -> int:
    """The least power of two by which both sides are divided so that the picture is of ordinary size."""
    factor = 1
    while size[0] * size[1] > MAX_SOURCE_PIXELS * factor**2:
        factor *= 2
    return factor


def _check_memory(name: str, picture: ImageFile, drafted: int) -> None:
    """Refuse a picture by what its decoding would take, before a pixel is there."""
    pixels = picture.width * picture.height
    needed = pixels * DECODER_PIXEL_BYTES.get(picture.format or "", PIXEL_BYTES) // drafted**2
    if "progressive" in picture.info:
        needed += pixels * COEFFICIENT_BYTES.get(get_sampling(picture), MOST_COEFFICIENT_BYTES)
    if isinstance(picture, TiffImageFile):
        needed += _tiff_bytes(picture)
    shrunk = pixels // _shrink_factor(picture.size) ** 2
    needed = max(needed, PIXEL_BYTES * (pixels // drafted**2 + SHRUNK_COPIES * shrunk))
    if needed > MAX_DECODER_BYTES:
        raise DatasetError(
            f"{name} is too large",
            expected=f"an image that can be decoded in {MAX_DECODER_BYTES >> 20} MiB",
            got=f"{picture.width}x{picture.height} pixels, which take {needed >> 20} MiB",
            hint="save it smaller, or as a JPEG that is not progressive",
        )


def _tiff_bytes(picture: TiffImageFile) -> int:
    """What a TIFF takes beside its pixels: Pillow turns all of it, and unpacks a whole strip or tile at once."""
    pixels = picture.width * picture.height
    turned = pixels * PIXEL_BYTES if picture.getexif().get(ORIENTATION) in TURNS else 0
    if picture.info["compression"] == "raw":
        return turned
    tags = picture.tag_v2
    width, rows = tags.get(TILEWIDTH, tags[IMAGEWIDTH]), tags.get(TILELENGTH, tags.get(ROWSPERSTRIP))
    piece = min(width * rows, pixels) if isinstance(width, int) and isinstance(rows, int) else pixels
    samples = 1 if len(picture.getbands()) == 1 else PIXEL_BYTES
    return turned + piece * samples * int(tags.get(BITSPERSAMPLE, (1,))[0]) // 8


def _square(image: Image.Image) -> Image.Image:
    side = min(image.size)
    left, top = (image.width - side) // 2, (image.height - side) // 2
    return image.crop((left, top, left + side, top + side))
