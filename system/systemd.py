"""Tells systemd when a service is ready, and gives the lines in its journal a priority.

The protocols are those of sd_notify(3), sd-daemon(3) and systemd.exec(5). Outside a unit, their variables are not
set, and nothing here has an effect.
"""

import os
import sys
from contextlib import suppress
from enum import IntEnum
from typing import TYPE_CHECKING, Final

from .platforms import IS_POSIX

if TYPE_CHECKING:
    from pathlib import Path

NOTIFY_SECONDS: Final = 30


class Priority(IntEnum):
    """The priorities of syslog, by which `journalctl --priority` selects lines."""

    CRITICAL = 2
    ERROR = 3
    WARNING = 4
    INFO = 6
    DEBUG = 7


def notify_ready() -> None:
    """Tell systemd that the service is ready.

    For a unit with `Type=notify`, `systemctl start` waits for this notification.
    """
    address = os.environ.get("NOTIFY_SOCKET", "")
    if IS_POSIX and address.startswith(("/", "@")):
        import socket

        # The variable may be inherited from a service manager that this process cannot reach.
        with suppress(OSError), socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
            manager.settimeout(NOTIFY_SECONDS)
            manager.sendto(b"READY=1", "\0" + address[1:] if address[0] == "@" else address)


def with_priority(text: str, priority: Priority) -> str:
    """Prepare text for standard error. If that is the journal, each line gets a prefix, which the journal removes."""
    if not _is_journal():
        return text
    return "\n".join(f"<{priority:d}>{line}" for line in text.split("\n"))


def unit_of_credential(file: Path) -> str | None:
    """Return the name of the unit to which systemd has given `file` as a credential, or None for any other file."""
    from pathlib import Path  # `--help` loads this module

    folder = os.environ.get("CREDENTIALS_DIRECTORY")
    return file.parent.name if folder and file.parent == Path(folder) else None


def _is_journal() -> bool:
    """Return whether standard error is connected to the systemd journal.

    It is not enough that JOURNAL_STREAM is set, because a process inherits that variable even if its standard
    error is redirected.
    """
    if stream := os.environ.get("JOURNAL_STREAM"):
        with suppress(AttributeError, OSError, ValueError):  # it is closed, or a buffer
            found = os.fstat(sys.stderr.fileno())
            return stream == f"{found.st_dev}:{found.st_ino}"
    return False
