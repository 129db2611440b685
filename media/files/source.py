"""Folders and zip archives of images, read as untrusted input.

Owns which files there are and how their bytes are read: names stay below the root, links are followed only on request,
and number and size are bounded. Every source takes `error`, the class that it raises, so that callers can keep their own
hierarchy.
"""

from __future__ import annotations

import os
import re
import stat
import zipfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import IO, BinaryIO, Final, Protocol

from ..errors import FileRejected
from .archive import ArchiveUnreadable, list_members, open_member
from .bounded_files import read_file
from .file_names import is_litter, litter_of
from .formats import MAX_FILE_BYTES

FILES_MAX: Final = 2**21
"""Files in one source: twice the images of the largest batch part."""

NAME_SHOWN_MAX: Final = 300
"""Characters of a member's name in an error; an archive may say 65,535."""

HEAD_BYTES: Final = 64
"""Of a file, by which its format is known."""

METHODS: Final = frozenset({zipfile.ZIP_STORED, zipfile.ZIP_DEFLATED})
"""Ways of packing that are taken. LZMA would reserve whatever size of dictionary, up to 4 GiB, a member claims."""

_ENCRYPTED: Final = 0x1
_LEADS_OUT: Final = re.compile(r"^/|^[A-Za-z]:/|(^|/)\.\.(/|$)")


class Source(Protocol):
    """Named bytes."""

    @property
    def names(self) -> tuple[str, ...]:
        """Paths below the root with `/`, ascending."""
        ...

    @property
    def litter(self) -> tuple[str, ...]:
        """Hidden and system files and folders, which are not among the names, ascending."""
        ...

    def read(self, name: str, *, max_bytes: int = MAX_FILE_BYTES) -> bytes:
        """Return a file's bytes; FileRejected when it is longer, gone or damaged."""
        ...

    def head(self, name: str) -> bytes:
        """Return the first bytes of a file; FileRejected when it is gone or damaged."""
        ...

    def describe(self, name: str) -> str:
        """Return the name as a person finds it."""
        ...


class FolderSource:
    """A folder and what lies below it."""

    def __init__(
        self,
        root: Path,
        *,
        skip: Path | None = None,
        follow_links: bool = False,
        error: type[FileRejected] = FileRejected,
    ) -> None:
        """List the folder, without the folder `skip` if that lies below it.

        With `follow_links`, a link to a file stands for that file, and whatever is not a file has no first bytes, so
        that it counts as an image only by its ending. A link to a folder is never searched.
        """
        self._root = root
        self._follow_links = follow_links
        self._error = error
        self._prefix = str(root / "_")[:-1]
        self._skipped = None if skip is None else os.path.relpath(skip.resolve(), root.resolve())
        self._litter: set[str] = set()
        self.refused: dict[str, FileRejected] = {}
        """Links and special files. They are among the names, and reading one raises its error."""
        self.names = tuple(sorted(self._walk()))
        self.litter = tuple(sorted(self._litter))

    def _walk(self) -> Iterator[str]:
        """Yield the files below the folder, in any order."""
        found = 0
        folders = [""]
        while folders:
            above = folders.pop()
            for entry in self._entries(self._root / above):
                name = above + entry.name
                if is_litter(entry.name):
                    self._litter.add(name)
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
                            self.describe(name), expected="a plain file", got="a special one"
                        )
                    found += 1
                    check_count(self._root, found, self._error)
                    yield name

    def _refuse_link(self, name: str) -> FileRejected:
        if self._follow_links:
            return self._error(self.describe(name), expected="a plain file", got="a broken symbolic link")
        return _link(self.describe(name), self._error)

    def _entries(self, folder: Path) -> Iterator[os.DirEntry[str]]:
        """List a folder, or raise: half a batch would be registered as if it were whole."""
        try:
            with os.scandir(folder) as entries:
                yield from entries
        except OSError as error:
            raise self._error(
                str(folder),
                expected="a folder that can be read",
                got=str(error.strerror),
                advice="check its owner and mode",
            ) from error

    def read(self, name: str, *, max_bytes: int = MAX_FILE_BYTES) -> bytes:
        """See :class:`Source`."""
        if name in self.refused:
            raise self.refused[name]
        return read_path(self.describe(name), max_bytes, self._error)

    def head(self, name: str) -> bytes:
        """See :class:`Source`."""
        if self._follow_links and name in self.refused:
            return b""
        with self.open(name) as file:
            return file.read(HEAD_BYTES)

    @contextmanager
    def open(self, name: str) -> Iterator[BinaryIO]:
        """Open a file; FileRejected when it is gone or cannot be read."""
        if name in self.refused:
            raise self.refused[name]
        try:
            with (self._root / name).open("rb") as file:
                yield file
        except OSError as error:
            raise unreadable(self.describe(name), error, self._error) from error

    def describe(self, name: str) -> str:
        """See :class:`Source`."""
        return self._prefix + name


class ZipSource:
    """The members of a zip archive; never unpacked to disk."""

    def __init__(
        self,
        path: Path,
        archive: zipfile.ZipFile,
        *,
        size_bytes: int | None = None,
        error: type[FileRejected] = FileRejected,
    ) -> None:
        """`size_bytes`: of the archive, when `path` is only what errors call it."""
        self._path = path
        self._error = error
        self._size_bytes = path.stat().st_size if size_bytes is None else size_bytes
        self._archive = archive
        self._members: dict[str, zipfile.ZipInfo] = {}
        litter: set[str] = set()
        for name, member in list_members(archive):
            if not name:
                raise self._error(str(path), expected="members with names", got="one without")
            if is_litter(name.rstrip("/")):
                litter.add(litter_of(name.rstrip("/")))
                continue
            if name.endswith("/"):
                continue
            self._check(member, name)
            self._members[name] = member
            check_count(path, len(self._members), error)
        self.names = tuple(self._members)
        self.litter = tuple(sorted(litter))

    def _check(self, member: zipfile.ZipInfo, name: str) -> None:
        problem = advice = None
        if _LEADS_OUT.search(name):
            problem = "a path that leads out of the archive"
        elif name in self._members:
            problem = "a duplicate name"
        elif member.flag_bits & _ENCRYPTED:
            problem = "an encrypted member"
        elif member.compress_size > self._size_bytes:
            # Reading reserves what the member claims.
            problem = "a size larger than the archive"
        elif member.compress_type not in METHODS:
            problem = "one packed by another method than deflate"
            advice = "unpack the archive and name the folder"
        if problem is not None:
            raise self._error(
                self.describe(name), expected="a plain file below the archive", got=problem, advice=advice
            )

    def read(self, name: str, *, max_bytes: int = MAX_FILE_BYTES) -> bytes:
        """See :class:`Source`."""
        size = self.size_of(name)
        _check_size(size, max_bytes, self.describe(name), self._error)
        with self.open(name) as file:
            return file.read(size + 1)

    def head(self, name: str) -> bytes:
        """See :class:`Source`."""
        with self.open(name) as file:
            return file.read(HEAD_BYTES)

    def size_of(self, name: str) -> int:
        """Return the bytes that a member claims; the standard library hands out no more."""
        return self._members[name].file_size

    @contextmanager
    def open(self, name: str) -> Iterator[IO[bytes]]:
        """Unpack a member while it is read; FileRejected when it is damaged."""
        if stat.S_ISLNK(self._members[name].external_attr >> 16):
            raise _link(self.describe(name), self._error)
        try:
            with open_member(self._archive, self._members[name]) as file:
                yield file
        except ArchiveUnreadable as error:
            raise self._error(
                self.describe(name),
                expected=error.expected,
                got=error.got,
                advice="pack the archive again",
            ) from error

    def describe(self, name: str) -> str:
        """See :class:`Source`."""
        return f"{self._path}/{name[:NAME_SHOWN_MAX]}"


class SubSource:
    """A source seen from one of its folders."""

    def __init__(self, inner: Source, prefix: str) -> None:
        self._inner = inner
        self._prefix = prefix
        self.names = tuple(name.removeprefix(prefix) for name in inner.names if name.startswith(prefix))
        self.litter = inner.litter

    def read(self, name: str, *, max_bytes: int = MAX_FILE_BYTES) -> bytes:
        """See :class:`Source`."""
        return self._inner.read(self._prefix + name, max_bytes=max_bytes)

    def head(self, name: str) -> bytes:
        """See :class:`Source`."""
        return self._inner.head(self._prefix + name)

    def describe(self, name: str) -> str:
        """See :class:`Source`."""
        return self._inner.describe(self._prefix + name)


def read_path(path: str, max_bytes: int = MAX_FILE_BYTES, error: type[FileRejected] = FileRejected) -> bytes:
    """Return the bytes of a file on disk; raise `error` when it is longer than that or cannot be read."""
    try:
        _check_size(os.stat(path).st_size, max_bytes, path, error)  # noqa: PTH116 - a Path costs as much again
        data = read_file(path, max_bytes)
    except OSError as cause:
        raise unreadable(path, cause, error) from cause
    _check_size(len(data), max_bytes, path, error)  # a pipe, or a file that grows
    return data


def unreadable(what: str, cause: OSError, error: type[FileRejected]) -> FileRejected:
    """Return the error for a file that the operating system does not hand out."""
    return error(what, expected="a file that can be read", got=str(cause.strerror))


def check_count(path: Path, count: int, error: type[FileRejected]) -> None:
    """Refuse a source with too many files."""
    if count > FILES_MAX:
        raise error(str(path), expected=f"at most {FILES_MAX} files", got="more")


def _link(what: str, error: type[FileRejected]) -> FileRejected:
    """Links are not followed: one could lead to any file of this machine, which would then be published."""
    return error(
        what, expected="a plain file", got="a link", advice="put a copy in its place, or name it by itself"
    )


def _check_size(size_bytes: int, max_bytes: int, what: str, error: type[FileRejected]) -> None:
    if size_bytes > max_bytes:
        raise error(what, expected=f"at most {max_bytes} bytes", got="more")
