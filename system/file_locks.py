"""Locks files against other processes, in the way that the operating system allows.

Linux and macOS have `flock`. Windows has no such call for folders, but it refuses to remove a file that is
open. There, an open marker file serves as the lock. Either kind of lock ends with its process.

On GPFS, and on some other cluster file systems, `flock` works only within one host. `lock_between_hosts` adds an
`fcntl` lock, which they do pass on to the other hosts.
"""

import errno
import hashlib
import os
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Final

from .file_access import NO_LINK_OR_WAIT
from .new_file_owner import creator_uid
from .platforms import IS_POSIX, UnsupportedSystemError

RETRY_SECONDS: Final = 0.05
"""The pause between attempts to take a marker file or an `fcntl` lock that another process holds."""

RENAME_SECONDS_MAX: Final = 60
"""On Windows, a closed temporary file counts as abandoned only after this long, since it may be about to be renamed."""


def lock(descriptor: int, *, wait: bool, shared: bool = False) -> None:
    """Lock an open file or folder with `flock`. Without `wait`, raise BlockingIOError if the lock is taken."""
    if not IS_POSIX:
        raise UnsupportedSystemError("locking an open file")
    import fcntl

    fcntl.flock(descriptor, (fcntl.LOCK_SH if shared else fcntl.LOCK_EX) | (0 if wait else fcntl.LOCK_NB))


def unlock(descriptor: int) -> None:
    """Release the `flock` of an open file or folder, also for the child processes that have inherited it."""
    if IS_POSIX:
        import fcntl

        fcntl.flock(descriptor, fcntl.LOCK_UN)


def lock_byte(descriptor: int, offset: int) -> None:
    """Lock one byte of an open file until it is closed. Raise OSError if another process has locked that byte."""
    if not IS_POSIX:
        raise UnsupportedSystemError("locking a part of a file")
    import fcntl

    fcntl.lockf(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB, 1, offset)


@contextmanager
def lock_path(path: Path, flags: int, *, wait: bool, mode: int, forks_keep: bool) -> Iterator[None]:
    """Lock a file or folder exclusively inside a `with` block. `system.files.locks.acquire` explains the arguments."""
    if not IS_POSIX:
        with _marker_file(path, wait=wait):
            yield
        return
    descriptor = os.open(path, flags, mode)
    try:
        lock(descriptor, wait=wait)
        try:
            yield
        finally:
            if not forks_keep:
                unlock(descriptor)
    finally:
        os.close(descriptor)


@contextmanager
def lock_between_hosts(path: Path, *, wait: bool, mode: int) -> Iterator[None]:
    """Hold an `fcntl` lock on a file inside a `with` block. Where that is not possible, continue without it.

    Such a lock belongs to the whole process, and ends when the process closes any descriptor of the file. So nothing
    else may open `path`, and the caller must already have a lock that keeps its own threads apart. That lock must be
    on another file, because on NFS and macOS the two kinds conflict.
    """
    with ExitStack() as stack:
        try:
            if IS_POSIX:
                descriptor = os.open(path, os.O_RDWR | os.O_CREAT, mode)
                stack.callback(os.close, descriptor)
                _lock_first_byte(descriptor, wait=wait)
        except BlockingIOError, FileNotFoundError:  # it is taken, or its holder has removed the folder
            raise
        except OSError:
            pass  # the file system has no such locks, or no room for the file
        yield


def _lock_first_byte(descriptor: int, *, wait: bool) -> None:
    """Take an `fcntl` lock. This polls, because the kernel's own waiting mistakes busy threads for a deadlock."""
    while True:
        try:
            lock_byte(descriptor, 0)
        except OSError as error:
            if error.errno not in {
                errno.EAGAIN,
                errno.EACCES,
            }:  # POSIX allows either for a lock that is taken
                raise
            if not wait:
                raise BlockingIOError(errno.EAGAIN, "locked by a process on another host") from error
            time.sleep(RETRY_SECONDS)
        else:
            return


@contextmanager
def _marker_file(path: Path, *, wait: bool) -> Iterator[None]:
    """Lock `path` on Windows, by keeping a file that is named after it open in the user's temporary folder."""
    digest = hashlib.sha256(os.fsencode(os.path.normcase(path.resolve()))).hexdigest()
    marker = Path(tempfile.gettempdir(), f"facechain-{digest[:32]}.lock")
    while True:
        with suppress(OSError):  # this succeeds only if the process that made the file has ended
            marker.unlink()
        try:
            held = marker.open("xb")
            break
        except FileExistsError, PermissionError:  # the second while the file is being removed
            if not wait:
                raise BlockingIOError(errno.EAGAIN, "locked by another process", str(path)) from None
            time.sleep(RETRY_SECONDS)
    try:
        yield
    finally:
        held.close()
        with suppress(OSError):
            marker.unlink()


def mark_in_use(descriptor: int) -> None:
    """Lock an open temporary file, so that other processes do not clean it up. On Windows, being open is enough."""
    if IS_POSIX:
        with suppress(OSError):  # on file systems without locks, nothing counts as abandoned either
            lock(descriptor, wait=True)


@contextmanager
def taking_abandoned(path: str) -> Iterator[None]:
    """Delete a temporary file that a dead process left behind. The `with` block deletes any companion files.

    Raises OSError instead if the file is in use or belongs to another user.
    """
    file = Path(path)
    if not IS_POSIX:
        if time.time() - file.lstat().st_mtime < RENAME_SECONDS_MAX:
            raise BlockingIOError(errno.EAGAIN, "changed recently", path)
        file.unlink()
        yield
        return
    descriptor = os.open(path, os.O_WRONLY | NO_LINK_OR_WAIT)
    try:
        if os.fstat(descriptor).st_uid not in {os.geteuid(), creator_uid(str(file.parent))}:
            raise PermissionError(errno.EPERM, "belongs to another user", path)
        lock(descriptor, wait=False)
        yield
        file.unlink()
    finally:
        os.close(descriptor)
