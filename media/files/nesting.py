"""The limits that all archives inside archives share, so that a small file cannot unpack to any size.

Each limit has a fixed part and a part that grows with the archives on disk. Sizes are those that members declare: the
standard library never unpacks more than that.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import IO, Final
from zipfile import ZipFile

from .archive import MAX_NESTED_BYTES, ArchiveUnreadable, open_zip
from .formats import MAX_FILE_BYTES

INNER_BYTES: Final = 2**27
INNER_BYTES_RATIO: Final = 100
"""Inner archives together may take `INNER_BYTES`, and this many times the size on disk."""

CONTENT_BYTES: Final = 2**29
CONTENT_BYTES_RATIO: Final = 1_032
"""The same for the files in inner archives. The ratio is the best that deflate reaches in one pass."""

INNER_FILES: Final = 2**15
DISK_BYTES_PER_FILE: Final = 16
"""Inner archives together may hold `INNER_FILES` files, and one more for so many bytes on disk."""

FILES_PER_ARCHIVE: Final = 8
"""Opening an archive costs about as much as listing so many files, so it counts as that many."""

ADVICE: Final = "if you trust it, unpack it and name the folder"


class NestingBudget:
    """What archives inside archives may still take, below one path that the user named.

    Its methods raise ArchiveUnreadable with the code ``archive-bomb`` when a limit is passed.
    """

    def __init__(self) -> None:
        self._disk_bytes = 0
        self._inner_bytes = 0
        self._content_bytes = 0
        self._files = 0

    def add_outer(self, size_bytes: int) -> None:
        """Raise the limits for an archive that lies on disk."""
        self._disk_bytes += size_bytes

    def reserve(self, sizes: Iterable[int]) -> None:
        """Count the inner archives of one archive, before any of them is unpacked.

        One of more than `MAX_NESTED_BYTES` is refused by itself and never unpacked, so its size does not count.
        """
        for size in sizes:
            self._inner_bytes += size if size <= MAX_NESTED_BYTES else 0
            self._files += FILES_PER_ARCHIVE
        limit = INNER_BYTES + INNER_BYTES_RATIO * self._disk_bytes
        _check(self._inner_bytes, limit, "bytes of archives inside archives")
        _check(self._files, self._files_max, "files in archives inside archives")

    def open_inner(self, file: IO[bytes], *, max_members: int) -> ZipFile:
        """Open an inner archive as `open_zip` does, and count its files."""
        left = self._files_max - self._files
        try:
            archive = open_zip(file, max_members=min(left, max_members))
        except ArchiveUnreadable as error:
            if error.code == "archive-size" and left < max_members:
                _check(self._files + int(error.got), self._files_max, "files in archives inside archives")
            raise
        members = archive.infolist()
        self._files += len(members)
        self._content_bytes += sum(min(member.file_size, MAX_FILE_BYTES) for member in members)
        limit = CONTENT_BYTES + CONTENT_BYTES_RATIO * self._disk_bytes
        _check(self._content_bytes, limit, "bytes unpacked from archives inside archives")
        return archive

    @property
    def _files_max(self) -> int:
        return INNER_FILES + self._disk_bytes // DISK_BYTES_PER_FILE


def _check(used: int, limit: int, unit: str) -> None:
    if used > limit:
        raise ArchiveUnreadable("archive-bomb", expected=f"at most {limit} {unit}", got=f"{used} or more")
