"""Opens, syncs and names files in the way that the running system needs.

Windows differs most: it translates line ends unless a file is opened as binary, cannot open a folder, cannot
rename or remove an open file, and forbids some characters in names.
"""

import errno
import os
import re
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from .platforms import IS_LINUX, IS_POSIX, UnsupportedSystemError

ONLY_FOLDER: Final[int] = getattr(os, "O_DIRECTORY", 0)
"""The flag for `open_descriptor` that refuses anything but a folder."""
NO_LINK_OR_WAIT: Final[int] = getattr(os, "O_NOFOLLOW", 0) | getattr(os, "O_NONBLOCK", 0)
"""The flags for `open_descriptor` that refuse a symbolic link, and do not wait for the other end of a pipe."""

_BINARY: Final[int] = getattr(os, "O_BINARY", 0)
_UNNAMED: Final[int] = getattr(os, "O_TMPFILE", 0)
_REFUSED: Final = {errno.EACCES, errno.EPERM, errno.EINVAL, errno.ENOSYS, errno.ENOTSUP}
"""The error numbers which mean that a file system does not support a call, or denies it to this user."""
_NO_HARD_LINKS: Final = _REFUSED | {errno.EMLINK, errno.EXDEV, errno.EIO}
"""The errors of link(2) on file systems without hard links. `rclone mount` answers with EIO."""
_HONOURS_SYNCFS: Final = {
    0xEF53: "ext4",
    0x58465342: "xfs",
    0x9123683E: "btrfs",
    0xF2F52010: "f2fs",
    0x2FC12FC1: "zfs",
    0x794C7630: "overlay",
    0x01021994: "tmpfs",
}
"""The file systems on which syncfs(2) waits for the disk, keyed by their type in statfs(2).

On FUSE, the call reports success without waiting.
"""
_STATFS_BYTES_MAX: Final = 512
_NAMING: Final = threading.Lock()
_INVALID_ON_WINDOWS: Final = (
    r'(?i)[\x00-\x1f<>:"|?*\\]|[. ]\Z|\A(?=(CON|CONIN\$|CONOUT\$|PRN|AUX|NUL|(COM|LPT)[\d¹²³]) *(\.|\Z)).'
)
_WINDOWS_PATH_MAX: Final = 259


def open_descriptor(path: Path | str, flags: int, mode: int = 0o666) -> int:
    """Open a file as `os.open` does, but always in binary mode."""
    return os.open(path, flags | _BINARY, mode)


def sync_descriptor(descriptor: int) -> None:
    """Write an open file to the disk, so that it survives a power cut."""
    if IS_POSIX:
        import fcntl

        if full_sync := getattr(fcntl, "F_FULLFSYNC", 0):  # on macOS, fsync leaves data in the drive's cache
            with suppress(OSError):  # some network shares lack it
                fcntl.fcntl(descriptor, full_sync)
                return
    os.fsync(descriptor)


def sync_path(path: Path, *, flush_drive: bool = True) -> None:
    """Write a closed file to the disk, so that it survives a power cut.

    Without `flush_drive`, macOS may keep it in the drive's cache until the next `sync_folder`, which is much faster.
    """
    with path.open("rb" if IS_POSIX else "rb+") as file:  # Windows syncs only what is open for writing
        (sync_descriptor if flush_drive else os.fsync)(file.fileno())


def sync_name(path: Path) -> None:
    """Make the name of a file durable, after it was created or renamed.

    Normally it is enough to sync the file's folder, but many FUSE file systems ignore that. There the file
    itself is synced again, which makes the underlying file system write the name too.
    """
    sync_folder(path.parent)
    if IS_LINUX and not _honours_syncfs(path.parent):
        with suppress(FileNotFoundError, PermissionError):
            sync_path(path)


def sync_folder(folder: Path) -> None:
    """Make new names and renames in a folder durable.

    Nothing is done where that is impossible: on Windows, on some network shares, and in a folder that this user may
    write but not read.
    """
    if IS_POSIX:
        _sync_open_folder(folder, sync_descriptor)


def sync_file_system(folder: Path | str) -> bool:
    """Write all changed files of a folder's file system to the disk. Return False if this system cannot do that."""
    return IS_LINUX and _honours_syncfs(folder) and _sync_open_folder(folder, _syncfs)


def _honours_syncfs(folder: Path | str) -> bool:
    """Return whether syncfs(2) waits for the disk on the file system of `folder`.

    The file system's type is the first field in the result of statfs(2). Python has no wrapper for that call.
    """
    import ctypes

    answer = ctypes.create_string_buffer(_STATFS_BYTES_MAX)
    if ctypes.CDLL(None).statfs(os.fsencode(folder), answer):
        return False
    return ctypes.c_ulong.from_buffer(answer).value in _HONOURS_SYNCFS


def _sync_open_folder(folder: Path | str, sync: Callable[[int], None]) -> bool:
    try:
        descriptor = open_descriptor(folder, os.O_RDONLY | ONLY_FOLDER)
        try:
            sync(descriptor)
        finally:
            os.close(descriptor)
    except OSError as error:
        if error.errno in _REFUSED:
            return False
        raise OSError(error.errno, error.strerror, str(folder)) from error
    return True


def _syncfs(descriptor: int) -> None:
    """Call syncfs(2), which Python lacks. It reports failed writes since Linux 5.8."""
    import ctypes

    if ctypes.CDLL(None, use_errno=True).syncfs(descriptor):
        number = ctypes.get_errno()
        raise OSError(number, os.strerror(number))


def sync_everything() -> None:
    """Write all changed files of all file systems to their disks."""
    if not IS_POSIX:
        raise UnsupportedSystemError("syncing all files")
    os.sync()


def allow_rename(descriptor: int) -> None:
    """Prepare an open file for being renamed or removed. Afterwards, the caller may only close the descriptor.

    Windows refuses both while a file is open, so there the descriptor is redirected to the null device. On
    other systems, this does nothing.
    """
    if not IS_POSIX:
        with Path(os.devnull).open("rb") as nothing:
            os.dup2(nothing.fileno(), descriptor, inheritable=False)


def set_modified(path: str, descriptor: int, seconds: int) -> None:
    """Set the modification time of the file `path`, which is open as `descriptor`, in Unix seconds.

    Nothing is done if the file system refuses, as can happen on a network share that another user owns.
    """
    with unless_refused():
        os.utime(descriptor if IS_POSIX else path, (seconds, seconds))


@contextmanager
def unless_refused() -> Iterator[None]:
    """Suppress the error that a file system raises if this user may not set a file's time or mode."""
    try:
        yield
    except OSError as error:
        if error.errno not in _REFUSED:
            raise


def name_new_file(temporary: str, path: Path | str) -> None:
    """Give a temporary file the name `path`, or raise FileExistsError. The caller must remove `temporary` if it remains.

    Without hard links, another process could take the name between the check and the rename.
    """
    try:
        os.link(temporary, path)  # unlike a rename, this never replaces a file
    except OSError as error:
        if error.errno not in _NO_HARD_LINKS:
            raise
        with _NAMING:
            if os.path.lexists(path):
                raise FileExistsError(errno.EEXIST, os.strerror(errno.EEXIST), str(path)) from error
            Path(temporary).rename(path)


def write_unnamed(folder: str, path: Path | str, mode: int, write: Callable[[str, int], None]) -> bool:
    """Create a file without a name in `folder`, fill it with `write(path, descriptor)`, and then name it `path`.

    That takes a third of the work of a named temporary file, and a kill leaves nothing behind. Returns False,
    with nothing changed, if the name is taken, the system is not Linux, or anything else fails.
    """
    if not _UNNAMED:
        return False
    try:
        descriptor = os.open(folder, _UNNAMED | os.O_WRONLY, mode)
        try:
            unnamed = f"/proc/self/fd/{descriptor}"
            write(unnamed, descriptor)
            # The path is absolute, so `src_dir_fd` is ignored; it makes Python call linkat(2), which follows the link.
            os.link(unnamed, path, src_dir_fd=descriptor)
        finally:
            os.close(descriptor)
    except OSError:
        return False
    return True


def is_valid_on_windows(name: str) -> bool:
    """Return whether Windows allows this name for a file or a folder."""
    return re.search(_INVALID_ON_WINDOWS, name) is None


def is_too_long(path: str) -> bool:
    """Return whether an absolute path exceeds the limit that Windows has unless long paths are enabled."""
    is_long = not IS_POSIX and len(path.encode("utf-16-le", "surrogatepass")) // 2 > _WINDOWS_PATH_MAX
    return is_long and not _are_long_paths_enabled()


def _are_long_paths_enabled() -> bool:
    if sys.platform == "win32":
        import winreg

        place = r"SYSTEM\CurrentControlSet\Control\FileSystem"
        with suppress(OSError), winreg.OpenKey(winreg.HKEY_LOCAL_MACHINE, place) as key:
            return bool(winreg.QueryValueEx(key, "LongPathsEnabled")[0])
    return False


def valid_file_name(name: str) -> str:
    """Return a name that a file can have on this system. On Windows, `_` replaces each forbidden character.

    A name from an archive could otherwise mean a drive (`C:a.png`) or a device (`NUL.png`).
    """
    return name if IS_POSIX else re.sub(_INVALID_ON_WINDOWS, "_", name)
