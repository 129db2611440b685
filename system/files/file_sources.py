"""Lists and reads the files in folders and zip archives, treating them as untrusted input.

Names cannot escape the root, symbolic links are followed only on request, and the number and size of files
are limited. Every source takes `error`, the exception class to raise, so that callers can use their own
hierarchy.
"""

import io
import os
import re
import stat
import zipfile
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path
from typing import IO, Any, BinaryIO, Final, Protocol

from facechain.system.errors import FileRejected

from .bounded_read import MAX_FILE_BYTES, read_file
from .file_names import is_system_file, system_prefix_of
from .zip_archive import ArchiveUnreadable, list_members, open_member

FILES_MAX: Final = 2**21
"""Maximum number of files in one folder or archive: twice the most images that one statement can register."""

NAME_SHOWN_MAX: Final = 300
"""Error messages cut a zip member's name to this length; an archive may declare 65,535 characters."""

HEAD_BYTES: Final = 64
"""How many bytes are read from the start of a file to identify its format."""

METHODS: Final = frozenset({zipfile.ZIP_STORED, zipfile.ZIP_DEFLATED})
"""The accepted zip compression methods. LZMA would allocate any dictionary size that a member claims, up to 4 GiB."""

_ENCRYPTED: Final = 0x1
LEADS_OUT: Final = re.compile(r"^/|^[A-Za-z]:/|(^|/)\.\.(/|$)")
"""Finds what makes a path absolute, or lets it leave its folder."""


class Source(Protocol):
    """A read-only collection of named files, such as a folder or a zip archive."""

    @property
    def names(self) -> tuple[str, ...]:
        """The files' paths relative to the root, sorted, with `/` as the separator."""

    @property
    def junk_files(self) -> tuple[str, ...]:
        """The hidden and system files and folders that were left out of `names`, sorted."""

    def read(self, name: str, *, max_bytes: int = MAX_FILE_BYTES) -> bytes:
        """Return a file's bytes. Raise FileRejected if it is missing, damaged or longer than `max_bytes`."""

    def head(self, name: str) -> bytes:
        """Return the first few bytes of a file, enough to identify its format.

        Raise FileRejected if the file is missing or damaged.
        """

    def describe(self, name: str) -> str:
        """Return a file's full path for messages, including the folder or archive."""


class StreamSource(Source, Protocol):
    """A `Source` whose files can also be read in pieces."""

    def open(self, name: str) -> AbstractContextManager[IO[bytes]]:
        """Open a file as a seekable stream. Raise FileRejected if it is missing or damaged."""


class FileView(io.RawIOBase):
    """A seekable, file-like object of `size_bytes` bytes, which it gets from `read_at(position, size)`."""

    def __init__(self, read_at: Callable[[int, int], bytes], size_bytes: int) -> None:
        self._read_at = read_at
        self._position = 0
        self._size_bytes = size_bytes

    def read(self, size: int = -1) -> bytes:
        left = self._size_bytes - self._position
        if left <= 0:
            return b""
        data = self._read_at(self._position, left if size < 0 else min(size, left))
        self._position += len(data)
        return data

    def readinto(self, buffer: Any) -> int:
        data = self.read(len(buffer))
        buffer[: len(data)] = data
        return len(data)

    def seek(self, offset: int, whence: int = os.SEEK_SET) -> int:
        position = offset + (0, self._position, self._size_bytes)[whence]
        if position < 0:
            raise OSError("a position before the start of the archive")
        self._position = position
        return position

    def tell(self) -> int:
        return self._position

    def seekable(self) -> bool:
        return True

    def readable(self) -> bool:
        return True


class FolderSource:
    """A `Source` for the files in a folder and its subfolders."""

    def __init__(
        self,
        root: Path,
        *,
        skip: Path | None = None,
        skip_folders: frozenset[str] = frozenset(),
        follow_links: bool = False,
        with_hidden: bool = False,
        error: type[FileRejected] = FileRejected,
    ) -> None:
        """List the files below `root`, except those in the subfolder `skip`.

        Folders with one of the lower-case names `skip_folders` are treated as system folders.
        `with_hidden` lists hidden and system files too. `junk_files` then has only such folders as cannot be read.

        Symbolic links to files are followed only if `follow_links` is true. Links to folders are never
        followed.

        Broken links, pipes and devices are listed but never read. The method `head`, which returns a file's
        first bytes, raises an error for them. With `follow_links` it returns no bytes instead, so they count
        as images only if their names have an image suffix.
        """
        self._root = root
        self._follow_links = follow_links
        self._with_hidden = with_hidden
        self._skip_folders = skip_folders
        self._error = error
        self._prefix = str(root / "_")[:-1]
        self._skipped = None if skip is None else _name_inside(root, skip)
        self._junk_files: set[str] = set()
        self.refused: dict[str, FileRejected] = {}
        """The error for each link or special file that will not be read. These files are still listed in `names`."""
        self.names = tuple(sorted(self._walk()))
        self.junk_files = tuple(sorted(self._junk_files))

    def _walk(self) -> Iterator[str]:
        """Yield the relative paths of all files below the root, in any order."""
        count = 0
        folders = [""]
        while folders:
            parent = folders.pop()
            for entry in self._entries(self._root / parent):
                name = parent + entry.name
                if self._leaves_out(entry, name):
                    self._junk_files.add(name)
                elif name == self._skipped:
                    continue
                elif entry.is_dir(follow_symlinks=False):
                    folders.append(f"{name}/")
                else:
                    if entry.is_symlink():
                        if not (self._follow_links and os.path.isfile(entry)):  # noqa: PTH113 - never raises
                            self.refused[name] = self._refuse_link(name)
                    elif not entry.is_file():
                        self.refused[name] = self._error(
                            f"{self.describe(name)} is a pipe or device, not a regular file"
                        )
                    count += 1
                    check_count(self._root, count, self._error)
                    yield name

    def _leaves_out(self, entry: os.DirEntry[str], name: str) -> bool:
        if not self._with_hidden:
            return bool(system_prefix_of(entry.name, self._skip_folders))
        is_closed = entry.is_dir(follow_symlinks=False) and not os.access(entry, os.R_OK | os.X_OK)
        return is_closed and is_system_file(name)

    def _refuse_link(self, name: str) -> FileRejected:
        if self._follow_links:
            return self._error(f"{self.describe(name)} is a symbolic link that does not point to a file")
        return link_error(self.describe(name), self._error)

    def _entries(self, folder: Path) -> Iterator[os.DirEntry[str]]:
        """Yield the entries of one folder, and raise an error if the folder is unreadable.

        Skipping it silently would let the user register only some of their images without noticing.
        """
        try:
            with os.scandir(folder) as entries:
                yield from entries
        except OSError as error:
            raise self._error(
                f"cannot read the folder {folder}: {error.strerror}", advice="check its owner and permissions"
            ) from error

    def read(self, name: str, *, max_bytes: int = MAX_FILE_BYTES) -> bytes:
        if name in self.refused:
            raise self.refused[name]
        return read_path(self.describe(name), max_bytes, self._error)

    def head(self, name: str) -> bytes:
        if self._follow_links and name in self.refused:
            return b""
        with self.open(name) as file:
            return file.read(HEAD_BYTES)

    @contextmanager
    def open(self, name: str) -> Iterator[BinaryIO]:
        """Open a file for reading. Raise FileRejected if it is missing or unreadable."""
        if name in self.refused:
            raise self.refused[name]
        try:
            with (self._root / name).open("rb") as file:
                yield file
        except OSError as error:
            raise unreadable(self.describe(name), error, self._error) from error

    def describe(self, name: str) -> str:
        return self._prefix + name


def _name_inside(root: Path, path: Path) -> str | None:
    """Return `path` relative to the folder `root`, with `/` as the separator. None if it lies elsewhere."""
    root, path = root.resolve(), path.resolve()
    return path.relative_to(root).as_posix() if path.is_relative_to(root) else None


class ZipSource:
    """Lists and reads the files in a zip archive, without unpacking them to disk. Implements `Source`."""

    def __init__(
        self,
        path: Path,
        archive: zipfile.ZipFile,
        *,
        size_bytes: int | None = None,
        lenient: bool = False,
        skip_folders: frozenset[str] = frozenset(),
        with_hidden: bool = False,
        error: type[FileRejected] = FileRejected,
    ) -> None:
        """List the files in a zip archive. Raise `error` if any of those files is unsafe or cannot be read.

        Pass the archive's `size_bytes` if it is not a file on disk; `path` is then only a name for messages.

        With `lenient`, every file that `zipfile` can read is accepted, whatever its name, type or
        compression. Two files may then have the same name. The later one is listed with a number and a NUL
        character before its name, which `path_of` removes.

        `skip_folders` and `with_hidden` are as in `FolderSource`.
        """
        self._lenient = lenient
        self.junk_count = 0
        """Number of members that are hidden or system files, or are in such a folder."""
        self._path = path
        self._error = error
        self._size_bytes = path.stat().st_size if size_bytes is None else size_bytes
        self._archive = archive
        self._members: dict[str, zipfile.ZipInfo] = {}
        junk_files: set[str] = set()
        for name, member in list_members(archive):
            if not (name or lenient):
                raise self._error(f"{path} has a member without a name", advice="pack the archive again")
            if not with_hidden and (prefix := system_prefix_of(name.rstrip("/"), skip_folders)):
                junk_files.add(prefix)
                self.junk_count += not name.endswith("/")
                continue
            if name.endswith("/"):
                continue
            # An audit must see each file where it is unpacked: `./a` and `a` are one path.
            key = _unpacked_path(name) if with_hidden else name
            if not lenient:
                self._check(member, key)
            self._members[f"{len(self._members)}\0{key}" if key in self._members else key] = member
            check_count(path, len(self._members), error)
        self.names = tuple(self._members)
        self.junk_files = tuple(sorted(junk_files))

    def _check(self, member: zipfile.ZipInfo, name: str) -> None:
        problem = advice = None
        if LEADS_OUT.search(name):
            problem = "has a path that leads out of the archive"
        elif name in self._members:
            problem = "has a duplicate name"
        elif member.flag_bits & _ENCRYPTED:
            problem = "is encrypted"
        elif member.compress_size > self._size_bytes:
            # Reading would allocate the size that the member claims.
            problem = "claims a size larger than the archive"
        elif member.compress_type not in METHODS:
            problem = "is compressed by another method than deflate"
            advice = "unpack the archive and use the folder instead"
        if problem is not None:
            raise self._error(f"{self.describe(name)} cannot be read, because it {problem}", advice=advice)

    def read(self, name: str, *, max_bytes: int = MAX_FILE_BYTES) -> bytes:
        size = self.size_of(name)
        check_size(size, max_bytes, self.describe(name), self._error)
        with self.open(name) as file:
            return file.read(size + 1)

    def head(self, name: str) -> bytes:
        with self.open(name) as file:
            return file.read(HEAD_BYTES)

    def path_of(self, name: str) -> str:
        """Return a zip member's path, without the number that was prefixed to make a duplicate name unique."""
        return name.rpartition("\0")[2]

    def stored_name(self, name: str) -> str:
        """Return a zip member's name exactly as `zipfile` reports it.

        It may differ from `name`, because this module repairs names that `zipfile` decodes with the wrong
        encoding.
        """
        return self._members[name].filename

    def size_of(self, name: str) -> int:
        """Return a member's declared uncompressed size. `zipfile` never returns more than that."""
        return self._members[name].file_size

    @contextmanager
    def open(self, name: str) -> Iterator[IO[bytes]]:
        """Open a member for streaming decompression. Raise FileRejected if it is damaged or a link."""
        if not self._lenient and stat.S_ISLNK(self._members[name].external_attr >> 16):
            raise link_error(self.describe(name), self._error)
        try:
            with open_member(self._archive, self._members[name]) as file:
                yield file
        except ArchiveUnreadable as error:
            if self._members[name].flag_bits & _ENCRYPTED:
                message, advice = "the zip archive needs a password", "unpack it and use the folder instead"
            else:
                message, advice = error.message, "pack the archive again"
            raise self._error(f"{self.describe(name)}: {message}", advice=advice) from error

    def describe(self, name: str) -> str:
        return f"{self._path}/{self.path_of(name)[:NAME_SHOWN_MAX]}"


def _unpacked_path(name: str) -> str:
    """Remove the empty and `.` components from a path.

    A path that leads out of the archive is returned unchanged, so that it is rejected later.
    """
    if LEADS_OUT.search(name):
        return name
    return "/".join(part for part in name.split("/") if part not in {"", "."}) or name


class SubSource:
    """A view of one subfolder of another `Source`, with names relative to that subfolder."""

    def __init__(self, inner: Source, prefix: str) -> None:
        self._inner = inner
        self._prefix = prefix
        self.names = tuple(name.removeprefix(prefix) for name in inner.names if name.startswith(prefix))
        self.junk_files = inner.junk_files

    def read(self, name: str, *, max_bytes: int = MAX_FILE_BYTES) -> bytes:
        return self._inner.read(self._prefix + name, max_bytes=max_bytes)

    def head(self, name: str) -> bytes:
        return self._inner.head(self._prefix + name)

    def describe(self, name: str) -> str:
        return self._inner.describe(self._prefix + name)


def read_path(path: str, max_bytes: int = MAX_FILE_BYTES, error: type[FileRejected] = FileRejected) -> bytes:
    """Read a file from disk. Raise `error` if it is unreadable or longer than `max_bytes`."""
    try:
        check_size(os.stat(path).st_size, max_bytes, path, error)  # noqa: PTH116 - a Path doubles the time
        data = read_file(path, max_bytes)
    except OSError as cause:
        raise unreadable(path, cause, error) from cause
    check_size(len(data), max_bytes, path, error)  # the file may be a pipe, or may have grown
    return data


def unreadable(what: str, cause: OSError, error: type[FileRejected]) -> FileRejected:
    """Convert an OSError from reading the file `what` into an `error`."""
    return error(f"cannot read {what}: {cause.strerror}")


def check_count(path: Path, count: int, error: type[FileRejected]) -> None:
    """Raise `error` if a folder or archive has more than `FILES_MAX` files."""
    if count > FILES_MAX:
        raise error(f"{path} has more than {FILES_MAX:,} files", advice="split it into smaller parts")


LINK: Final = "a link"
COPY_WITHOUT_LINKS: Final = "`cp -RL FOLDER NEW_FOLDER` copies a folder and replaces its links with files"


def link_error(what: str, error: type[FileRejected]) -> FileRejected:
    """Return the error that refuses a symbolic link.

    Links are refused because one could point at any file on this machine, which would then be published.
    """
    return error(
        f"{what} is a symbolic link, which is not followed",
        advice=f"replace it with a copy of the file, or specify its path directly. {COPY_WITHOUT_LINKS}",
    ).with_values(expected="a plain file", got=LINK)


def check_size(size_bytes: int, max_bytes: int, what: str, error: type[FileRejected]) -> None:
    """Raise `error` if the file `what` is larger than `max_bytes`."""
    if size_bytes > max_bytes:
        raise error(f"{what} is larger than the limit of {max_bytes:,} bytes")
