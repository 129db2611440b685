"""Parses and builds the directories (IFDs) of a TIFF structure, the format also used by EXIF and JPEG's MPF index.

Fields and directories that point outside the data are skipped.
Sources: TIFF 6.0, section 2; BigTIFF; EXIF 2.32, section 4.6.3.
"""

import struct
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from types import MappingProxyType
from typing import Final, NamedTuple

BYTE: Final = 1
ASCII: Final = 2
SHORT: Final = 3
LONG: Final = 4
UNDEFINED: Final = 7
_TYPES_BY_SIZE: Final = {1: (1, 2, 6, 7, 129), 2: (3, 8), 4: (4, 9, 11, 13), 8: (5, 10, 12, 16, 17, 18)}
TYPE_BYTES: Final[Mapping[int, int]] = MappingProxyType(
    {kind: size for size, kinds in _TYPES_BY_SIZE.items() for kind in kinds}
)
"""The size in bytes of one value of each TIFF field type, by the type's number."""
XMP_TAG: Final = 700
C2PA_TAG: Final = 52_545
SUBDIRECTORIES: Final = frozenset({0x8769, 0x8825, 0xA005})
"""Tags that point to the EXIF, GPS and interoperability directories."""

FIELDS_MAX: Final = 1_024
"""Maximum number of fields read from one TIFF directory."""
DIRECTORIES_MAX: Final = 1_024

_HEADERS: Final = {
    b"II*\0": ("<", False),
    b"MM\0*": (">", False),
    b"II+\0": ("<", True),
    b"MM\0+": (">", True),
}


class TiffField(NamedTuple):
    """One entry of a TIFF directory, with the byte range of its value."""

    tag: int
    type: int
    at: int
    """The offset of the directory entry itself."""
    start: int
    """The offset of the field's value, which is inside the entry if it fits there."""
    end: int


@dataclass(frozen=True, slots=True, kw_only=True)
class Directory:
    """One TIFF image file directory (IFD). `at` is its offset, and `following` the offset of the next one."""

    at: int
    end: int
    """The offset just past the directory, including its pointer to the next one."""
    fields: Mapping[int, TiffField]
    following: int

    @property
    def is_manifest_only(self) -> bool:
        """Whether this TIFF directory holds only a signed C2PA manifest, and is therefore not a page with an image."""
        return self.fields.keys() == {C2PA_TAG}


@dataclass(frozen=True, slots=True, kw_only=True)
class Tiff:
    """A TIFF or BigTIFF structure, with methods to read and encode its directories."""

    data: bytes
    order: str
    """The byte order as a `struct` prefix: `<` or `>`."""
    is_big: bool

    @classmethod
    def of(cls, data: bytes) -> Tiff | None:
        """Parse the TIFF header of `data`, or return None if it has none."""
        header = _HEADERS.get(data[:4])
        return None if header is None else cls(data=data, order=header[0], is_big=header[1])

    @property
    def word_bytes(self) -> int:
        """The size of a file offset in bytes: 4 in TIFF, and 8 in BigTIFF.

        The same number is also the byte offset at which the header stores its pointer to the first directory.
        """
        return 8 if self.is_big else 4

    @property
    def entry_bytes(self) -> int:
        """The size of one directory entry."""
        return 4 + 2 * self.word_bytes

    def number(self, start: int, size: int) -> int:
        """Read an unsigned integer of `size` bytes at the offset `start`."""
        return int.from_bytes(self.data[start : start + size], "little" if self.order == "<" else "big")

    def first_number(self, field: TiffField) -> int:
        """Return the first value of an integer field."""
        return self.number(field.start, TYPE_BYTES[field.type])

    def value(self, field: TiffField) -> bytes:
        """Return the bytes of a field's value."""
        return self.data[field.start : field.end]

    def word(self, number: int) -> bytes:
        """Encode an offset or a count in this file's byte order and word size."""
        return struct.pack(self.order + ("Q" if self.is_big else "I"), number)

    def entry(self, tag: int, kind: int, size: int, value: bytes) -> bytes:
        """Encode a TIFF directory entry of the field type `kind`, for a value of `size` bytes.

        Pass the value itself as `value` if it fits into the entry, and its encoded file offset if it does
        not.
        """
        head = struct.pack(self.order + "HH", tag, kind) + self.word(size // TYPE_BYTES[kind])
        return head + value.ljust(self.word_bytes, b"\0")

    def table(self, entries: Mapping[int, bytes], following: int) -> bytes:
        """Encode a directory from its encoded entries, keyed by tag, and the offset of the next directory."""
        count = struct.pack(self.order + ("Q" if self.is_big else "H"), len(entries))
        return count + b"".join(entries[tag] for tag in sorted(entries)) + self.word(following)

    def entries(self, directory: Directory) -> dict[int, bytes]:
        """Return the raw bytes of a directory's entries, keyed by tag."""
        return {
            tag: self.data[item.at : item.at + self.entry_bytes] for tag, item in directory.fields.items()
        }

    def directory(self, at: int) -> Directory:
        """Read the directory at an offset."""
        word, head = self.word_bytes, 8 if self.is_big else 2
        count = min(self.number(at, head), FIELDS_MAX, max(len(self.data) - at - head, 0) // self.entry_bytes)
        end = at + head + count * self.entry_bytes
        fields = {}
        for entry in range(at + head, end, self.entry_bytes):
            tag, kind = struct.unpack_from(self.order + "HH", self.data, entry)
            size = self.number(entry + 4, word) * TYPE_BYTES.get(kind, 0)
            start = entry + 4 + word if size <= word else self.number(entry + 4 + word, word)
            if kind in TYPE_BYTES and start + size <= len(self.data):
                fields[tag] = TiffField(tag, kind, entry, start, start + size)
        return Directory(at=at, end=end + word, fields=fields, following=self.number(end, word))

    def pages(self) -> Iterator[Directory]:
        """Yield the table of tags (directory) of each page of the TIFF, in order.

        Each directory points to the next. If a damaged file points back to an earlier one, the iteration
        stops.
        """
        at, seen = self.number(self.word_bytes, self.word_bytes), {0}
        while at not in seen and at < len(self.data) and len(seen) <= DIRECTORIES_MAX:
            seen.add(at)
            page = self.directory(at)
            yield page
            at = page.following
