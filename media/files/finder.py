"""Finds the images in files, folders and zip archives. Every command that takes such paths finds them here.

Bad input is never raised while searching. It becomes an entry whose `read` raises, so the other images are still handled.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from posixpath import splitext
from typing import Final, NoReturn

from ..errors import FileRejected
from ..watermark_code import NUMBERING_FILE
from .archive import ARCHIVE_STARTS, is_archive_name
from .containers import open_container
from .formats import IMAGE_SUFFIXES, MAX_FILE_BYTES, format_of
from .source import HEAD_BYTES, Source, read_path

SHOWN_MAX: Final = 20
"""Files that a sentence names."""

NAME_BYTES_MAX: Final = 255
"""The longest name of a file or folder that common file systems take."""


@dataclass(frozen=True, slots=True, kw_only=True)
class FoundImage:
    """An image, or something that was to hold images and cannot be read."""

    name: str
    """For people: its path, with that of the folder or archive in front."""
    given: Path
    """The path under which it was found."""
    inside: str = ""
    """Its path in that folder or archive; empty when it is `given` itself."""
    read: Callable[[], bytes]
    """Return its bytes, or raise FileRejected. It blocks."""

    @property
    def output_name(self) -> str:
        """A relative path that stays below any folder to which it is joined."""
        parts = (self.inside or self.given.name).split("/")
        return "/".join(_shortened(part) for part in parts if part not in {"", ".", ".."}) or "image"


@dataclass(frozen=True, slots=True, kw_only=True)
class LeftOut:
    """The files of a folder or archive that are not handled, by their paths in it."""

    path: Path
    others: tuple[str, ...]
    """Files that are not images."""
    litter: tuple[str, ...]
    """Hidden files and folders, and those that an operating system made."""


@contextmanager
def open_images(
    paths: Iterable[Path],
    *,
    skip: Path | None = None,
    follow_links: bool = False,
    on_left_out: Callable[[LeftOut], object] | None = None,
    error: type[FileRejected] = FileRejected,
) -> Iterator[list[FoundImage]]:
    """List the images of all paths. They can be read until the block ends.

    Args:
        paths: folders and zip archives stand for the images in them; any other path is taken for an image.
        skip: a folder that is not searched, such as the one that a command writes to.
        follow_links: take a symbolic link in a folder for the file that it leads to.
        on_left_out: called for each folder or archive that has other files as well.
        error: the class that `read` raises.
    """
    with ExitStack() as stack:
        images: list[FoundImage] = []
        for path in paths:
            if not holds_many(path):
                images.append(FoundImage(name=str(path), given=path, read=partial(_read_file, path, error)))
                continue
            try:
                source = stack.enter_context(
                    open_container(path, keep_broken=True, skip=skip, follow_links=follow_links, error=error)
                )
                names, others = split_images(path, source, error=error)
            except FileRejected as refusal:
                images.append(FoundImage(name=str(path), given=path, read=partial(_refuse, refusal)))
                continue
            if on_left_out is not None and (others or source.litter):
                on_left_out(LeftOut(path=path, others=others, litter=source.litter))
            images += (
                FoundImage(
                    name=source.describe(name), given=path, inside=name, read=partial(source.read, name)
                )
                for name in names
            )
        yield images


def each_image(
    paths: Iterable[Path],
    *,
    on_left_out: Callable[[LeftOut], object] | None = None,
    error: type[FileRejected] = FileRejected,
) -> Iterator[FoundImage]:
    """Yield what `open_images` lists, with one path open at a time: read each image before asking for the next."""
    for path in paths:
        with open_images([path], on_left_out=on_left_out, error=error) as images:
            yield from images


def holds_many(path: Path) -> bool:
    """Tell whether a path leads to a folder or a zip archive. First bytes count more than the ending."""
    try:
        if not path.is_file():
            return path.is_dir()
        with path.open("rb") as file:
            head = file.read(HEAD_BYTES)
    except OSError:
        return False  # reading it reports why
    return head.startswith(ARCHIVE_STARTS) or (is_archive_name(path.name) and format_of(head) is None)


def split_images(
    path: Path,
    source: Source,
    *,
    beside: frozenset[str] = frozenset(),
    error: type[FileRejected] = FileRejected,
) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """Return the names of a source's images and of its other files; raise `error` when it has no image.

    Neither has the files `beside`, which the caller reads itself, or the numbering of watermarks.
    """
    images: list[str] = []
    others: list[str] = []
    for name in source.names:
        if name not in beside and name.rpartition("/")[2] != NUMBERING_FILE:
            (images if is_image(source, name) else others).append(name)
    others.sort()
    if not images:
        raise error(
            str(path), expected="at least one image", got=f"none, only {listed(others)}" if others else "none"
        )
    return tuple(images), tuple(others)


def is_image(source: Source, name: str) -> bool:
    """Tell by the ending of its name, so that a damaged image is noticed, or else by its first bytes."""
    try:
        return splitext(name)[1].lower() in IMAGE_SUFFIXES or format_of(source.head(name)) is not None
    except FileRejected:
        return True  # it may be one, and reading it reports the problem


def listed(names: Sequence[str]) -> str:
    """Return names for a sentence: the first ones, and the number of the others."""
    rest = len(names) - SHOWN_MAX
    return ", ".join(names[:SHOWN_MAX]) + (f" and {rest:,} more" if rest > 0 else "")


def _read_file(path: Path, error: type[FileRejected]) -> bytes:
    if path.exists() and not path.is_file():  # a pipe or a device might never end
        raise error(str(path), expected="a plain file", got="a special one")
    return read_path(str(path), MAX_FILE_BYTES, error)


def _refuse(error: FileRejected) -> NoReturn:
    raise error


def _shortened(name: str) -> str:
    """Fit a name from an archive into a file system. It keeps its ending, and a digest keeps long names apart."""
    stored = name.encode(errors="surrogateescape")
    if len(stored) <= NAME_BYTES_MAX:
        return name
    tail = f"-{hashlib.sha256(stored).hexdigest()[:16]}{splitext(name)[1][:8]}"
    return stored[: NAME_BYTES_MAX - len(tail.encode(errors="replace"))].decode(errors="ignore") + tail
