"""Gives a maintenance tool a process id that no other reader of the store has.

LMDB identifies readers by process id, and processes in different containers can have the same id, especially
1. Whichever opens the store second then cannot read it. A tool that is process 1, or whose id is in use,
therefore continues in a forked child.
"""

import os
import signal
from pathlib import Path
from typing import Final

from facechain.node.store.errors import StoreBusy
from facechain.system.file_access import open_descriptor
from facechain.system.file_locks import lock_byte
from facechain.system.processes import fork
from facechain.system.signals import posix_signal

LOCK_FILE: Final = "lock.mdb"
"""LMDB's lock file. Each reading process locks the byte at the offset of its process id."""
FIRST_PROCESS: Final = 1
TRIES_MAX: Final = 64
_TAKEN: Final = 75
"""Exit status (EX_TEMPFAIL) of a forked child that finds its own process id used by another reader of the store.

The parent then forks again. No command exits with this status, so it cannot be mistaken for a result.
"""


def take_free_id(folder: Path) -> None:
    """Fork, if necessary, until this process has an id that no other reader of the store in `folder` has.

    LMDB tells readers apart by process id, but processes in different containers can have the same id.

    After a fork, only the child returns, and the parent exits with the child's status. Call this before
    printing anything or starting threads. Raises StoreBusy if no id is free.
    """
    if os.getpid() != FIRST_PROCESS and not is_taken(folder, os.getpid()):
        return
    for _ in range(TRIES_MAX):
        child = fork()
        if not child:
            if is_taken(folder, os.getpid()):
                os._exit(_TAKEN)
            return
        status = _wait(child)
        if status != _TAKEN:
            os._exit(status)
    raise StoreBusy(
        f"cannot read {folder}: all {TRIES_MAX} process ids that were tried are in use by other readers",
        advice="try again",
    )


def is_taken(folder: Path, process_id: int) -> bool:
    """Return whether another process is reading the store under this process id."""
    try:
        descriptor = open_descriptor(folder / LOCK_FILE, os.O_RDWR)
    except OSError:
        return False
    try:
        lock_byte(descriptor, process_id)
    except OSError:
        return True
    finally:
        os.close(descriptor)
    return False


def _wait(child: int) -> int:
    """Wait for a child process, forwarding SIGTERM and SIGHUP to it, and return its exit status."""
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # a terminal sends it to both
    for number in (signal.SIGTERM, posix_signal("SIGHUP")):
        signal.signal(number, lambda got, _frame: os.kill(child, got))
    _, status = os.waitpid(child, 0)
    code = os.waitstatus_to_exitcode(status)
    return code if code >= 0 else 128 - code
