"""Decode one image of a data set, crop it to its central square and resize it, within a memory limit.

A very large photograph is shrunk during decoding if its format allows that, and otherwise directly
afterwards.
"""

import math
import warnings
from collections.abc import Callable
from types import MappingProxyType
from typing import TYPE_CHECKING, Final

import numpy as np
from numpy.typing import NDArray
from PIL import Image, ImageChops
from PIL.JpegImagePlugin import get_sampling
from PIL.TiffImagePlugin import BITSPERSAMPLE, IMAGEWIDTH, ROWSPERSTRIP, TILELENGTH, TILEWIDTH, TiffImageFile

from facechain.consensus.base.display import size_text
from facechain.gan.base.errors import DatasetError
from facechain.media.pixels.full_depth_frame import flatten
from facechain.media.pixels.open_image import (
    GREY_16,
    ORIENTATION,
    TURNS,
    ImageUnreadable,
    find_orientation,
    is_negative,
    open_with_pillow,
    to_rgb,
)

from .reading_rules import ReadingRules

if TYPE_CHECKING:
    from PIL.ImageFile import ImageFile

Pixels = NDArray[np.uint8]
Convert = Callable[[Image.Image], Image.Image]
Cut = Callable[[Image.Image, int | None], Pixels]
"""A function that cuts a square out of an image and resizes it to a given side, as `fit` does."""

RESIZER: Final = "pillow-bicubic-antialias"
MAX_SOURCE_PIXELS: Final = 4096 * 4096
"""Images with more pixels are shrunk by an integer factor before they are cropped and resized."""

MAX_DECODER_BYTES: Final = 512 * 2**20
"""Maximum memory that decoding one image may use, not counting the file itself."""

PIXEL_BYTES: Final = 4
"""Bytes of memory that Pillow uses per pixel."""

DECODER_PIXEL_BYTES: Final = MappingProxyType({"WEBP": 17, "AVIF": 10, "HEIF": 10})
"""Total bytes of memory per pixel that decoding takes, for the formats that need more than usual.

The values were measured on images of 100 megapixels.
"""

COEFFICIENT_BYTES: Final = MappingProxyType({0: 6, 1: 4, 2: 3})
"""Extra bytes per pixel that a progressive JPEG needs during decoding, by Pillow's code for its subsampling."""

MOST_COEFFICIENT_BYTES: Final = 8

SHRUNK_COPIES: Final = 3
"""For estimating memory use: how many downscaled copies of a large image exist at once while it is decoded.

There is one each after converting, rotating and cropping.
"""

LONG_SAMPLES: Final = frozenset({"I", "F"})
"""Pillow's modes for 32-bit greyscale images: integer and floating point."""

SHRINKING: Final = (1, 2, 4, 8)
"""Factors by which a JPEG can be shrunk while it is decoded."""

STRIP_ROWS: Final = 16
"""A large image is downscaled in horizontal strips, to save memory. Each strip yields this many rows."""


def decode_image(
    name: str,
    data: bytes,
    resolution: int | None,
    *,
    cut: Cut | None = None,
    convert: Convert = to_rgb,
    on_transparent: Callable[[], object] | None = None,
) -> Pixels:
    """Decode a file to upright uint8 RGB (H, W, 3). With a resolution, crop its central square and resize it.

    `cut` chooses another square than the central one. `convert` is the conversion to RGB, such as `on_white`.
    `on_transparent` is called if the image can have transparent areas.

    Raises:
        DatasetError: the file is not an image, is damaged, or needs too much memory to decode.
    """
    try:
        with warnings.catch_warnings():
            warnings.simplefilter("ignore")  # about metadata, mostly
            with open_with_pillow(data) as image:
                colour = _decode(name, image, resolution, convert)
                if on_transparent is not None and image.has_transparency_data:
                    on_transparent()
    except ImageUnreadable as error:
        is_other = error.code == "image-format"
        reason = "it is not an image" if is_other else error.message
        raise DatasetError(
            f"{name} cannot be decoded: {reason}",
            advice="or save the file as JPEG"
            if error.code == "image-library"
            else "repair this file, or move it out of the folder",
        ) from error
    except (OSError, ValueError, SyntaxError) as error:
        raise DatasetError(
            f"{name} cannot be decoded: {error}", advice="remove or repair this file"
        ) from error
    return (cut or fit)(colour, resolution)


def on_white(image: Image.Image) -> Image.Image:
    """Convert an image to RGB as a viewer shows it. Dropping its alpha channel would bring back erased pixels."""
    if not image.has_transparency_data:
        return to_rgb(image)
    if image.mode.startswith(GREY_16):
        alpha = np.where(np.asarray(image) == image.info["transparency"], 0, 255).astype(np.uint8)
        return Image.fromarray(flatten(np.dstack([np.asarray(to_rgb(image)), alpha])))
    return Image.fromarray(flatten(np.asarray(image.convert("RGBA"))))


def conversion_of(rules: ReadingRules) -> Convert:
    """Return the conversion to RGB that a version of the reading rules uses."""
    return on_white if rules.fills_transparency else to_rgb


def fit(picture: Image.Image, resolution: int | None) -> Pixels:
    """Crop an image to its central square and resize it to `resolution`. With None, return it unchanged."""
    if resolution is not None and picture.size != (resolution, resolution):
        picture = _square(picture).resize((resolution, resolution), Image.Resampling.BICUBIC)
    return np.asarray(picture, dtype=np.uint8)


def _decode(name: str, image: ImageFile, resolution: int | None, convert: Convert) -> Image.Image:
    """Return the image upright and in RGB, shrunk if it is very large."""
    if image.mode in LONG_SAMPLES:
        raise DatasetError(
            f"{name} has 32-bit samples, which have no defined black and white levels",
            advice="save it with 8 or 16 bits per sample",
        )
    factor = _shrink_factor(image.size)
    if factor > 1 and resolution is None:
        raise DatasetError(
            f"{name} is too large: {image.width}x{image.height} is more than {MAX_SOURCE_PIXELS} pixels"
        )
    drafted = 1
    if factor > 1 and image.format in {"JPEG", "MPO"}:
        drafted = min(factor, SHRINKING[-1])
    _check_memory(name, image, drafted)
    if drafted > 1:
        image.draft("RGB", (image.width // drafted, image.height // drafted))
    factor = _shrink_factor(image.size)
    turn = find_orientation(image)
    colour = _shrunk(image, factor, convert) if factor > 1 else convert(image)
    return colour if turn is None else colour.transpose(turn)


def _shrunk(image: Image.Image, factor: int, convert: Convert) -> Image.Image:
    """Return an RGB copy of `image` with its width and height divided by `factor`.

    It works in strips to save memory. Pillow cannot shrink palette or 16-bit images directly, and would make
    a full copy of an image with an alpha channel.
    """
    width, height = image.size
    small = Image.new("RGB", (math.ceil(width / factor), math.ceil(height / factor)))
    for row in range(0, small.height, STRIP_ROWS):
        strip = image.crop((0, row * factor, width, min(height, (row + STRIP_ROWS) * factor)))
        small.paste(convert(strip).reduce(factor), (0, row))
    return ImageChops.invert(small) if is_negative(image) else small  # a strip has no tags


def _shrink_factor(size: tuple[int, int]) -> int:
    """Return the smallest power of two that shrinks an image of this size to at most `MAX_SOURCE_PIXELS`."""
    factor = 1
    while size[0] * size[1] > MAX_SOURCE_PIXELS * factor**2:
        factor *= 2
    return factor


def _check_memory(name: str, image: ImageFile, drafted: int) -> None:
    """Raise `DatasetError` if decoding `image` would need too much memory, as estimated from its header.

    `drafted` is the factor by which a JPEG's width and height are reduced while it is decoded.
    """
    pixels = image.width * image.height
    needed = pixels * DECODER_PIXEL_BYTES.get(image.format or "", PIXEL_BYTES) // drafted**2
    if "progressive" in image.info:
        needed += pixels * COEFFICIENT_BYTES.get(get_sampling(image), MOST_COEFFICIENT_BYTES)
    if isinstance(image, TiffImageFile):
        needed += _tiff_bytes(image)
    shrunk = pixels // _shrink_factor(image.size) ** 2
    needed = max(needed, PIXEL_BYTES * (pixels // drafted**2 + SHRUNK_COPIES * shrunk))
    if needed > MAX_DECODER_BYTES:
        raise DatasetError(
            f"{name} is too large: decoding its {image.width}x{image.height} pixels would take "
            f"{size_text(needed)}, and the limit is {size_text(MAX_DECODER_BYTES)}",
            advice="save it at a smaller size, or as a non-progressive JPEG",
        )


def _tiff_bytes(image: TiffImageFile) -> int:
    """Estimate the temporary memory, in bytes, that Pillow needs to decode a TIFF, besides the image itself.

    Pillow makes a full copy to rotate an image, and decompresses a whole strip or tile at a time.
    """
    pixels = image.width * image.height
    turned = pixels * PIXEL_BYTES if image.getexif().get(ORIENTATION) in TURNS else 0
    if image.info["compression"] == "raw":
        return turned
    tags = image.tag_v2
    width, rows = tags.get(TILEWIDTH, tags[IMAGEWIDTH]), tags.get(TILELENGTH, tags.get(ROWSPERSTRIP))
    piece = min(width * rows, pixels) if isinstance(width, int) and isinstance(rows, int) else pixels
    samples = 1 if len(image.getbands()) == 1 else PIXEL_BYTES
    return turned + piece * samples * int(tags.get(BITSPERSAMPLE, (1,))[0]) // 8


def _square(image: Image.Image) -> Image.Image:
    side = min(image.size)
    left, top = (image.width - side) // 2, (image.height - side) // 2
    return image.crop((left, top, left + side, top + side))
