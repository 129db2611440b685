"""List the files of a data set in a folder or zip archive, including those in nested archives.

The order and names of the files determine a data set's digest, so they must never change.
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
"""Most files in a data set's folder or archive."""

MAX_ENTRY_BYTES: Final = 128 * 2**20
"""Largest image file that is read."""


@dataclass(frozen=True, slots=True, kw_only=True)
class File:
    """A file of a data set. It can be read only until the iterator that yielded it advances."""

    name: str
    """The file's path in the data set, as the standard library decodes it. The digest and the order depend on it."""
    path: str
    """The file's path for messages and label tables, with legacy encodings and backslashes corrected."""
    inside: str
    """The file's path within its innermost archive, or within the data set if it is not in an archive."""
    size_bytes: int
    open: Callable[[], AbstractContextManager[IO[bytes]]]

    def read(self, max_bytes: int = MAX_ENTRY_BYTES) -> bytes:
        """Return the file's content.

        Raises:
            DatasetError: it is larger than `max_bytes`, or cannot be read.
        """
        if self.size_bytes > max_bytes:
            raise DatasetError(
                f"{self.path} is too large", expected=f"at most {max_bytes} bytes", got=str(self.size_bytes)
            )
        with self.open() as file:
            return file.read(self.size_bytes + 1)


def list_files(root: Path, census: Census) -> Iterator[File]:
    """Yield the files of a folder or zip archive in a fixed order. Skipped files are counted in `census`.

    Raises:
        DatasetError: `root` is neither, cannot be read, or exceeds a limit.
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
    """Wrap a single file on disk, such as a CSV table, as a data set's `File`."""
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
    """Decode a file name that is not valid UTF-8 as Windows-1252, which old systems and archives often used."""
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
    """Open a zip archive. If that fails, the `DatasetError` calls it `what`."""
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
