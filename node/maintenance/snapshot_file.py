"""Reads and writes the snapshot file format: a magic line, then frames (kind, length, content), then a checksum.

The checksum detects truncation and accidental damage only. `snapshot.py` verifies the frames' contents.
"""

import hashlib
import os
import struct
from collections.abc import Iterator
from enum import IntEnum
from typing import BinaryIO, Final

from facechain.consensus.base.errors import DecodeError
from facechain.node.index.chain_index import BODY_DECODE_BYTES_MAX

MAGIC: Final = b"facechain snapshot 1\n"
_FRAME: Final = struct.Struct(">BQ")


class SnapshotFrame(IntEnum):
    """The kinds of frame, the length-prefixed pieces of which a snapshot file consists."""

    GENESIS = 1
    """A frame with the encoded genesis, which defines the network."""
    TARGET = 2
    """A frame that identifies the snapshot's last block by its height (u64), its hash and its state root."""
    HEADER = 3
    """A frame with one signed block header. These frames come in order of height, starting at 1."""
    ENTRY = 4
    """A frame with one entry of the ledger state, as the MessagePack array [table name, key, value]."""
    BODY = 5
    """A block body. Bodies come in order of height."""
    END = 6
    """The file's last frame. It contains a checksum: the SHA-256 of all bytes before it."""
    ROW = 7
    """One row of the image index, which only a snapshot of a pruned chain needs: MessagePack [table, key, value]."""
    DROPPED = 8
    """A pruned block body: its statements without their image records.

    These frames come in order of height, starting at 1, and before the `BODY` frames.
    """


_KINDS: Final = frozenset(map(int, SnapshotFrame))


class SnapshotWriter:
    """Writes the frames of a snapshot file, and computes its checksum."""

    def __init__(self, file: BinaryIO) -> None:
        """Start a snapshot in `file` by writing `MAGIC`, the line that identifies the format."""
        self._file = file
        self._digest = hashlib.sha256()
        self._write(MAGIC)

    def _write(self, data: bytes) -> None:
        self._file.write(data)
        self._digest.update(data)

    def put(self, kind: SnapshotFrame, content: bytes) -> None:
        """Append a frame."""
        self._write(_FRAME.pack(kind, len(content)))
        self._write(content)

    def end(self) -> None:
        """Append the checksum."""
        self.put(SnapshotFrame.END, self._digest.digest())


def read_frames(file: BinaryIO) -> Iterator[tuple[SnapshotFrame, bytes]]:
    """Yield the (kind, content) of each frame, then verify the checksum.

    Raises DecodeError if the file is not a snapshot, or is truncated or damaged.

    `file` must be seekable. Each frame's length is compared with the remaining file size before it is read,
    so that a forged length cannot allocate much memory.
    """
    digest = hashlib.sha256()
    left = file.seek(0, os.SEEK_END)
    file.seek(0)

    def take(size: int) -> bytes:
        nonlocal left
        data = file.read(size) if size <= left else b""
        if len(data) != size:
            raise DecodeError("snapshot", expected=f"{size} more bytes", got="the end of the file")
        left -= size
        return data

    if left < len(MAGIC) or take(len(MAGIC)) != MAGIC:
        raise DecodeError("snapshot", expected=repr(MAGIC.decode().strip()), got="other content")
    digest.update(MAGIC)
    while True:
        head = take(_FRAME.size)
        number, size = _FRAME.unpack(head)
        if number not in _KINDS or size > BODY_DECODE_BYTES_MAX:
            raise DecodeError("snapshot frame", expected="a known kind and length", got=f"{number}, {size}")
        content = take(size)
        if number == SnapshotFrame.END:
            break
        yield SnapshotFrame(number), content
        digest.update(head)
        digest.update(content)
    if content != digest.digest():
        raise DecodeError("snapshot checksum", expected=content.hex(), got=digest.hexdigest())
    if file.read(1):
        raise DecodeError("snapshot", expected="the end after the checksum", got="more bytes")
