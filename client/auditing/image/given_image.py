"""Turns an image that a program passes to `audit` or `detect` into the bytes of a file."""

import io
import os
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass, replace
from inspect import iscoroutinefunction
from pathlib import Path
from typing import TYPE_CHECKING, BinaryIO, Final, cast

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.errors import ClientError, UsageError, reading_input
from facechain.system.files.bounded_read import MAX_FILE_BYTES, PIECE_BYTES

from .image_reading import read_image, read_image_file

if TYPE_CHECKING:
    from PIL.Image import Image as PillowImage

    from facechain.client.base.low_level_client import NodeApi

type ImageInput = Path | bytes | BinaryIO | PillowImage
"""One image: its path, the bytes of its file, that file opened for binary reading, or a Pillow image."""

_PNG_MODES: Final = frozenset({"1", "L", "LA", "P", "RGB", "RGBA", "I;16", "I;16B"})


@dataclass(frozen=True, slots=True, kw_only=True)
class GivenImage:
    """The bytes of an image, and its name for messages."""

    data: bytes
    name: str = "image"
    is_file: bool = True
    """False if the caller had only pixels. `data` is then a PNG file with nothing but those, turned upright."""
    as_stored: bytes | None = None
    """The same pixels before they were turned, if they come from a format whose pixel hash ignores the orientation."""


async def read_given(node: NodeApi, image: object) -> GivenImage:
    """Read an `ImageInput`. Raise UsageError if it has another type, or cannot be read.

    A Pillow image is turned upright, unless the node says that its pixels are registered as its file stores them.
    """
    given = await in_thread(_read, image)
    if given.as_stored is not None:
        stored = await in_thread(read_image, given.as_stored, given.name)
        with suppress(ClientError):  # the check that follows reports trouble with the node
            if await node.registrations(stored.digest):
                return replace(given, data=given.as_stored)
    return given


def _read(image: object) -> GivenImage:
    from PIL.Image import Image as PillowImage

    if isinstance(image, bytes | bytearray | memoryview):
        return GivenImage(data=bytes(image))
    if isinstance(image, PillowImage):
        return _of_pixels(image)
    with reading_input():
        if isinstance(image, os.PathLike):
            return GivenImage(data=read_image_file(Path(image)), name=os.fspath(image))
        if hasattr(image, "read"):
            return GivenImage(data=_read_open_file(image))  # type: ignore[arg-type]
    raise UsageError(
        f"an image cannot be given as {type(image).__name__}",
        advice="pass a pathlib.Path, the bytes of a file, a file opened with 'rb', or a Pillow image",
    )


def _read_open_file(file: BinaryIO) -> bytes:
    """Read a whole file, even if the caller has read from it before, and leave its position as it was."""
    if getattr(file, "closed", False) or not isinstance(_read_nothing(file), bytes):
        raise UsageError(
            f"this {type(file).__name__} is not a file that is open for blocking, binary reading",
            advice="open the file with 'rb', or pass its bytes",
        )
    if not (hasattr(file, "seekable") and file.seekable()):
        return _read_to_limit(file)
    position = file.tell()
    file.seek(0)
    try:
        return _read_to_limit(file)
    finally:
        file.seek(position)


def _read_to_limit(file: BinaryIO) -> bytes:
    """Read a file that may have no size to ask for. A result beyond the limit shows that it is too large."""
    data = bytearray()
    while len(data) <= MAX_FILE_BYTES and (piece := file.read(PIECE_BYTES)):
        data += piece
    return bytes(data)


def _read_nothing(file: BinaryIO) -> object:
    """Return what reading no bytes gives, which shows whether a file is binary, text or asynchronous."""
    return None if iscoroutinefunction(file.read) else file.read(0)


def _of_pixels(image: PillowImage) -> GivenImage:
    from PIL import ImageOps

    from facechain.media.pixels.frames import is_hashed_as_stored
    from facechain.media.pixels.open_image import find_orientation

    try:
        upright = _as_png(ImageOps.exif_transpose(image))
        is_turned = is_hashed_as_stored(image) and find_orientation(image) is not None
        return GivenImage(data=upright, is_file=False, as_stored=_as_png(image.copy()) if is_turned else None)
    except AssertionError as error:  # Pillow asserts that the file is open
        raise UsageError(
            "the Pillow image cannot be read: its file is closed",
            advice="pass the image while its file is open, call its load() before closing the file, or pass the path",
        ) from error
    except (OSError, ValueError, SystemError) as error:
        raise UsageError(f"the Pillow image cannot be read: {error}") from error


def _as_png(image: PillowImage) -> bytes:
    file = io.BytesIO()
    if image.mode not in _PNG_MODES:
        image = image.convert("RGBA" if image.has_transparency_data else "RGB")
    image.save(file, "PNG", compress_level=1, icc_profile=None)
    return file.getvalue()


def each_source(given: object) -> Iterator[Path | bytes | str]:
    """Yield the paths, bytes and strings that a caller gave alone or in a list. Raise UsageError for anything else."""
    is_list = (
        isinstance(given, Iterable) and not isinstance(given, bytes | str) and not hasattr(given, "read")
    )
    for item in cast("Iterable[object]", given) if is_list else [given]:
        if not isinstance(item, os.PathLike | bytes | str):
            raise UsageError(
                f"one of several images cannot be given as {type(item).__name__}",
                advice="pass a pathlib.Path or the bytes of a file, or check the images one at a time",
            )
        yield item if isinstance(item, bytes | str) else Path(item)
