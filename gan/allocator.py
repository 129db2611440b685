"""How the C library's allocator keeps memory that is not in use: for a process that computes on a CPU.

Each layer of a network wants some MiB for a moment. By default glibc gives them back to the system, which clears them again
for the next layer; that takes up to a tenth of the time. A node wants the contrary (`node/allocator.py`).
"""

from __future__ import annotations

import ctypes
from contextlib import suppress

M_TRIM_THRESHOLD = -1
M_MMAP_THRESHOLD = -3
M_MMAP_MAX = -4
"""Numbers of mallopt(3)."""
SETTINGS = ((M_MMAP_THRESHOLD, 2**25), (M_TRIM_THRESHOLD, 2**29))
"""Blocks below 32 MiB, which is the most that older versions take, stay until 512 MiB of them are free in a row."""
TRAINING_SETTINGS = ((M_MMAP_MAX, 0), (M_TRIM_THRESHOLD, 2**31 - 1))
"""Blocks of any size stay, until 2 GiB of them are free in a row."""


def keep_freed_memory() -> None:
    """Let what is freed stay with the process, where the C library has such settings (musl and macOS have none)."""
    _set(SETTINGS)


def keep_large_blocks() -> None:
    """The same for a training, whose every step asks again for all that the one before has freed."""
    _set(TRAINING_SETTINGS)


def _set(settings: tuple[tuple[int, int], ...]) -> None:
    with suppress(AttributeError, OSError):
        mallopt = ctypes.CDLL(None).mallopt
        for option, value in settings:
            mallopt(option, value)
