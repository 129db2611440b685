"""Parses JUMBF, the format of nested, labelled boxes in which C2PA stores its manifests.

Unlike the parsers in `media.formats.chunks`, it refuses a truncated box.
Sources: ISO/IEC 19566-5; ISO/IEC 18181-2 for the Brotli-compressed box `brob`.
"""

from collections.abc import Iterator
from typing import Final

from facechain.consensus.base.errors import DecodeError

from .chunks import media_boxes

SUPERBOX: Final = b"jumb"
HEADER_BYTES: Final = 8
LABEL_BYTES_MAX: Final = 1024
BOXES_MAX: Final = 5000
"""Maximum number of boxes directly inside one JUMBF superbox (a box that contains other boxes)."""

_LABEL_AT: Final = HEADER_BYTES + 17
"""Offset of the label within the content of a JUMBF superbox (a box that holds other boxes).

The content starts with a description box. The label follows its header, its 16-byte type and 1 byte of flags.
"""


def boxes(content: bytes) -> Iterator[tuple[bytes, bytes]]:
    """Split bytes into JUMBF boxes (length-prefixed records), and yield (type, content) for each.

    Raise DecodeError if the last box is cut off or bytes are left over.
    """
    end = 0
    for count, box in enumerate(media_boxes(content)):
        if count == BOXES_MAX:
            raise DecodeError("manifest", expected=f"at most {BOXES_MAX} boxes", got="more")
        if box.end > len(content):
            break
        end = box.end
        yield box.name, bytes(box.content)
    if end != len(content):
        raise DecodeError("manifest box", expected=f"a whole box at byte {end}", got="a part of one")


def superboxes(content: bytes) -> Iterator[tuple[str, bytes]]:
    """Yield (label, content) for each JUMBF superbox (a labelled box that holds other boxes) in `content`."""
    return ((label_of(inner), inner) for kind, inner in boxes(content) if kind == SUPERBOX)


def label_of(content: bytes) -> str:
    """Return the label of a JUMBF superbox (a box that holds other boxes), given its content; "" if it has none."""
    if content[4:HEADER_BYTES] != b"jumd":
        return ""
    end = min(int.from_bytes(content[:4], "big"), _LABEL_AT + LABEL_BYTES_MAX)
    return content[_LABEL_AT:end].partition(b"\0")[0].decode(errors="replace")


def first_box(content: bytes, kind: bytes) -> bytes | None:
    """Return the content of the first box of type `kind`, or None."""
    return next((inner for found, inner in boxes(content) if found == kind), None)


def decompress(packed: bytes, bytes_max: int) -> bytes:
    """Decompress the Brotli data of a compressed JUMBF box (type `brob`).

    Raise DecodeError if the data is damaged or expands beyond `bytes_max` bytes.
    """
    import brotli

    decompressor = brotli.Decompressor()
    try:
        content: bytes = decompressor.process(packed, output_buffer_limit=bytes_max + 1)
    except brotli.error as error:
        raise DecodeError("compressed manifest", expected="Brotli", got="other data") from error
    if len(content) > bytes_max:
        raise DecodeError("compressed manifest", expected=f"at most {bytes_max} bytes", got="more")
    if not decompressor.is_finished():
        raise DecodeError("compressed manifest", expected="a whole Brotli stream", got="a part of one")
    return content
