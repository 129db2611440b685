"""Finds and stops the local process that has a store open.

The process id in the lock file may come from another container and mean a different process here. A process
is therefore signalled only if it really has the lock file open.
"""

import os
import signal
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import pairwise
from pathlib import Path
from typing import Final

from facechain.consensus.base.bounded_json import parse_json
from facechain.node.store.instance_lock import LOCK_NAME
from facechain.system.data_dir import DataDir
from facechain.system.file_access import open_descriptor
from facechain.system.file_locks import lock, unlock
from facechain.system.processes import ProcessId, wait_for_end

from .errors import MaintenanceRefused

NODE_WORDS: Final = (b"node", b"start")


def process_using_store(store: Path) -> str | None:
    """Return a description of the process that has the store open, such as `process 12`, or None."""
    with _lock_file(store) as descriptor:
        if descriptor is None:
            return None
        text = os.read(descriptor, 32).decode("ascii", "replace").strip()
        number = int(text) if text.isdigit() else 0
        # This process has just opened the file, so for its own id, only the lock itself can tell.
        has_it_open = number != os.getpid() and _holder(number, descriptor) is not None
        # Try the lock only as a last resort: a node that starts at that moment would fail to get it.
        if not has_it_open and _is_free(descriptor):
            return None
        return f"process {number}" if number else "another process"


def api_address(layout: DataDir) -> str | None:
    """Return the address of a node's API, from the file that a running node writes into its data directory.

    Returns None if there is no such file or it cannot be read.
    """
    try:
        content = parse_json(layout.run_file.read_bytes())
    except OSError, ValueError, RecursionError:
        return None
    return content["api"] if isinstance(content, dict) and isinstance(content.get("api"), str) else None


def stop_node(store: Path, *, seconds: float) -> bool | None:
    """Send SIGTERM to the node that uses `store`, and wait up to `seconds` for it to exit.

    Returns True if it exited, False on timeout, and None if no node is running. Raises MaintenanceRefused if
    the process that has the store open is not a node, or runs in another container or on another machine.
    """
    user = process_using_store(store)
    if user is None:
        return None
    number = int(user.rpartition(" ")[2]) if user[-1].isdigit() else 0
    with _lock_file(store) as descriptor:
        process = None if descriptor is None else _holder(number, descriptor)
    if process is None:
        raise MaintenanceRefused(
            f"{store} is in use by {user} on another machine or in another container",
            advice="stop it where it was started",
        )
    if NODE_WORDS not in pairwise(map(os.fsencode, process.arguments())):
        raise MaintenanceRefused(f"{store} is in use by {user}, which is not a node")
    process.send_signal(signal.SIGTERM)
    return not wait_for_end([process], seconds=seconds)


@contextmanager
def _lock_file(store: Path) -> Iterator[int | None]:
    try:
        descriptor = open_descriptor(store / LOCK_NAME, os.O_RDONLY)
    except FileNotFoundError:
        yield None
        return
    try:
        yield descriptor
    finally:
        os.close(descriptor)


def _is_free(descriptor: int) -> bool:
    try:
        lock(descriptor, wait=False, shared=True)
    except OSError:
        return False
    unlock(descriptor)
    return True


def _holder(number: int, descriptor: int) -> ProcessId | None:
    """Return the process with id `number`, if it has the lock file open that `descriptor` refers to."""
    process = ProcessId.of(number) if number else None
    return process if process is not None and process.has_open(descriptor) else None
