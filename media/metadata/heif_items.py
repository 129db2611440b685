"""Locates the items of an AVIF or HEIC file, which include its images, XMP and EXIF.

Source: ISO/IEC 14496-12, sections 8.11.3 (`iloc`) and 8.11.6 (`iinf`).
"""

from collections.abc import Iterator
from dataclasses import dataclass
from itertools import islice
from typing import Final, NamedTuple

from facechain.media.formats.chunks import Chunk, media_boxes

ITEMS_MAX: Final = 4_096
"""Maximum number of images and metadata blocks ("items") read from one AVIF or HEIC file.

The total number of byte ranges in which they are stored has the same limit.
"""


class Number(NamedTuple):
    """A big-endian integer field and its position in the file, so that it can be overwritten."""

    value: int
    start: int
    end: int


@dataclass(frozen=True, slots=True, kw_only=True)
class Extent:
    """One contiguous byte range of an AVIF or HEIC item, such as its EXIF. It starts at `base` plus `offset`."""

    base: Number
    offset: Number
    length: Number

    @property
    def start(self) -> int:
        return self.base.value + self.offset.value

    @property
    def end(self) -> int:
        return self.start + self.length.value


@dataclass(frozen=True, slots=True, kw_only=True)
class HeifItem:
    """One image or metadata block in an AVIF or HEIC file."""

    type: bytes
    """The four-letter item type, such as `av01`, `Exif` or `mime`."""
    is_xmp: bool
    extents: tuple[Extent, ...]
    is_in_file: bool
    """True if the item's offsets count from the start of the file; False if from its data box (`idat`)."""


def inner_boxes(data: bytes, *path: bytes) -> Iterator[Chunk]:
    """Yield the boxes (nested records) directly inside one box of an AVIF or HEIC file.

    `path` gives the types of the boxes that lead to it, outermost first. Raise DecodeError if the file has
    too many boxes.
    """
    start, end = 0, len(data)
    for name in path:
        box = next(
            (item for item in media_boxes(data, start) if item.name == name and item.start < end), None
        )
        if box is None or box.end > end:
            return
        start, end = box.end - len(box.content) + (4 if name == b"meta" else 0), box.end
    for box in media_boxes(data, start):
        if box.end > end:
            return
        yield box


def find_items(data: bytes) -> Iterator[HeifItem]:
    """Yield the images and metadata blocks ("items") of an AVIF or HEIC file.

    Raise DecodeError if the file has too many boxes (nested records).
    """
    boxes = {box.name: box for box in inner_boxes(data, b"meta")}
    if b"iinf" not in boxes or b"iloc" not in boxes:
        return
    own = boxes.get(b"idat")
    places = dict(_item_locations(data, boxes[b"iloc"], 0 if own is None else own.end - len(own.content)))
    listed = bytes(boxes[b"iinf"].content)
    for entry in islice(media_boxes(listed, 6 if listed[:1] == b"\0" else 8), ITEMS_MAX):
        content = bytes(entry.content)
        after_id = 8 if content[:1] == b"\3" else 6
        place = places.get(int.from_bytes(content[4:after_id], "big"))
        kind = content[after_id + 2 : after_id + 6]
        if place is not None:
            is_xmp = kind == b"mime" and b"application/rdf+xml" in content
            yield HeifItem(type=kind, is_xmp=is_xmp, extents=place[0], is_in_file=place[1])


def _item_locations(
    data: bytes, box: Chunk, own_data: int
) -> Iterator[tuple[int, tuple[tuple[Extent, ...], bool]]]:
    """Parse the table (`iloc` box) that says where each image or metadata block of an AVIF or HEIC file is stored.

    Yield (item id, (byte ranges, is_in_file)). If `is_in_file` is true, the table counts the item's offsets
    from the start of the file. Otherwise it counts them from the content of the `idat` box, which starts at
    the position `own_data`.
    """
    at, budget = box.end - len(box.content), ITEMS_MAX

    def take(size: int) -> Number:
        nonlocal at
        at += size
        return Number(int.from_bytes(data[at - size : at], "big"), at - size, at)

    version, sizes = take(4).value >> 24, take(2).value
    id_bytes = 2 if version < 2 else 4
    for _ in range(min(take(id_bytes).value, ITEMS_MAX)):
        item = take(id_bytes).value
        method = take(2 if version else 0).value & 15
        take(2)  # skip data_reference_index
        base = take(sizes >> 4 & 15)
        if method == 1:
            base = base._replace(value=base.value + own_data)
        count = take(2).value
        budget -= count
        if budget < 0:
            return
        extents = []
        for _ in range(count):
            take(sizes & 15 if version else 0)
            extents.append(Extent(base=base, offset=take(sizes >> 12), length=take(sizes >> 8 & 15)))
        if at <= box.end and method < 2:
            yield item, (tuple(extents), method == 0)
