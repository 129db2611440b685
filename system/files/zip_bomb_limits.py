"""Limits the total size of archives nested in archives, to stop zip bombs.

Each limit has a fixed part and a part that grows with the size of the archives on disk. The sizes that
members declare can be relied on, because `zipfile` never unpacks more than that.
"""

from collections.abc import Iterable
from typing import IO, Final
from zipfile import ZipFile

from .bounded_read import MAX_FILE_BYTES
from .zip_archive import MAX_NESTED_BYTES, ArchiveUnreadable, open_zip

INNER_BYTES: Final = 2**27
INNER_BYTES_RATIO: Final = 100
"""How many bytes of nested zip archives are allowed for each byte of the outer archives on disk.

This comes on top of the fixed allowance `INNER_BYTES`.
"""

CONTENT_BYTES: Final = 2**29
CONTENT_BYTES_RATIO: Final = 1_032
"""How many bytes may be unpacked from nested zip archives for each byte of the outer archives on disk.

This comes on top of the fixed allowance `CONTENT_BYTES`. The value is the best compression ratio that deflate
can reach.
"""

INNER_FILES: Final = 2**15
DISK_BYTES_PER_FILE: Final = 16
"""Each time the outer archives on disk grow by this many bytes, their nested archives may have one more file.

This comes on top of the fixed allowance `INNER_FILES`.
"""

FILES_PER_ARCHIVE: Final = 8
"""Each nested archive counts as this many files towards the file limit, because opening it costs about as much."""

ADVICE: Final = "if you trust it, unpack it and use the folder instead"


class NestingBudget:
    """Tracks the bytes and files in the nested archives below one path that the user gave.

    Its methods raise ArchiveUnreadable with the code ``archive-bomb`` when a limit is exceeded.
    """

    def __init__(self) -> None:
        self._disk_bytes = 0
        self._inner_bytes = 0
        self._content_bytes = 0
        self._files = 0

    def add_outer(self, size_bytes: int) -> None:
        """Count an outer archive of `size_bytes` on disk. The limits for nested archives grow in proportion."""
        self._disk_bytes += size_bytes

    def reserve(self, sizes: Iterable[int]) -> None:
        """Count nested archives before they are unpacked, and raise an error if a limit is exceeded.

        `sizes` has the size of each archive in bytes. The bytes of an archive over 4 GiB are not counted,
        because it is refused elsewhere and never unpacked.
        """
        for size in sizes:
            self._inner_bytes += size if size <= MAX_NESTED_BYTES else 0
            self._files += FILES_PER_ARCHIVE
        limit = INNER_BYTES + INNER_BYTES_RATIO * self._disk_bytes
        _check(self._inner_bytes, limit, "bytes of archives inside archives")
        _check(self._files, self._files_max, "files in archives inside archives")

    def add_unpacked(self, size_bytes: int) -> None:
        """Count further bytes of a compressed archive that declares no size, as they are unpacked."""
        self._inner_bytes += size_bytes
        limit = INNER_BYTES + INNER_BYTES_RATIO * self._disk_bytes
        _check(self._inner_bytes, limit, "bytes of archives inside archives")

    def add_contents(self, *, files: int, size_bytes: int) -> None:
        """Count files that are found inside a nested archive, or rows that are unpacked from a table."""
        self._files += files
        self._content_bytes += size_bytes
        _check(self._files, self._files_max, "files in archives inside archives")
        limit = CONTENT_BYTES + CONTENT_BYTES_RATIO * self._disk_bytes
        _check(self._content_bytes, limit, "bytes unpacked from archives inside archives")

    def open_inner(self, file: IO[bytes], *, max_members: int) -> ZipFile:
        """Open a zip archive that was found inside another, and count its files and their sizes towards the limits."""
        left = self._files_max - self._files
        try:
            archive = open_zip(file, max_members=min(left, max_members))
        except ArchiveUnreadable as error:
            if error.code == "archive-size" and left < max_members:
                _check(self._files + int(error.got), self._files_max, "files in archives inside archives")
            raise
        members = archive.infolist()
        size_bytes = sum(min(member.file_size, MAX_FILE_BYTES) for member in members)
        self.add_contents(files=len(members), size_bytes=size_bytes)
        return archive

    @property
    def _files_max(self) -> int:
        return INNER_FILES + self._disk_bytes // DISK_BYTES_PER_FILE


def _check(used: int, limit: int, unit: str) -> None:
    if used > limit:
        raise ArchiveUnreadable("archive-bomb", expected=f"at most {limit} {unit}", got=f"{used} or more")
