"""Files one after the other in one body, each behind its length as u32 big-endian.

Owns the form only. Files have no names in it: each is known by its SHA-256.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from ...consensus.base.errors import DecodeError

LENGTH_BYTES: Final = 4


def join_objects(files: Iterable[bytes]) -> bytes:
    """Return the files in one body."""
    return b"".join(part for data in files for part in (len(data).to_bytes(LENGTH_BYTES, "big"), data))


def split_objects(body: bytes, *, max_objects: int, max_bytes: int) -> list[bytes]:
    """Return the files of a body, none of them longer than ``max_bytes``.

    Raises:
        DecodeError: too many files, one that is too long, or a body that ends within one.
    """
    files: list[bytes] = []
    position = 0
    while position < len(body):
        start = position + LENGTH_BYTES
        length = int.from_bytes(body[position:start], "big")
        if len(files) == max_objects:
            raise DecodeError("objects", expected=f"at most {max_objects}", got="more")
        if length > max_bytes or start + length > len(body):
            raise DecodeError(
                f"object {len(files)}",
                expected=f"a length up to {max_bytes} and that many bytes",
                got=f"length {length} and {max(len(body) - start, 0)} bytes",
            )
        files.append(body[start : start + length])
        position = start + length
    return files
