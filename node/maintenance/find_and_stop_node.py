"""Finds and stops the local process that has a store open.

The process id in the lock file may come from another container and mean a different process here. A process
is therefore signalled only if it really has the lock file open.
"""

from __future__ import annotations

import json
import os
import select
import signal
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from ...media.files import locks
from ..settings.data_dir import DataDir
from ..store.instance_lock import LOCK_NAME
from .errors import MaintenanceRefused

NODE_WORDS: Final = (b"node", b"start")


def user_of(store: Path) -> str | None:
    """Return a description of the process that has the store open, such as `process 12`, or None."""
    with _lock_file(store) as descriptor:
        if descriptor is None:
            return None
        text = os.pread(descriptor, 32, 0).decode("ascii", "replace").strip()
        number = int(text) if text.isdigit() else 0
        # Try the lock only as a last resort: a node that starts at that moment would fail to get it.
        if not _has_open(number, descriptor) and _is_free(descriptor):
            return None
        return f"process {number}" if number else "another process"


def api_address(layout: DataDir) -> str | None:
    """Return the address of a node's API, from the file that a running node writes into its data directory.

    Returns None if there is no such file or it cannot be read.
    """
    try:
        content = json.loads(layout.run_file.read_bytes())
    except (OSError, ValueError, RecursionError):
        return None
    return content["api"] if isinstance(content, dict) and isinstance(content.get("api"), str) else None


def stop_node(store: Path, *, seconds: float) -> bool | None:
    """Send SIGTERM to the node that uses `store`, and wait up to `seconds` for it to exit.

    Returns True if it exited, False on timeout, and None if no node is running. Raises MaintenanceRefused if
    the process that has the store open is not a node, or runs in another container or on another machine.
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
        locks.lock(descriptor, wait=False, shared=True)
    except OSError:
        return False
    locks.unlock(descriptor)
    return True


@contextmanager
def _process(number: int) -> Iterator[int | None]:
    """Yield a Linux pidfd for the process with id `number`, or None if it cannot be opened.

    Unlike a process id, a pidfd cannot come to refer to another process.
    """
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
    """Return whether the process with id `number` has the lock file open."""
    wanted = os.fstat(lock)
    for path in Path(f"/proc/{number}/fd").glob("*"):
        with suppress(OSError):  # it was closed meanwhile
            found = path.stat()
            if (found.st_dev, found.st_ino) == (wanted.st_dev, wanted.st_ino):
                return True
    return False
