"""What is to be audited, one by one: files, folders, zip archives, bytes and hashes.

Owns names and order. Nothing is read before its turn.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import TypeAlias

from ....media.files.finder import FoundImage, LeftOut, each_image, holds_many
from ..base.errors import UsageError
from ..base.hashes import HASH_DIGITS, parse_hash
from ..batch.source import BatchRejected
from ..submitting.targets import Target
from .audited_image import read_image, read_image_file

Given: TypeAlias = Path | bytes | str
"""A file, a folder or a zip archive; the bytes of an image; a hash in hex."""


@dataclass(frozen=True, slots=True)
class ImageFile:
    """What the file of an image holds; hashes are bytes as well."""

    data: bytes


@dataclass(frozen=True, slots=True, kw_only=True)
class Asked:
    """One image or hash."""

    name: str
    """The path, with that of a folder or archive in front; the hash; or the place in the list, from 0."""
    read: Callable[[], ImageFile | bytes]
    """Return the image, or a hash where there is no more; UsageError when it is neither. It blocks."""


def each_asked(
    given: Path | Iterable[Given], *, on_left_out: Callable[[LeftOut], object] | None = None
) -> Iterator[Asked]:
    """Yield what is named. An archive is open until the next item is asked for, so read each one first."""
    for number, item in enumerate([given] if isinstance(given, Path) else given):
        if isinstance(item, str):
            yield Asked(name=item.strip().lower(), read=partial(read_digest, item))
        elif isinstance(item, bytes):
            name = f"image {number}"
            yield Asked(name=name, read=partial(ImageFile, item))
        elif holds_many(item):
            for image in each_image([item], on_left_out=on_left_out, error=BatchRejected):
                # Files of earlier answers have the path as it was given, so `./a.png` is not shortened.
                name = f"{item}/{image.inside}" if image.inside else str(item)
                yield Asked(name=name, read=partial(_read_found, image))
        else:
            yield Asked(name=str(item), read=partial(_read_file, item))


def read_digest(text: str) -> bytes:
    """Read a hash; UsageError otherwise."""
    found = parse_hash(text)
    if found is None:
        raise UsageError(
            "hash",
            expected=f"{HASH_DIGITS} hex digits",
            got=repr(text),
            advice="to name a file, pass a pathlib.Path",
        )
    return found


def read_target(given: Given) -> Target:
    """Read what is to be withdrawn or erased: an id or hash, as 32 bytes or in hex, an image file, or its bytes."""
    if isinstance(given, str) or (isinstance(given, bytes) and len(given) <= HASH_DIGITS // 2):
        return Target(digest=read_digest(given if isinstance(given, str) else given.hex()))
    data, name = (given, "image") if isinstance(given, bytes) else (_read_file(given).data, str(given))
    image = read_image(data, name)
    return Target(digest=image.file_hash, pixel_hash=image.pixel_hash, is_file=True)


def _read_file(path: Path) -> ImageFile:
    # A pipe or a device might never end.
    if not path.is_file():
        raise UsageError(
            f"{path} is neither an existing file nor a hash of 64 hex digits",
            advice="check the path or the hash",
        )
    try:
        return ImageFile(read_image_file(path))
    except OSError as error:
        raise UsageError(f"{path} cannot be read: {error.strerror}") from error


def _read_found(image: FoundImage) -> ImageFile:
    return ImageFile(image.read())
