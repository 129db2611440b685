"""Decides whether the permissions of a secret file or folder are strict enough.

Only the owner should have access. Container platforms give a group access too, and two such cases pass: a
mounted secret that cannot be changed, and a volume that Kubernetes' `fsGroup` has made group-writable.
"""

import os
import shlex
import stat
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from facechain.consensus.base.steps import Command, Step
from facechain.system.file_access import NO_LINK_OR_WAIT, open_descriptor
from facechain.system.users import access_bits, effective_uid, set_mode

from .temporary import temporary_file


def is_private(path: Path, found: os.stat_result) -> bool:
    """Return whether the secret file at `path`, whose `stat` result is `found`, is closed to other users.

    Group access is accepted in the forms that containers impose: a read-only mounted secret, a file that root
    owns, or a file on a group-writable volume.
    """
    mode = access_bits(found)
    if mode & stat.S_IRWXO or not mode & stat.S_IRWXG:
        return not mode & stat.S_IRWXO
    is_read_only = not mode & stat.S_IWGRP and not (mode & stat.S_IWUSR and os.access(path, os.W_OK))
    is_lent_by_root = found.st_uid == 0 != effective_uid()
    return is_read_only or is_lent_by_root or _is_on_group_volume(path, found)


def make_private(path: Path, found: os.stat_result) -> bool:
    """Return whether a secret file is closed to other users, as `is_private` does, and tighten it if possible.

    On a group-writable volume, such as Kubernetes creates, the group's permissions are removed.
    """
    if not is_private(path, found):
        return False
    if access_bits(found) & stat.S_IRWXG and _is_on_group_volume(path, found):
        _close_to_group(path)
        if stat.S_ISDIR(found.st_mode):  # once it is closed, its files no longer look like a volume's
            for name in os.listdir(path):  # noqa: PTH208
                _close_to_group(path / name)
    return True


def describe_open(path: Path, mode: int) -> str:
    """Return a message that other users can access `path`. `how_to_close` has the advice for it."""
    return f"{path} is accessible to other users (mode {mode:04o})"


def how_to_close(paths: Sequence[Path]) -> str:
    """Return advice, usually a `chmod` command, on how to stop other users from accessing these files and folders."""
    if _ignores_modes(paths[0].parent):
        return (
            "like many network shares, this file system ignores permissions, so keep keys and the data "
            "directory on a local disk"
        )
    by_mode: dict[int, list[str]] = {}
    for path in paths:
        by_mode.setdefault(700 if path.is_dir() else 600, []).append(str(path))
    advice = Step(
        "run ", Command(" && ".join(f"chmod {mode} {shlex.join(names)}" for mode, names in by_mode.items()))
    )
    is_mounted = paths[0].is_file() and not os.access(paths[0], os.W_OK)
    return (
        Step("if it is a mounted secret, mount it with mode 0440; otherwise ", advice)
        if is_mounted
        else advice
    )


def _is_on_group_volume(path: Path, found: os.stat_result) -> bool:
    """Return whether `path` lies in a folder that its group may write in, and this process may change its mode."""
    folder = path.parent.stat()
    is_shared = folder.st_mode & (stat.S_IWGRP | stat.S_ISVTX) == stat.S_IWGRP  # unlike /tmp, which is sticky
    return is_shared and effective_uid() in {0, found.st_uid}


def _close_to_group(path: Path) -> None:
    """Remove the group's permissions, unless `path` is a link or cannot be changed."""
    with suppress(OSError):
        descriptor = open_descriptor(path, os.O_RDONLY | NO_LINK_OR_WAIT)
        try:
            set_mode(descriptor, os.fstat(descriptor).st_mode & (stat.S_IRWXU | stat.S_IRWXO))
        finally:
            os.close(descriptor)


def _ignores_modes(folder: Path) -> bool:
    """Return whether the file system of `folder` ignores permissions, by creating a private test file in it."""
    with suppress(OSError), temporary_file(str(folder)) as (path, _):
        return bool(Path(path).stat().st_mode & (stat.S_IRWXG | stat.S_IRWXO))
    return False
