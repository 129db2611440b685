"""Reading a file up to a limit with memory for what is there, not for what would be allowed.

Owns these calls: a plain `read(limit)` reserves the whole limit before it looks at the file.
"""

from __future__ import annotations

import os
from typing import BinaryIO, Final

PIECE_BYTES: Final = 2**16


def read_bounded(file: BinaryIO, max_bytes: int) -> bytes:
    """Return what an open file holds, at most `max_bytes` + 1 bytes, so that a longer one is noticed."""
    first = min(os.fstat(file.fileno()).st_size, max_bytes) + 1
    data = file.read(first)
    if len(data) < first or len(data) > max_bytes:
        return data
    # A pipe, or a file that grows.
    return data + file.read(max_bytes + 1 - len(data))


def read_file(path: str, max_bytes: int) -> bytes:
    """Return what a file holds as `read_bounded` does, in a third of the time when it is small; OSError."""
    descriptor = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    try:
        room = min(os.fstat(descriptor).st_size, max_bytes) + 1
        data = os.read(descriptor, room)
        if len(data) == room - 1 > 0:
            return data
        # A network's file system may give less than there is, and some files do not tell their size.
        while len(data) <= max_bytes and (more := os.read(descriptor, max(PIECE_BYTES, room - len(data)))):
            data += more
        return data
    finally:
        os.close(descriptor)
