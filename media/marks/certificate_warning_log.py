"""Logs a lasting problem with a signing certificate once a day, however many parts of a process notice it."""

import logging
import time
from collections.abc import Hashable
from typing import Final

from facechain.system.processes import process_wide_lock

REMINDER_SECONDS: Final = 86_400.0
"""How often the log repeats the same message about a certificate."""

_log: Final = logging.getLogger("facechain.marking")
_lock: Final = process_wide_lock()
_logged_at: Final[dict[tuple[Hashable, str], float]] = {}


def log_daily(level: int, message: str, *, about: Hashable) -> None:
    """Log `message`, unless this process has logged the same message for the key `about` within the last day."""
    with _lock:
        now, last = time.monotonic(), _logged_at.get((about, message))
        if last is not None and now < last + REMINDER_SECONDS:
            return
        _logged_at[about, message] = now
    _log.log(level, "%s", message)
