"""Writes the files of an untrusted file list into a folder without endangering the user's own files.

The folder may hold the user's only copies. Nothing is written through a symbolic link. A new file never takes
a name that is in use, however the file system compares names.

A file is repaired or deleted only if `fetch` wrote it here and it is unchanged since. The module
`written_files` records those files. Folders without that record mark them with a special modification time instead, which
is still recognised.
"""

# ruff: noqa: PTH102, PTH106, PTH108, PTH112, PTH123, PTH208 - paths as objects would double the time for small files

import errno
import os
import stat
import unicodedata
from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import cache, cached_property, partial
from pathlib import Path
from typing import IO, Final

from facechain.media.dataset.attachments import RecordedFile, pieces_of
from facechain.media.dataset.file_list import ListedFile
from facechain.media.files.listed_paths import clashing, with_folders
from facechain.system.file_access import (
    NO_LINK_OR_WAIT,
    is_too_long,
    name_new_file,
    open_descriptor,
    valid_file_name,
)
from facechain.system.files.atomic_write import Durability, write_file
from facechain.system.files.bounded_read import read_file
from facechain.system.files.cut_short import is_cut_short
from facechain.system.files.synced import sync_files

from .written_files import WrittenFiles

IN_THE_WAY: Final = (
    "the path is blocked by a changed file, a link, or a conflicting or invalid name, which was left "
    "untouched; move it away and fetch again"
)

_TEMPORARY_NAME_CHARACTERS: Final = 31
_DAY_SECONDS: Final = 86_400
_BAD_NAME: Final = frozenset({errno.EEXIST, errno.EINVAL, errno.EILSEQ, errno.ENAMETOOLONG})


class TreeWriter:
    """Reads and writes below one folder, by the paths of a valid file list. Threads may share it."""

    def __init__(
        self, root: Path, time_ms: int, files: Iterable[ListedFile], written: WrittenFiles | None = None
    ) -> None:
        """Set up a writer for the file list `files`. `time_ms` is the time of the batch's block."""
        self.root = os.path.realpath(root)
        self._block_time_s, self._files = time_ms // 1_000, files
        self._written = written or WrittenFiles()
        self._folders = {"": self.root}
        """The location on disk of each folder that was verified to be a real folder inside the root."""

    def begin(self) -> None:
        """Load the record of the files that earlier runs wrote, and add the paths that this run may write.

        The root folder must exist.
        """
        absent = (file.path for file in self._files if self._is_absent_or_short(file))
        self._written.open(self.root, absent, self._state)

    def _is_absent_or_short(self, file: ListedFile) -> bool:
        state = self._state(file.path)
        return state is None or (state.st_size < file.size_bytes and self.may_repair(file.path))

    @cached_property
    def _time_mark_ns(self) -> int:
        """The modification time that marks the files which `fetch` wrote, in a folder without a record of them.

        The time is an odd second that depends on the root's inode. Unzipped files lack it because zip stores
        only even seconds, and copied files because a copy of the folder has another inode.
        """
        return ((self._block_time_s - 1 - Path(self.root).stat().st_ino * 2 % _DAY_SECONDS) | 1) * 10**9

    @cached_property
    def _clashing(self) -> frozenset[str]:
        return frozenset(clashing(file.path for file in self._files))

    def may_repair(self, path: str) -> bool:
        """Return whether `fetch` may complete this file if it is truncated.

        It may not if the path differs from another listed path only in case or in the encoding of accents.
        The file on disk could then belong to that other path.
        """
        state = self._state(path)
        if state is None or not stat.S_ISREG(state.st_mode):
            return False
        if not (self.is_own(path) or self._written.may_be_written(path, state)):
            return False
        return path not in self._clashing

    def _place(self, path: str, *, create: bool = False) -> str | None:
        """Return the location on disk of a listed path, or None if a parent is not a real folder.

        The result is also None if this system does not allow the name. If `create` is set, missing parent
        folders are created.
        """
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
            self._folders[folder] = above
        place = f"{self._folders[folder]}/{name}"
        if name.isascii() or os.path.lexists(place) or path in self._clashing:
            return place
        # A Mac may have stored the name with its accents in the other Unicode form.
        others = (f"{self._folders[folder]}/{unicodedata.normalize(form, name)}" for form in ("NFD", "NFC"))
        return next(filter(os.path.lexists, others), place)

    def _on_disk(self, path: str) -> str:
        return self._place(path) or f"{self.root}/{path}"

    def name_on_disk(self, path: str) -> str:
        """Return `path` as it is stored on disk, where a Mac may have put its accents in another Unicode form."""
        return self._on_disk(path).removeprefix(f"{self.root}/")

    def _is_too_long(self, path: str) -> bool:
        """Return whether a path is too long for this system.

        A file is first written under a temporary name in its folder, so that name must fit too.
        """
        spare = max(_TEMPORARY_NAME_CHARACTERS - len(path.rpartition("/")[2]), 0)
        return is_too_long(f"{self.root}/{path}{'_' * spare}")

    def unsupported(self, paths: Iterable[str]) -> dict[str, str]:
        """Return the `paths` that this system does not support, each with the reason.

        Call this with paths that could not be written.
        """
        names_in = cache(lambda folder: frozenset(os.listdir(self._folders[folder])))

        def is_taken(path: str) -> bool:
            folder, _, name = path.rpartition("/")
            return path in self._clashing and self.exists(path) and name not in names_in(folder)

        reasons = {}
        for path in paths:
            if any(valid_file_name(name) != name for name in path.split("/")):
                reasons[path] = "Windows does not allow this name"
            elif self._is_too_long(path):
                reasons[path] = (
                    "the path is too long; choose a shorter --out, or enable long paths in Windows"
                )
            elif any(map(is_taken, with_folders([path]))):
                reasons[path] = (
                    "this file system cannot distinguish the name from another that differs only in case or encoding"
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
        if state is None or not stat.S_ISREG(state.st_mode):
            return False
        return self._written.is_written(path, state) or state.st_mtime_ns == self._time_mark_ns

    def _is_file(self, path: str) -> bool:
        return (state := self._state(path)) is not None and stat.S_ISREG(state.st_mode)

    def read(self, path: str, max_bytes: int) -> bytes:
        """Read a regular file, stopping soon after `max_bytes`.

        Return empty bytes if `path` is not a regular file.
        """
        return read_file(self._on_disk(path), max_bytes) if self._is_file(path) else b""

    def has(self, path: str, digest: bytes) -> bool:
        """Return whether `path` is a regular file with the hash `digest`."""
        if not self._is_file(path):
            return False
        with open(self._on_disk(path), "rb", buffering=0) as file:
            return RecordedFile.of_pieces(pieces_of(file)).digest == digest

    def write(self, path: str, data: bytes) -> bool:
        """Create a file without syncing it, or complete a file that a power cut has truncated.

        Return False if something else is in the way, such as a different file or a link.
        """
        if (place := self._place(path, create=True)) is None:
            return False

        put = partial(write_file, place, data, durability=Durability.NONE)
        if not _unless_bad_name(lambda: put(replace=False)):
            found = self.read(path, len(data))
            if not (is_cut_short(found, data) and self.may_repair(path)):
                return self._is_file(path) and found == data
            put(replace=True)
        self._written.add(path, os.lstat(place))
        return True

    def _partial(self, digest: bytes) -> str:
        return f"{self.root}/.facechain-{digest.hex()}.part"

    def partial_bytes(self, digest: bytes) -> int:
        """Return the size of a partial download, or 0 if there is none.

        A large download is written to a hidden file, so that the next run can resume it.
        """
        place = self._partial(digest)
        with suppress(FileNotFoundError):
            state = os.lstat(place)
            if stat.S_ISREG(state.st_mode) and state.st_nlink <= 1:
                return state.st_size
            os.unlink(place)
        return 0

    def open_partial(self, digest: bytes, *, is_new: bool) -> IO[bytes]:
        """Open the hidden file of a partial download for appending.

        The file is never read while it is open, because some mounts do not allow that.
        """
        if is_new:
            self.drop_partial(digest)
        flags = os.O_CREAT | os.O_EXCL if is_new else os.O_APPEND
        return open(open_descriptor(self._partial(digest), os.O_WRONLY | NO_LINK_OR_WAIT | flags), "wb")

    def partial_content(self, digest: bytes) -> RecordedFile:
        with open(open_descriptor(self._partial(digest), os.O_RDONLY | NO_LINK_OR_WAIT), "rb") as file:
            return RecordedFile.of_pieces(pieces_of(file))

    def drop_partial(self, digest: bytes) -> None:
        with suppress(FileNotFoundError):
            os.unlink(self._partial(digest))

    def finish_partial(self, digest: bytes, path: str) -> bool:
        """Sync a verified download and give it its path. Return False if anything is in the way."""
        download = self._partial(digest)
        sync_files([download])
        if (place := self._place(path, create=True)) is None:
            return False
        if not _unless_bad_name(lambda: name_new_file(download, place)):
            return False
        self.drop_partial(digest)
        self._written.add(path, os.lstat(place))
        return True

    def remove(self, path: str, digest: bytes) -> bool:
        """Delete a file if `fetch` wrote it, and remove any parent folders that become empty.

        Do not call this while files are being written.
        """
        if not self.is_own(path):
            return False
        is_emptied = not self.read(path, 0) and self.may_repair(path)
        if not is_emptied and not self.has(path, digest):
            return False
        os.unlink(self._on_disk(path))
        with suppress(OSError):  # `ImageFolder` fails on an empty folder
            while path := path.rpartition("/")[0]:
                os.rmdir(self._on_disk(path))
                self._folders.pop(path, None)
        return True


def _is_real_folder(place: str) -> bool:
    """Return whether `place` is a folder and not a symbolic link.

    On Windows, also return False for a junction, a short (8.3) name, and a name that differs in case.
    """
    return os.path.isdir(place) and os.path.realpath(place) == os.path.normpath(place)


def _unless_bad_name(create: Callable[[], None]) -> bool:
    try:
        create()
    except OSError as error:
        if error.errno not in _BAD_NAME:
            raise
        return False
    return True
