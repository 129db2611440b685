"""Finds and replaces the metadata blocks of an image file: XMP packets, EXIF and plain text.

The same functions serve all supported image formats. No pixels are decoded, so the size of the image does not
matter.
Source: XMP specification, part 3, section 1.
"""

import dataclasses
import hashlib
import struct
import zlib
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from enum import Enum, auto
from functools import partial
from itertools import islice
from types import MappingProxyType
from typing import Final, NamedTuple

from facechain.consensus.base.errors import DecodeError
from facechain.media.errors import MarkError
from facechain.media.formats import chunks
from facechain.media.formats.chunks import Chunk
from facechain.media.formats.identification import (
    AVIF,
    BMP,
    GIF,
    HEIC,
    JPEG,
    PNG,
    TIFF,
    WEBP,
    Format,
    format_of,
)
from facechain.media.formats.png_text import PngText, decode_profile, png_texts

from .heif_items import HeifItem, find_items
from .jpeg_mpf_index import repair_mpf_index
from .tiff import BYTE, XMP_TAG, Tiff, TiffField
from .xmp import as_utf8, without_padding

PNG_XMP: Final = "XML:com.adobe.xmp"
JPEG_XMP: Final = b"http://ns.adobe.com/xap/1.0/\0"
JPEG_XMP_BYTES_MAX: Final = chunks.SEGMENT_BYTES_MAX - len(JPEG_XMP)
JPEG_EXTENDED_XMP: Final = b"http://ns.adobe.com/xmp/extension/\0"
EXIF_NAME: Final = b"Exif\0\0"
GIF_XMP: Final = b"\x21\xff\x0bXMP DataXMP"

BLOCKS_MAX: Final = 1_024
"""Maximum number of metadata blocks read from one file."""

_DIGEST_END: Final = len(JPEG_EXTENDED_XMP) + 32
"""Length of the fixed start of a JPEG segment with overflow XMP: an identifier and 32 hex digits of MD5."""
_PART_BYTES: Final = 65_400


class MetadataKind(Enum):
    """The type of a metadata block."""

    XMP = auto()
    EXIF = auto()
    """EXIF, which is a TIFF structure. A whole TIFF file counts as its own EXIF block."""
    TEXT = auto()
    """A text chunk of a PNG, or a comment of a JPEG or GIF."""


class Splice(NamedTuple):
    """An edit to a file: `new` replaces `data[start:end]`."""

    start: int
    end: int
    new: bytes


@dataclasses.dataclass(frozen=True, slots=True, kw_only=True)
class MetadataBlock:
    """One XMP packet, EXIF block or text field in an image file."""

    kind: MetadataKind
    content: bytes
    replace: Callable[[bytes], Sequence[Splice]]
    """A function that takes new content for this block, and returns the byte edits that write it into the file.

    New EXIF content must have the same length as the old.
    """
    key: str = ""
    """The keyword of a PNG text chunk, or `Comment` for a JPEG or GIF comment."""
    is_complete: bool = True
    """False if `content` is truncated, because the block is damaged or decompresses beyond the limit."""
    is_extension: bool = False
    """True for a JPEG's extended XMP, the part that did not fit into the main packet."""


class PacketTooLarge(MarkError):
    """The file has no room for an XMP packet of this length."""


def find_blocks(data: bytes) -> Iterator[MetadataBlock]:
    """Yield the metadata blocks of an image file, stopping silently at damage. A non-image has none."""
    image_format = format_of(data)
    if image_format in _FINDERS:
        with suppress(DecodeError):
            yield from islice(_FINDERS[image_format](data), BLOCKS_MAX)


def find_packets(data: bytes) -> list[bytes]:
    """Return every XMP packet of an image file, in UTF-8."""
    return [block.content for block in find_blocks(data) if block.kind is MetadataKind.XMP]


def edit_blocks(data: bytes, kind: MetadataKind, edit: Callable[[MetadataBlock], bytes]) -> bytes:
    """Return an image file in which each metadata block of the given kind has the new content `edit(block)`.

    Empty content removes the block. A block that could not be read completely can be removed, but not
    changed.

    A JPEG's overflow ("extended") XMP is edited in a second pass, because changing it also changes its
    checksum in the main XMP block.
    """
    for is_extension in (False, True) if kind is MetadataKind.XMP else (False,):
        splices: list[Splice] = []
        for block in find_blocks(data):
            if block.kind is kind and block.is_extension == is_extension:
                content = edit(block)
                if content != block.content and (block.is_complete or not content):
                    splices += block.replace(content)
        data = apply_splices(data, splices)
    return data


def apply_splices(data: bytes, splices: Sequence[Splice]) -> bytes:
    """Replace byte ranges of an image file, and correct the lengths that the file stores about itself.

    Those are the total length in a WebP's header, and the index of further images (MPF) in a JPEG.

    Raises:
        MarkError: two ranges overlap, which happens when metadata blocks share their bytes.
    """
    if not splices:
        return data
    parts, at = [], 0
    for splice in sorted(splices):
        if splice.start < at:
            raise MarkError("the file's metadata blocks overlap", advice="save it again with an image editor")
        parts += [data[at : splice.start], splice.new]
        at = splice.end
    changed = b"".join((*parts, data[at:]))
    if format_of(data) is WEBP:
        size = min(int.from_bytes(data[4:8], "little"), len(data) - 8) + len(changed) - len(data)
        return changed[:4] + struct.pack("<I", size) + changed[8:]
    return repair_mpf_index(changed, data)


def png_packet(packet: bytes) -> bytes:
    """Wrap an XMP packet in an uncompressed PNG iTXt chunk."""
    return chunks.png_chunk(b"iTXt", PNG_XMP.encode() + bytes(5) + packet)


def jpeg_packet(packet: bytes) -> bytes:
    """Wrap an XMP packet in a JPEG APP1 segment. Raise PacketTooLarge if it does not fit."""
    if len(packet) > JPEG_XMP_BYTES_MAX:
        packet = without_padding(packet)
    if len(packet) > JPEG_XMP_BYTES_MAX:
        raise PacketTooLarge(f"a JPEG has no room for an XMP packet of {len(packet):,} bytes")
    return chunks.jpeg_segment(chunks.APP1, JPEG_XMP + packet)


def _block(
    kind: MetadataKind, chunk: Chunk, content: bytes, frame: Callable[[bytes], bytes], key: str = ""
) -> MetadataBlock:
    """Describe metadata that fills one chunk of an image file. Replacing it with empty content deletes the chunk.

    `frame` wraps new content in the chunk's header and checksum.
    """

    def splices(new: bytes) -> list[Splice]:
        return [Splice(chunk.start, chunk.end, frame(new) if new else b"")]

    return MetadataBlock(kind=kind, key=key, content=content, replace=splices)


def _exif(chunk: Chunk, content: bytes, frame: Callable[[bytes], bytes]) -> MetadataBlock:
    """Wrap the EXIF data found in a file's chunk as a `MetadataBlock`.

    A leading "Exif" prefix is left out of the content, and restored when the block is rewritten. JPEG
    requires that prefix, and some programs add it in other formats too.
    """
    name = content[: len(EXIF_NAME)] if content.startswith(EXIF_NAME[:-1]) else b""
    return _block(MetadataKind.EXIF, chunk, content[len(name) :], lambda new: frame(name + new))


def _in_png(data: bytes) -> Iterator[MetadataBlock]:
    yield from map(_png_text, png_texts(data))
    for chunk in chunks.png_chunks(data):
        if chunk.name in {b"eXIf", b"exIf"}:
            yield _exif(chunk, bytes(chunk.content), partial(chunks.png_chunk, chunk.name))


def _png_text(text: PngText) -> MetadataBlock:
    kind, content, frame = MetadataKind.TEXT, text.value, partial(_text_chunk, text.keyword)
    if text.keyword == PNG_XMP:
        kind, content, frame = MetadataKind.XMP, as_utf8(text.value), partial(png_packet)
    elif text.profile_type in {"xmp", "exif", "app1"} and (profile := decode_profile(text.value)):
        name = JPEG_XMP if profile.startswith(JPEG_XMP) else b""
        frame = partial(_raw_profile, text.keyword, name)
        if text.profile_type != "xmp" and not name:
            return _exif(text.chunk, profile, frame)
        kind, content = MetadataKind.XMP, as_utf8(profile[len(name) :])
    block = _block(kind, text.chunk, content, frame, text.keyword)
    return dataclasses.replace(block, is_complete=text.is_complete)


def _text_chunk(keyword: str, text: bytes) -> bytes:
    return chunks.png_chunk(b"iTXt", keyword.encode("latin-1") + bytes(5) + text)


def _raw_profile(keyword: str, name: bytes, content: bytes) -> bytes:
    profile = name + content
    digits = profile.hex("\n", -36)
    text = f"\n{keyword.rsplit(maxsplit=1)[-1]}\n{len(profile):8}\n{digits}\n"
    return chunks.png_chunk(b"zTXt", keyword.encode("latin-1") + b"\0\0" + zlib.compress(text.encode()))


def _in_webp(data: bytes) -> Iterator[MetadataBlock]:
    for chunk in chunks.webp_chunks(data):
        frame = partial(chunks.webp_chunk, chunk.name)
        if chunk.name == b"XMP ":
            yield _block(MetadataKind.XMP, chunk, as_utf8(bytes(chunk.content)), frame)
        elif chunk.name == b"EXIF":
            yield _exif(chunk, bytes(chunk.content), frame)


def _in_jpeg(data: bytes) -> Iterator[MetadataBlock]:
    extended: dict[bytes, list[Chunk]] = {}
    for segment in chunks.jpeg_segments(data):
        frame = partial(chunks.jpeg_segment, segment.name)
        if segment.name == chunks.COMMENT:
            yield _block(MetadataKind.TEXT, segment, bytes(segment.content), frame, "Comment")
        elif segment.name != chunks.APP1:
            continue
        elif segment.begins(JPEG_XMP):
            packet = as_utf8(bytes(segment.content[len(JPEG_XMP) :]))
            yield _block(MetadataKind.XMP, segment, packet, jpeg_packet)
        elif segment.begins(EXIF_NAME[:-1]):
            yield _exif(segment, bytes(segment.content), frame)
        elif segment.begins(JPEG_EXTENDED_XMP):
            digest = bytes(segment.content[len(JPEG_EXTENDED_XMP) : _DIGEST_END])
            extended.setdefault(digest, []).append(segment)
    for digest, parts in extended.items():
        parts.sort(key=lambda part: bytes(part.content[_DIGEST_END + 4 : _DIGEST_END + 8]))
        packet = b"".join(part.content[_DIGEST_END + 8 :] for part in parts)
        replace = partial(_replace_extension, data, digest, parts)
        yield MetadataBlock(kind=MetadataKind.XMP, content=packet, replace=replace, is_extension=True)


def _replace_extension(data: bytes, digest: bytes, parts: Sequence[Chunk], packet: bytes) -> list[Splice]:
    """Return the byte edits that replace a JPEG's extended XMP, the metadata that overflows its main XMP segment.

    The main segment refers to the extended XMP by its MD5, so that value is updated too.
    """
    new = hashlib.md5(packet, usedforsecurity=False).hexdigest().upper().encode()
    head = JPEG_EXTENDED_XMP + new + struct.pack(">I", len(packet))
    segments = b"".join(
        chunks.jpeg_segment(chunks.APP1, head + struct.pack(">I", at) + packet[at : at + _PART_BYTES])
        for at in range(0, len(packet), _PART_BYTES)
    )
    splices = [Splice(part.start, part.end, b"" if index else segments) for index, part in enumerate(parts)]
    for segment in chunks.jpeg_segments(data):
        at = data.find(digest, segment.start, segment.end) if segment.begins(JPEG_XMP) else -1
        if at >= 0 and len(digest) == len(new):
            splices.append(Splice(at, at + len(digest), new))
    return splices


def _in_tiff(data: bytes) -> Iterator[MetadataBlock]:
    tiff = Tiff.of(data)
    if tiff is None:
        return
    budget = len(data)  # limit the total, since all pages may point to the same bytes
    for page in tiff.pages():
        field = page.fields.get(XMP_TAG)
        if field is not None and (budget := budget - (field.end - field.start)) >= 0:
            replace = partial(_replace_field, tiff, field)
            yield MetadataBlock(kind=MetadataKind.XMP, content=as_utf8(tiff.value(field)), replace=replace)
    yield MetadataBlock(kind=MetadataKind.EXIF, content=data, replace=lambda new: [Splice(0, len(data), new)])


def _replace_field(tiff: Tiff, field: TiffField, packet: bytes) -> list[Splice]:
    size, end = field.end - field.start, len(tiff.data)
    if len(packet) <= size:
        return [Splice(field.start, field.end, packet.ljust(size))]
    entry = tiff.entry(XMP_TAG, BYTE, len(packet), tiff.word(end + (end & 1)))
    erased = [Splice(field.start, field.end, bytes(size))] if size > tiff.word_bytes else []
    return [
        *erased,
        Splice(field.at, field.at + len(entry), entry),
        Splice(end, end, bytes(end & 1) + packet),
    ]


def _in_media(data: bytes) -> Iterator[MetadataBlock]:
    budget = len(data)  # limit the total, since all items may point to the same bytes
    for item in find_items(data):
        if not (item.is_xmp or item.type == b"Exif"):
            continue
        budget -= sum(extent.length.value for extent in item.extents)
        if budget < 0:
            return
        content = b"".join(data[extent.start : extent.end] for extent in item.extents)
        skipped = 0 if item.is_xmp else 4 + int.from_bytes(content[:4], "big")
        replace = partial(_replace_item, data, item, content[:skipped])
        if item.is_xmp:
            yield MetadataBlock(kind=MetadataKind.XMP, content=as_utf8(content), replace=replace)
        else:
            yield MetadataBlock(kind=MetadataKind.EXIF, content=content[skipped:], replace=replace)


def _replace_item(data: bytes, item: HeifItem, head: bytes, content: bytes) -> list[Splice]:
    """Return the byte edits that replace one metadata block of an AVIF or HEIC file.

    The new block is the prefix `head` followed by `content`. If it does not fit into the old block's place,
    it is appended to the end of the file.
    """
    content, splices = head + content, []
    if len(content) <= sum(extent.length.value for extent in item.extents):
        for extent in item.extents:
            piece, content = content[: extent.length.value], content[extent.length.value :]
            splices.append(Splice(extent.start, extent.end, piece.ljust(extent.length.value)))
        return splices
    *_, last = chunks.media_boxes(data)
    is_open_ended = last.end != len(data) or not any(data[last.start : last.start + 4])
    if len(item.extents) != 1 or not item.is_in_file or is_open_ended:
        raise PacketTooLarge("the file's layout leaves no room for a longer XMP packet")
    (extent,) = item.extents
    # If the extent has no offset field, its position is stored in the base offset.
    place, base = (
        (extent.offset, extent.base.value) if extent.offset.end > extent.offset.start else (extent.base, 0)
    )
    for number, value in ((place, len(data) + 8 - base), (extent.length, len(content))):
        if value >= 256 ** (number.end - number.start):
            raise PacketTooLarge("the file's layout leaves no room for a longer XMP packet")
        splices.append(Splice(number.start, number.end, value.to_bytes(number.end - number.start, "big")))
    erased = Splice(extent.start, extent.end, bytes(extent.length.value))
    return [*splices, erased, Splice(len(data), len(data), chunks.media_box(b"mdat", content))]


def _in_gif(data: bytes) -> Iterator[MetadataBlock]:
    """Yield a GIF's XMP and comments. The XMP is stored raw, before a trailer that starts 01 FF FE."""
    start = data.find(GIF_XMP) + len(GIF_XMP)
    end = data.find(b"\x01\xff\xfe", start)
    if len(GIF_XMP) <= start <= end:
        yield MetadataBlock(
            kind=MetadataKind.XMP, content=data[start:end], replace=lambda new: [Splice(start, end, new)]
        )
    for block in chunks.gif_blocks(data):
        if block.name == chunks.GIF_COMMENT:
            yield _block(MetadataKind.TEXT, block, chunks.gif_content(block), chunks.gif_comment, "Comment")


def _in_bmp(data: bytes) -> Iterator[MetadataBlock]:
    """Yield the XMP at the very end of a BMP. The format has no field for it, so it is found by its wrapper."""
    if data.endswith(b'<?xpacket end="w"?>') and (start := data.rfind(b"<?xpacket begin=")) > 0:
        yield MetadataBlock(
            kind=MetadataKind.XMP, content=data[start:], replace=lambda new: [Splice(start, len(data), new)]
        )


_FINDERS: Final[Mapping[Format | None, Callable[[bytes], Iterator[MetadataBlock]]]] = MappingProxyType(
    {
        PNG: _in_png,
        JPEG: _in_jpeg,
        WEBP: _in_webp,
        TIFF: _in_tiff,
        AVIF: _in_media,
        HEIC: _in_media,
        GIF: _in_gif,
        BMP: _in_bmp,
    }
)
