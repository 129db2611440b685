"""What is to be audited, one by one: files, folders, zip archives, bytes and hashes.

Owns names and order. Nothing is read before its turn, and folders and archives are read as batches are.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Final, NoReturn, TypeAlias

from ....media.files.archive import is_archive_name
from ..base.errors import UsageError
from ..base.hashes import HASH_DIGITS, parse_hash
from .audited_image import read_image_file

if TYPE_CHECKING:
    from ..batch.source import Source

OTHER_SUFFIXES: Final = frozenset({".gif"})
"""Of pictures that cannot be registered, but may be altered copies of some that are."""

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


def each_asked(given: Path | Iterable[Given]) -> Iterator[Asked]:
    """Yield what is named. An archive is open until the next item is asked for, so read each one first."""
    for number, item in enumerate([given] if isinstance(given, Path) else given):
        if isinstance(item, str):
            yield Asked(name=item.strip().lower(), read=partial(read_digest, item))
        elif isinstance(item, bytes):
            name = f"image {number}"
            yield Asked(name=name, read=partial(ImageFile, item))
        elif holds_many(item):
            yield from _members(item)
        else:
            yield Asked(name=str(item), read=partial(_read_file, item))


def holds_many(path: Path) -> bool:
    """Tell whether a path leads to a folder or a zip archive."""
    return path.is_dir() or (is_archive_name(path.name) and path.is_file())


def read_digest(text: str) -> bytes:
    """Read a hash; UsageError otherwise."""
    found = parse_hash(text)
    if found is None:
        raise UsageError(
            "hash",
            expected=f"{HASH_DIGITS} hex digits",
            got=repr(text),
            advice="a file is named by a pathlib.Path",
        )
    return found


def _read_file(path: Path) -> ImageFile:
    # A pipe or a device might never end.
    if not path.is_file():
        raise UsageError(str(path), expected="an image file or 64 hex digits", got="no such file")
    try:
        return ImageFile(read_image_file(path))
    except OSError as error:
        raise UsageError(str(path), expected="a file that can be read", got=error.strerror) from error


def _members(path: Path) -> Iterator[Asked]:
    """Yield the pictures of a folder or archive, which are found as those of a batch are."""
    from ..batch.opened import open_source
    from ..batch.plain import is_image

    with ExitStack() as stack:
        try:
            source = stack.enter_context(open_source(path, keep_broken=True))
        except UsageError as error:
            yield Asked(name=str(path), read=partial(_refuse, error))
            return
        others = tuple(OTHER_SUFFIXES)
        names = [name for name in source.names if name.lower().endswith(others) or is_image(source, name)]
        for name in names:
            yield Asked(name=f"{path}/{name}", read=partial(_read_member, source, name))
        if not names:
            nothing = UsageError(str(path), expected="at least one image", got="none")
            yield Asked(name=str(path), read=partial(_refuse, nothing))


def _read_member(source: Source, name: str) -> ImageFile:
    return ImageFile(source.read(name))


def _refuse(error: UsageError) -> NoReturn:
    raise error
