"""Finds out how large the compressed messages of an Arrow file are when unpacked, before `pyarrow` unpacks them.

`pyarrow` has no call for this. The numbers of the fields are those of Arrow's `Message.fbs` and `File.fbs`.
"""

import os
import struct
from collections.abc import Iterator
from typing import IO, Any, Final

from .forms import ARROW_FILE_START

_MESSAGE_HEADER: Final = 2
_DICTIONARY_DATA: Final = 1
_BATCH_BUFFERS: Final = 2
_BATCH_COMPRESSION: Final = 3
_FOOTER_BLOCKS: Final = (2, 3)
_BLOCK: Final = struct.Struct("<q16x")
_BUFFER: Final = struct.Struct("<qq")


def unpacked_sizes(file: IO[bytes]) -> Iterator[int]:
    """Yield the size that each compressed message declares. Raise ValueError, or an error of `pyarrow`, on damage."""
    try:
        for message in _messages(file):
            metadata = message.metadata.to_pybytes()
            batch = _follow(metadata, _number(metadata, "<I", 0), _MESSAGE_HEADER)
            if message.type == "dictionary":
                batch = _follow(metadata, batch, _DICTIONARY_DATA)
            if message.type != "schema" and _follow(metadata, batch, _BATCH_COMPRESSION):
                # A compressed buffer starts with its unpacked size, or with -1 if it is stored as it is.
                buffers = _items(metadata, _follow(metadata, batch, _BATCH_BUFFERS), _BUFFER)
                yield sum(max(_number(message.body, "<q", start), size) for start, size in buffers if size)
    except (struct.error, TypeError, EOFError) as error:
        raise ValueError("a message is malformed") from error


def _messages(file: IO[bytes]) -> Iterator[Any]:
    from pyarrow import ipc

    file.seek(0)
    if file.read(len(ARROW_FILE_START)) != ARROW_FILE_START:
        file.seek(0)
        yield from ipc.MessageReader.open_stream(file)
        return
    end = file.seek(-len(ARROW_FILE_START) - 4, os.SEEK_END)
    size = _number(file.read(4), "<I", 0)
    file.seek(end - size)
    footer = file.read(size)
    for field in _FOOTER_BLOCKS:
        for (start,) in _items(footer, _follow(footer, _number(footer, "<I", 0), field), _BLOCK):
            file.seek(start)
            yield ipc.read_message(file)


def _number(data: Any, layout: str, position: int) -> int:
    return int(struct.unpack_from(layout, data, position)[0])


def _follow(data: bytes, table: int, field: int) -> int:
    """Return the position of the table or vector to which a field of a FlatBuffers table leads, or 0 if it is unset."""
    fields, entry = table - _number(data, "<i", table), 4 + 2 * field
    offset = _number(data, "<H", fields + entry) if entry < _number(data, "<H", fields) else 0
    return offset and table + offset + _number(data, "<I", table + offset)


def _items(data: bytes, vector: int, item: struct.Struct) -> Iterator[tuple[int, ...]]:
    count = vector and _number(data, "<I", vector)
    return item.iter_unpack(data[vector + 4 : vector + 4 + count * item.size])
