"""List the files of a data set in a folder or zip archive, including those in nested archives.

The order and names of the files determine a data set's digest, so they change only with new `ReadingRules`.
"""

import os
import zipfile
from collections.abc import Callable, Iterable, Iterator
from contextlib import AbstractContextManager, contextmanager, suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import IO, Final

from facechain.gan.base.errors import DatasetError
from facechain.media.files.nested_archives import Location, walk_container
from facechain.system.errors import FileRejected
from facechain.system.files.file_names import NAS_FOLDER_NAMES, system_prefix_of
from facechain.system.files.file_sources import FILES_MAX, FolderSource, ZipSource
from facechain.system.files.zip_archive import ArchiveUnreadable, is_cut_short, open_zip

from .ingest_statistics import LINKED, SPECIAL, SYSTEM, IngestStatistics
from .reading_rules import LATEST_RULES, ReadingRules

MAX_FILES: Final = FILES_MAX
"""Maximum number of files in a data set's folder or archive."""

MAX_ENTRY_BYTES: Final = 128 * 2**20
"""Maximum size of one image file in a data set."""


class _FileError(FileRejected, DatasetError):
    """A folder, archive or file of a data set cannot be read while its files are listed."""


@dataclass(frozen=True, slots=True, kw_only=True)
class File:
    """One file in a data set's folder or zip archive.

    Read it before taking the next file from `list_files`, because it may be unreadable afterwards.
    """

    name: str
    """The file's path in the data set, exactly as Python's `os` or `zipfile` reports it, even if garbled.

    The order of the files and the hash of the whole data set depend on this path.
    """
    path: str
    """The file's path in readable form, for messages and for matching it with rows of label tables.

    Names in old encodings are decoded properly, and backslashes are replaced by slashes.
    """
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
            raise DatasetError(f"{self.path} is too large; the limit is {max_bytes} bytes")
        with self.open() as file:
            return file.read(self.size_bytes + 1)


def list_files(
    root: Path, census: IngestStatistics, rules: ReadingRules = ReadingRules.FIRST
) -> Iterator[File]:
    """Yield the files of a folder or zip archive in a fixed order. Skipped files are counted in `census`.

    The default `rules` skip the fewest files, so they find the images of any training run.

    Raises:
        DatasetError: `root` is not a folder or zip archive, cannot be read, or exceeds a limit.
    """
    if not (root.is_dir() or zipfile.is_zipfile(root) or _is_cut_zip(root)):
        raise DatasetError(f"{root} is not a data set", advice="specify a folder or a zip archive")
    skipped = frozenset[str]() if rules.lists_as_first else NAS_FOLDER_NAMES
    on_open = partial(_count_skipped, census)
    yield from map(_file, walk_container(root, on_open=on_open, error=_FileError, skip_folders=skipped))


def rules_that_list(names: Iterable[str]) -> ReadingRules:
    """Return the latest rules by which files of these names are listed, so that no recycle bin is opened in vain."""
    is_skipped = any(system_prefix_of(name.replace("\\", "/"), NAS_FOLDER_NAMES) for name in names)
    return ReadingRules.FIRST if is_skipped else LATEST_RULES


def _is_cut_zip(path: Path) -> bool:
    with suppress(OSError):
        if path.is_file():
            with path.open("rb") as file:
                return is_cut_short(file)
    return False


def one_file(path: Path) -> File:
    """Wrap a single file on disk, such as a CSV table, as a data set's `File`."""
    name = path.name
    size = path.stat().st_size
    return File(name=name, path=_readable(name), inside=name, size_bytes=size, open=lambda: path.open("rb"))


def _file(location: Location) -> File:
    names = [source.stored_name(name) if isinstance(source, ZipSource) else name for source, name in location]
    paths = [
        source.path_of(name) if isinstance(source, ZipSource) else _readable(name)
        for source, name in location
    ]
    source, name = location[-1]
    size = (
        source.size_of(name) if isinstance(source, ZipSource) else Path(source.describe(name)).stat().st_size
    )
    return File(
        name="/".join(names),
        path="/".join(paths),
        inside=paths[-1],
        size_bytes=size,
        open=partial(source.open, name),
    )


def _count_skipped(census: IngestStatistics, source: FolderSource | ZipSource) -> None:
    for _ in range(source.junk_count if isinstance(source, ZipSource) else len(source.junk_files)):
        census.leave(SYSTEM)
    if isinstance(source, FolderSource):
        for name in source.refused:
            census.leave(LINKED if os.path.isdir(source.describe(name)) else SPECIAL)  # noqa: PTH112


def _readable(name: str) -> str:
    """Return a file name as readable text.

    If its bytes are not valid UTF-8, they are decoded as Windows-1252, which old systems and archives often
    used.
    """
    try:
        name.encode()
    except UnicodeEncodeError:
        stored = os.fsencode(name)
        with suppress(UnicodeDecodeError):
            return stored.decode()  # only the locale did not know it
        return stored.decode("cp1252", "replace")
    return name


@contextmanager
def open_archive(file: IO[bytes], what: str) -> Iterator[zipfile.ZipFile]:
    """Open a zip archive, or raise `DatasetError`. `what` is the archive's name in the error message."""
    try:
        with open_zip(file, max_members=MAX_FILES) as archive:
            yield archive
    except ArchiveUnreadable as error:
        raise DatasetError(
            f"cannot open {what}: {error.message}", advice="unpack it and specify the folder instead"
        ) from error
