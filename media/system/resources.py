"""Reads and sets what the system grants this process: cores, priority, open files, memory and file systems."""

import os
import sys
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from .platforms import IS_POSIX


def usable_cores() -> int:
    """Return how many cores this process may run on. Only Linux can restrict a process to some of them."""
    allowed = getattr(os, "sched_getaffinity", None)
    return len(allowed(0)) if allowed else os.cpu_count() or 1


def lower_priority(niceness: int) -> None:
    """Add `niceness` to this process's nice value, so that others run first. On Windows, do nothing."""
    if IS_POSIX:
        os.nice(niceness)


def open_files_max() -> int:
    """Return how many files this process may have open; `sys.maxsize` if there is no limit."""
    return _soft_limit("RLIMIT_NOFILE")


def file_bytes_max() -> int:
    """Return the size up to which this process may write a file; `sys.maxsize` if there is no limit."""
    return _soft_limit("RLIMIT_FSIZE")


def allow_open_files(wanted: int) -> None:
    """Raise the limit of open files as close to `wanted` as the system allows. It is never lowered."""
    if IS_POSIX:
        import resource

        _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
        wanted = wanted if hard == resource.RLIM_INFINITY else min(wanted, hard)
        while wanted > open_files_max():
            with suppress(ValueError, OSError):  # macOS reports no hard limit, but has one
                resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, hard))
            wanted //= 2


def set_malloc_options(settings: Iterable[tuple[int, int]]) -> bool:
    """Pass each (parameter, value) to glibc's mallopt(3). Return False if one fails, or the C library is another."""
    import ctypes

    try:
        mallopt = ctypes.CDLL(None).mallopt
    except (AttributeError, OSError, TypeError):  # Windows raises the last
        return False
    refused = [option for option, value in settings if mallopt(option, value) != 1]
    return not refused


def file_system_type(folder: Path) -> str | None:
    """Return the type of the file system that `folder` is on, such as `ext4` or `nfs`. None if that is unknown."""
    import psutil

    try:
        types = {Path(mount.mountpoint): str(mount.fstype) for mount in psutil.disk_partitions(all=True)}
    except OSError:
        return None
    real = folder.resolve()
    return next((types[place] for place in (real, *real.parents) if place in types), None)


def _soft_limit(name: str) -> int:
    if not IS_POSIX:
        return sys.maxsize
    import resource

    soft, _ = resource.getrlimit(getattr(resource, name))
    return sys.maxsize if soft == resource.RLIM_INFINITY else soft
