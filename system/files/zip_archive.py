"""Opens, lists and unpacks untrusted zip archives, refusing damaged ones and zip bombs.

The caller opens the stream. The limits that nested archives share are in `zip_bomb_limits`.
"""

import re
import struct
import zlib
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from io import SEEK_END, SEEK_SET
from itertools import pairwise
from typing import IO, Final, cast
from zipfile import BadZipFile, ZipFile, ZipInfo

from facechain.consensus.base.errors import ConsensusError
from facechain.consensus.base.exit_codes import truncate

from .file_names import member_paths
from .unreadable_forms import CUT_ZIP, SPLIT_ZIP

ARCHIVE_SUFFIX: Final = ".zip"

MAX_NESTING: Final = 3
"""Maximum depth of archives inside archives."""

MAX_NESTED_BYTES: Final = 2**32
NESTED_MEMORY_BYTES: Final = 2**26
"""Nested archives are kept in memory up to this total size, and in an anonymous temporary file beyond it."""

ARCHIVE_STARTS: Final = (b"PK\x03\x04", b"PK\x05\x06")
"""The first four bytes of a zip archive: one value for an archive with files, and one for an empty archive."""

ENTRY_BYTES: Final = 256
"""Limits the size of a zip archive's table of contents (its central directory).

The table may take this many bytes, multiplied by the maximum number of files allowed in the archive.
"""

_ENTRY_START: Final = b"PK\x01\x02"
_END_START: Final = b"PK\x05\x06"
_END_RECORD: Final = struct.Struct("<4xH14xH")
"""The number of the part that has the end record, and the length of the comment after it."""
_EARLIER_PART: Final = re.compile(r"\.z\d{2,}\Z", re.IGNORECASE)
_FIRST_PIECE: Final = re.compile(r"\.zip[._-]?(?:part[._-]?)?(?:0*[01]|a+)\Z", re.IGNORECASE)
_LOCAL_HEADER_BYTES: Final = 30
_NO_OVERLAP: Final = "members that do not overlap"
_PIECE_BYTES: Final = 2**20

END_RECORD_BYTES: Final = 22 + 65_535 + 20 + 56
"""A zip archive's end record lies within this many bytes of its end, allowing for the longest comment and ZIP64."""

UNPACK_ERRORS: tuple[type[Exception], ...] = (
    *(BadZipFile, zlib.error, struct.error),
    *(EOFError, OSError, ValueError, RuntimeError),
)
"""The exceptions that `zipfile` raises for a damaged or encrypted archive, or an unknown compression method."""

with suppress(ImportError):  # Python can be built without lzma
    from lzma import LZMAError

    UNPACK_ERRORS += (LZMAError,)


class ArchiveUnreadable(ConsensusError):
    """A zip archive or one of its members is damaged or exceeds a limit."""

    def __init__(self, code: str, *, expected: str, got: str, message: str = "") -> None:
        """Create the error. `code` is ``archive-size`` (too many members), ``archive-bomb`` or ``archive-damaged``."""
        damaged = f"the zip data is damaged or unsupported ({truncate(got, 200)})"
        unsafe = f"the archive exceeds a safety limit: it must have {expected}, but has {got}"
        if got == SPLIT_ZIP:
            damaged = got
        super().__init__(code, message or (damaged if code == "archive-damaged" else unsafe))
        self.expected = expected
        self.got = got


def is_archive_name(path: str) -> bool:
    return path.lower().endswith(ARCHIVE_SUFFIX)


def is_split_zip(name: str, file: IO[bytes]) -> bool:
    """Return whether a file is a part from `zip -s`, or the first piece of a cut archive, such as `a.zip.001`."""
    file.seek(max(0, file.seek(0, SEEK_END) - END_RECORD_BYTES))
    end = file.read()
    at = end.rfind(_END_START)
    if not 0 <= at <= len(end) - _END_RECORD.size:
        return bool(_FIRST_PIECE.search(name) or _EARLIER_PART.search(name))
    part, comment_bytes = _END_RECORD.unpack_from(end, at)
    if part == 0xFFFF:  # with ZIP64, the number of parts precedes the record
        part = int.from_bytes(end[at - 4 : at], "little") - 1
    return bool(part > 0 and at + _END_RECORD.size + comment_bytes == len(end))


def is_cut_short(file: IO[bytes]) -> bool:
    """Return whether a file begins like a zip archive, but lacks the record with which every archive ends."""
    file.seek(max(0, file.seek(0, SEEK_END) - END_RECORD_BYTES))
    end = file.read()
    has_end = 0 <= end.rfind(_END_START) <= len(end) - _END_RECORD.size
    file.seek(0)
    return not has_end and file.read(len(_END_START)) in ARCHIVE_STARTS


def open_zip(file: IO[bytes], *, max_members: int, name: str = "") -> ZipFile:
    """Open a zip archive. Raise ArchiveUnreadable if it is damaged or has more than `max_members` members."""
    with _unpacking("a zip archive"):
        if is_split_zip(name, file):
            raise BadZipFile(SPLIT_ZIP)
        file.seek(max(0, file.seek(0, SEEK_END) - END_RECORD_BYTES))
        _check_count(count_members(file.read()), max_members)
        try:
            archive = ZipFile(cast("IO[bytes]", _CheckedDirectory(file, max_members)))
        except BadZipFile as error:
            if not is_cut_short(file):
                raise
            raise ArchiveUnreadable(
                "archive-damaged", expected="a zip archive", got=str(error), message=CUT_ZIP
            ) from error
    archive.fp = file
    # Count again: archivers without ZIP64 support let the count in the end record overflow.
    _check_count(len(archive.infolist()), max_members)
    _check_no_overlap(archive.infolist())
    return archive


class _CheckedDirectory:
    """A file wrapper that enforces the member limit while `ZipFile` reads the central directory.

    `ZipFile` ignores the count in the end record. It reads the central directory in one call and creates an
    object for each entry, so the entries are counted before that call returns.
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
    """Refuse members whose compressed data overlaps, a trick that lets a small zip bomb unpack to any size."""
    for first, second in pairwise(sorted(members, key=lambda member: member.header_offset)):
        if first.header_offset + _LOCAL_HEADER_BYTES + first.compress_size > second.header_offset:
            raise ArchiveUnreadable(
                "archive-bomb",
                expected=_NO_OVERLAP,
                got=f"{first.filename} and {second.filename} in the same place",
            )


def list_members(archive: ZipFile) -> list[tuple[str, ZipInfo]]:
    """Return (decoded path, member) for each member of a zip archive. A folder's path ends in `/`.

    Members are sorted by `ZipInfo.filename`, not by the decoded path. This order must not change: it
    determines the hash of a training data set, and the order in which the archive's images are registered.
    """
    members = archive.infolist()
    return sorted(zip(member_paths(members), members, strict=True), key=lambda pair: pair[1].filename)


@contextmanager
def open_member(archive: ZipFile, member: ZipInfo) -> Iterator[IO[bytes]]:
    """Open a member for streaming decompression. Raise ArchiveUnreadable if its data is damaged."""
    with _unpacking("a member that unpacks"), archive.open(member) as file:
        yield file


def count_members(end: bytes) -> int:
    """Return how many files a zip archive claims to contain, given the last bytes of the archive.

    This lets the caller refuse a huge archive before `ZipFile` lists every file. The number comes from the
    archive's end record; if `end` contains none, the result is 0.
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
