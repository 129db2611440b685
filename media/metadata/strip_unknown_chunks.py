"""Removes the parts of an image file that are neither the image nor metadata that `blocks` can edit.

These are private PNG and WebP chunks, the application segments of JPEG, GIF extensions, and bytes after the end of
the image. Of a JPEG's IPTC record, only the author and the copyright notice are kept.

Sources: as in `formats.chunks`; IPTC's Information Interchange Model 4.2.
"""

import re
from collections.abc import Iterator
from typing import Final

from facechain.media.formats import chunks
from facechain.media.formats.identification import GIF, JPEG, PNG, WEBP, format_of
from facechain.media.formats.png_text import TEXT_CHUNKS

from .blocks import EXIF_NAME, JPEG_EXTENDED_XMP, JPEG_XMP, Splice, apply_splices
from .jpeg_mpf_index import find_index, first_image_end

_PNG_CHUNKS: Final = TEXT_CHUNKS | frozenset(
    b"IHDR PLTE IDAT IEND acTL fcTL fdAT tRNS cHRM gAMA iCCP sBIT sRGB cICP mDCV cLLI mDCv cLLi bKGD hIST pHYs "
    b"sPLT oFFs tIME eXIf exIf caBX".split()
)
_WEBP_CHUNKS: Final = frozenset(b"VP8 ,VP8L,VP8X,ALPH,ANIM,ANMF,ICCP,EXIF,XMP ,C2PA".split(b","))
_JPEG_APPLICATIONS: Final = {
    chunks.APP0: (b"JFIF", b"JFXX"),
    chunks.APP1: (EXIF_NAME[:-1], JPEG_XMP, JPEG_EXTENDED_XMP),
    chunks.APP2: (b"ICC_PROFILE", b"MPF", b"urn:iso:"),
    chunks.APP11: (b"JP",),
    chunks.APP14: (b"Adobe",),
}
"""The JPEG application segments that stay when unknown metadata is removed: by marker, their accepted prefixes."""

_IPTC_START: Final = b"Photoshop 3.0\x008BIM\x04\x04\0\0"
_IPTC_RESOURCE: Final = re.compile(rb"8BIM\x04\x04\0\0.{4}", re.DOTALL)
_IPTC_KEPT: Final = (b"\x01\x5a", b"\x02\x00", b"\x02\x50", b"\x02\x6e", b"\x02\x74")
"""The IPTC fields for the character set, the version, the author, the credit line and the copyright notice."""

_GIF_KEPT: Final = (
    chunks.GIF_IMAGE,
    chunks.GIF_END,
    b"\x21\xf9",
    *(b"\x21\xff\x0b" + name for name in (b"NETSCAPE", b"ANIMEXTS", b"ICCRGBG1", b"XMP Data", b"C2PA_GIF")),
)
"""The blocks of a GIF that are kept: frames, their timing, the loop count, the colour profile, XMP and C2PA."""


def without_unknown_parts(data: bytes) -> bytes:
    """Return an image file without the parts that no standard defines, and without its IPTC captions or GIF comments.

    The further images of a JPEG, such as a gain map, are kept. TIFF and AVIF files are returned unchanged.
    """
    image_format = format_of(data)
    if image_format is WEBP:  # bytes beyond the length in the header are not part of the image
        data = data[: 8 + int.from_bytes(data[4:8], "little")]
    finders = ((PNG, _in_png), (WEBP, _in_webp), (JPEG, _in_jpeg), (GIF, _in_gif))
    return apply_splices(
        data, [splice for kind, find in finders if kind is image_format for splice in find(data)]
    )


def _in_png(data: bytes) -> Iterator[Splice]:
    for chunk in chunks.png_chunks(data):
        if chunk.name not in _PNG_CHUNKS:
            yield Splice(chunk.start, chunk.end, b"")
        elif chunk.name == b"IEND" and chunk.end < len(data):
            yield Splice(chunk.end, len(data), b"")


def _in_webp(data: bytes) -> Iterator[Splice]:
    yield from (
        Splice(item.start, item.end, b"")
        for item in chunks.webp_chunks(data)
        if item.name not in _WEBP_CHUNKS
    )


def _in_jpeg(data: bytes) -> Iterator[Splice]:
    for segment in chunks.jpeg_segments(data):
        is_application = chunks.APP0 <= segment.name <= b"\xef"
        if is_application and not any(map(segment.begins, _JPEG_APPLICATIONS.get(segment.name, ()))):
            kept = _iptc_rights(bytes(segment.content)) if segment.name == chunks.APP13 else b""
            yield Splice(segment.start, segment.end, kept)
    end = first_image_end(data)
    if end < len(data) and find_index(data) is None and not data.startswith(b"\xff\xd8", end):
        yield Splice(end, len(data), b"")


def _iptc_rights(content: bytes) -> bytes:
    """Return a JPEG segment with the author and copyright fields of the Photoshop segment `content`, if it has any."""
    resource = _IPTC_RESOURCE.search(content)
    at, kept = len(content) if resource is None else resource.end(), b""
    while content.startswith(b"\x1c", at):
        end = at + 5 + int.from_bytes(content[at + 3 : at + 5], "big")
        if content.startswith(_IPTC_KEPT, at + 1):
            kept += content[at:end]
        at = end
    record = _IPTC_START + len(kept).to_bytes(4, "big") + kept + bytes(len(kept) & 1)
    return (
        chunks.jpeg_segment(chunks.APP13, record) if kept and len(record) <= chunks.SEGMENT_BYTES_MAX else b""
    )


def _in_gif(data: bytes) -> Iterator[Splice]:
    for block in chunks.gif_blocks(data):
        if not data.startswith(_GIF_KEPT, block.start):
            yield Splice(block.start, block.end, b"")
        elif block.name == chunks.GIF_END and block.end < len(data):
            yield Splice(block.end, len(data), b"")
