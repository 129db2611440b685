"""Finds out how large the content of an Arrow or Parquet file is when unpacked, before `pyarrow` unpacks it.

`pyarrow` has no call for this. For Arrow, the sizes are read from the compressed messages, whose fields have the
numbers of Arrow's `Message.fbs` and `File.fbs`.

For Parquet, they are read from the headers of the pages. The sizes in the file's footer cannot be used, because
`pyarrow` does not hold the pages to them. Sources: `parquet.thrift` of Apache Parquet, and Thrift's compact protocol.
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

_UNPACKED_SIZE, _PACKED_SIZE, _VALUES = 2, 3, 1
_PAGE_KINDS: Final = (5, 7, 8)
"""The fields of a page's header that have the number of its values: for data, a dictionary, and data of version 2."""
_BOOLEANS, _INTEGERS, _BINARY, _STRUCTURE = (1, 2), (4, 5, 6), 8, 12
_DEPTH_MAX: Final = 4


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


def chunk_size(file: IO[bytes], chunk: Any) -> tuple[int, int]:
    """Return the unpacked bytes and the number of values of one column of a row group. Raise ValueError on damage."""
    start = chunk.data_page_offset
    if chunk.has_dictionary_page and 0 < chunk.dictionary_page_offset < start:
        start = chunk.dictionary_page_offset
    at, size_bytes, values = start, 0, 0
    while chunk.num_values and at < start + chunk.total_compressed_size:
        file.seek(at)
        header = _read_structure(file, depth=0)
        try:
            counts = [header[kind][_VALUES] for kind in _PAGE_KINDS if kind in header]
            if min(header[_UNPACKED_SIZE], header[_PACKED_SIZE], *counts) < 0:
                raise ValueError("a page has a negative size")
            size_bytes, values = size_bytes + header[_UNPACKED_SIZE], values + sum(counts)
            at = file.tell() + header[_PACKED_SIZE]
        except (KeyError, TypeError) as error:
            raise ValueError("the header of a page is malformed") from error
    return size_bytes, values


def _read_structure(file: IO[bytes], *, depth: int) -> dict[int, Any]:
    """Return the integers and the inner structures of a structure, by the numbers of their fields."""
    fields: dict[int, Any] = {}
    number = 0
    while head := _read_byte(file):
        number, kind = number + (head >> 4) if head >> 4 else _read_integer(file), head & 0xF
        if kind in _INTEGERS:
            fields[number] = _read_integer(file)
        elif kind == _STRUCTURE and depth < _DEPTH_MAX:
            fields[number] = _read_structure(file, depth=depth + 1)
        elif kind == _BINARY:
            length = _read_unsigned(file)
            file.seek(file.tell() + length)
        elif kind not in _BOOLEANS:
            raise ValueError("the header of a page is malformed")
    return fields


def _read_integer(file: IO[bytes]) -> int:
    zigzag = _read_unsigned(file)
    return (zigzag >> 1) ^ -(zigzag & 1)


def _read_unsigned(file: IO[bytes]) -> int:
    value = 0
    for shift in range(0, 70, 7):
        byte = _read_byte(file)
        value |= (byte & 0x7F) << shift
        if byte < 0x80:
            return value
    raise ValueError("a number in the header of a page is too long")


def _read_byte(file: IO[bytes]) -> int:
    if not (data := file.read(1)):
        raise ValueError("the header of a page is truncated")
    return data[0]
