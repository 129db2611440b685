"""Lists and reads the files in an untrusted tar archive, such as a shard of a WebDataset, without unpacking it."""

import io
import os
import posixpath
import tarfile
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import IO, Final, Self, cast

from facechain.system.errors import FileRejected

from .bounded_read import MAX_FILE_BYTES
from .file_sources import HEAD_BYTES, LEADS_OUT, NAME_SHOWN_MAX, FileView, check_count, check_size

TAR_SUFFIXES: Final = (".tar", ".tar.gz", ".tgz")
GZIP_START: Final = b"\x1f\x8b"
BLOCK_BYTES: Final = tarfile.BLOCKSIZE

_MAGIC_AT: Final = 257
_PIECE_BYTES: Final = 2**20
_EXTENSIONS: Final = (
    tarfile.GNUTYPE_LONGNAME,
    tarfile.GNUTYPE_LONGLINK,
    tarfile.XHDTYPE,
    tarfile.XGLTYPE,
    tarfile.SOLARIS_XHDTYPE,
)


def is_tar(head: bytes) -> bool:
    """Return whether a file that starts with the block `head` is an uncompressed tar archive."""
    return head.startswith(b"ustar", _MAGIC_AT)


class _Header(tarfile.TarInfo):
    """Refuses a long name or an extended header that is too large, since `tarfile` would read all of it at once."""

    # The source of `tarfile` names this hook for subclasses. Newer Pythons no longer call `frombuf`.
    def _proc_member(self, archive: tarfile.TarFile) -> Self:
        if self.type in _EXTENSIONS and not 0 <= self.size <= _PIECE_BYTES:
            raise tarfile.ReadError(f"a header is larger than {_PIECE_BYTES:,} bytes")
        return cast("Self", super()._proc_member(archive))  # type: ignore[misc]


def open_tar(file: IO[bytes]) -> tarfile.TarFile:
    """Open an uncompressed tar archive at the file's position. A header that is too large raises `tarfile.ReadError`."""
    return tarfile.open(fileobj=file, mode="r:", tarinfo=_Header)


class TarSource:
    """A `StreamSource` for the files in a tar archive, hidden ones included. Threads may share it."""

    junk_files: tuple[str, ...] = ()

    def __init__(self, path: Path, file: IO[bytes], *, error: type[FileRejected]) -> None:
        """List the uncompressed archive `file`, which messages call `path`. Raise `error` if it is damaged or unsafe."""
        self._path = path
        self._file = file
        self._error = error
        self._lock = threading.Lock()
        self._spans: dict[str, tuple[int, int] | None] = {}
        """The offset and the size of each member. None for a link or a device, which is listed but never read."""
        try:
            self._list()
        except (tarfile.TarError, ValueError, OverflowError, RecursionError) as cause:
            raise error(
                f"{path}: the tar data is damaged ({cause!s:.200})", advice="copy it again"
            ) from cause
        self.names = tuple(sorted(self._spans))

    def _list(self) -> None:
        # Archives may be joined with `cat`. Anything else after the end of one is damage, since it could hide a file.
        size, start = self._file.seek(0, os.SEEK_END), 0
        while start < size:
            self._file.seek(start)
            with open_tar(self._file) as archive:
                while (member := archive.next()) is not None:
                    self._add(member, size)
                    archive.members.clear()  # type: ignore[attr-defined]  # it would keep every header
                if archive.offset <= start:
                    raise tarfile.ReadError(f"no file starts at byte {start:,}")
                start = self._after_zeros(archive.offset)

    def _after_zeros(self, position: int) -> int:
        self._file.seek(position)
        while (piece := self._file.read(_PIECE_BYTES)) and not (rest := piece.lstrip(b"\0")):
            position += len(piece)
        return position + len(piece) - len(rest) if piece else position

    def _add(self, member: tarfile.TarInfo, archive_bytes: int) -> None:
        if member.isdir():
            return
        name, problem = posixpath.normpath(member.name), None
        if LEADS_OUT.search(member.name):
            problem = "has a path that points outside the archive"
        elif name in self._spans:
            problem = "has a duplicate name"
        elif member.issparse():
            problem = "is a sparse file"
        elif member.size < 0 or member.offset_data + member.size > archive_bytes:
            problem = "is truncated"
        if problem is not None:
            raise self._error(
                f"{self.describe(name)} cannot be read, because it {problem}",
                advice="copy or pack the archive again",
            )
        if member.islnk():
            self._spans[name] = self._spans.get(posixpath.normpath(member.linkname))
        else:
            self._spans[name] = (member.offset_data, member.size) if member.isreg() else None
        check_count(self._path, len(self._spans), self._error)

    def _span(self, name: str) -> tuple[int, int]:
        if (span := self._spans[name]) is None:
            raise self._error(f"{self.describe(name)} is a link or device, not a regular file")
        return span

    def _read_at(self, position: int, size: int) -> bytes:
        with self._lock:
            self._file.seek(position)
            return self._file.read(size)

    def size_of(self, name: str) -> int:
        """Return a member's size in bytes."""
        return (self._spans[name] or (0, 0))[1]

    def read(self, name: str, *, max_bytes: int = MAX_FILE_BYTES) -> bytes:
        start, size = self._span(name)
        check_size(size, max_bytes, self.describe(name), self._error)
        return self._read_at(start, size)

    def head(self, name: str) -> bytes:
        start, size = self._span(name)
        return self._read_at(start, min(size, HEAD_BYTES))

    @contextmanager
    def open(self, name: str) -> Iterator[IO[bytes]]:
        start, size = self._span(name)
        view = FileView(lambda position, count: self._read_at(start + position, count), size)
        with io.BufferedReader(view) as file:
            yield cast("IO[bytes]", file)

    def describe(self, name: str) -> str:
        return f"{self._path}/{name[:NAME_SHOWN_MAX]}"
