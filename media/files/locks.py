"""Locks files and folders against other processes, with `flock`.

A lock lasts until its last descriptor is closed. The kernel therefore releases it however the process ends,
and a forked child keeps it alive. Without `wait`, every function raises BlockingIOError if the lock is taken.
"""

import fcntl
import os
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Final

FOLDER_FLAGS: Final = os.O_RDONLY | os.O_DIRECTORY
FILE_FLAGS: Final = os.O_RDWR | os.O_CREAT


def lock(descriptor: int, *, wait: bool, shared: bool = False) -> None:
    fcntl.flock(descriptor, (fcntl.LOCK_SH if shared else fcntl.LOCK_EX) | (0 if wait else fcntl.LOCK_NB))


def unlock(descriptor: int) -> None:
    fcntl.flock(descriptor, fcntl.LOCK_UN)


def acquire(path: Path, flags: int, *, wait: bool, mode: int = 0o600, forks_keep: bool = True) -> ExitStack:
    """Open a file or folder with the `os.open` flags `flags`, and lock it exclusively.

    Use the result in a `with` statement, whose end closes the file. A child process forked inside that block
    inherits the lock. The child keeps it after the block ends, unless `forks_keep` is false.
    """
    with ExitStack() as stack:
        descriptor = os.open(path, flags, mode)
        stack.callback(os.close, descriptor)
        lock(descriptor, wait=wait)
        if not forks_keep:
            stack.callback(unlock, descriptor)
        return stack.pop_all()


@contextmanager
def file_lock(path: Path, *, wait: bool = False) -> Iterator[None]:
    """Hold an exclusive lock on a file inside a `with` block. The file is created if needed.

    The lock ends with the block, even if a child process that was forked inside it is still running.
    """
    with acquire(path, FILE_FLAGS, wait=wait, forks_keep=False):
        yield
