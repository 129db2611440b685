"""Locks files and folders against other processes.

A lock lasts until its last descriptor is closed. The kernel therefore releases it however the process ends,
and a forked child keeps it alive. Without `wait`, every function raises BlockingIOError if the lock is taken.
"""

import os
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Final

from facechain.system.file_access import ONLY_FOLDER
from facechain.system.file_locks import lock_between_hosts, lock_path

FOLDER_FLAGS: Final = os.O_RDONLY | ONLY_FOLDER
FILE_FLAGS: Final = os.O_RDWR | os.O_CREAT
_HOSTS_LOCK: Final = "hosts.lock"


def acquire(path: Path, flags: int, *, wait: bool, mode: int = 0o600, forks_keep: bool = True) -> ExitStack:
    """Open a file or folder with the `os.open` flags `flags`, and lock it exclusively.

    Use the result in a `with` statement, whose end closes the file. A child process forked inside that block
    inherits the lock. The child keeps it after the block ends, unless `forks_keep` is false.
    """
    stack = ExitStack()
    stack.enter_context(lock_path(path, flags, wait=wait, mode=mode, forks_keep=forks_keep))
    return stack


def take_turn(path: Path, *, wait: bool = True) -> ExitStack:
    """Lock an existing file or folder that several commands may update, if its file system has locks."""
    try:
        return acquire(path, FOLDER_FLAGS if path.is_dir() else os.O_RDWR, wait=wait, forks_keep=False)
    except BlockingIOError:
        raise
    except OSError:  # any other cause recurs when the caller writes
        return ExitStack()


@contextmanager
def file_lock(path: Path, *, wait: bool = False, mode: int = 0o600) -> Iterator[None]:
    """Hold an exclusive lock on a file inside a `with` block. The file is created if needed.

    To keep out other hosts, a second file is locked too: `run.hosts.lock` for `run.lock`, and `hosts.lock` for `lock`.
    The lock ends with the block, even if a child process that was forked inside it is still running.
    """
    for_hosts = path.with_name(path.name.removesuffix("lock") + _HOSTS_LOCK)
    with (
        acquire(path, FILE_FLAGS, wait=wait, mode=mode, forks_keep=False),
        lock_between_hosts(for_hosts, wait=wait, mode=mode),
    ):
        yield
