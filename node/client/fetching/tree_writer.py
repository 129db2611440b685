"""Writes the files of a stranger's list into a folder that may hold a user's only copies.

Nothing is written through a link, and a new file never takes a name that is in use, however the file system compares
names. All files get one particular time of modification. That marks a file as written here by `fetch` and unchanged
since, and only such a file is ever repaired or deleted.
"""

# ruff: noqa: PTH102, PTH104, PTH106, PTH108, PTH112, PTH123, PTH208 - paths as objects would double the time for small files

from __future__ import annotations

import errno
import os
import stat
import threading
from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import cache, cached_property
from pathlib import Path
from typing import IO, Final

from facechain.media.dataset.attachments import RecordedFile, pieces_of
from facechain.media.dataset.file_list import ListedFile
from facechain.media.files.atomic_write import Durability, write_file
from facechain.media.files.bounded_read import read_file
from facechain.media.files.cut_short import is_cut_short
from facechain.media.files.listed_paths import clashing, with_folders
from facechain.media.files.synced import sync_files
from facechain.media.system.file_access import NO_LINK_OR_WAIT, is_too_long, open_descriptor, valid_file_name

IN_THE_WAY: Final = (
    "a changed file, a link or a name that clashes or is illegal here is in the way, and was left as it is; "
    "move it away and fetch again"
)

_TEMPORARY_NAME_CHARACTERS: Final = 31
_DAY_SECONDS: Final = 86_400
_BAD_NAME: Final = frozenset({errno.EEXIST, errno.EINVAL, errno.EILSEQ, errno.ENAMETOOLONG})
_NO_HARD_LINKS: Final = frozenset({errno.EPERM, errno.ENOTSUP, errno.ENOSYS, errno.EINVAL})


class TreeWriter:
    """Reads and writes below one folder, by the paths of a valid file list. Threads may share it."""

    def __init__(self, root: Path, time_ms: int, files: Iterable[ListedFile]) -> None:
        """`time_ms` is the time of the batch's block, and `files` is its list."""
        self._root = os.path.realpath(root)
        self._block_time_s, self._files = time_ms // 1_000, files
        self._folders = {""}
        """The folders that are known to be real ones inside the root."""
        self._naming = threading.Lock()

    @cached_property
    def _time_s(self) -> int:
        """A zip has only even seconds, and a copy of the folder has another inode, so their files are the user's."""
        return (self._block_time_s - 1 - Path(self._root).stat().st_ino * 2 % _DAY_SECONDS) | 1

    @cached_property
    def _clashing(self) -> frozenset[str]:
        return frozenset(clashing(file.path for file in self._files))

    def _may_repair(self, path: str) -> bool:
        """Where names clash, a file that seems short may be another one of the list."""
        return self.is_own(path) and path not in self._clashing

    def _place(self, path: str, *, create: bool = False) -> str | None:
        """Return where a file is, or None if the way there is not through real folders. `create` makes missing ones."""
        folder, _, name = path.rpartition("/")
        if valid_file_name(name) != name or (create and self._is_too_long(path)):
            return None
        if folder not in self._folders:
            if (above := self._place(folder, create=create)) is None:
                return None
            if create:
                _unless_bad_name(lambda: os.mkdir(above))
            if not _is_real_folder(above):
                return None
            self._folders.add(folder)
        return f"{self._root}/{path}"

    def _is_too_long(self, path: str) -> bool:
        """A file is first written under a temporary name in its folder, which must fit too."""
        spare = max(_TEMPORARY_NAME_CHARACTERS - len(path.rpartition("/")[2]), 0)
        return is_too_long(f"{self._root}/{path}{'_' * spare}")

    def unsupported(self, paths: Iterable[str]) -> dict[str, str]:
        """Given paths that could not be written, return those that this system cannot have, each with the reason."""
        names_in = cache(lambda folder: frozenset(os.listdir(f"{self._root}/{folder}")))

        def is_taken(path: str) -> bool:
            folder, _, name = path.rpartition("/")
            return path in self._clashing and self.exists(path) and name not in names_in(folder)

        reasons = {}
        for path in paths:
            if any(valid_file_name(name) != name for name in path.split("/")):
                reasons[path] = "Windows does not allow such a name"
            elif self._is_too_long(path):
                reasons[path] = (
                    "the path is too long; choose a shorter --out, or enable long paths in Windows"
                )
            elif any(map(is_taken, with_folders([path]))):
                reasons[path] = (
                    "this disk takes the name for another one, which differs only in case or encoding"
                )
        return reasons

    def _state(self, path: str) -> os.stat_result | None:
        with suppress(OSError):
            if (place := self._place(path)) is not None:
                return os.lstat(place)
        return None

    def exists(self, path: str) -> bool:
        """Return whether a file, a folder or a link has this path."""
        return self._state(path) is not None

    def is_own(self, path: str) -> bool:
        """Return whether `fetch` wrote a file, and nobody has changed it."""
        state = self._state(path)
        return state is not None and stat.S_ISREG(state.st_mode) and state.st_mtime_ns == self._time_s * 10**9

    def _is_file(self, path: str) -> bool:
        return (state := self._state(path)) is not None and stat.S_ISREG(state.st_mode)

    def read(self, path: str, max_bytes: int) -> bytes:
        """Return a regular file, cut soon after `max_bytes`. Anything else gives no bytes."""
        return read_file(f"{self._root}/{path}", max_bytes) if self._is_file(path) else b""

    def has(self, path: str, digest: bytes) -> bool:
        """Return whether a regular file with this hash is there."""
        if not self._is_file(path):
            return False
        with open(f"{self._root}/{path}", "rb", buffering=0) as file:
            return RecordedFile.of_pieces(pieces_of(file)).digest == digest

    def write(self, path: str, data: bytes) -> bool:
        """Create a file without syncing it, or complete one that a power cut left short. False if anything is in the way."""
        if (place := self._place(path, create=True)) is None:
            return False

        def put(*, replace: bool) -> None:
            write_file(place, data, durability=Durability.NONE, replace=replace, modified_s=self._time_s)

        if self._create(place, lambda: put(replace=False), lambda: put(replace=True)):
            return True
        found = self.read(path, len(data))
        if is_cut_short(found, data) and self._may_repair(path):
            put(replace=True)
            return True
        return self._is_file(path) and found == data

    def _partial(self, digest: bytes) -> str:
        return f"{self._root}/.facechain-{digest.hex()}.part"

    def open_partial(self, digest: bytes) -> IO[bytes]:
        """Open the hidden file in which a large download grows, and which the next run continues."""
        place = self._partial(digest)
        with suppress(FileNotFoundError):
            state = os.lstat(place)
            if not stat.S_ISREG(state.st_mode) or state.st_nlink > 1:
                os.unlink(place)
        return open(open_descriptor(place, os.O_RDWR | os.O_CREAT | NO_LINK_OR_WAIT), "r+b")

    def drop_partial(self, digest: bytes) -> None:
        with suppress(FileNotFoundError):
            os.unlink(self._partial(digest))

    def finish_partial(self, digest: bytes, path: str) -> bool:
        """Sync a verified download and give it its path. Return False if anything is in the way."""
        partial = self._partial(digest)
        os.utime(partial, (self._time_s, self._time_s))
        sync_files([partial])
        if (place := self._place(path, create=True)) is None:
            return False
        return self._create(place, lambda: os.link(partial, place), lambda: os.rename(partial, place))

    def _create(self, place: str, link: Callable[[], None], rename: Callable[[], None]) -> bool:
        """Name a new file with `link`, which never replaces one. `rename` is for file systems without hard links."""

        def name_it() -> None:
            try:
                link()
            except OSError as error:
                if error.errno not in _NO_HARD_LINKS:
                    raise
                with self._naming:
                    if os.path.lexists(place):
                        raise FileExistsError(errno.EEXIST, place) from error
                    rename()

        return _unless_bad_name(name_it)

    def remove(self, path: str, digest: bytes) -> bool:
        """Delete a file if `fetch` wrote it, with the folders that this empties. Call it while nothing is written."""
        if not self.is_own(path):
            return False
        is_emptied = not self.read(path, 0) and self._may_repair(path)
        if not is_emptied and not self.has(path, digest):
            return False
        os.unlink(f"{self._root}/{path}")
        with suppress(OSError):  # `ImageFolder` fails on an empty folder
            while path := path.rpartition("/")[0]:
                os.rmdir(f"{self._root}/{path}")
                self._folders.discard(path)
        return True


def _is_real_folder(place: str) -> bool:
    """Refuse a link. On Windows, also refuse a junction, a short name, and a folder whose name has another case."""
    return os.path.isdir(place) and os.path.realpath(place) == os.path.normpath(place)


def _unless_bad_name(create: Callable[[], None]) -> bool:
    try:
        create()
    except OSError as error:
        if error.errno not in _BAD_NAME:
            raise
        return False
    return True
