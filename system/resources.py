"""Reads and sets what the system grants this process: cores, priority, open files, memory and file systems."""

import os
import sys
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import Final, Literal

from .platforms import IS_LINUX, IS_POSIX

M_TRIM_THRESHOLD: Final = -1
M_MMAP_THRESHOLD: Final = -3
"""The `M_` constants are parameter numbers of mallopt(3)."""
KEEP_FREED_MEMORY: Final = ((M_MMAP_THRESHOLD, 2**25), (M_TRIM_THRESHOLD, 2**29))
"""Settings for `set_malloc_options` that make glibc reuse freed memory, which speeds up neural networks on a CPU.

Blocks below 32 MiB (the limit of older glibc) come from the heap. The heap shrinks only when 512 MiB are free.
"""
_UNLIMITED_FROM: Final = 2**62
"""Version 1 of Linux's control groups states a number above this if there is no limit."""


def usable_cores(root: Path = Path("/")) -> int:
    """Return how many cores this process can keep busy. Only Linux can restrict it, to some cores or by a quota."""
    allowed = getattr(os, "sched_getaffinity", None)
    cores = len(allowed(0)) if allowed else os.cpu_count() or 1
    return min(cores, cpu_quota_cores(root) or cores)


def cpu_quota_cores(root: Path = Path("/")) -> int | None:
    """Return the CPU quota of this process's container or service in cores, rounded up. None if there is none.

    Linux states such limits in its control groups, which are looked for below `root`.
    """
    quotas = []
    for group in _control_groups(root, "cpu"):
        for names in (("cpu.max",), ("cpu.cfs_quota_us", "cpu.cfs_period_us")):  # versions 2 and 1
            with suppress(OSError, ValueError):  # without a quota, version 2 says "max" and version 1 says -1
                quota, period = (int(word) for name in names for word in (group / name).read_bytes().split())
                if quota > 0 and period > 0:
                    quotas.append(-(-quota // period))
    return min(quotas, default=None)


def usable_memory_bytes(root: Path = Path("/")) -> int:
    """Return the machine's available memory, or the limit of this process's container or service if that is lower.

    Linux states such limits in its control groups, which are looked for below `root`.
    """
    import psutil

    return min(int(psutil.virtual_memory().available), group_limit("memory", root) or sys.maxsize)


def spare_memory_bytes(root: Path = Path("/")) -> int:
    """Return by how much this process can still grow: `usable_memory_bytes`, with its own size taken off a limit.

    A limit on address space (`ulimit -v`) counts too.
    """
    return min(
        usable_memory_bytes(root),
        (group_limit("memory", root) or sys.maxsize) - resident_bytes(),
        soft_limit("RLIMIT_AS") - status_bytes("VmSize"),
    )


def resident_bytes() -> int:
    """Return the physical memory that this process occupies."""
    import psutil

    return int(psutil.Process().memory_info().rss)


def status_bytes(field: str) -> int:
    """Return a size that Linux reports for this process, such as `VmSize`. On other systems, return 0."""
    with suppress(OSError):
        for line in Path("/proc/self/status").read_bytes().splitlines():
            if line.startswith(f"{field}:".encode()):
                return int(line.split()[1]) * 1024
    return 0


def group_limit(controller: Literal["memory", "pids"], root: Path = Path("/")) -> int | None:
    """Return the bytes of memory, or the number of tasks, that this process's control groups allow. None if unlimited."""
    limits = []
    for group in _control_groups(root, controller):
        for name in (f"{controller}.max", f"{controller}.limit_in_bytes"):  # versions 2 and 1
            with suppress(OSError, ValueError):  # without a limit, version 2 says "max"
                limits.append(int((group / name).read_bytes()))
    return min((limit for limit in limits if limit < _UNLIMITED_FROM), default=None)


def _control_groups(root: Path, controller: str) -> list[Path]:
    """Return the folders of this process's control group and its ancestors, in versions 1 and 2. Not all exist."""
    mount = root / "sys/fs/cgroup"
    folders = [mount, mount / controller]  # a container sees its own group at the top
    with suppress(OSError, ValueError):
        for line in (root / "proc/self/cgroup").read_text("utf-8").splitlines():
            _, controllers, path = line.split(":", 2)
            if not controllers or controller in controllers.split(","):
                own, top = Path(path.lstrip("/")), mount / controller if controllers else mount
                folders += (top / group for group in (own, *own.parents))
    return folders


def prefer_for_oom_kill() -> None:
    """Ask Linux to kill this process before any other when the machine runs out of memory."""
    if IS_LINUX:
        with suppress(OSError):
            Path("/proc/self/oom_score_adj").write_bytes(b"1000")


def lower_priority(niceness: int) -> None:
    """Add `niceness` to this process's nice value, so that others run first. On Windows, do nothing."""
    if IS_POSIX:
        os.nice(niceness)


def open_files_max() -> int:
    """Return how many files this process may have open; `sys.maxsize` if there is no limit."""
    return soft_limit("RLIMIT_NOFILE")


def file_bytes_max() -> int:
    """Return the size up to which this process may write a file; `sys.maxsize` if there is no limit."""
    return soft_limit("RLIMIT_FSIZE")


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
    except AttributeError, OSError, TypeError:  # Windows raises TypeError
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


def soft_limit(name: str) -> int:
    """Return a limit that `ulimit` sets, by a name such as `RLIMIT_AS`; `sys.maxsize` if there is no limit."""
    if not IS_POSIX:
        return sys.maxsize
    import resource

    soft, _ = resource.getrlimit(getattr(resource, name))
    return sys.maxsize if soft == resource.RLIM_INFINITY else soft


def free_bytes(folder: Path) -> int | None:
    """Return the free space on the file system of `folder`, or None if the system does not tell."""
    import shutil

    if os.name == "nt" or hasattr(os, "statvfs"):
        with suppress(OSError):  # some network shares do not answer
            usage = shutil.disk_usage(folder)
            return usage.free if usage.total else None  # a FUSE mount that does not know reports zeros
    return None


def free_inodes(folder: Path) -> int | None:
    """Return how many more files the file system of `folder` can hold, or None if it states no such limit."""
    statvfs = getattr(os, "statvfs", None)
    found = statvfs(folder) if statvfs else None
    return int(found.f_favail) if found and found.f_files else None
