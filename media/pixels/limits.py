"""Defines the size limits for images, and enforces them on a file's structure before any decoder runs.

Source: ``docs/protocol.md``, section "Images".
"""

import struct
from typing import Final

from facechain.consensus.base.errors import ConsensusError
from facechain.consensus.base.exit_codes import ExitCode
from facechain.media.formats.chunks import START_OF_SCAN, jpeg_segments, png_chunks, webp_chunks
from facechain.media.formats.identification import (
    FORMATS,
    GIF,
    JPEG,
    PNG,
    WEBP,
    Format,
    describe_bytes,
    describe_non_image,
    format_of,
)
from facechain.system.files.bounded_read import MAX_FILE_BYTES

MAX_SIDE_PIXELS: Final = 16_384
MAX_PIXELS: Final = 100_000_000
MAX_FRAMES: Final = 1_000
MAX_ANIMATION_PIXELS: Final = 250_000_000
"""Limit on the total pixels of all frames or pages in one file."""

MAX_JPEG_SCANS: Final = 64
"""Maximum number of scans in a JPEG. Each costs a pass over the whole image, and encoders write about ten."""

MAX_CHUNKS: Final = 1_024
"""Maximum number of chunks in a WebP, not counting its frames. It also limits a PNG's chunks before the pixels."""

MAX_GIF_BLOCKS: Final = 1_048_576
"""Maximum number of data blocks in a GIF. At 255 bytes each, even a file of the maximum size needs fewer."""

PNG_HEADER_BYTES: Final = 33
"""The size of a PNG's signature and IHDR chunk."""

WEBP_PIXEL_CHUNKS: Final = frozenset({b"VP8X", b"VP8L"})
"""The WebP chunks that declare the image's size. Each may occur only once."""

_GIF_EXTENSION, _GIF_IMAGE, _GIF_TRAILER = 0x21, 0x2C, 0x3B

PNG_OTHER_PIXEL_CHUNKS: Final = frozenset({b"fdAT", b"DDAT"})
"""The chunks besides IDAT from which Pillow takes pixels. Before an IDAT chunk, they would give it another image."""
COMPLETE_IMAGE: Final = "a complete image"
"""The `expected` value of an error about an image that cannot be decoded to its end."""


class ImageRejected(ConsensusError):
    """A file is not a supported image, is damaged or exceeds a limit, so it cannot be registered."""

    exit_code = ExitCode.USAGE

    def __init__(self, code: str, *, expected: str, got: str) -> None:
        """Create the error. `code` names the cause, such as ``image-size``."""
        super().__init__(code, describe_rejection(code, expected, got))
        self.expected = expected
        self.got = got


def describe_rejection(code: str, expected: str, got: str) -> str:
    """Return the sentence that explains to a user why an image was rejected."""
    if expected == COMPLETE_IMAGE:
        return f"the image is damaged or incomplete ({got})"
    return {
        "image-size": f"the image's size is not supported: it must have {expected}, but has {got}",
        "image-damaged": f"the image is damaged: it must have {expected}, but has {got}",
        "image-library": f"the image cannot be read without {expected}; {got}",
        "image-depth": f"the image is {got}; save it with {expected}",
    }.get(code, f"the file is {got}, but it must be {expected}")


def check_size(width: int, height: int) -> None:
    """Raise ImageRejected if an image of this width and height would be empty or too large."""
    if not (
        1 <= width <= MAX_SIDE_PIXELS and 1 <= height <= MAX_SIDE_PIXELS and width * height <= MAX_PIXELS
    ):
        raise ImageRejected(
            "image-size",
            expected=f"1 to {MAX_SIDE_PIXELS} pixels a side and at most {MAX_PIXELS} in all",
            got=f"{width} x {height}",
        )


def check_animation(frames: int, pixels: int) -> None:
    """Raise ImageRejected if the number of frames or their total pixels exceeds the limit."""
    if frames > MAX_FRAMES:
        raise ImageRejected("image-size", expected=f"at most {MAX_FRAMES} frames", got="more")
    if pixels > MAX_ANIMATION_PIXELS:
        raise ImageRejected(
            "image-size", expected=f"at most {MAX_ANIMATION_PIXELS} pixels in all frames together", got="more"
        )


def check_container(data: bytes) -> Format:
    """Identify a file's format, and check its headers against the limits without decoding any pixels."""
    if len(data) > MAX_FILE_BYTES:
        raise ImageRejected(
            "image-size", expected=f"at most {MAX_FILE_BYTES} bytes", got=f"{len(data)} bytes"
        )
    found = format_of(data)
    if found is None:
        names = ", ".join(item.name for item in FORMATS)
        error = ImageRejected("image-format", expected=f"one of {names}", got=describe_non_image(data))
        error.got = describe_bytes(data)  # programs get more detail than the message has
        raise error
    if found in _CHECKS:
        _CHECKS[found](data)
    return found


def _check_png(data: bytes) -> None:
    """Raise ImageRejected if the image size in a PNG's header chunk, IHDR, is invalid (PNG standard, 11.2.1).

    A second IHDR chunk is refused too, because it would override the size that was checked.
    """
    if len(data) < PNG_HEADER_BYTES or data[8:16] != b"\x00\x00\x00\x0dIHDR":
        raise ImageRejected("image-damaged", expected="a PNG header", got=f"{len(data)} bytes")
    check_size(*struct.unpack_from(">II", data, 16))
    for number, (name, *_) in enumerate(png_chunks(data)):
        if number > MAX_CHUNKS:
            raise ImageRejected("image-damaged", expected=f"at most {MAX_CHUNKS} chunks", got="more")
        if number and name == b"IHDR":
            raise ImageRejected("image-damaged", expected="one IHDR chunk", got="a second one")
        if name in PNG_OTHER_PIXEL_CHUNKS:
            raise misplaced_pixels(name)
        if name == b"IDAT":
            return


def misplaced_pixels(name: bytes) -> ImageRejected:
    """Return the error for a PNG in which the chunk `name` comes before an IDAT chunk."""
    return ImageRejected(
        "image-damaged",
        expected="one image",
        got=f"other pixel data, in a chunk {name.decode()}, before its own",
    )


def _check_webp(data: bytes) -> None:
    """Check a WebP's chunk counts, and the size in every chunk that declares one (RFC 9649)."""
    found: dict[bytes, memoryview] = {}
    frames = 0
    for count, chunk in enumerate(webp_chunks(data), 1):
        frames += chunk.name == b"ANMF"
        check_animation(frames, 0)
        if count - frames > MAX_CHUNKS:
            raise ImageRejected("image-damaged", expected=f"at most {MAX_CHUNKS} chunks", got="more")
        if chunk.name in found and chunk.name in WEBP_PIXEL_CHUNKS:
            raise ImageRejected("image-damaged", expected="one chunk of a name", got=f"two of {chunk.name!r}")
        found[chunk.name] = chunk.content
    if b"VP8X" in found:
        width, height = (int.from_bytes(found[b"VP8X"][at : at + 3], "little") + 1 for at in (4, 7))
        check_size(width, height)
    if len(found.get(b"VP8L", b"")) >= 5:
        packed = int.from_bytes(found[b"VP8L"][1:5], "little")
        check_size((packed & 0x3FFF) + 1, (packed >> 14 & 0x3FFF) + 1)
    elif not found.keys() & {b"VP8 ", b"ANMF"}:
        raise ImageRejected(
            "image-damaged", expected="a chunk of pixels", got=f"{len(data)} bytes without one"
        )


def _check_jpeg(data: bytes) -> None:
    scans = 0
    for segment in jpeg_segments(data):
        scans += segment.name == START_OF_SCAN
        if scans > MAX_JPEG_SCANS:
            raise ImageRejected(
                "image-size", expected=f"at most {MAX_JPEG_SCANS} scans in a JPEG", got="more"
            )


def _check_gif(data: bytes) -> None:
    """Raise ImageRejected if a GIF has too many frames or is too large (GIF89a, sections 18 to 23).

    Every frame is checked, because a decoder enlarges the image for a frame that exceeds the size in the
    header.
    """
    header = data[:13].ljust(13, b"\x00")
    width, height, flags = struct.unpack_from("<HHB", header, 6)
    position, frames, is_in_data = len(header) + _colour_table_bytes(flags), 0, False
    for _ in range(MAX_GIF_BLOCKS + 1):
        if position + 10 >= len(data) or (not is_in_data and data[position] == _GIF_TRAILER):
            return
        first = data[position]
        position += 1
        if is_in_data:
            position, is_in_data = position + first, first != 0
        elif first == _GIF_EXTENSION:
            position, is_in_data = position + 1, True
        elif first == _GIF_IMAGE:
            left, top, wide, high, flags = struct.unpack_from("<HHHHB", data, position)
            width, height, frames = max(width, left + wide), max(height, top + high), frames + 1
            check_size(width, height)
            check_animation(frames, frames * width * height)
            position, is_in_data = position + 10 + _colour_table_bytes(flags), True
    raise ImageRejected("image-damaged", expected=f"at most {MAX_GIF_BLOCKS} blocks", got="more")


def _colour_table_bytes(flags: int) -> int:
    return 6 << (flags & 7) if flags & 0x80 else 0


_CHECKS: Final = {PNG: _check_png, WEBP: _check_webp, JPEG: _check_jpeg, GIF: _check_gif}
