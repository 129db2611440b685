"""The process that uses a store, as another process of the same machine finds and ends it.

Owns the certainty that it is the right one: the number in the lock file may belong to another container's process, and
mean somebody else here.
"""

from __future__ import annotations

import fcntl
import json
import os
import select
import signal
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from ..settings.data_dir import DataDir
from ..store.lock import LOCK_NAME
from .damage import MaintenanceRefused

NODE_WORDS: Final = (b"node", b"start")


def user_of(store: Path) -> str | None:
    """Return who uses a store, as its lock names it (`process 12`); None when nobody does."""
    with _lock_file(store) as descriptor:
        if descriptor is None:
            return None
        text = os.pread(descriptor, 32, 0).decode("ascii", "replace").strip()
        number = int(text) if text.isdigit() else 0
        # Asking for the lock is the last resort: a node that starts at that moment would not get it.
        if not _has_open(number, descriptor) and _is_free(descriptor):
            return None
        return f"process {number}" if number else "another process"


def api_address(layout: DataDir) -> str | None:
    """Return where the node of a data directory says that its API listens, None while it does not run."""
    try:
        content = json.loads(layout.run_file.read_bytes())
    except (OSError, ValueError, RecursionError):
        return None
    return content["api"] if isinstance(content, dict) and isinstance(content.get("api"), str) else None


def stop_node(store: Path, *, seconds: float) -> bool | None:
    """Tell the node that uses a store to stop, and wait for its end; False when time is up, None when there is none.

    Raises MaintenanceRefused when the store is used by something else, or by a process that cannot be seen from here.
    """
    user = user_of(store)
    if user is None:
        return None
    number = int(user.rpartition(" ")[2]) if user[-1].isdigit() else 0
    with _lock_file(store) as lock, _process(number) as process:
        if process is None or lock is None or not _has_open(number, lock):
            raise MaintenanceRefused(
                f"{store} is used by {user} on another machine or in another container; stop it where it "
                "was started"
            )
        words = Path(f"/proc/{number}/cmdline").read_bytes().split(b"\0")
        if not any(words[at : at + 2] == list(NODE_WORDS) for at in range(len(words))):
            raise MaintenanceRefused(f"{store} is used by {user}, which is not a node")
        signal.pidfd_send_signal(process, signal.SIGTERM)
        poll = select.poll()
        poll.register(process, select.POLLIN)  # readable once the process has ended
        return bool(poll.poll(seconds * 1_000))


@contextmanager
def _lock_file(store: Path) -> Iterator[int | None]:
    try:
        descriptor = os.open(store / LOCK_NAME, os.O_RDONLY | os.O_CLOEXEC)
    except FileNotFoundError:
        yield None
        return
    try:
        yield descriptor
    finally:
        os.close(descriptor)


def _is_free(descriptor: int) -> bool:
    try:
        fcntl.flock(descriptor, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except OSError:
        return False
    fcntl.flock(descriptor, fcntl.LOCK_UN)
    return True


@contextmanager
def _process(number: int) -> Iterator[int | None]:
    """Hold on to a process, so that its number cannot change hands; None when there is none."""
    try:
        descriptor = os.pidfd_open(number) if number else None
    except OSError:
        descriptor = None
    try:
        yield descriptor
    finally:
        if descriptor is not None:
            os.close(descriptor)


def _has_open(number: int, lock: int) -> bool:
    """Tell whether a process has the lock file open."""
    wanted = os.fstat(lock)
    for path in Path(f"/proc/{number}/fd").glob("*"):
        with suppress(OSError):  # it was closed meanwhile
            found = path.stat()
            if (found.st_dev, found.st_ino) == (wanted.st_dev, wanted.st_ino):
                return True
    return False
