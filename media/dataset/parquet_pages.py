"""Reads the headers of a Parquet file's pages, to learn what they unpack to before `pyarrow` unpacks them.

The sizes in the file's footer cannot be used for that, because `pyarrow` does not hold the pages to them.
Sources: `parquet.thrift` of Apache Parquet, and Thrift's compact protocol.
"""

from typing import IO, Any, Final

_UNPACKED_SIZE, _PACKED_SIZE, _VALUES = 2, 3, 1
_PAGE_KINDS: Final = (5, 7, 8)
"""The fields of a page's header that have the number of its values: for data, a dictionary, and data of version 2."""
_BOOLEANS, _INTEGERS, _BINARY, _STRUCTURE = (1, 2), (4, 5, 6), 8, 12
_DEPTH_MAX: Final = 4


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
