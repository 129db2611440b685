"""What a path leads to: a folder, a zip archive, or one image; archives inside are folders, too.

Owns the decision what a path is, and the opening of archives in archives.
"""

from __future__ import annotations

import shutil
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from pathlib import Path
from tempfile import SpooledTemporaryFile
from typing import IO, Final

from ....media.files.archive import MAX_NESTED_BYTES, MAX_NESTING, NESTED_MEMORY_BYTES, is_archive_name
from ....media.files.formats import describe_bytes, format_of
from ....media.pixels.image import MAX_FILE_BYTES
from .listed import ListedImages
from .source import (
    HEAD_BYTES,
    BatchRejected,
    FolderSource,
    Source,
    ZipSource,
    check_count,
    open_archive,
)

ARCHIVE_STARTS: Final = (b"PK\x03\x04", b"PK\x05\x06")
"""First bytes of a zip archive, and of an empty one."""

EXPECTED: Final = "a folder, a zip archive or an image"


@contextmanager
def open_source(path: Path, *, keep_broken: bool = False) -> Iterator[Source]:
    """Open a folder, a zip archive or an image for reading; BatchRejected when it is none of them.

    With `keep_broken`, an archive inside that does not open is a file that cannot be read.
    """
    with ExitStack() as stack:
        if path.is_dir():
            yield _with_archives(FolderSource(path), stack, keep_broken=keep_broken)
            return
        if not path.is_file():
            raise BatchRejected(str(path), expected=EXPECTED, got="nothing there")
        file = stack.enter_context(path.open("rb"))
        head = file.read(HEAD_BYTES)
        if format_of(head) is not None:
            yield ListedImages([path])
        elif not head.startswith(ARCHIVE_STARTS):
            raise BatchRejected(str(path), expected=EXPECTED, got=describe_bytes(head))
        else:
            archive = stack.enter_context(open_archive(path, file))
            yield _with_archives(archive, stack, keep_broken=keep_broken)


def _with_archives(
    source: FolderSource | ZipSource, stack: ExitStack, *, keep_broken: bool, depth: int = 0
) -> Source:
    """Return a source with the archives in it opened, which `stack` closes; the source itself when it has none."""
    archives: dict[str, Source | BatchRejected] = {}
    for name in source.names:
        if not is_archive_name(name):
            continue
        what = Path(source.describe(name))
        if depth == MAX_NESTING:
            raise BatchRejected(
                str(what), expected=f"at most {MAX_NESTING} archives in each other", got="more"
            )
        try:
            inner = stack.enter_context(open_archive(what, _searchable(source, name, stack)))
        except BatchRejected as error:
            if not keep_broken:
                raise
            archives[name] = error
        else:
            archives[name] = _with_archives(inner, stack, keep_broken=keep_broken, depth=depth + 1)
    return NestedSource(source, archives) if archives else source


def _searchable(source: FolderSource | ZipSource, name: str, stack: ExitStack) -> IO[bytes]:
    """Open an archive where it can be searched: a file as it is, a packed one as a copy."""
    if isinstance(source, FolderSource):
        return stack.enter_context(source.open(name))
    if source.size_of(name) > MAX_NESTED_BYTES:
        raise BatchRejected(source.describe(name), expected=f"at most {MAX_NESTED_BYTES} bytes", got="more")
    copy = stack.enter_context(SpooledTemporaryFile(NESTED_MEMORY_BYTES))  # noqa: SIM115 - the stack closes it
    with source.open(name) as file:
        shutil.copyfileobj(file, copy)
    return copy


class NestedSource:
    """A source whose archives are folders."""

    def __init__(self, outer: Source, found: Mapping[str, Source | BatchRejected]) -> None:
        self._broken = {name: each for name, each in found.items() if isinstance(each, BatchRejected)}
        archives = {name: each for name, each in found.items() if not isinstance(each, BatchRejected)}
        self._places: dict[str, tuple[Source, str]] = {}
        for name in outer.names:
            inner = archives.get(name)
            if inner is None:
                self._places[name] = (outer, name)
            else:
                self._places |= {f"{name}/{below}": (inner, below) for below in inner.names}
        check_count(Path(EXPECTED), len(self._places))
        self.names = tuple(self._places)
        packed = (f"{name}/{below}" for name, inner in archives.items() for below in inner.litter)
        self.litter = (*outer.litter, *packed)

    def read(self, name: str, *, max_bytes: int = MAX_FILE_BYTES) -> bytes:
        """See :class:`Source`."""
        source, inside = self._place(name)
        return source.read(inside, max_bytes=max_bytes)

    def head(self, name: str) -> bytes:
        """See :class:`Source`."""
        source, inside = self._place(name)
        return source.head(inside)

    def _place(self, name: str) -> tuple[Source, str]:
        if name in self._broken:
            raise self._broken[name]
        return self._places[name]

    def describe(self, name: str) -> str:
        """See :class:`Source`."""
        source, inside = self._places.get(name, (None, name))
        return inside if source is None else source.describe(inside)

    def is_packed(self, name: str) -> bool:
        """Tell whether a file lies in an archive in this source."""
        return self._places[name][1] != name
