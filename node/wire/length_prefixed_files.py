"""Packs several files into one message or HTTP body, each prefixed with its length as a big-endian u32.

No file names are included, because each file is identified by its SHA-256.
"""

from collections.abc import Iterable
from typing import Final

from facechain.consensus.base.errors import DecodeError

LENGTH_BYTES: Final = 4


def join_objects(files: Iterable[bytes]) -> bytes:
    """Concatenate the files, each prefixed with its length."""
    return b"".join(part for data in files for part in (len(data).to_bytes(LENGTH_BYTES, "big"), data))


def split_objects(body: bytes, *, max_objects: int, max_bytes: int) -> list[bytes]:
    """Split a body of length-prefixed files, each of at most ``max_bytes``.

    Raises:
        DecodeError: there are too many files, one is too long, or the body is truncated.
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


def split_cut_objects(body: bytes, *, max_objects: int) -> tuple[list[bytes], bytes]:
    """Return the whole files of a body that was cut off, and the beginning of the next one."""
    files: list[bytes] = []
    start = LENGTH_BYTES
    while len(files) < max_objects:
        end = start + int.from_bytes(body[start - LENGTH_BYTES : start], "big")
        if end > len(body):
            break
        files.append(body[start:end])
        start = end + LENGTH_BYTES
    return files, body[start:]
