"""Re-encodes a PNG or animated PNG, replacing its pixel data and keeping its other chunks.

Source: PNG third edition, sections 11 (chunks) and 14.2 (what an editor may copy).
"""

import struct
import zlib
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import count
from typing import Any, Final

import numpy as np
from PIL import Image

from facechain.media.formats.chunks import PNG_START, Chunk, png_chunk, png_chunks
from facechain.media.pixels.full_depth_frame import Box, Samples
from facechain.media.pixels.open_image import exif_orientation

from .edit_helpers import Edit, channels_of, edited_frames, encoded, image_of, with_changed_boxes
from .edit_result import EditedFile

GREY, RGB, PALETTE, ALPHA = 0, 2, 3, 4
"""The PNG colour types, and the bit that adds an alpha channel to them."""

COPIED_CHUNKS: Final = frozenset(
    b"IEND PLTE acTL bKGD cHRM cICP cLLI gAMA gdAT gmAP iCCP mDCV pCAL sBIT sCAL sPLT sRGB sTER tIME".split()
)
"""The PNG chunks that are copied unchanged after a faint edit to the pixels, such as a watermark.

The PNG standard says to drop these chunks when pixels change, but they stay valid after so small an edit.
"""
REPLACED: Final = frozenset({b"IHDR", b"IDAT", b"fcTL", b"fdAT", b"tRNS", b"hIST", b"iDOT", b"caBX"})
"""The chunks that are not copied: those about the old pixel data, and the C2PA manifest, which signing rewrites."""

SAFE_TO_COPY: Final = 0x20
"""The bit in the last letter of a PNG chunk's name that says the chunk stays valid when the pixels are edited."""
FILTER_UP: Final = 2
SAMPLED_FROM_ROWS: Final = 256
SAMPLE_BANDS: Final = 4
SAMPLE_BAND_ROWS: Final = 12
RUNS_LARGER_MAX: Final = 1.05
"""How much larger a PNG may become, as a factor, by using fast run-length compression instead of the default.

The two methods are compared on a sample of rows.
"""
_DISPOSAL_AT: Final = 24


@dataclass(frozen=True, slots=True, kw_only=True)
class _Layout:
    """The bit depth and colour type of the original PNG, and those of the re-encoded one."""

    old_depth: int
    old_colour: int
    has_alpha: bool

    @property
    def depth(self) -> int:
        return max(self.old_depth, 8)

    @property
    def is_grey(self) -> bool:
        return self.old_colour & ~ALPHA == GREY

    @property
    def colour(self) -> int:
        return (GREY if self.is_grey else RGB) | ALPHA * self.has_alpha

    @property
    def is_expanded(self) -> bool:
        return self.old_colour == PALETTE or self.old_depth < 8


def reencode_png(data: bytes, edit: Edit) -> EditedFile:
    """Apply `edit` to the pixels of a PNG, and return the re-encoded file.

    An image with a palette becomes RGB. If the PNG declares a colour transparent, the new file has an alpha
    channel instead.
    """
    chunks = list(png_chunks(data))
    by_name = {chunk.name: bytes(chunk.content) for chunk in reversed(chunks) if chunk.name != b"IDAT"}
    controls = [chunk for chunk in chunks if chunk.name == b"fcTL" and b"acTL" in by_name]
    width, height, depth, colour, _, _, interlace = struct.unpack(">IIBBBBB", by_name[b"IHDR"])
    has_alpha = bool(colour & ALPHA) or b"tRNS" in by_name or _uncovers_canvas(controls, by_name[b"IHDR"])
    layout = _Layout(old_depth=depth, old_colour=colour, has_alpha=has_alpha)
    pixels = next(chunk for chunk in chunks if chunk.name == b"IDAT")
    frames = edited_frames(data, edit, exif_orientation(by_name.get(b"eXIf", b"")))
    header = struct.pack(">IIBBBBB", width, height, layout.depth, layout.colour, 0, 0, 0)
    parts, notes = [data[:PNG_START], png_chunk(b"IHDR", header)], list(_notes(layout, interlace))
    for chunk in chunks:
        if chunk is pixels:
            has_default = not controls or controls[0].start > pixels.start
            parts += _pixel_chunks(frames, controls, layout, has_default=has_default)
        elif chunk.name == b"bKGD" and layout.is_expanded:
            parts.append(png_chunk(b"bKGD", _background(by_name, layout)))
        elif chunk.name in REPLACED or (chunk.name == b"PLTE" and colour == PALETTE):
            continue
        elif _can_be_copied(chunk.name, layout):
            parts.append(data[chunk.start : chunk.end])
        else:
            notes.append(
                f"Its {chunk.name.decode('latin-1')!a} chunk was removed because it depends on the old pixels."
            )
    return EditedFile(data=b"".join((*parts, data[chunks[-1].end :])), notes=tuple(dict.fromkeys(notes)))


def _can_be_copied(name: bytes, layout: _Layout) -> bool:
    if name == b"sBIT":
        return (layout.depth, layout.colour) == (layout.old_depth, layout.old_colour)
    return name in COPIED_CHUNKS or bool(name[3] & SAFE_TO_COPY)


def _uncovers_canvas(controls: Sequence[Chunk], header: bytes) -> bool:
    """Return whether an animated PNG's transparent background may show, so that the new file needs an alpha channel.

    `controls` are its fcTL chunks, and `header` is the content of its IHDR chunk.
    """
    if not controls:
        return False
    first = controls[0].content
    clears = any(control.content[_DISPOSAL_AT] == 1 for control in controls[:-1])
    return clears or first[4:12] != header[:8] or first[_DISPOSAL_AT] != 0


def _notes(layout: _Layout, interlace: int) -> Iterator[str]:
    if layout.old_colour == PALETTE:
        yield "It was converted from a palette to RGB because a watermark needs intermediate colours."
    elif layout.is_expanded:
        yield f"It was converted from {layout.old_depth}-bit to 8-bit greyscale because a watermark needs intermediate shades."
    if layout.has_alpha and layout.old_colour in {GREY, RGB}:
        yield "Its transparency is now stored as an alpha channel."
    if interlace:
        yield "It is no longer interlaced."


def _background(by_name: dict[bytes, bytes], layout: _Layout) -> bytes:
    value = int.from_bytes(by_name[b"bKGD"][:2], "big")
    if layout.old_colour == PALETTE:
        return struct.pack(">HHH", *by_name.get(b"PLTE", b"")[3 * value : 3 * value + 3].ljust(3, b"\0"))
    greatest = 2**layout.old_depth - 1
    return struct.pack(">H", (value & greatest) * 255 // greatest)


def _pixel_chunks(
    frames: Iterator[Samples], controls: Sequence[Chunk], layout: _Layout, *, has_default: bool
) -> Iterator[bytes]:
    """Yield the chunks that hold the pixels of a re-encoded PNG.

    With `has_default`, the first frame is a still image that is not part of any animation. Each animation
    frame stores only the region that differs from the previous frame.
    """
    stored = (channels_of(frame, is_grey=layout.is_grey, has_alpha=layout.has_alpha) for frame in frames)
    if has_default:
        yield png_chunk(b"IDAT", _compressed(next(stored)))
    numbers = count()
    for control, (channels, box) in zip(controls, with_changed_boxes(stored), strict=False):
        yield _control(next(numbers), box, bytes(control.content[20:_DISPOSAL_AT]))
        packed = _compressed(channels[box[1] : box[3], box[0] : box[2]])
        if control is controls[0] and not has_default:
            yield png_chunk(b"IDAT", packed)
        else:
            yield png_chunk(b"fdAT", struct.pack(">I", next(numbers)) + packed)


def _control(number: int, box: Box, delay: bytes) -> bytes:
    left, top, right, bottom = box
    place = struct.pack(">IIIII", number, right - left, bottom - top, left, top)
    return png_chunk(b"fcTL", place + delay + bytes(2))


def encode_png(image: Image.Image, **options: Any) -> bytes:
    """Encode a PNG, using fast run-length compression if a sample of rows shows that it is nearly as small.

    That is true of photographs and most generated images, and takes a quarter of the time.
    """
    if image.height >= SAMPLED_FROM_ROWS:
        tops = (image.height * (2 * band + 1) // (2 * SAMPLE_BANDS) for band in range(SAMPLE_BANDS))
        bands = [image.crop((0, top, image.width, top + SAMPLE_BAND_ROWS)) for top in tops]
        runs, searched = (
            sum(len(encoded(band, "PNG", compress_type=kind, icc_profile=None)) for band in bands)
            for kind in (zlib.Z_RLE, zlib.Z_FILTERED)
        )
        if runs <= RUNS_LARGER_MAX * searched:
            options["compress_type"] = zlib.Z_RLE
    return encoded(image, "PNG", **options)


def _compressed(channels: Samples) -> bytes:
    """Compress an array of pixels into the content of a PNG's IDAT chunk.

    Pillow is used for 8-bit images, since it compresses better. It cannot write 16-bit colour, so that is
    done here.
    """
    if channels.dtype == np.uint8:
        file = encode_png(image_of(channels))
        return b"".join(chunk.content for chunk in png_chunks(file) if chunk.name == b"IDAT")
    rows = np.ascontiguousarray(channels, ">u2").reshape(len(channels), -1).view(np.uint8)
    filtered = np.full((len(rows), 1 + rows.shape[1]), FILTER_UP, np.uint8)
    filtered[:, 1:] = rows
    filtered[1:, 1:] -= rows[:-1]
    return zlib.compress(filtered.data)
