"""Decodes the frames of a PNG or animated PNG.

Each frame is given to Pillow as a minimal PNG that holds only its pixels, so compressed metadata is never
unpacked. Two steps are done here because Pillow gets them wrong. One is making a declared colour transparent,
which fails for grey of fewer than 8 bits. The other is drawing each frame over the previous ones, where
Pillow ignores their alpha and 16-bit precision.

Source: Portable Network Graphics (PNG) Specification, third edition, sections 11.3.1.1 (tRNS) and 11.3.6
(animation).
"""

import struct
import zlib
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from functools import partial
from typing import TYPE_CHECKING, Final

from facechain.media.formats.chunks import png_chunk, png_chunks
from facechain.media.formats.identification import PNG_SIGNATURE

from .full_depth_frame import Box, Frame, Samples, frame_of, with_alpha
from .limits import (
    COMPLETE_IMAGE,
    PNG_HEADER_BYTES,
    PNG_OTHER_PIXEL_CHUNKS,
    ImageRejected,
    check_animation,
    misplaced_pixels,
)
from .open_image import PNG_DEPTH_AT, open_with_pillow

if TYPE_CHECKING:
    from PIL.Image import Image
    from PIL.ImageFile import ImageFile

_KEY_SAMPLES: Final = {0: 1, 2: 3}
"""How many values make up the one colour that a PNG declares transparent (tRNS chunk), by PNG colour type.

Grey (type 0) needs one value, and RGB (type 2) three.
"""
_CLEAR, _RESTORE = 1, 2
"""What an animated PNG does with a frame's area afterwards (dispose_op): 1 clears it, 2 restores what was there."""
_CHANNELS: Final = {0: 1, 2: 3, 4: 2, 6: 4}
"""The values per pixel of each PNG colour type that needs no palette."""
_PLAIN_RGB: Final = b"\x08\x02\x00\x00\x00"
"""The end of the IHDR chunk for 8-bit RGB that is not interlaced."""
_LAST_FILTER: Final = 4
_INFLATED_AT_ONCE: Final = 2**18
_END: Final = png_chunk(b"IEND", b"")


@dataclass(frozen=True, slots=True, kw_only=True)
class _FrameData:
    """One undecoded PNG frame: its compressed pixels, position, duration and how it combines with earlier frames.

    An image that is not part of an animation has no duration.
    """

    width: int
    height: int
    left: int = 0
    top: int = 0
    duration_ms: float | None = None
    disposal: int = 0
    is_blended: bool = False
    pieces: list[memoryview] = field(default_factory=list)


def png_frames(data: bytes) -> Iterator[Frame]:
    """Yield the decoded frames of a PNG. The caller must first check the size limits with `check_container`.

    If an animated PNG has a separate still image for viewers that cannot animate, that image comes first.
    """
    width, height = struct.unpack_from(">II", data, 16)
    parts, tables = _split(data, width, height)
    canvas = None
    for part in parts:
        frame = _decode(data, part, tables)
        if part.duration_ms is None:
            yield frame
            continue
        if canvas is None:
            import numpy as np

            canvas = np.zeros((height, width, 4), np.uint16 if data[PNG_DEPTH_AT] > 8 else np.uint8)
        region = canvas[part.top : part.top + part.height, part.left : part.left + part.width]
        before = region.copy() if part.disposal == _RESTORE else 0
        _draw(frame, region, is_blended=part.is_blended)
        yield replace(Frame.of(canvas), duration_ms=part.duration_ms)
        if part.disposal in {_CLEAR, _RESTORE}:
            region[...] = before


def has_intact_rows(data: bytes) -> bool:
    """Return whether a still 8-bit PNG decompresses to exactly its rows, each with a valid filter type.

    Such a file is certain to decode, because undoing a filter cannot fail. False says nothing: the file may be
    of another kind, such as an interlaced one. The caller must first check the size limits with `check_container`.
    """
    width, height, depth, colour = struct.unpack_from(">IIBB", data, 16)
    if depth != 8 or colour not in _CHANNELS or any(data[26:29]):
        return False
    parts, tables = _split(data, width, height)
    if tables:
        return False
    row_bytes, done, inflating = 1 + width * _CHANNELS[colour], 0, zlib.decompressobj()
    packed, step = b"".join(parts[0].pieces), _INFLATED_AT_ONCE
    for start in range(0, len(packed), step):
        rest = packed[start : start + step]
        while rest:
            rows = inflating.decompress(rest, step)
            filters = rows[-done % row_bytes :: row_bytes]
            done, rest = done + len(rows), inflating.unconsumed_tail
            if done > height * row_bytes or max(filters, default=0) > _LAST_FILTER or inflating.unused_data:
                return False
    return inflating.eof and done == height * row_bytes


def _split(data: bytes, width: int, height: int) -> tuple[list[_FrameData], dict[bytes, bytes]]:
    """Split a PNG into each frame's compressed data, and the PLTE, tRNS and acTL chunks that all frames share."""
    if png_chunk(b"IHDR", data[16:29]) != data[len(PNG_SIGNATURE) : PNG_HEADER_BYTES]:
        raise ImageRejected("image-damaged", expected="a PNG header", got="one with a wrong checksum")
    parts: list[_FrameData] = []
    tables: dict[bytes, bytes] = {}
    has_pixels, other_pixels = False, None
    for name, start, end, content in png_chunks(data):
        if name in {b"PLTE", b"tRNS", b"acTL"} and not has_pixels:
            tables[name] = bytes(content)
            if png_chunk(name, tables[name]) != data[start:end]:
                raise ImageRejected("image-damaged", expected=COMPLETE_IMAGE, got="a wrong checksum")
        elif name == b"fcTL" and (b"acTL" in tables or not has_pixels):
            parts.append(_control(bytes(content), width, height))
            check_animation(len(parts), len(parts) * width * height)
        elif name == b"IDAT":
            if other_pixels is not None:
                raise misplaced_pixels(other_pixels)
            if not has_pixels:
                parts = (
                    parts[-1:] if parts and b"acTL" in tables else [_FrameData(width=width, height=height)]
                )
            has_pixels = True
            parts[0].pieces.append(content)
        elif name in PNG_OTHER_PIXEL_CHUNKS:
            other_pixels = name
            if name == b"fdAT" and len(parts) > 1:
                parts[-1].pieces.append(content[4:])
    announced = int.from_bytes(tables.get(b"acTL", b"")[:4], "big")
    if not has_pixels or announced > sum(part.duration_ms is not None for part in parts):
        raise ImageRejected("image-damaged", expected=COMPLETE_IMAGE, got="a PNG with missing pixels")
    return parts, tables


def _control(chunk: bytes, canvas_width: int, canvas_height: int) -> _FrameData:
    width, height, left, top, delay, per_second, disposal, blend = struct.unpack_from(">IIIIHHBB", chunk, 4)
    if not (0 < width <= canvas_width - left and 0 < height <= canvas_height - top):
        raise ImageRejected("image-damaged", expected="frames inside the canvas", got="one outside")
    return _FrameData(
        width=width,
        height=height,
        left=left,
        top=top,
        duration_ms=1_000 * delay / (per_second or 100),
        disposal=disposal,
        is_blended=blend == 1,
    )


def first_png_image(data: bytes) -> Image:
    """Return a PNG's first image with Pillow's depth and transparency. The caller must first call `check_container`."""
    from PIL.Image import frombytes

    (part, *_), tables = _split(data, *struct.unpack_from(">II", data, 16))
    if data[PNG_DEPTH_AT:29] == _PLAIN_RGB:  # for a small face, opening a file takes much of the time
        return frombytes("RGB", (part.width, part.height), b"".join(part.pieces), "zip", "RGB")
    return _open_part(data, part, tables)


def _open_part(data: bytes, part: _FrameData, tables: dict[bytes, bytes]) -> ImageFile:
    """Open one frame by wrapping its data in a standalone PNG."""
    header = png_chunk(b"IHDR", struct.pack(">II", part.width, part.height) + data[PNG_DEPTH_AT:29])
    shared = (b"PLTE",) if data[PNG_DEPTH_AT + 1] in _KEY_SAMPLES else (b"PLTE", b"tRNS")
    head = (PNG_SIGNATURE, header, *(png_chunk(name, tables[name]) for name in shared if name in tables))
    size = sum(map(len, part.pieces))  # Pillow ignores the IDAT checksum, so it is left zero
    return open_with_pillow(
        b"".join((*head, struct.pack(">I4s", size, b"IDAT"), *part.pieces, bytes(4), _END))
    )


def _decode(data: bytes, part: _FrameData, tables: dict[bytes, bytes]) -> Frame:
    depth, colour = data[PNG_DEPTH_AT : PNG_DEPTH_AT + 2]
    open_part = partial(_open_part, data, part, tables)
    frame = frame_of(open_part(), open_part)
    if colour not in _KEY_SAMPLES or b"tRNS" not in tables:
        return frame
    greatest = (1 << depth) - 1
    stored = struct.unpack_from(f">{_KEY_SAMPLES[colour]}H", tables[b"tRNS"])
    key = [(sample & greatest) * max(1, 255 // greatest) for sample in stored]

    def crop(box: Box) -> Samples:
        samples = with_alpha(frame.crop(box))
        samples[(samples[..., :3] == key).all(axis=2), 3] = 0
        return samples

    return replace(frame, crop=crop)


def _draw(frame: Frame, region: Samples, *, is_blended: bool) -> None:
    top = 0
    for strip in frame.strips():
        source, rows = with_alpha(strip), region[top : top + len(strip)]
        rows[...] = _over(source, rows) if is_blended else source
        top += len(strip)


def _over(source: Samples, canvas: Samples) -> Samples:
    """Alpha-composite `source` over `canvas`, rounding to the nearest level."""
    import numpy as np

    full, alpha = np.iinfo(source.dtype).max, source[..., 3]
    blended: Samples = np.where(alpha[..., None] == 0, canvas, source)
    mixed = (alpha != 0) & (alpha != full)
    front, back = source[mixed].astype(np.int64), canvas[mixed].astype(np.int64)
    front_weight, back_weight = front[:, 3:] * full, back[:, 3:] * (full - front[:, 3:])
    weight = front_weight + back_weight
    colours = (front[:, :3] * front_weight + back[:, :3] * back_weight + weight // 2) // weight
    blended[mixed] = np.hstack([colours, (weight + full // 2) // full])
    return blended
