"""Ensures that only one process opens a store, with `flock` on a file that contains the holder's process id.

The lock is released however the process ends, and forked children do not keep it alive.
"""

import errno
import os
import weakref
from pathlib import Path
from typing import Final, Self

from facechain.system.file_access import open_descriptor
from facechain.system.file_locks import lock
from facechain.system.files.locks import FILE_FLAGS
from facechain.system.processes import call_in_forked_children

from .errors import StoreError, StoreLocked

LOCK_NAME: Final = "instance.lock"

_PID_BYTES_MAX: Final = 32
_HELD_ELSEWHERE: Final = frozenset({errno.EWOULDBLOCK, errno.EACCES})


class InstanceLock:
    """An exclusive lock on a store's folder, held from `acquire` until `release` or the end of the process."""

    def __init__(self, descriptor: int) -> None:
        self._descriptor = descriptor
        _held.add(self)

    @classmethod
    def acquire(cls, folder: Path) -> InstanceLock:
        """Lock the store in `folder` without waiting. Raises StoreLocked if it is already in use."""
        path = folder / LOCK_NAME
        try:
            descriptor = open_descriptor(path, FILE_FLAGS, 0o600)
        except OSError as error:
            raise StoreError(f"cannot write the lock file {path}: {error.strerror}") from error
        try:
            lock(descriptor, wait=False)
        except OSError as error:
            holder = _holder(descriptor)
            os.close(descriptor)
            if error.errno in _HELD_ELSEWHERE:
                raise StoreLocked(folder, holder=holder) from error
            raise StoreError(
                f"cannot lock {path}: {error.strerror}", advice="put the data directory on a local disk"
            ) from error
        os.ftruncate(descriptor, 0)
        os.write(descriptor, b"%d\n" % os.getpid())
        return cls(descriptor)

    def release(self) -> None:
        """Release the lock. Calling this again does nothing."""
        descriptor, self._descriptor = self._descriptor, -1
        if descriptor >= 0:
            _held.discard(self)
            os.close(descriptor)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.release()


_held: Final[weakref.WeakSet[InstanceLock]] = weakref.WeakSet()


def _release_in_child() -> None:
    """Close the store locks that a forked child has inherited.

    A `flock` lasts until its last descriptor is closed, so the child would keep it alive after the parent
    died.
    """
    for held in tuple(_held):
        held.release()


call_in_forked_children(_release_in_child)


def _holder(descriptor: int) -> str:
    text = os.read(descriptor, _PID_BYTES_MAX).decode("ascii", "replace").strip()
    if not text.isdigit():
        return "another process"
    return "this process" if int(text) == os.getpid() else f"process {text}"
