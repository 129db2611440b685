"""The files of a data set: those of a folder or a zip archive, archives inside included.

Owns their order, their names and the limits on them. It reads a file when it is asked to and looks into none.
"""

from __future__ import annotations

import os
import shutil
import zipfile
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from tempfile import SpooledTemporaryFile
from typing import IO, Final

from ...media.files.archive import (
    MAX_NESTED_BYTES,
    MAX_NESTING,
    NESTED_MEMORY_BYTES,
    ArchiveUnreadable,
    is_archive_name,
    list_members,
    open_member,
    open_zip,
)
from ...media.files.file_names import is_litter
from ...media.files.nesting import ADVICE, NestingBudget
from ..errors import DatasetError
from .census import LINKED, SPECIAL, SYSTEM, Census

MAX_FILES: Final = 2**21
"""Files of a folder or an archive."""

MAX_ENTRY_BYTES: Final = 128 * 2**20
"""Of a picture."""


@dataclass(frozen=True, slots=True, kw_only=True)
class File:
    """A file of a data set; it can be read as long as the listing that gave it has not gone on."""

    name: str
    """Path in the data set as the standard library lists it. Digest and order stand on it."""
    path: str
    """The same path as people know it."""
    inside: str
    """The path from the root of the data set or, in an archive, of the archive."""
    size_bytes: int
    open: Callable[[], AbstractContextManager[IO[bytes]]]

    def read(self, max_bytes: int = MAX_ENTRY_BYTES) -> bytes:
        """The content.

        Raises:
            DatasetError: it is larger than that, or cannot be read.
        """
        if self.size_bytes > max_bytes:
            raise DatasetError(
                f"{self.path} is too large", expected=f"at most {max_bytes} bytes", got=str(self.size_bytes)
            )
        with self.open() as file:
            return file.read(self.size_bytes + 1)


def list_files(root: Path, census: Census) -> Iterator[File]:
    """The files of a folder or an archive in the order of the data set; `census` counts what systems left there.

    Raises:
        DatasetError: neither of them, unreadable, or beyond a limit.
    """
    budget = NestingBudget()
    if root.is_dir():
        yield from _folder_files(root, census, budget=budget)
    elif zipfile.is_zipfile(root):
        with _open_outer(root, root.name, budget) as archive:
            yield from _archive_files(archive, root.name, "", 0, census, budget=budget)
    else:
        raise DatasetError("not a data set", expected="a folder or a zip archive", got=str(root))


def one_file(path: Path) -> File:
    """A file that is a data set by itself."""
    name = path.name
    size = path.stat().st_size
    return File(
        name=name, path=_readable(name), inside=name, size_bytes=size, open=partial(_open_plain, path)
    )


def _folder_files(root: Path, census: Census, budget: NestingBudget) -> Iterator[File]:
    for parts in sorted(_walk(root, census)):
        file = root.joinpath(*parts)
        name = "/".join(parts)
        path = _readable(name)
        if is_archive_name(name):
            with _open_outer(file, path, budget) as archive:
                yield from _archive_files(archive, path, f"{name}/", 1, census, budget=budget)
        else:
            yield File(
                name=name,
                path=path,
                inside=path,
                size_bytes=file.stat().st_size,
                open=partial(_open_plain, file),
            )


def _open_plain(path: Path) -> IO[bytes]:
    return path.open("rb")


def _walk(root: Path, census: Census) -> Iterator[tuple[str, ...]]:
    """Parts of the path of every plain file that somebody put there; system folders are not searched."""
    count = 0
    for folder, folders, files in os.walk(root, onerror=_refuse_folder):
        inside = Path(folder).relative_to(root).parts
        for name in folders:
            if is_litter(name):
                census.leave(SYSTEM)
            elif os.path.islink(os.path.join(folder, name)):  # noqa: PTH114, PTH118 - see below
                census.leave(LINKED)
        for name in files:
            path = os.path.join(folder, name)  # noqa: PTH118 - half the time of a Path, a million times
            if is_litter(name):
                census.leave(SYSTEM)
            elif not os.path.isfile(path):  # noqa: PTH113
                census.leave(SPECIAL)
            else:
                count += 1
                yield (*inside, name)
        _check_count(str(root), count)
        folders[:] = [name for name in folders if not is_litter(name)]


def _refuse_folder(error: OSError) -> None:
    raise DatasetError(
        "folder cannot be read", got=f"{error.filename}: {error.strerror}", hint="check its owner and mode"
    ) from error


def _readable(name: str) -> str:
    """A name that is no UTF-8 as the Western code page has it: what old systems and archives left on a disk."""
    try:
        name.encode()
    except UnicodeEncodeError:
        stored = os.fsencode(name)
        with suppress(UnicodeDecodeError):
            return stored.decode()  # only the locale did not know it
        return stored.decode("cp1252", "replace")
    return name


def _archive_files(
    archive: zipfile.ZipFile, what: str, prefix: str, depth: int, census: Census, *, budget: NestingBudget
) -> Iterator[File]:
    members = list_members(archive)
    inner = [member.file_size for path, member in members if is_archive_name(path) and not is_litter(path)]
    with _unpacking(what):
        budget.reserve(inner)
    for path, member in members:
        shown = f"{what}/{path}" if prefix else path
        if path.endswith("/"):
            continue
        if is_litter(path):
            census.leave(SYSTEM)
            continue
        found = File(
            name=prefix + member.filename,
            path=shown,
            inside=path,
            size_bytes=member.file_size,
            open=partial(_open_member, archive, member, shown),
        )
        if not is_archive_name(path):
            yield found
        elif depth >= MAX_NESTING:
            raise DatasetError("archives nested too deeply", expected=f"at most {MAX_NESTING}", got=shown)
        else:
            with (
                _spooled(found) as copy,
                _unpacking(shown),
                budget.open_inner(copy, max_members=MAX_FILES) as nested,
            ):
                yield from _archive_files(nested, shown, f"{found.name}/", depth + 1, census, budget=budget)


@contextmanager
def _open_outer(path: Path, what: str, budget: NestingBudget) -> Iterator[zipfile.ZipFile]:
    budget.add_outer(path.stat().st_size)
    with path.open("rb") as file, open_archive(file, what) as archive:
        yield archive


@contextmanager
def open_archive(file: IO[bytes], what: str) -> Iterator[zipfile.ZipFile]:
    """Open an archive, which errors call `what`."""
    with _unpacking(what), open_zip(file, max_members=MAX_FILES) as archive:
        yield archive


@contextmanager
def _open_member(archive: zipfile.ZipFile, member: zipfile.ZipInfo, what: str) -> Iterator[IO[bytes]]:
    with _unpacking(what), open_member(archive, member) as file:
        yield file


@contextmanager
def _unpacking(what: str) -> Iterator[None]:
    """Name the archive or member at which unpacking fails."""
    try:
        yield
    except ArchiveUnreadable as error:
        if error.code == "archive-bomb":
            raise DatasetError(
                f"{what} unpacks to too much", expected=error.expected, got=error.got, hint=ADVICE
            ) from error
        if error.code == "archive-size":
            raise DatasetError(
                f"{what} has too many files", expected=f"at most {MAX_FILES}", got=error.got
            ) from error
        raise DatasetError(
            f"{what} is damaged or cannot be unpacked",
            expected="a whole, unencrypted zip archive",
            got=error.got,
            hint="pack it again, or unpack it and name the folder",
        ) from error


@contextmanager
def _spooled(found: File) -> Iterator[IO[bytes]]:
    """An archive inside an archive, where it can be searched."""
    if found.size_bytes > MAX_NESTED_BYTES:
        raise DatasetError(
            f"{found.path} is too large", expected=f"{MAX_NESTED_BYTES} bytes", got=str(found.size_bytes)
        )
    with SpooledTemporaryFile(NESTED_MEMORY_BYTES) as copy:
        with found.open() as file:
            shutil.copyfileobj(file, copy)
        yield copy


def _check_count(what: str, count: int) -> None:
    if count > MAX_FILES:
        raise DatasetError(f"{what} has too many files", expected=f"at most {MAX_FILES}", got=str(count))
