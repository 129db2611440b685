"""Adapts the `facechain` command's own process to the way in which it was started.

These functions change the whole process, so the library never calls them.
"""

import os
import sys
from contextlib import suppress
from typing import Final, TextIO

from .platforms import IS_POSIX

NO_HOME: Final = "/nonexistent"
"""The home folder that Debian gives to users who have none."""


def limit_blas_threads() -> None:
    """Make OpenBLAS compute on one thread, unless the user has chosen a number. Call this before NumPy is loaded.

    NumPy, SciPy and OpenCV each have a copy of OpenBLAS, and each copy would start a thread for every core of the
    host, with about 40 MB of address space. PyTorch does not read this variable.
    """
    if not (os.environ.get("OPENBLAS_NUM_THREADS") or os.environ.get("OMP_NUM_THREADS")):
        os.environ["OPENBLAS_NUM_THREADS"] = "1"


def replace_unknown_home() -> None:
    """Give a user without a home folder one that does not exist, so that only writing there fails.

    A container that runs under an arbitrary user id has no home, and libraries raise errors as soon as they ask for it.
    """
    if IS_POSIX and os.path.expanduser("~") == "~":  # noqa: PTH111 - Path would raise
        os.environ["HOME"] = NO_HOME


def is_in_missing_home(path: object) -> bool:
    """Return whether `path` is, or is inside, this user's home folder, and that folder does not exist."""
    home = os.path.expanduser("~")  # noqa: PTH111 - as above
    return f"{path}{os.sep}".startswith(home + os.sep) and not os.path.isdir(home)  # noqa: PTH112


def open_closed_streams() -> None:
    """Connect standard input, output and error to the null device if they are closed.

    Otherwise the next file that is opened would get the free descriptor, and libraries would print into that file.
    """
    for name, mode in (("stdin", "r"), ("stdout", "w"), ("stderr", "w")):
        if getattr(sys, name) is None:
            stream = open(os.devnull, mode, encoding="utf-8", errors="backslashreplace")  # noqa: PTH123, SIM115
            os.set_inheritable(stream.fileno(), True)  # noqa: FBT003 - it takes no keywords
            setattr(sys, name, stream)


def drop_unwritable_output(stream: TextIO) -> None:
    """Flush a standard stream, and discard what cannot be written. Python would otherwise exit with code 120."""
    try:
        stream.flush()
    except OSError:
        with suppress(OSError), open(os.devnull, "wb") as nothing:  # noqa: PTH123
            os.dup2(nothing.fileno(), stream.fileno())
