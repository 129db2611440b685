"""Reads and changes the user ids of this process, and the owners and modes of files.

Windows has neither user ids nor modes. It reports owner 0 for every file, and protects files with access
control lists. facechain does not change those, so a file inherits them from its folder.
"""

import os
from collections.abc import Iterator
from pathlib import Path

from .file_access import NO_LINK_OR_WAIT
from .platforms import IS_POSIX, UnsupportedSystemError


def effective_uid() -> int:
    """Return the user id with which this process accesses files. On Windows it is 0, like every file's owner."""
    return os.geteuid() if IS_POSIX else 0


def is_root() -> bool:
    """Return whether this process accesses files as root. That is never so on Windows."""
    return IS_POSIX and os.geteuid() == 0


def is_root_acting_as_user() -> bool:
    """Return whether root started this process, which has since taken on another user's id."""
    return IS_POSIX and os.getuid() == 0 != os.geteuid()


def real_uid() -> int:
    """Return the id of the user who started this process; 0 on Windows."""
    return os.getuid() if IS_POSIX else 0


def real_gid() -> int:
    """Return the id of the group with which this process was started; 0 on Windows."""
    return os.getgid() if IS_POSIX else 0


def effective_groups() -> tuple[int, tuple[int, ...]]:
    """Return the group id and the supplementary groups with which this process accesses files."""
    return (os.getegid(), tuple(os.getgroups())) if IS_POSIX else (0, ())


def become(uid: int, gid: int, groups: tuple[int, ...]) -> None:
    """Switch the effective user and groups of this whole process. Root must have started the process."""
    if not IS_POSIX:
        raise UnsupportedSystemError("acting as another user")
    os.seteuid(0)
    if tuple(os.getgroups()) != groups:
        os.setgroups(groups)
    os.setegid(gid)
    os.seteuid(uid)


def access_bits(found: os.stat_result) -> int:
    """Return a file's mode. On Windows, which reports every file as open to all, return only the owner's part."""
    return found.st_mode if IS_POSIX else found.st_mode & ~0o077


def set_mode(descriptor: int, mode: int) -> None:
    """Set the permission bits of an open file or folder. On Windows, do nothing."""
    if IS_POSIX:
        os.fchmod(descriptor, mode)


def set_owner(descriptor: int, uid: int, gid: int) -> None:
    """Give an open file or folder to another user and group."""
    if not IS_POSIX:
        raise UnsupportedSystemError("changing the owner of a file")
    os.fchown(descriptor, uid, gid)


def walk_open_folders(root: Path) -> Iterator[tuple[str, list[str], list[str], int]]:
    """Walk a folder tree with `os.fwalk`, which gives a descriptor for each folder and so resists symlink races."""
    if not IS_POSIX:
        raise UnsupportedSystemError("opening a folder")
    return os.fwalk(root)


def open_in_folder(folder: int, name: str) -> int:
    """Open the entry `name` of an open folder for reading, and return its descriptor. A link is refused."""
    return os.open(name, os.O_RDONLY | NO_LINK_OR_WAIT, dir_fd=folder)
