"""Tells Linux, macOS and Windows apart, and refuses what the running system cannot do."""

import codecs
import io
import os
import sys
from typing import Final, Literal

from facechain.consensus.base.exit_codes import ExitCode

from .errors import ExplainedError


def _has_posix_calls() -> bool:
    try:
        import fcntl  # noqa: F401
    except ImportError:
        return False
    return True


if sys.platform == "win32":  # a literal, so that type checkers skip the calls that Windows lacks
    IS_POSIX: Final[Literal[False]] = False  # noqa: PYI064 - mypy narrows only on the explicit type
else:
    IS_POSIX: Final = _has_posix_calls()
    """Whether the system has the calls of Linux and macOS, such as file locks, user ids and `fork`."""

IS_LINUX: Final[bool] = IS_POSIX and sys.platform.startswith("linux")

HAS_BUILT_IN_DESKTOP: Final[bool] = not IS_POSIX or sys.platform.startswith("darwin")
"""Whether programs can show a window without an X11 or Wayland display, as on macOS and Windows."""

_ESCAPE: Final = "facechain-escape"


class UnsupportedSystemError(ExplainedError):
    """A command or function cannot run on this operating system."""

    exit_code = ExitCode.REFUSED

    def __init__(self, what: str, *, advice: str = "on Windows, run it in WSL") -> None:
        """Report that `what`, such as the name of a command, needs Linux or macOS."""
        super().__init__(f"{what} needs Linux or macOS", advice=advice)


def host_name() -> str:
    """Return the name of this machine or container."""
    return os.uname().nodename if IS_POSIX else os.environ.get("COMPUTERNAME", "")


def escape_unwritable_output() -> None:
    """Escape the characters that the output's encoding lacks, such as those of a title in another script.

    On Windows, redirected output is written as UTF-8, because the default code page lacks so many.
    """
    codecs.register_error(_ESCAPE, _escape)
    for stream in (sys.stdout, sys.stderr):
        if not isinstance(stream, io.TextIOWrapper):
            continue
        if not IS_POSIX:
            stream.reconfigure(encoding="utf-8", errors="backslashreplace")
        elif stream is sys.stdout:  # Python escapes stderr by itself
            stream.reconfigure(errors=_ESCAPE)


def _escape(
    error: UnicodeEncodeError | UnicodeDecodeError | UnicodeTranslateError,
) -> tuple[str | bytes, int]:
    """Write the undecodable bytes of a file name as they were, and escape any other character."""
    try:
        return codecs.lookup_error("surrogateescape")(error)
    except UnicodeError:
        return codecs.backslashreplace_errors(error)
