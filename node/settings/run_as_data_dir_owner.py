"""Lets root run commands on a data directory that belongs to another user, such as the user of a service.

New files must belong to that user, or its node cannot open them. The user is not trusted: it may have put
links into its directory, so that root would read or overwrite other files.

Where it can, a command therefore takes on the user's identity, and the kernel checks every access. A command
that needs root's rights stays root if the directory has no such link. On Linux, its new files there belong to
the user at once (see `new_file_owner`). Any others, such as those of Ray's workers, are handed over at the end.
For any user but root, nothing in this module has an effect.
"""

import os
import stat
from collections.abc import Callable, Iterable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext, suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Final

from facechain.system.data_dir import DataDirError
from facechain.system.new_file_owner import creating_for
from facechain.system.users import (
    become,
    effective_groups,
    effective_uid,
    is_root,
    is_root_acting_as_user,
    open_in_folder,
    real_gid,
    set_owner,
    walk_open_folders,
)

Access = Callable[[], AbstractContextManager[object]]
"""The type of a function that returns a context manager, inside which the process accesses files as a given user."""

LARGE_FOLDERS: Final = frozenset({"objects", "references"})
"""The names of the data directory's folders that may hold millions of files.

Only the node and `facechain db` use them, so other commands skip them when they check who owns each file.
"""

INSTALLATION: Final = (Path(os.__file__), Path(__file__))
"""One file of the Python installation and one of facechain.

Root switches to another user only if that user can reach both, because modules are still imported after the
switch.
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class User:
    """The user id, group id and supplementary groups with which a process accesses files."""

    uid: int
    gid: int
    groups: tuple[int, ...] = ()


def owner_of(root: Path) -> User | None:
    """Return the user other than root who owns the data directory `root`, or else its subfolder `store`.

    Return None if root owns both, or if the directory does not exist.
    """
    for read in (root.stat, root.lstat, (root / "store").lstat):
        with suppress(OSError):
            if (found := read()).st_uid:
                return User(uid=found.st_uid, gid=found.st_gid)
    return None


@contextmanager
def acting_for_owner(root: Path, *, switch: bool = False, everywhere: bool = False) -> Iterator[None]:
    """Let the root user run a command on another user's data directory, so that new files belong to that owner.

    Args:
        root: the data directory.
        switch: run as the directory's owner, unless the directory or the installation is usable only by root.
            The command must then open any files outside the directory through `access_to`.
        everywhere: the command also uses the folders named in `LARGE_FOLDERS`.

    Raises:
        DataDirError: the directory contains a link of another user, and the command cannot run as the owner.
    """
    owner = owner_of(root) if is_root() else None
    if owner is None:
        yield
        return
    skip = frozenset() if everywhere else LARGE_FOLDERS
    link = _foreign_link(root, skip)
    if link is not None and not _can_reach(owner, root):
        raise DataDirError(
            f"{link} is a symbolic link that root does not own, so facechain will not follow it when running as root",
            advice=f"remove the link, or run the command as user {owner.uid}",
        )
    if link is not None or (switch and _can_reach(owner, root) and not any(unusable_by(owner, root, skip))):
        with _as_user(owner):
            yield
        return
    older = set(_inodes_of_root(root, skip))
    try:
        with creating_for(owner.uid, owner.gid, _trees(root, owner)):
            yield
    finally:
        _hand_over(root.resolve(), owner, older, skip)


def current_access() -> Access:
    """Remember the user as whom the process now accesses files, so that code can switch back to that user later.

    The result is a function that returns a context manager for the switch.
    """
    return partial(_as_user, _current_user()) if is_root_acting_as_user() else nullcontext


def access_to(path: Path) -> Access:
    """Choose as which user to access a path from the command line, such as a backup's destination.

    The result is a function that returns a context manager for switching to that user. A switch is needed
    only while root runs a command as the owner of a data directory. The path is then accessed as root, unless
    that owner could have redirected it with a symbolic link.
    """
    if not is_root_acting_as_user():
        return nullcontext
    places = (path, *path.absolute().parents, path.resolve(), *path.resolve().parents)
    if any(_uid_of(place) == effective_uid() for place in places):
        return current_access()
    as_root = partial(_as_user, User(uid=0, gid=real_gid()))
    with as_root():
        is_safe = _foreign_link(path, frozenset()) is None
    return as_root if is_safe else current_access()


def unusable_by(owner: User, root: Path, skip: frozenset[str] = frozenset()) -> Iterator[Path]:
    """Yield the files and folders of a data directory that belong to another user, and that `owner` cannot use.

    The owner must be able to write in the store and the folders, and to read the other files. The contents of
    the folders named in `skip` are left out.
    """
    for entry in _all_entries(root, owner, skip):
        with suppress(OSError):
            found = entry.stat(follow_symlinks=False)
            if found.st_uid == owner.uid:
                continue
            path = Path(entry.path)
            is_written = entry.is_dir(follow_symlinks=False) or path.parent.name == "store"
            needed = stat.S_IROTH | (stat.S_IWOTH if is_written or path.suffix == ".log" else 0)
            granted = found.st_mode >> 3 if found.st_gid == owner.gid else found.st_mode
            if needed & ~granted and "lost+found" not in path.parts:
                yield path


def places_to_give(owner: User, root: Path, paths: Iterable[Path]) -> list[Path]:
    """Return the paths to pass to `chown -R`, so that `owner` gets `paths` in the data directory `root`.

    `chown -R` changes the owner of a symbolic link instead of its target. Commands that run as root would
    then refuse to follow that link. The result therefore has resolved paths, and names the whole directory
    only if it contains no link.
    """
    links = (Path(entry.path) for entry in _all_entries(root, owner) if entry.is_symlink())
    avoided = {*root.parents, *(folder for link in links for folder in link.parents)}
    places = {
        next((folder for folder in reversed(path.parents) if folder not in avoided), path) for path in paths
    }
    return sorted(place.resolve() for place in places)


def _trees(root: Path, owner: User) -> list[Path]:
    """Return the data directory, and the symbolic links in it that are safe to follow.

    Such a link belongs to root and points to a folder of `owner`. An example is `objects` on another disk.
    """
    trees = [root]
    for path in root.glob("*"):
        with suppress(OSError):
            if path.is_symlink() and _uid_of(path) == 0 and path.is_dir() and path.stat().st_uid == owner.uid:
                trees.append(path)
    return trees


def _all_entries(root: Path, owner: User, skip: frozenset[str] = frozenset()) -> Iterator[os.DirEntry[str]]:
    for tree in _trees(root, owner):
        if tree == root or tree.name not in skip:
            yield from _entries(tree, skip)


def _current_user() -> User:
    gid, groups = effective_groups()
    return User(uid=effective_uid(), gid=gid, groups=groups)


@contextmanager
def _as_user(user: User) -> Iterator[None]:
    """Switch the process's effective user and groups to `user` until the block ends.

    This affects all threads, and works only in a process that root started.
    """
    before = _current_user()
    try:
        become(user.uid, user.gid, user.groups)
        yield
    finally:
        become(before.uid, before.gid, before.groups)


def _can_reach(owner: User, root: Path) -> bool:
    """Return whether the process can switch to the user `owner`, and still reach `root` and the Python installation."""
    try:
        with _as_user(owner):
            for path in (root.absolute(), *INSTALLATION):
                path.lstat()
    except OSError:
        return False
    return True


def _uid_of(path: Path) -> int | None:
    try:
        return path.lstat().st_uid
    except OSError:
        return None


def _entries(root: Path, skip: frozenset[str]) -> Iterator[os.DirEntry[str]]:
    """Yield everything below `root`, without following links or entering its subfolders named in `skip`."""
    folders, skipped = [str(root)], {os.path.normpath(root / name) for name in skip}
    while folders:
        with suppress(OSError), os.scandir(folders.pop()) as entries:
            for entry in entries:
                yield entry
                if entry.is_dir(follow_symlinks=False) and os.path.normpath(entry.path) not in skipped:
                    folders.append(entry.path)


def _foreign_link(root: Path, skip: frozenset[str]) -> Path | None:
    """Return a symbolic link at or below `root` that a user other than root made, or None if there is none."""
    links = (Path(entry.path) for entry in _entries(root, skip) if entry.is_symlink())
    if root.is_symlink() and _uid_of(root) and not _is_written_only_by_root(root.parent):
        return root
    return next(filter(_uid_of, links), None)


def _is_written_only_by_root(folder: Path) -> bool:
    """Return whether only root can write to `folder`.

    If so, root must have made any link in it, even if `chown -R` has since changed the link's owner.
    """
    found = folder.stat()
    return found.st_uid == 0 and not found.st_mode & (stat.S_IWGRP | stat.S_IWOTH)


def _inodes_of_root(root: Path, skip: frozenset[str]) -> Iterator[int]:
    for entry in _entries(root, skip):
        with suppress(OSError):
            if (found := entry.stat(follow_symlinks=False)).st_uid == 0:
                yield found.st_ino


def _hand_over(root: Path, owner: User, older: set[int], skip: frozenset[str]) -> None:
    """Make `owner` the owner of the files and folders that the root user has created in the data directory `root`.

    Those whose inode numbers are in `older` existed before, and stay as they are.
    """
    with suppress(OSError):
        for folder, below, names, descriptor in walk_open_folders(root):
            for name in (*below, *names):
                with suppress(OSError):  # it is gone, or root may not change owners here
                    _give(name, descriptor, owner, older)
            if Path(folder) == root:
                below[:] = [name for name in below if name not in skip]


def _give(name: str, folder: int, owner: User, older: set[int]) -> None:
    """Make `owner` the owner of the entry `name` of an open folder, if the root user has newly created it.

    The check and the change use the same descriptor, so the entry cannot be swapped in between.
    """

    def is_new(found: os.stat_result) -> bool:
        is_plain = stat.S_ISDIR(found.st_mode) or (stat.S_ISREG(found.st_mode) and found.st_nlink == 1)
        return is_plain and found.st_uid == 0 and found.st_ino not in older

    if is_new(os.stat(name, dir_fd=folder, follow_symlinks=False)):
        descriptor = open_in_folder(folder, name)
        try:
            if is_new(os.fstat(descriptor)):
                set_owner(descriptor, owner.uid, owner.gid)
        finally:
            os.close(descriptor)
