"""Lets root read a file whose path an untrusted user has chosen, or could redirect. Only root may call these functions."""

import errno
import os
import stat
import subprocess
from contextlib import suppress
from pathlib import Path
from typing import Final

from .platforms import IS_POSIX, UnsupportedSystemError
from .users import open_in_folder

READ_SECONDS: Final = 5.0
"""How long to wait for a file, which may be a pipe that nobody writes to."""
_LINKS_MAX: Final = 40
_NO_GROUP: Final = 65_534


def read_as_user(path: Path, uid: int, gid: int, *, max_bytes: int) -> bytes:
    """Read the start of a file with only the rights of the user `uid`. Raises OSError if that user cannot read it.

    The groups are those of the user's account. `gid` is used for a user who has none, unless it is root's group.

    A child process does the reading. Switching this process's user would affect all its threads, and would still let
    a path through /proc/self reach root's open files and working directory.
    """
    gid, groups, _ = _account(uid) or (gid or _NO_GROUP, [], "")
    try:
        return subprocess.run(
            ["head", "-c", str(max_bytes), path.absolute()],  # noqa: S607 - with no PATH, the system's default applies
            user=uid,
            group=gid,
            extra_groups=groups,
            env={},
            cwd="/",
            start_new_session=True,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
            timeout=READ_SECONDS,
            check=True,
        ).stdout
    except subprocess.SubprocessError as error:
        raise PermissionError(errno.EACCES, f"user {uid} cannot read this file", str(path)) from error


def home_of(uid: int) -> str | None:
    """Return a user's home folder, or None if the user has no account."""
    account = _account(uid)
    return None if account is None else account[2]


def _account(uid: int) -> tuple[int, list[int], str] | None:
    """Return a user's main group, all groups and home folder."""
    if not IS_POSIX:
        raise UnsupportedSystemError("looking up a user")
    import pwd

    with suppress(KeyError):
        entry = pwd.getpwuid(uid)
        return entry.pw_gid, os.getgrouplist(entry.pw_name, entry.pw_gid), entry.pw_dir
    return None


def open_unredirected(path: Path) -> int | None:
    """Open a regular file for reading, and return its descriptor, or None if another user may have redirected the path.

    The path is opened one name at a time, so that no link can be swapped in after a check. A symbolic link is followed
    only if nobody but root could have put it there. Raises OSError if the file cannot be opened.
    """
    names, links = list(reversed(path.absolute().parts)), 0
    opened = os.open(names.pop(), os.O_RDONLY)
    try:
        while names:
            name = names.pop()
            found = os.stat(name, dir_fd=opened, follow_symlinks=False)
            if stat.S_ISLNK(found.st_mode):
                links += 1
                if links > _LINKS_MAX or not _is_roots_link(found, os.fstat(opened)):
                    return None
                names += reversed(Path(os.readlink(name, dir_fd=opened)).parts)
            else:
                folder, opened = opened, open_in_folder(opened, name)
                os.close(folder)
        found = os.fstat(opened)
        return os.dup(opened) if stat.S_ISREG(found.st_mode) and found.st_nlink == 1 else None
    finally:
        os.close(opened)


def is_writable_by_others(found: os.stat_result) -> bool:
    """Return whether a file's mode lets anybody but its owner and root's group write to it."""
    return bool(found.st_mode & stat.S_IWOTH or (found.st_mode & stat.S_IWGRP and found.st_gid))


def _is_roots_link(link: os.stat_result, folder: os.stat_result) -> bool:
    if folder.st_uid != 0:
        return False
    if is_writable_by_others(folder):  # in a sticky folder such as /tmp, only its owner can replace a link
        return bool(folder.st_mode & stat.S_ISVTX) and link.st_uid == 0
    return True
