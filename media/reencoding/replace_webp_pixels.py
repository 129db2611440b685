"""Re-encodes a WebP, replacing its pixel data and keeping its other chunks. A lossless file stays lossless.

Source: RFC 9649, section 2.7.
"""

from collections.abc import Iterator, Sequence
from functools import cache
from itertools import chain
from typing import Final

from facechain.media.formats.chunks import Chunk, webp_chunk, webp_chunks, webp_file
from facechain.media.pixels.full_depth_frame import Box, Samples
from facechain.media.pixels.open_image import exif_orientation

from .edit_helpers import Edit, choose_quality, edited_frames, encoded, image_of, with_changed_boxes
from .edit_result import EditedFile

PIXEL_CHUNKS: Final = frozenset({b"ALPH", b"VP8 ", b"VP8L"})
FRAME_HEAD_BYTES: Final = 16
"""The size of an ANMF frame's header: position, size, duration and flags."""
NOT_BLENDED: Final = b"\x02"
MANIFEST: Final = b"C2PA"
"""The chunk of the C2PA manifest. It is dropped, because signing rewrites it."""


def reencode_webp(data: bytes, edit: Edit) -> EditedFile:
    """Re-encode a WebP with edited pixels. The frames of an animation keep their durations."""
    chunks = list(webp_chunks(data))
    animation = [chunk for chunk in chunks if chunk.name == b"ANMF"]
    inner = webp_chunks(bytes(animation[0].content), FRAME_HEAD_BYTES) if animation else chunks
    old = [chunk for chunk in inner if chunk.name in PIXEL_CHUNKS]
    turn = exif_orientation(next((bytes(chunk.content) for chunk in chunks if chunk.name == b"EXIF"), b""))
    frames = edited_frames(data, edit, turn)
    first = next(frames)
    encode_first = cache(lambda quality: _encoded(first, quality))
    quality: int | None = None
    notes: tuple[str, ...] = ()
    if all(chunk.name != b"VP8L" for chunk in old):
        quality, notes = choose_quality(encode_first, sum(len(chunk.content) for chunk in old), edit, turn)
    if animation:
        pixels = b"".join(_frames(chain([first], frames), animation, quality))
    else:
        pixels = _pixel_chunks(encode_first(quality))
    parts = []
    for chunk in chunks:
        if chunk.name in PIXEL_CHUNKS or chunk.name == b"ANMF":
            parts.append(pixels)
            pixels = b""
        elif chunk.name != MANIFEST:
            parts.append(webp_chunk(chunk.name, bytes(chunk.content)))
    return EditedFile(data=webp_file(parts) + data[chunks[-1].end :], notes=notes)


def _encoded(samples: Samples, quality: int | None) -> bytes:
    """Encode one frame as a WebP file. A quality of None is lossless, even for the colours of transparent pixels."""
    if quality is None:
        return encoded(image_of(samples), "WEBP", lossless=True, exact=True)
    return encoded(image_of(samples), "WEBP", quality=quality)


def _pixel_chunks(file: bytes) -> bytes:
    return b"".join(
        file[chunk.start : chunk.end] for chunk in webp_chunks(file) if chunk.name in PIXEL_CHUNKS
    )


def _frames(frames: Iterator[Samples], animation: Sequence[Chunk], quality: int | None) -> Iterator[bytes]:
    """Encode each frame of an animated WebP, and yield the chunk (ANMF) that holds it.

    A frame keeps its original duration, and stores only the region that differs from the previous frame.
    """
    for old, (samples, box) in zip(animation, with_changed_boxes(frames), strict=False):
        pixels = _pixel_chunks(_encoded(samples[box[1] : box[3], box[0] : box[2]], quality))
        yield webp_chunk(b"ANMF", _place(box) + bytes(old.content[12:15]) + NOT_BLENDED + pixels)


def _place(box: Box) -> bytes:
    left, top, right, bottom = box
    numbers = (left // 2, top // 2, right - left - 1, bottom - top - 1)
    return b"".join(number.to_bytes(3, "little") for number in numbers)
