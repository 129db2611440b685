"""The sources of `media.files` as the client uses them: they raise `BatchRejected`."""

from __future__ import annotations

import os
import zipfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import IO, Final

from ....media.errors import GOT_CHARACTERS_MAX, FileRejected
from ....media.files import source
from ....media.files.archive import ArchiveUnreadable, open_zip
from ....media.files.file_names import is_litter
from ..base.errors import UsageError


class BatchRejected(UsageError, FileRejected):  # type: ignore[misc] # UsageError's attributes and line apply
    """A folder, archive or file is not what a batch can be made of."""

    code: Final = "batch-rejected"

    def __init__(
        self, what: str, *, expected: str | None = None, got: str | None = None, advice: str | None = None
    ) -> None:
        """`what` names the folder, archive or file."""
        shown = got if got is None or len(got) <= GOT_CHARACTERS_MAX else got[:GOT_CHARACTERS_MAX] + "…"
        super().__init__(what, expected=expected, got=shown, advice=advice)
        self.what = what


class FolderSource(source.FolderSource):
    """A folder and what lies below it."""

    def __init__(self, root: Path) -> None:
        super().__init__(root, error=BatchRejected)


class ZipSource(source.ZipSource):
    """The members of a zip archive."""

    def __init__(self, path: Path, archive: zipfile.ZipFile, *, size_bytes: int | None = None) -> None:
        super().__init__(path, archive, size_bytes=size_bytes, error=BatchRejected)


@contextmanager
def open_archive(path: Path, file: IO[bytes]) -> Iterator[ZipSource]:
    """Open a zip archive, which errors call `path`, without the archives in it."""
    size = file.seek(0, os.SEEK_END)
    try:
        archive = open_zip(file, max_members=source.FILES_MAX)
    except ArchiveUnreadable as error:
        raise BatchRejected(str(path), expected=error.expected, got=error.got) from error
    with archive:
        yield ZipSource(path, archive, size_bytes=size)


def is_ignored(name: str) -> bool:
    """Tell whether a file is hidden or was made by an operating system."""
    return is_litter(name)


def check_count(path: Path, count: int) -> None:
    """Refuse a source with too many files."""
    source.check_count(path, count, BatchRejected)
