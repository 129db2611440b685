"""Makes another user the owner of the files that root creates in that user's folders, from the start.

Changing the owner afterwards is not enough, because the process may be killed in between. Nor can the whole
command run as that user: it reads root's files, and what it writes elsewhere must stay root's.

Linux gives a new file to the *file system user* of the thread that creates it (see setfsuid(2)). Python
raises an audit event just before any package creates a file or folder. A hook sets the file system user at
such an event, and sets it back at the thread's next event. This decides only who owns a file. It does not
protect root from links that the user makes while the command runs.

Other processes are not covered. Nor are C libraries other than SQLite, whose callers use `creating_files`. On
systems other than Linux, this module has no effect.
"""

# ruff: noqa: PTH116 - this runs for every new file, and paths as objects would double the time

import os
import sys
import threading
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import Any, Final

from .platforms import IS_LINUX
from .users import effective_groups, effective_uid, is_root

_UNNAMED: Final[int] = getattr(os, "O_TMPFILE", -1)
_CAPABILITY_VERSION: Final = 0x20080522
_CAP_DAC_OVERRIDE: Final = 1 << 1
_CAP_DAC_READ_SEARCH: Final = 1 << 2
_OWNER_CAN_CREATE: Final = 0o300
_EVENTS: Final = ("open", "os.", "shutil.", "sqlite3.", "subprocess.", "socket.", "_thread.")
"""The name prefixes of the audit events that the hook handles.

These events either access files, or start something that inherits the thread's file system user.
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class _Owner:
    uid: int
    gid: int
    prefixes: tuple[str, ...]


class _Thread(threading.local):
    is_switched = False
    ignores_events = False


_owners: Final[list[_Owner]] = []
_thread: Final = _Thread()


@contextmanager
def creating_for(uid: int, gid: int, folders: Iterable[Path]) -> Iterator[None]:
    """Make `uid` and `gid` the owner of the files that root creates during the `with` block.

    This applies to all threads, but only in the folders at or below `folders` that the user owns.
    """
    if IS_LINUX:
        _add_hook()
    owner = _Owner(uid=uid, gid=gid, prefixes=tuple(f"{path.resolve()}/" for path in folders))
    _owners.append(owner)
    try:
        yield
    finally:
        _owners.remove(owner)
        _switch_back()


def creator_uid(folder: str) -> int:
    """Return the user who gets the files that this process creates in `folder`."""
    owner = _owner_in(folder)
    return effective_uid() if owner is None else owner.uid


@contextmanager
def creating_files(folder: Path, *names: str) -> Iterator[None]:
    """Wrap a call of a C library that opens the files `names` in `folder`, and creates the missing ones."""
    _switch_for(folder, *names)
    if not _thread.is_switched:
        yield
        return
    # The library may import a module first. That must neither end the switch nor give the user its bytecode.
    before, sys.dont_write_bytecode = sys.dont_write_bytecode, True
    _thread.ignores_events = True
    try:
        yield
    finally:
        _thread.ignores_events, sys.dont_write_bytecode = False, before
        _switch_back()


def _switch_for(folder: Path | str, *names: str) -> None:
    """Set this thread's file system user for opening or creating the entries `names` in `folder`.

    The thread stays root if one of the entries exists and only root can write to it.
    """
    _switch_back()
    if (owner := _owner_in(folder)) is None:
        return
    for name in names:
        with suppress(OSError):
            found = os.lstat(f"{folder}/{name}")
            if found.st_uid != owner.uid or not found.st_mode & 0o200:
                return  # only root can write to it
    _switch_to(owner)


@cache
def _add_hook() -> None:
    _libc()  # its import opens files, which must not happen inside the hook
    sys.addaudithook(_on_event)


def _on_event(event: str, arguments: tuple[Any, ...]) -> None:
    if not (_owners or _thread.is_switched) or not event.startswith(_EVENTS) or _thread.ignores_events:
        return
    _switch_back()
    if event not in {"open", "os.mkdir", "sqlite3.connect"} or isinstance(arguments[0], int):
        return
    path, flags = os.fsdecode(arguments[0]), arguments[2] if event == "open" else os.O_CREAT
    if flags & _UNNAMED == _UNNAMED:
        _switch_for(path)
    elif flags & os.O_CREAT:
        folder, name = os.path.split(path.rstrip("/"))
        _switch_for(folder or ".", name)


def _owner_in(folder: Path | str) -> _Owner | None:
    if not (_owners and IS_LINUX and is_root()):
        return None
    with suppress(OSError, ValueError):
        found = os.stat(folder)
        for owner in _owners:
            can_create = found.st_uid == owner.uid and found.st_mode & _OWNER_CAN_CREATE == _OWNER_CAN_CREATE
            if can_create and f"{os.path.realpath(folder)}/".startswith(owner.prefixes):
                return owner
    return None


def _switch_to(owner: _Owner) -> None:
    """Set this thread's file system user to `owner`.

    The thread keeps root's permission to read any file, because a path may lead through root's home folder.
    """
    import ctypes

    libc = _libc()
    _thread.is_switched = True
    libc.setfsgid(owner.gid)
    libc.setfsuid(owner.uid)
    # The structures of capget(2): `sets` begins with the effective and the permitted capabilities.
    header, sets = (ctypes.c_uint32 * 2)(_CAPABILITY_VERSION, 0), (ctypes.c_uint32 * 6)()
    if libc.capget(header, sets) == 0:
        # In Docker, root has only the wider of the two, which also lets it write as before.
        sets[0] |= sets[1] & _CAP_DAC_READ_SEARCH or sets[1] & _CAP_DAC_OVERRIDE
        if libc.capset(header, sets) == 0:
            return
    _switch_back()


def _switch_back() -> None:
    if _thread.is_switched:
        _libc().setfsuid(effective_uid())
        _libc().setfsgid(effective_groups()[0])
        _thread.is_switched = False


@cache
def _libc() -> Any:
    import ctypes

    return ctypes.CDLL(None)
