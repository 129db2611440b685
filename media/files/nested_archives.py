"""Opens a folder or zip archive as a `Source`, presenting any zip archives inside it as subfolders.

`open_everything` does the same for an audit, which must also see tar archives and hidden files.
"""

import gzip
import os
import threading
import zlib
from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from tempfile import SpooledTemporaryFile
from typing import IO, Final, cast
from zipfile import ZipFile

from facechain.media.formats.identification import format_of
from facechain.system.errors import FileRejected
from facechain.system.files.bounded_read import MAX_FILE_BYTES
from facechain.system.files.file_names import is_system_file
from facechain.system.files.file_sources import (
    FILES_MAX,
    FileView,
    FolderSource,
    Source,
    StreamSource,
    ZipSource,
    check_count,
    unreadable,
)
from facechain.system.files.tar_archive import BLOCK_BYTES, GZIP_START, TAR_SUFFIXES, TarSource, is_tar
from facechain.system.files.unreadable_forms import POINTER, why_unreadable
from facechain.system.files.zip_archive import (
    MAX_NESTED_BYTES,
    MAX_NESTING,
    NESTED_MEMORY_BYTES,
    ArchiveUnreadable,
    is_archive_name,
    open_zip,
)
from facechain.system.files.zip_bomb_limits import ADVICE, NestingBudget

from .listed_paths import listed_folders

Location = tuple[tuple[FolderSource | ZipSource, str], ...]
"""The route to a file that may lie in a zip archive within other archives.

Each step is a pair (folder or archive, name of an entry in it). The outermost step comes first, and the last
step names the file itself.
"""

type _Listed = FolderSource | ZipSource | TarSource
type OpenArchive = Callable[[Path, AbstractContextManager[IO[bytes]]], ZipSource | TarSource]

OPEN_ARCHIVES_MAX: Final = 32
"""The most zip files that a process keeps open, given the system's limit. Further ones are reopened for each read."""
_PIECE_BYTES: Final = 2**16
_open_archives: Final = threading.Semaphore(OPEN_ARCHIVES_MAX)


@contextmanager
def open_container(
    path: Path,
    *,
    keep_broken: bool = False,
    keep_bombs: bool = False,
    skip: Path | None = None,
    skip_folders: frozenset[str] = frozenset(),
    follow_links: bool = False,
    error: type[FileRejected] = FileRejected,
) -> Iterator[Source]:
    """Open a folder or zip archive for reading, with any zip archives inside it shown as subfolders.

    An exception of the class `error` is raised if `path` cannot be read, or exceeds the limits that guard
    against zip bombs. With `keep_broken`, a damaged inner archive is listed as a file instead, and only
    reading that file raises the exception. `keep_bombs` does the same for an archive in a folder that exceeds
    the limits.

    `skip` is a subfolder to leave out, and `skip_folders` are the lower-case names of folders to leave out at any
    depth. `follow_links` allows symbolic links to files.
    """
    with ExitStack() as stack:
        opener = _ArchiveOpener(
            root=path,
            stack=stack,
            keep_broken=keep_broken,
            keep_bombs=keep_bombs,
            skip_folders=skip_folders,
            error=error,
        )
        yield opener.expand(
            FolderSource(path, skip=skip, skip_folders=skip_folders, follow_links=follow_links, error=error)
            if path.is_dir()
            else opener.open_root()
        )


@contextmanager
def open_everything(
    path: Path,
    budget: NestingBudget,
    *,
    is_image: Callable[[IO[bytes]], bool],
    on_over_limit: Callable[[FileRejected], object],
    error: type[FileRejected],
) -> Iterator[StreamSource]:
    """Open a folder, zip archive or tar archive with all that it holds: hidden files, and archives of both kinds.

    Links to files are followed, and damaged inner archives are kept, as `open_container` describes. The archives
    count against `budget`. An inner archive for which `is_image` is true stays a file, since a file can be both.
    So does one that exceeds a limit, and `on_over_limit` gets its error.
    """
    with ExitStack() as stack:
        opener = _ArchiveOpener(
            root=path,
            stack=stack,
            keep_broken=True,
            everything=True,
            is_image=is_image,
            on_over_limit=on_over_limit,
            budget=budget,
            error=error,
        )
        root: _Listed
        if path.is_dir():
            root = FolderSource(path, follow_links=True, with_hidden=True, error=error)
        else:
            root = opener.open_root_tar() if is_tar_file(path) else opener.open_root()
        yield opener.expand(root)


@contextmanager
def archive_opener(root: Path, *, error: type[FileRejected]) -> Iterator[OpenArchive]:
    """Yield a function that opens a zip or tar archive below `root`, given its path and its file.

    An opened archive lists its hidden files too, and archives inside it are not expanded. All opened archives
    are closed when the `with` block ends.
    """
    with ExitStack() as stack:
        yield _ArchiveOpener(root=root, stack=stack, everything=True, error=error).open_alone


def is_tar_file(path: Path) -> bool:
    """Return whether a file is a tar archive, which may be compressed with gzip."""
    with suppress(OSError):
        if path.is_file():
            with path.open("rb") as file:
                is_image = format_of(file.read(BLOCK_BYTES)) is not None
                file.seek(0)
                return not is_image and starts_as_tar(file)
    return False


def starts_as_tar(file: IO[bytes]) -> bool:
    """Return whether a tar archive, which may be compressed with gzip, begins at a file's position."""
    head = file.read(_PIECE_BYTES)
    if head.startswith(GZIP_START):
        with suppress(zlib.error):
            head = zlib.decompressobj(16 + zlib.MAX_WBITS).decompress(head, BLOCK_BYTES)
    return is_tar(head)


def walk_container(
    path: Path,
    *,
    on_open: Callable[[FolderSource | ZipSource], object],
    error: type[FileRejected],
    skip_folders: frozenset[str] = frozenset(),
) -> Iterator[Location]:
    """Yield the location of every file in a folder or zip archive, including the files in nested archives.

    Archives are opened only as they are reached, so read each file before requesting the next. Links to files
    are followed, and unusual archive members are accepted (see `lenient` in `ZipSource`). `on_open` is called
    for `path` itself and for each nested archive. `skip_folders` is as in `open_container`.

    The order must not change, because the hash of a training data set depends on it. Files in folders are
    sorted by path components, and files in archives as in `list_members`.
    """
    with ExitStack() as stack:
        opener = _ArchiveOpener(root=path, stack=stack, error=error, lenient=True, skip_folders=skip_folders)
        root = (
            FolderSource(path, skip_folders=skip_folders, follow_links=True, error=error)
            if path.is_dir()
            else opener.open_root()
        )
        yield from opener.walk(root, (), on_open)


@dataclass(kw_only=True)
class _ArchiveOpener:
    """Opens the zip archives found inside one folder or archive, and limits their combined size.

    The opened archives are closed when the caller's ExitStack `stack` is closed.
    """

    root: Path
    stack: ExitStack
    error: type[FileRejected]
    keep_broken: bool = False
    keep_bombs: bool = False
    lenient: bool = False
    skip_folders: frozenset[str] = frozenset()
    everything: bool = False
    """Whether hidden files are listed, and tar archives are opened."""
    is_image: Callable[[IO[bytes]], bool] | None = None
    on_over_limit: Callable[[FileRejected], object] | None = None
    budget: NestingBudget = field(default_factory=NestingBudget)

    def __post_init__(self) -> None:
        # All nested archives are copied into one file, so neither memory nor descriptors grow with their
        # number.
        self._copies = self.stack.enter_context(SpooledTemporaryFile(NESTED_MEMORY_BYTES))  # noqa: SIM115
        self._lock = threading.Lock()

    def open_root(self) -> ZipSource:
        """Open the outermost zip archive, the one at the path that this object was created with."""
        try:
            return self._open_outer(self.root, self.root.open("rb"))
        except OSError as cause:
            raise unreadable(str(self.root), cause, self.error) from cause
        except ArchiveUnreadable as cause:
            raise self._refusal(str(self.root), cause) from cause

    def open_root_tar(self) -> TarSource:
        """Open the outermost archive, which is a tar archive."""
        try:
            return self._open_tar(self.root, self._keep_open(self.root, self.root.open("rb")))
        except OSError as cause:
            raise unreadable(str(self.root), cause, self.error) from cause
        except ArchiveUnreadable as cause:
            raise self._refusal(str(self.root), cause) from cause

    def open_alone(self, what: Path, opening: AbstractContextManager[IO[bytes]]) -> ZipSource | TarSource:
        """Open a single zip or tar archive.

        If `what` is not a file on disk, it is first copied out of the archive that contains it.
        """
        try:
            if what.is_file():
                file = self._keep_open(what, opening)
            else:
                with opening as packed:
                    file = self._copy(what, packed, on_piece=self.budget.add_outer)
            if is_archive_name(what.name):
                return self._list_zip(what, file, open_zip(file, max_members=FILES_MAX))
            return self._open_tar(what, file)
        except ArchiveUnreadable as cause:
            raise self._refusal(str(what), cause) from cause

    def expand(self, source: _Listed, depth: int = 0) -> StreamSource:
        """Return a view of the folder or archive `source` in which the zip files inside it appear as subfolders.

        If it contains no zip files, return `source` itself.
        """
        opened: dict[str, StreamSource | FileRejected] = {}
        # Visible zip archives come first, so that no hidden or compressed archive uses up their budget.
        archives = self._archives_in(source, depth)
        for name in sorted(archives, key=lambda name: is_system_file(name) or not is_archive_name(name)):
            try:
                opened[name] = self._expand_member(source, name, depth)
            except FileRejected as refusal:
                if self.on_over_limit is not None:
                    self.on_over_limit(refusal)
                elif not (self.keep_bombs and isinstance(source, FolderSource)):
                    raise
                opened[name] = refusal
        if not opened:
            return source
        nested = NestedSource(source, opened)
        check_count(self.root, len(nested.names), self.error)
        return nested

    def walk(
        self,
        source: FolderSource | ZipSource,
        above: Location,
        on_open: Callable[[FolderSource | ZipSource], object],
    ) -> Iterator[Location]:
        on_open(source)
        archives = set(self._archives_in(source, len(above)))
        names = list(source.names)
        if isinstance(source, FolderSource):
            names = sorted(set(names) - source.refused.keys(), key=lambda name: name.split("/"))
        for name in names:
            location = (*above, (source, name))
            if name not in archives:
                yield location
                continue
            with ExitStack() as stack:
                opener = replace(self, stack=stack)
                yield from opener.walk(opener.open_member(source, name), location, on_open)

    def _archives_in(self, source: _Listed, depth: int) -> list[str]:
        """Return the names of the archives in a folder or archive, after checking the nesting and size limits."""
        names = [
            name
            for name in source.names
            if (is_archive_name(name) and not _is_really_an_image(source, name))
            or (self.everything and _is_tar_member(source, name))
        ]
        if names and self.everything:  # in a folder with a file list, an archive is a file like any other
            listed = tuple(listed_folders(source.names))
            names = [name for name in names if not name.startswith(listed)]
        if names and depth == MAX_NESTING:
            raise self.error(
                f"{source.describe(names[0])} is nested in more than {MAX_NESTING} archives", advice=ADVICE
            )
        if not isinstance(source, FolderSource):
            try:
                self.budget.reserve(map(source.size_of, names))
            except ArchiveUnreadable as cause:
                raise self._refusal(str(self.root), cause) from cause
        return [name for name in names if not self._is_also_an_image(source, name)]

    def _is_also_an_image(self, source: _Listed, name: str) -> bool:
        if self.is_image is not None:
            with suppress(FileRejected), source.open(name) as file:
                return self.is_image(file)
        return False

    def _expand_member(self, source: _Listed, name: str, depth: int) -> StreamSource | FileRejected:
        try:
            inner = (
                self.open_member(source, name)
                if is_archive_name(name)
                else self._open_tar_member(source, name)
            )
        except FileRejected as refusal:
            is_bomb = (
                isinstance(refusal.__cause__, ArchiveUnreadable) and refusal.__cause__.code == "archive-bomb"
            )
            if is_bomb or not self.keep_broken:
                raise
            with suppress(FileRejected):
                if why_unreadable(source.head(name)) == POINTER:
                    return self.error(f"{source.describe(name)}: {POINTER}")
            return refusal
        return self.expand(inner, depth + 1)

    def open_member(self, source: _Listed, name: str) -> ZipSource:
        """Open the file `name` inside the folder or archive `source` as a zip archive."""
        what = Path(source.describe(name))
        try:
            if isinstance(source, FolderSource):
                return self._open_outer(what, source.open(name))
            copy = self._copy_member(what, source, name)
            return self._list_zip(what, copy, self.budget.open_inner(copy, max_members=FILES_MAX))
        except ArchiveUnreadable as cause:
            raise self._refusal(str(what), cause) from cause

    def _open_tar_member(self, source: _Listed, name: str) -> TarSource:
        what = Path(source.describe(name))
        try:
            if isinstance(source, FolderSource):
                return self._open_tar(what, self._keep_open(what, source.open(name)))
            found = self._open_tar(what, self._copy_member(what, source, name))
            self.budget.add_contents(files=len(found.names), size_bytes=0)
        except ArchiveUnreadable as cause:
            raise self._refusal(str(what), cause) from cause
        return found

    def _open_outer(self, what: Path, opening: AbstractContextManager[IO[bytes]]) -> ZipSource:
        """Open a zip archive that is a file on disk. `what` is its path, and `opening` opens that file."""
        file = self._keep_open(what, opening)
        return self._list_zip(what, file, open_zip(file, max_members=FILES_MAX, name=what.name))

    def _list_zip(self, what: Path, file: IO[bytes], archive: ZipFile) -> ZipSource:
        return ZipSource(
            what,
            self.stack.enter_context(archive),
            size_bytes=file.seek(0, os.SEEK_END),
            lenient=self.lenient,
            skip_folders=self.skip_folders,
            with_hidden=self.everything,
            error=self.error,
        )

    def _open_tar(self, what: Path, file: IO[bytes]) -> TarSource:
        file.seek(0)
        if file.read(len(GZIP_START)) == GZIP_START:
            file.seek(0)
            try:
                with gzip.GzipFile(fileobj=file) as unpacking:
                    file = self._copy(what, cast("IO[bytes]", unpacking), on_piece=self.budget.add_unpacked)
            except (EOFError, gzip.BadGzipFile, zlib.error) as cause:
                raise self.error(
                    f"{what}: the gzip data is damaged ({cause})", advice="copy it again"
                ) from cause
        return TarSource(what, file, error=self.error)

    def _keep_open(self, what: Path, opening: AbstractContextManager[IO[bytes]]) -> IO[bytes]:
        """Open an archive that is a file on disk, for as long as `stack` is open.

        If `OPEN_ARCHIVES_MAX` archives are open already, the file is closed again, and reopened for each
        read.
        """
        with ExitStack() as stack:
            file = stack.enter_context(opening)
            size = file.seek(0, os.SEEK_END)
            if _open_archives.acquire(blocking=False):
                stack.callback(_open_archives.release)
                self.stack.push(stack.pop_all())
            else:
                file = cast("IO[bytes]", FileView(partial(_read_at, what.absolute()), size))
        self.budget.add_outer(size)
        return file

    def _copy_member(self, what: Path, source: ZipSource | TarSource, name: str) -> IO[bytes]:
        """Copy a nested archive out of its parent, since a compressed stream is not seekable."""
        self._check_nested_size(what, source.size_of(name))
        with source.open(name) as file:
            return self._copy(what, file)

    def _copy(
        self, what: Path, file: IO[bytes], on_piece: Callable[[int], object] = lambda _size: None
    ) -> IO[bytes]:
        with self._lock:
            start = end = self._copies.seek(0, os.SEEK_END)
        while piece := file.read(_PIECE_BYTES):
            on_piece(len(piece))
            self._check_nested_size(what, end - start + len(piece))
            with self._lock:  # reading `file` may have moved the position, since it may be a copy too
                self._copies.seek(end)
                end += self._copies.write(piece)
        return cast("IO[bytes]", FileView(partial(self._read_copy, start), end - start))

    def _check_nested_size(self, what: Path, size_bytes: int) -> None:
        if size_bytes > MAX_NESTED_BYTES:
            raise self.error(
                f"{what} is a nested archive of more than {MAX_NESTED_BYTES:,} bytes", advice=ADVICE
            )

    def _read_copy(self, start: int, position: int, size: int) -> bytes:
        """Read from the unpacked nested archive that begins at `start` in the temporary file. This is thread-safe."""
        with self._lock:
            self._copies.seek(start + position)
            return self._copies.read(size)

    def _refusal(self, what: str, cause: ArchiveUnreadable) -> FileRejected:
        advice = ADVICE if cause.code == "archive-bomb" else None
        return self.error(f"{what}: {cause.message}", advice=advice)


def _is_really_an_image(source: Source, name: str) -> bool:
    """Return whether a file named `*.zip` is really an image."""
    with suppress(FileRejected):
        return format_of(source.head(name)) is not None
    return False


def _is_tar_member(source: StreamSource, name: str) -> bool:
    """Return whether a file is a tar archive. The suffix is not enough: PyTorch's checkpoints often end in `.tar`."""
    if name.lower().endswith(TAR_SUFFIXES):
        with suppress(FileRejected), source.open(name) as file:
            return starts_as_tar(file)
    return False


def _read_at(path: Path, position: int, size: int) -> bytes:
    with path.open("rb") as file:
        file.seek(position)
        return file.read(size)


class NestedSource:
    """A view of a folder or archive in which each zip file inside it appears as a subfolder."""

    def __init__(self, outer: StreamSource, found: Mapping[str, StreamSource | FileRejected]) -> None:
        self._broken = {name: each for name, each in found.items() if isinstance(each, FileRejected)}
        archives = {name: each for name, each in found.items() if not isinstance(each, FileRejected)}
        self._locations: dict[str, tuple[StreamSource, str]] = {}
        for name in outer.names:
            inner = archives.get(name)
            if inner is None:
                self._locations[name] = (outer, name)
            else:
                self._locations |= {f"{name}/{below}": (inner, below) for below in inner.names}
        self.names = tuple(self._locations)
        packed = (f"{name}/{below}" for name, inner in archives.items() for below in inner.junk_files)
        self.junk_files = (*outer.junk_files, *packed)

    def read(self, name: str, *, max_bytes: int = MAX_FILE_BYTES) -> bytes:
        source, inside = self._locate(name)
        return source.read(inside, max_bytes=max_bytes)

    def head(self, name: str) -> bytes:
        source, inside = self._locate(name)
        return source.head(inside)

    def open(self, name: str) -> AbstractContextManager[IO[bytes]]:
        source, inside = self._locate(name)
        return source.open(inside)

    def _locate(self, name: str) -> tuple[StreamSource, str]:
        if name in self._broken:
            raise self._broken[name]
        return self._locations[name]

    def describe(self, name: str) -> str:
        source, inside = self._locations.get(name, (None, name))
        return inside if source is None else source.describe(inside)

    def is_packed(self, name: str) -> bool:
        """Return whether a file is inside one of the nested archives."""
        return self._locations[name][1] != name
