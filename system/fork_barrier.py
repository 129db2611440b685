"""Locks that a fork waits for, so that a child does not inherit another thread's half-finished work."""

import os
import threading
from typing import Final
from weakref import WeakSet

from .platforms import IS_POSIX

WAIT_SECONDS: Final = 5.0
"""How long a fork waits for each lock. Without a limit, it could deadlock with a thread that needs two of them."""

_locks: Final[WeakSet[threading.Lock]] = WeakSet()
_held: Final[list[threading.Lock]] = []
_guard: Final = threading.Lock()


def lock_that_delays_forks() -> threading.Lock:
    """Return a new lock. While a thread holds it, `os.fork` waits for up to `WAIT_SECONDS`."""
    lock = threading.Lock()
    with _guard:
        _locks.add(lock)
    return lock


def _acquire_all() -> None:
    _guard.acquire()
    _held.extend(lock for lock in _locks if lock.acquire(timeout=WAIT_SECONDS))


def _release_all() -> None:
    while _held:
        _held.pop().release()
    _guard.release()


if IS_POSIX:
    os.register_at_fork(before=_acquire_all, after_in_parent=_release_all, after_in_child=_release_all)
