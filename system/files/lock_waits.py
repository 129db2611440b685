"""Waits for a lock in a way that the user can see and interrupt, and that ends."""

import logging
import threading
import time
from collections.abc import Callable
from concurrent.futures import CancelledError
from contextvars import ContextVar
from pathlib import Path
from typing import Final

from facechain.system.file_locks import RETRY_SECONDS

QUIET_SECONDS: Final = 2.0
"""A shorter wait is normal, and is not reported."""
WAIT_SECONDS_MAX: Final = 120.0
_FIRST_PAUSE_SECONDS: Final = 0.001

cancellation: Final[ContextVar[threading.Event | None]] = ContextVar("cancellation", default=None)
"""Set in a worker thread, which Ctrl-C does not reach. The event says that its caller no longer wants the result."""

_log: Final = logging.getLogger(__name__)


def wait_for_lock[T](path: Path, take: Callable[[], T]) -> T:
    """Call `take` until it no longer raises BlockingIOError. `path` is the file that the lock protects.

    Raises:
        TimeoutError: the lock was still taken after `WAIT_SECONDS_MAX`.
        CancelledError: the caller of this worker thread was cancelled.
    """
    started, pause, has_reported = time.monotonic(), _FIRST_PAUSE_SECONDS, False
    cancelled = cancellation.get() or threading.Event()
    while True:
        try:
            return take()
        except BlockingIOError:
            waited = time.monotonic() - started
        if waited >= QUIET_SECONDS and not has_reported:
            _log.warning("Waiting for another facechain process to finish using %s", path)
            has_reported = True
        if waited >= WAIT_SECONDS_MAX:
            raise TimeoutError(
                f"another process has kept {path} locked for {WAIT_SECONDS_MAX:.0f} seconds; "
                "resume or end that process, and run the command again"
            )
        if has_reported and cancelled.is_set():
            raise CancelledError
        time.sleep(pause)
        pause = min(2 * pause, RETRY_SECONDS)
