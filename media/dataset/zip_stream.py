"""Writes a zip archive as a stream, so that a client can download it while it is being built.

Python's `zipfile` keeps an object in memory for each entry. On a stream, it also writes an entry's size after
its data, which some programs cannot read. This module keeps the central directory in memory in compressed
form. The directory is written last, so no program mistakes a truncated archive for a complete one.

Source: PKWARE's APPNOTE.TXT 6.3, sections 4.3 and 4.5.3.
"""

import struct
import time
import zlib
from collections.abc import Callable, Iterable, Iterator
from typing import Final

SIZE_LIMIT: Final = 0xFFFF_FFFF
COUNT_LIMIT: Final = 0xFFFF
"""From these values on, an offset or a number of entries needs the extension ZIP64."""

_PACKED_PIECE_BYTES: Final = 2**13
_STORED: Final = 0
_DEFLATED: Final = 8
_VERSION: Final = 20
_VERSION_64: Final = 45
_UTF_8_NAME: Final = 0x800
_MADE_ON_UNIX: Final = 3 << 8
_FILE_MODE: Final = 0o100644 << 16
_FIRST_SECOND, _LAST_SECOND = 315_532_800, 4_354_819_199
"""The years 1980 to 2107, which the format can state."""
_ENTRY: Final = struct.Struct("<HHHHIIIH")


class DeflatedFile:
    """A file that grows in memory in compressed form, until it is added to an archive."""

    def __init__(self) -> None:
        self._compressor = zlib.compressobj(wbits=-zlib.MAX_WBITS)
        self._packed = bytearray()
        self.crc = self.size_bytes = 0

    def write(self, data: bytes) -> None:
        self._packed += self._compressor.compress(data)
        self.crc, self.size_bytes = zlib.crc32(data, self.crc), self.size_bytes + len(data)

    def finish(self) -> bytes:
        """Return the compressed file. Call this once."""
        return bytes(self._packed) + self._compressor.flush()

    def unpacked(self) -> Iterator[bytes]:
        """Yield the uncompressed content in non-empty pieces. Call this instead of `finish`."""
        self._packed += self._compressor.flush()
        decompressor = zlib.decompressobj(wbits=-zlib.MAX_WBITS)
        for start in range(0, len(self._packed), _PACKED_PIECE_BYTES):
            if piece := decompressor.decompress(self._packed[start : start + _PACKED_PIECE_BYTES]):
                yield piece


class ZipStream:
    """Builds a zip archive piece by piece. Each file must be under 4 GiB.

    Each method returns the next bytes of the archive, which the caller must write in that order.
    """

    def __init__(self, time_ms: int) -> None:
        """All files get the time `time_ms`, in UTC."""
        moment = time.gmtime(min(max(time_ms // 1000, _FIRST_SECOND), _LAST_SECOND))
        self._time = moment.tm_hour << 11 | moment.tm_min << 5 | moment.tm_sec // 2
        self._date = (moment.tm_year - 1980) << 9 | moment.tm_mon << 5 | moment.tm_mday
        self._directory = DeflatedFile()
        self._count = self._offset = 0

    def add(self, name: str, data: bytes) -> bytes:
        """Return the entry of a file that is stored as it is."""
        return self._header(name, _STORED, len(data), zlib.crc32(data), len(data)) + data

    def add_pieces(self, name: str, read: Callable[[], Iterable[bytes]]) -> Iterator[bytes]:
        """Yield the zip entry of a large file, in pieces.

        `read` is called twice, because the file's checksum must be written before its data.
        """
        crc = size_bytes = 0
        for piece in read():
            crc, size_bytes = zlib.crc32(piece, crc), size_bytes + len(piece)
        yield self._header(name, _STORED, size_bytes, crc, size_bytes)
        yield from read()

    def add_deflated(self, name: str, file: DeflatedFile) -> bytes:
        """Return the entry of a compressed file."""
        packed = file.finish()
        return self._header(name, _DEFLATED, len(packed), file.crc, file.size_bytes) + packed

    def _header(self, name: str, method: int, packed_bytes: int, crc: int, size_bytes: int) -> bytes:
        path, is_far, flags = name.encode(), self._offset >= SIZE_LIMIT, 0 if name.isascii() else _UTF_8_NAME
        fields = _ENTRY.pack(flags, method, self._time, self._date, crc, packed_bytes, size_bytes, len(path))
        version = _VERSION_64 if is_far else _VERSION
        extra = struct.pack("<HHQ", 1, 8, self._offset) if is_far else b""
        entry = b"PK\1\2" + struct.pack("<HH", _MADE_ON_UNIX | version, version) + fields
        entry += struct.pack("<HHHHII", len(extra), 0, 0, 0, _FILE_MODE, _short(self._offset))
        self._directory.write(entry + path + extra)
        header = b"".join((b"PK\3\4", struct.pack("<H", version), fields, b"\0\0", path))
        self._count, self._offset = self._count + 1, self._offset + len(header) + packed_bytes
        return header

    def finish(self) -> Iterator[bytes]:
        """Yield the directory, which ends the archive."""
        count, size, start = self._count, self._directory.size_bytes, self._offset
        yield from self._directory.unpacked()
        if count >= COUNT_LIMIT or max(size, start) >= SIZE_LIMIT:
            versions = (_MADE_ON_UNIX | _VERSION_64, _VERSION_64)
            yield b"PK\6\6" + struct.pack("<QHHIIQQQQ", 44, *versions, 0, 0, count, count, size, start)
            yield b"PK\6\7" + struct.pack("<IQI", 0, start + size, 1)
        listed = min(count, COUNT_LIMIT)
        yield b"PK\5\6" + struct.pack("<HHHHIIH", 0, 0, listed, listed, _short(size), _short(start), 0)


def _short(value: int) -> int:
    """Return a value for a field of 32 bits, or the mark that ZIP64 has it."""
    return value if value < SIZE_LIMIT else 0xFFFF_FFFF
