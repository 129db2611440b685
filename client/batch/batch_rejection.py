"""Defines `BatchRejected`, and versions of the folder and zip readers of `system.files` and `media.files` that raise it."""

import os
import zipfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import IO

from facechain.client.base.errors import UsageError
from facechain.consensus.base.exit_codes import GOT_CHARACTERS_MAX, truncate
from facechain.system.errors import FileRejected
from facechain.system.files import file_sources
from facechain.system.files.zip_archive import ArchiveUnreadable, open_zip


class BatchRejected(UsageError, FileRejected):  # UsageError's attributes and message win
    """A folder, archive or file cannot be used as a batch of images."""

    code: str = "batch-rejected"

    def __init__(
        self, what: str, *, expected: str | None = None, got: str | None = None, advice: str | None = None
    ) -> None:
        """Create the error. `what` names the rejected folder, archive or file; `advice` tells the user what to do."""
        shown = got and truncate(got, GOT_CHARACTERS_MAX)
        super().__init__(what, expected=expected, got=shown, advice=advice)
        self.what = what


class BatchFolderSource(file_sources.FolderSource):
    """Reads the files of a folder and its subfolders, raising `BatchRejected` on errors."""

    def __init__(self, root: Path) -> None:
        super().__init__(root, error=BatchRejected)


class BatchZipSource(file_sources.ZipSource):
    """Reads the members of a zip archive, raising `BatchRejected` on errors."""

    def __init__(self, path: Path, archive: zipfile.ZipFile, *, size_bytes: int | None = None) -> None:
        super().__init__(path, archive, size_bytes=size_bytes, error=BatchRejected)


@contextmanager
def open_archive(path: Path, file: IO[bytes]) -> Iterator[BatchZipSource]:
    """Open a zip archive from a file object, without expanding nested archives. `path` names it in errors."""
    size = file.seek(0, os.SEEK_END)
    try:
        archive = open_zip(file, max_members=file_sources.FILES_MAX, name=path.name)
    except ArchiveUnreadable as error:
        raise BatchRejected(str(path)).because(error) from error
    with archive:
        yield BatchZipSource(path, archive, size_bytes=size)
