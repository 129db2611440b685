"""Folders and zip archives of images, read as untrusted input.

Owns which files there are and how their bytes are read: safe names only, no links out of the folder, bounded
in number and size, nothing unpacked. It does not look into the files; `chosen` and `images` do.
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

from ....media.files.archive import ArchiveUnreadable, list_members, open_member, open_zip
from ....media.files.file_names import LITTER_FOLDERS, LITTER_NAMES, is_litter, litter_of
from ....media.pixels.image import MAX_FILE_BYTES
from ..base.errors import UsageError
from .bounded_files import read_file

FILES_MAX: Final = 2**21
"""Files in one source: twice the images of the largest batch part."""

GOT_CHARACTERS_MAX: Final = 300
"""What was got is shown up to here: an archive may hold anything."""

NAME_SHOWN_MAX: Final = 300
"""Characters of a member's name in an error; an archive may say 65,535."""

HEAD_BYTES: Final = 64
"""Of a file, by which its format is known."""

IGNORED_NAMES: Final = LITTER_NAMES
IGNORED_FOLDERS: Final = LITTER_FOLDERS

METHODS: Final = frozenset({zipfile.ZIP_STORED, zipfile.ZIP_DEFLATED})
"""Ways of packing that are taken. LZMA would reserve whatever size of dictionary, up to 4 GiB, a member claims."""

_ENCRYPTED: Final = 0x1
_LEADS_OUT: Final = re.compile(r"^/|^[A-Za-z]:/|(^|/)\.\.(/|$)")


class BatchRejected(UsageError):
    """A folder, archive or file is not what a batch can be made of."""

    code: Final = "batch-rejected"

    def __init__(
        self, what: str, *, expected: str | None = None, got: str | None = None, advice: str | None = None
    ) -> None:
        """`what` names the folder, archive or file."""
        shown = got if got is None or len(got) <= GOT_CHARACTERS_MAX else got[:GOT_CHARACTERS_MAX] + "…"
        super().__init__(what, expected=expected, got=shown, advice=advice)
        self.what = what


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
        """Return a file's bytes; BatchRejected when it is longer, gone or damaged."""
        ...

    def head(self, name: str) -> bytes:
        """Return the first bytes of a file; BatchRejected when it is gone or damaged."""
        ...

    def describe(self, name: str) -> str:
        """Return the name as a person finds it."""
        ...


@contextmanager
def open_archive(path: Path, file: IO[bytes]) -> Iterator[ZipSource]:
    """Open a zip archive, which errors call `path`; BatchRejected when it is none, or names too many files."""
    size = file.seek(0, os.SEEK_END)
    try:
        archive = open_zip(file, max_members=FILES_MAX)
    except ArchiveUnreadable as error:
        raise BatchRejected(str(path), expected=error.expected, got=error.got) from error
    with archive:
        yield ZipSource(path, archive, size_bytes=size)


class FolderSource:
    """A folder and what lies below it."""

    def __init__(self, root: Path) -> None:
        self._root = root
        self._prefix = str(root / "_")[:-1]
        self._litter: set[str] = set()
        self.names = tuple(sorted(self._walk()))
        self.litter = tuple(sorted(self._litter))

    def _walk(self) -> Iterator[str]:
        """Yield the files below the folder, in any order."""
        found = 0
        folders = [""]
        while folders:
            above = folders.pop()
            for entry in _entries(self._root / above):
                name = above + entry.name
                if is_litter(entry.name):
                    self._litter.add(name)
                elif entry.is_symlink():
                    raise BatchRejected(
                        self.describe(name),
                        expected="a file of this folder",
                        got="a link",
                        advice="copy the file instead",
                    )
                elif entry.is_dir():
                    folders.append(f"{name}/")
                elif not entry.is_file():
                    raise BatchRejected(self.describe(name), expected="a plain file", got="a special one")
                else:
                    found += 1
                    check_count(self._root, found)
                    yield name

    def read(self, name: str, *, max_bytes: int = MAX_FILE_BYTES) -> bytes:
        """See :class:`Source`."""
        try:
            data = read_file(self.describe(name), max_bytes)
        except OSError as error:
            raise self._unreadable(name, error) from error
        return _bounded(data, max_bytes, self.describe(name))

    def head(self, name: str) -> bytes:
        """See :class:`Source`."""
        with self.open(name) as file:
            return file.read(HEAD_BYTES)

    @contextmanager
    def open(self, name: str) -> Iterator[BinaryIO]:
        """Open a file; BatchRejected when it is gone or cannot be read."""
        try:
            with (self._root / name).open("rb") as file:
                yield file
        except OSError as error:
            raise self._unreadable(name, error) from error

    def _unreadable(self, name: str, error: OSError) -> BatchRejected:
        return BatchRejected(self.describe(name), expected="a file that can be read", got=str(error.strerror))

    def describe(self, name: str) -> str:
        """See :class:`Source`."""
        return self._prefix + name


def _entries(folder: Path) -> Iterator[os.DirEntry[str]]:
    """List a folder; BatchRejected when it cannot be: half a batch would be registered as if it were whole."""
    try:
        with os.scandir(folder) as entries:
            yield from entries
    except OSError as error:
        raise BatchRejected(
            str(folder),
            expected="a folder that can be read",
            got=str(error.strerror),
            advice="check its owner and mode",
        ) from error


class ZipSource:
    """The members of a zip archive; never unpacked to disk."""

    def __init__(self, path: Path, archive: zipfile.ZipFile, *, size_bytes: int | None = None) -> None:
        """`size_bytes`: of the archive, when `path` is only what errors call it."""
        self._path = path
        self._size_bytes = path.stat().st_size if size_bytes is None else size_bytes
        self._archive = archive
        self._members: dict[str, zipfile.ZipInfo] = {}
        litter: set[str] = set()
        for name, member in list_members(archive):
            if not name:
                raise BatchRejected(str(path), expected="members with names", got="one without")
            if is_litter(name.rstrip("/")):
                litter.add(litter_of(name.rstrip("/")))
                continue
            if name.endswith("/"):
                continue
            self._check(member, name)
            self._members[name] = member
            check_count(path, len(self._members))
        self.names = tuple(self._members)
        self.litter = tuple(sorted(litter))

    def _check(self, member: zipfile.ZipInfo, name: str) -> None:
        problem = advice = None
        if _LEADS_OUT.search(name):
            problem = "a path that leads out of the archive"
        elif name in self._members:
            problem = "a name that is there twice"
        elif stat.S_ISLNK(member.external_attr >> 16):
            problem = "a link"
        elif member.flag_bits & _ENCRYPTED:
            problem = "an encrypted member"
        elif member.compress_size > self._size_bytes:
            # Reading reserves what the member claims.
            problem = "a size that the archive has not"
        elif member.compress_type not in METHODS:
            problem = "one packed by another method than deflate"
            advice = "unpack the archive and name the folder"
        if problem is not None:
            raise BatchRejected(
                self.describe(name), expected="a plain file below the archive", got=problem, advice=advice
            )

    def read(self, name: str, *, max_bytes: int = MAX_FILE_BYTES) -> bytes:
        """See :class:`Source`. What a member claims about its size is not believed."""
        with self.open(name) as file:
            data = file.read(max_bytes + 1)
        return _bounded(data, max_bytes, self.describe(name))

    def head(self, name: str) -> bytes:
        """See :class:`Source`."""
        with self.open(name) as file:
            return file.read(HEAD_BYTES)

    def size_of(self, name: str) -> int:
        """Return the bytes that a member claims; the standard library hands out no more."""
        return self._members[name].file_size

    @contextmanager
    def open(self, name: str) -> Iterator[IO[bytes]]:
        """Unpack a member while it is read; BatchRejected when it is damaged."""
        try:
            with open_member(self._archive, self._members[name]) as file:
                yield file
        except ArchiveUnreadable as error:
            raise BatchRejected(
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


def is_ignored(name: str) -> bool:
    """Tell whether a file is litter of an operating system: hidden, or one of the known names."""
    return is_litter(name)


def check_count(path: Path, count: int) -> None:
    """Refuse a source with too many files."""
    if count > FILES_MAX:
        raise BatchRejected(str(path), expected=f"at most {FILES_MAX} files", got="more")


def _bounded(data: bytes, max_bytes: int, what: str) -> bytes:
    if len(data) > max_bytes:
        raise BatchRejected(what, expected=f"at most {max_bytes} bytes", got="more")
    return data
