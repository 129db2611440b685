"""Reading a zip archive: opening, listing and unpacking it, and what counts as damage.

It reads from a stream that its caller has opened. `nesting` has the limits that archives inside archives share.
"""

from __future__ import annotations

import struct
import zlib
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from io import SEEK_END, SEEK_SET
from itertools import pairwise
from typing import IO, Final, cast
from zipfile import BadZipFile, ZipFile, ZipInfo

from ...consensus.base.errors import ConsensusError
from .file_names import member_paths

ARCHIVE_SUFFIX: Final = ".zip"

MAX_NESTING: Final = 3
"""Archives in archives."""

MAX_NESTED_BYTES: Final = 2**32
NESTED_MEMORY_BYTES: Final = 2**26
"""Of archives in archives that are kept in memory; beyond that they go to a temporary file without a name."""

ARCHIVE_STARTS: Final = (b"PK\x03\x04", b"PK\x05\x06")
"""First bytes of a zip archive, and of an empty one."""

ENTRY_BYTES: Final = 256
"""What the central directory may take for each member that is allowed, on average."""

_ENTRY_START: Final = b"PK\x01\x02"
_LOCAL_HEADER_BYTES: Final = 30
_NO_OVERLAP: Final = "members that do not overlap"
_PIECE_BYTES: Final = 2**20

END_RECORD_BYTES: Final = 22 + 65_535 + 20 + 56
"""Last bytes of a zip archive in which its end record lies, with the longest comment and the 64-bit records."""

UNPACK_ERRORS: tuple[type[Exception], ...] = (
    *(BadZipFile, zlib.error, struct.error),
    *(EOFError, OSError, ValueError, RuntimeError),
)
"""What the standard library raises for an archive that is damaged, encrypted or packed in an unknown way."""

with suppress(ImportError):  # Python can be built without it
    from lzma import LZMAError

    UNPACK_ERRORS += (LZMAError,)


class ArchiveUnreadable(ConsensusError):
    """An archive or a member cannot be read; says what was expected and what came."""

    def __init__(self, code: str, *, expected: str, got: str) -> None:
        """Name the cause: ``archive-size`` (too many members), ``archive-bomb`` or ``archive-damaged``."""
        super().__init__(code, f"expected {expected}, got {got}")
        self.expected = expected
        self.got = got


def is_archive_name(path: str) -> bool:
    """Tell whether a file is called as a zip archive is."""
    return path.lower().endswith(ARCHIVE_SUFFIX)


def open_zip(file: IO[bytes], *, max_members: int) -> ZipFile:
    """Open an archive; ArchiveUnreadable when it is none, or has more members than that."""
    with _unpacking("a zip archive"):
        file.seek(max(0, file.seek(0, SEEK_END) - END_RECORD_BYTES))
        _check_count(count_members(file.read()), max_members)
        archive = ZipFile(cast("IO[bytes]", _CheckedDirectory(file, max_members)))
    archive.fp = file
    # Packers that lack the 64-bit records let the number in the end record overflow.
    _check_count(len(archive.infolist()), max_members)
    _check_no_overlap(archive.infolist())
    return archive


class _CheckedDirectory:
    """A file as `ZipFile` sees it while it lists the members.

    `ZipFile` ignores the count in the end record. It reads the central directory in one call and makes an object of each
    entry, so the entries are counted before that call returns.
    """

    def __init__(self, file: IO[bytes], max_members: int) -> None:
        self._file = file
        self._max_members = max_members

    def tell(self) -> int:
        return self._file.tell()

    def seek(self, offset: int, whence: int = SEEK_SET) -> int:
        return self._file.seek(offset, whence)

    def read(self, size: int = -1) -> bytes:
        if size > END_RECORD_BYTES:
            self._check(size)
        return self._file.read(size)

    def _check(self, size: int) -> None:
        max_bytes = max(_PIECE_BYTES, ENTRY_BYTES * self._max_members)
        if size > max_bytes:
            expected = f"a list of files of at most {max_bytes} bytes"
            raise ArchiveUnreadable("archive-bomb", expected=expected, got=str(size))
        start = self._file.tell()
        pieces = (self._file.read(min(_PIECE_BYTES, size - done)) for done in range(0, size, _PIECE_BYTES))
        count = sum(piece.count(_ENTRY_START) for piece in pieces)
        _check_count(count, self._max_members)
        if count * _LOCAL_HEADER_BYTES > start:
            raise ArchiveUnreadable("archive-bomb", expected=_NO_OVERLAP, got=f"{count} in {start} bytes")
        self._file.seek(start)


def _check_no_overlap(members: list[ZipInfo]) -> None:
    """Refuse members that share their packed bytes, by which a small archive unpacks to any size."""
    for first, second in pairwise(sorted(members, key=lambda member: member.header_offset)):
        if first.header_offset + _LOCAL_HEADER_BYTES + first.compress_size > second.header_offset:
            raise ArchiveUnreadable(
                "archive-bomb",
                expected=_NO_OVERLAP,
                got=f"{first.filename} and {second.filename} in the same place",
            )


def list_members(archive: ZipFile) -> list[tuple[str, ZipInfo]]:
    """Return each member with its path as people know it; that of a folder ends in `/`.

    They ascend by the names that the standard library gives them: the digests of data sets and the records of batches
    stand on that order.
    """
    members = archive.infolist()
    return sorted(zip(member_paths(members), members, strict=True), key=lambda pair: pair[1].filename)


@contextmanager
def open_member(archive: ZipFile, member: ZipInfo) -> Iterator[IO[bytes]]:
    """Unpack a member while it is read; ArchiveUnreadable when that fails."""
    with _unpacking("a member that unpacks"), archive.open(member) as file:
        yield file


def count_members(end: bytes) -> int:
    """Return how many members a zip archive says it has, from its last `END_RECORD_BYTES`; 0 when it is none.

    It is read before the archive is opened, since opening lists every member.
    """
    at = end.rfind(b"PK\x05\x06")
    if at < 0 or len(end) < at + 22:
        return 0
    (count,) = struct.unpack_from("<H", end, at + 10)
    long = end.rfind(b"PK\x06\x06", 0, at) if count == 0xFFFF else -1
    if long >= 0 and len(end) >= long + 40:
        (count,) = struct.unpack_from("<Q", end, long + 32)
    return int(count)


def _check_count(count: int, max_members: int) -> None:
    if count > max_members:
        raise ArchiveUnreadable("archive-size", expected=f"at most {max_members} files", got=str(count))


@contextmanager
def _unpacking(expected: str) -> Iterator[None]:
    try:
        yield
    except UNPACK_ERRORS as error:
        raise ArchiveUnreadable(
            "archive-damaged", expected=expected, got=str(error) or "damaged data"
        ) from error
