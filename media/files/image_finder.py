"""Finds the images in the files, folders and zip archives that a user names on the command line.

An unreadable path does not stop the search. It is listed like an image, and raises its error when it is read.
The command can thus still handle the other images.
"""

import hashlib
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from posixpath import splitext
from typing import Final, NoReturn

from facechain.consensus.base.short_repr import short_repr
from facechain.media.formats.identification import IMAGE_SUFFIXES, format_of
from facechain.system.errors import FileRejected
from facechain.system.file_access import valid_file_name
from facechain.system.files.bounded_read import MAX_FILE_BYTES
from facechain.system.files.file_names import MARK_FILES
from facechain.system.files.file_sources import HEAD_BYTES, Source, read_path
from facechain.system.files.s3_folders import S3Path, S3Source
from facechain.system.files.zip_archive import ARCHIVE_STARTS, is_archive_name

from .nested_archives import open_container

SHOWN_MAX: Final = 20
"""A message lists at most this many file names."""

NAME_BYTES_MAX: Final = 255
"""The longest file or folder name that common file systems accept."""


@dataclass(frozen=True, slots=True, kw_only=True)
class FoundImage:
    """An image found in the paths that the user gave.

    An unreadable folder or archive is also represented by one of these; calling its `read` raises the error.
    """

    name: str
    """The path shown in messages, including the enclosing folder or archive."""
    given: Path
    """The path that the user gave: the image itself, or the folder or archive that contains it. In S3, its key."""
    inside: str = ""
    """The image's path inside the folder or archive `given`; empty if `given` is the image itself."""
    read: Callable[[], bytes]
    """A blocking function that returns the file's bytes or raises FileRejected."""
    source: Source | None = None
    """The open folder or archive that has the image under the name `inside`."""

    @property
    def output_name(self) -> str:
        """The relative path for this image's output file. It cannot escape the output folder."""
        parts = (self.inside or self.given.name).split("/")
        names = (valid_file_name(_shortened(part)) for part in parts if part not in {"", ".", ".."})
        return "/".join(names) or "image"


@short_repr("path", "others", "junk_files")
@dataclass(frozen=True, slots=True, kw_only=True)
class LeftOut:
    """The files of one folder or archive that were skipped, as paths relative to it."""

    path: Path | S3Path
    others: tuple[str, ...]
    """Files that are not images."""
    junk_files: tuple[str, ...]
    """Hidden and system files and folders, such as `.DS_Store`."""


@contextmanager
def open_images(
    paths: Iterable[Path | S3Path | str] | Path | str,
    *,
    skip: Path | S3Path | None = None,
    skip_folders: frozenset[str] = frozenset(),
    follow_links: bool = False,
    keep_bombs: bool = False,
    on_left_out: Callable[[LeftOut], object] | None = None,
    error: type[FileRejected] = FileRejected,
) -> Iterator[list[FoundImage]]:
    """Yield a list of all images in the given paths. They can be read until the `with` block ends.

    Args:
        paths: one path or several. Folders, zip archives and an `S3Path` are searched; any other is an image.
        skip: a folder that is not searched, such as the command's output folder.
        skip_folders: the lower-case names of folders that are not searched, at any depth.
        follow_links: follow symbolic links to files inside a folder.
        keep_bombs: an archive in a folder that exceeds the limits fails alone, instead of the whole folder.
        on_left_out: called for each folder or archive in which files were skipped.
        error: the exception class that `read` raises.
    """
    open_local = partial(
        open_container,
        keep_broken=True,
        keep_bombs=keep_bombs,
        skip_folders=skip_folders,
        follow_links=follow_links,
        error=error,
    )
    with ExitStack() as stack:
        images: list[FoundImage] = []
        for each in [paths] if isinstance(paths, Path | str) else paths:
            path = each if isinstance(each, S3Path) else Path(each)
            given = Path(path.key) if isinstance(path, S3Path) else path
            if isinstance(path, Path) and not is_folder_or_archive(path):
                images.append(FoundImage(name=str(path), given=path, read=partial(_read_file, path, error)))
                continue
            try:
                source = (
                    S3Source(path, skip=skip if isinstance(skip, S3Path) else None, skip_folders=skip_folders)
                    if isinstance(path, S3Path)
                    else stack.enter_context(open_local(path, skip=skip if isinstance(skip, Path) else None))
                )
                names, others = split_images(path, source, error=error)
            except FileRejected as refusal:
                images.append(FoundImage(name=str(path), given=given, read=partial(_refuse, refusal)))
                continue
            if on_left_out is not None and (others or source.junk_files):
                on_left_out(LeftOut(path=path, others=others, junk_files=source.junk_files))
            images += (
                FoundImage(
                    name=source.describe(name),
                    given=given,
                    inside=name,
                    read=partial(source.read, name),
                    source=source,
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
    """Yield the images in the given paths, opening one path at a time. Read each image before requesting the next."""
    for path in paths:
        with open_images([path], on_left_out=on_left_out, error=error) as images:
            yield from images


def is_folder_or_archive(path: Path) -> bool:
    """Return whether a path is a folder or a zip archive.

    A file's first bytes decide. The suffix `.zip` counts only if those bytes belong to neither an archive nor
    an image.
    """
    try:
        if not path.is_file():
            return path.is_dir()
        with path.open("rb") as file:
            head = file.read(HEAD_BYTES)
    except OSError:
        return False  # the error is reported when the file is read
    return head.startswith(ARCHIVE_STARTS) or (is_archive_name(path.name) and format_of(head) is None)


def split_images(
    path: Path | S3Path,
    source: Source,
    *,
    beside: frozenset[str] = frozenset(),
    error: type[FileRejected] = FileRejected,
) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """Split the file names of a folder or archive into (images, other files). Raise `error` if it has no image.

    Two kinds of file appear in neither list: those that `facechain mark` leaves beside its copies,
    and the files named in `beside`, which the caller reads itself.
    """
    images: list[str] = []
    others: list[str] = []
    for name in source.names:
        if name not in beside and name.rpartition("/")[2] not in MARK_FILES:
            (images if is_image(source, name) else others).append(name)
    others.sort()
    if not images:
        raise error(f"{path} contains no images" + (f", only {join_names(others)}" if others else ""))
    return tuple(images), tuple(others)


def is_image(source: Source, name: str) -> bool:
    """Return whether a file is an image, judging by its suffix or its first bytes.

    An image suffix is enough by itself, so that a damaged image is reported as an error instead of being
    skipped.
    """
    try:
        return splitext(name)[1].lower() in IMAGE_SUFFIXES or format_of(source.head(name)) is not None
    except FileRejected:
        return True  # it may be an image, and reading it reports the problem


def join_names(names: Sequence[str]) -> str:
    """Join file names with commas for a message. A long list is cut short and ends with "and N more"."""
    rest = len(names) - SHOWN_MAX
    return ", ".join(names[:SHOWN_MAX]) + (f" and {rest:,} more" if rest > 0 else "")


def _read_file(path: Path, error: type[FileRejected]) -> bytes:
    if path.exists() and not path.is_file():  # a pipe or a device might never end
        raise error(f"{path} is a pipe or device, not a regular file")
    return read_path(str(path), MAX_FILE_BYTES, error)


def _refuse(error: FileRejected) -> NoReturn:
    raise error


def _shortened(name: str) -> str:
    """Shorten a file name that is too long for common file systems (over 255 bytes).

    The suffix is kept. A hash of the full name is added, so that different names stay different.
    """
    stored = name.encode(errors="surrogateescape")
    if len(stored) <= NAME_BYTES_MAX:
        return name
    tail = f"-{hashlib.sha256(stored).hexdigest()[:16]}{splitext(name)[1][:8]}"
    return stored[: NAME_BYTES_MAX - len(tail.encode(errors="replace"))].decode(errors="ignore") + tail
