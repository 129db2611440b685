"""Reads files up to a size limit, allocating memory only for the bytes that are there.

A plain `read(limit)` would allocate the whole limit, however small the file is.
"""

import os
from typing import BinaryIO, Final

from facechain.system.file_access import open_descriptor

MAX_FILE_BYTES: Final = 192 * 2**20
"""Maximum size of an input file, such as an image, that is read into memory."""

PIECE_BYTES: Final = 2**16


def read_bounded(file: BinaryIO, max_bytes: int) -> bytes:
    """Read an open file, but stop one byte past the size limit `max_bytes`.

    A result longer than `max_bytes` shows the caller that the file is too large.
    """
    first = min(os.fstat(file.fileno()).st_size, max_bytes) + 1
    data = file.read(first)
    if len(data) < first or len(data) > max_bytes:
        return data
    # There is more than the reported size: this is a pipe, or a file that is growing.
    return data + file.read(max_bytes + 1 - len(data))


def read_file(path: str, max_bytes: int) -> bytes:
    """Read the file at `path`, but stop soon after `max_bytes`. May raise OSError.

    A result longer than `max_bytes` shows the caller that the file is too large. For small files, this is
    three times as fast as `read_bounded`.
    """
    descriptor = open_descriptor(path, os.O_RDONLY)
    try:
        wanted_bytes = min(os.fstat(descriptor).st_size, max_bytes) + 1
        data = os.read(descriptor, wanted_bytes)
        if len(data) == wanted_bytes - 1 > 0:
            return data
        # Network file systems may return short reads, and some files do not report their size.
        while len(data) <= max_bytes and (
            more := os.read(descriptor, max(PIECE_BYTES, wanted_bytes - len(data)))
        ):
            data += more
        return data
    finally:
        os.close(descriptor)
