"""Tunes glibc's malloc so that a long-running node returns freed memory to the system.

Block bodies of many MiB are allocated and freed in several threads. By default glibc then raises its mmap
threshold to 32 MiB and gives each thread an arena, so freed memory stays with the process in fragments (489
MiB instead of 243 in `bench_node_memory`).
"""

from __future__ import annotations

import ctypes
import logging
from typing import Final

M_TRIM_THRESHOLD: Final = -1
M_MMAP_THRESHOLD: Final = -3
M_ARENA_MAX: Final = -8
"""The parameter number with which mallopt(3) limits the number of malloc arenas."""

LARGE_BYTES: Final = 384 * 2**10
"""The mmap threshold: allocations of at least this size get their own mapping.

It is above the 256 KiB buffer that asyncio allocates for each TLS read, which would cost 23 µs instead of 0.4
if mapped.
"""

SETTINGS: Final = (
    (M_MMAP_THRESHOLD, LARGE_BYTES),
    (M_TRIM_THRESHOLD, 2**20),
    (M_ARENA_MAX, 2),
)

_log = logging.getLogger(__name__)


def tune_malloc() -> bool:
    """Configure malloc to return large allocations to the system when they are freed.

    Call this before starting threads. Return False if the C library lacks these settings (musl, macOS); the
    node then works but uses more memory.
    """
    try:
        mallopt = ctypes.CDLL(None).mallopt
    except (AttributeError, OSError):
        _log.debug("the C library has no mallopt: its default allocator settings are used")
        return False
    return all(mallopt(option, value) == 1 for option, value in SETTINGS)
