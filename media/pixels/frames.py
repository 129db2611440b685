"""Decodes the frames or pages of an image file in any supported format, enforcing the size limits in `limits`."""

import struct
import warnings
import zlib
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from itertools import islice
from typing import TYPE_CHECKING, Final

from facechain.consensus.base.errors import DecodeError
from facechain.media.formats.chunks import png_chunks, webp_chunks
from facechain.media.formats.identification import GIF, JPEG, PNG, TIFF, WEBP, Format, format_of
from facechain.media.metadata.tiff import Tiff

from .full_depth_frame import Frame, frame_of, shallow_frame, turned
from .limits import COMPLETE_IMAGE, ImageRejected, check_animation, check_container, check_size
from .open_image import (
    GREY_16,
    ImageUnreadable,
    exif_orientation,
    find_orientation,
    open_with_pillow,
    to_rgb,
    turn_upright,
)
from .plain_jpeg import decode_plain_jpeg
from .png_batch_decoder import is_plain
from .png_frames import first_png_image, has_intact_rows, png_frames

if TYPE_CHECKING:
    from PIL.Image import Image, Transpose
    from PIL.ImageFile import ImageFile

AS_STORED: Final = frozenset({PNG, WEBP, GIF})
"""The formats whose pixels are hashed as the file stores them, ignoring any rotation that its EXIF asks for.

Images in other formats are rotated upright first.
"""

LARGE_PIXELS: Final = 2**24
"""Decoding an image with more pixels than this takes more than about 120 MB."""

TIFF_SUBFILE: Final = 254
TIFF_REDUCED: Final = 1
"""The bit of the TIFF tag NewSubfileType that marks a thumbnail of another image in the file."""


@contextmanager
def decoding() -> Iterator[None]:
    """Convert any exception from an image decoder into `ImageRejected`, and silence its warnings."""
    try:
        with warnings.catch_warnings():
            warnings.simplefilter("ignore")
            yield
    except ImageRejected, MemoryError:
        raise
    except ImageUnreadable as error:
        raise ImageRejected(error.code, expected=error.expected, got=error.got) from None
    except DecodeError as error:
        raise ImageRejected(
            "image-damaged", expected=f"{error.expected} {error.what}", got=str(error.got)
        ) from None
    except Exception as error:  # noqa: BLE001 - a decoder may raise anything on hostile bytes
        raise ImageRejected(
            "image-damaged", expected=COMPLETE_IMAGE, got=str(error) or type(error).__name__
        ) from None


def read_frames(data: bytes) -> Iterator[Frame]:
    """Yield the frames of an image file, in the orientation in which their pixels are hashed.

    PNG, WebP and GIF frames stay as stored. Those of other formats are rotated as their EXIF asks. Use each
    frame before requesting the next, which may overwrite it.

    Raises:
        ImageRejected: the file is not an image, is damaged, or exceeds a size limit. Limits are checked
            before the first frame.
    """
    with decoding():
        image_format = check_container(data)
    frames = png_frames(data) if image_format is PNG else _other_frames(data, image_format)
    while True:
        with decoding():
            frame = next(frames, None)
        if frame is None:
            return
        yield frame


def check_image(data: bytes) -> None:
    """Raise ImageRejected unless the bytes are an image. A large image is judged by its header alone.

    The first frame is decoded, unless the file is a PNG that is certain to decode.
    """
    if decode_plain_jpeg(data) is None and not is_intact_png(data) and not is_large(data):
        next(read_frames(data))


def is_intact_png(data: bytes) -> bool:
    """Return whether a file is a PNG that is certain to decode. If not, only `check_image` can tell.

    This takes less than half the time of decoding, and no memory for the pixels. Large images give False.
    """
    if is_plain(data):
        return True
    try:
        if format_of(data) is not PNG:
            return False
        check_container(data)
        width, height = struct.unpack_from(">II", data, 16)
        return width * height <= LARGE_PIXELS and has_intact_rows(data)
    except ImageRejected, DecodeError, struct.error, zlib.error:
        return False


def is_large(data: bytes) -> bool:
    """Return whether an image needs much memory to decode (over 16.8 million pixels), judging by its header alone.

    A file that is damaged or beyond the size limits gives False.
    """
    try:
        with decoding():
            image_format = check_container(data)
            if image_format is PNG:
                sizes = [struct.unpack_from(">II", data, 16)]
            else:
                image = open_checked(data)
                sizes = [image.size]
                if image_format is TIFF and image.width * image.height <= LARGE_PIXELS:
                    sizes += _tiff_pages(image, data).values()
    except ImageRejected:
        return False
    return any(width * height > LARGE_PIXELS for width, height in sizes)


def is_hashed_as_stored(image: Image) -> bool:
    """Return whether Pillow opened an image from a file in one of the formats of `AS_STORED`."""
    return any(image.format == stored.decoder for stored in AS_STORED)


def stored_orientation(data: bytes) -> Transpose | None:
    """Return the rotation or flip that the EXIF of a PNG or WebP asks for.

    Return None if it asks for none, and for every other format.
    """
    image_format = format_of(data)
    chunks = png_chunks(data) if image_format is PNG else webp_chunks(data) if image_format is WEBP else ()
    exif = next((chunk.content for chunk in chunks if chunk.name in {b"eXIf", b"EXIF"}), None)
    return None if exif is None else exif_orientation(bytes(exif))


def first_frame_as_shown(data: bytes) -> Frame:
    """Decode an image file's first frame as a viewer would show it, with the EXIF rotation applied.

    This also accepts some files that cannot be registered, such as a camera's raw file (its preview is used)
    or a TIFF with an unusual bit depth. Call it inside `with decoding():`, which converts the decoder's
    errors.
    """
    if check_container(data) is PNG:
        return turned(next(png_frames(data)), stored_orientation(data))
    image = open_checked(data)
    try:
        frame = frame_of(image, partial(open_with_pillow, data))
    except ImageRejected:
        frame = shallow_frame(image)
    return turned(frame, find_orientation(image))


def first_frame_in_rgb(data: bytes) -> Image:
    """Decode an image file's first frame quickly, in the orientation of `read_frames`, and drop its transparency.

    Raises:
        ImageRejected: the file is not an image, is damaged, or has too many pixels.
    """
    with decoding():
        if (image_format := format_of(data)) is PNG:
            check_container(data)
            image = first_png_image(data)
        else:
            image = open_checked(data)
        image.load()
        if image.mode.startswith(GREY_16):  # the samples may have only 12 bits
            from PIL.Image import fromarray

            return fromarray((next(read_frames(data)).samples()[..., :3] >> 8).astype("u1"))
        return to_rgb(image if image_format in AS_STORED else turn_upright(image))


def open_checked(data: bytes) -> ImageFile:
    """Open an image without decoding it, and enforce facechain's pixel limit, which is lower than Pillow's."""
    image = open_with_pillow(data, any_size=True)
    check_size(*image.size)
    return image


def _other_frames(data: bytes, image_format: Format) -> Iterator[Frame]:
    image = open_checked(data)
    numbers = _tiff_pages(image, data) if image_format is TIFF else _frame_numbers(image, image_format)
    for number in numbers:
        image.seek(number)
        check_size(*image.size)
        frame = frame_of(image, partial(_open_at, data, number))
        if len(numbers) > 1 and image_format is not TIFF:
            frame = replace(frame, duration_ms=float(image.info.get("duration", 0)))
        yield frame if image_format in AS_STORED else turned(frame, find_orientation(image))


def _frame_numbers(image: ImageFile, image_format: Format) -> list[int]:
    """Return the numbers of the frames to decode in an open image, after checking the limits for animations.

    A JPEG always counts as one frame. Further images in it, such as an HDR gain map, are ignored.
    """
    count = 1 if image_format is JPEG else getattr(image, "n_frames", 1)
    check_animation(count, count * image.width * image.height)
    return list(range(count))


def _tiff_pages(image: ImageFile, data: bytes) -> dict[int, tuple[int, int]]:
    """Return the size of each TIFF page that is not a thumbnail, by page number.

    A camera's raw file is refused, because the decoder would find only its thumbnail.
    """
    pages: dict[int, tuple[int, int]] = {}
    number, pixels = 0, 0
    tiff = Tiff.of(data)
    later = iter(()) if tiff is None else islice(tiff.pages(), 1, None)
    while True:
        if not getattr(image, "tag_v2", {}).get(TIFF_SUBFILE, 0) & TIFF_REDUCED:
            check_size(*image.size)
            pages[number] = image.size
            pixels += image.width * image.height
        elif number == 0:
            raise ImageRejected("image-format", expected="a whole image", got="a preview, as in a raw file")
        number += 1
        check_animation(number, pixels)
        following = next(later, None)
        if following is not None and following.is_manifest_only and not following.following:
            return pages
        try:
            image.seek(number)
        except EOFError:
            return pages


def _open_at(data: bytes, number: int) -> ImageFile:
    image = open_with_pillow(data)
    image.seek(number)
    return image
