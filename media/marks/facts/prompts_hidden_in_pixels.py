"""Finds the generator settings that NovelAI and "stealth pnginfo" extensions hide in the lowest bits of pixels.

The text runs column by column through the alpha values, or through the RGB values. It starts with a name of 15
bytes and its length in bits. Source: `nai_meta.py` of NovelAI's `novelai-image-metadata`.
"""

import zlib
from typing import Final

from facechain.media.formats.chunks import PNG_START, png_chunk
from facechain.media.formats.identification import PNG, WEBP, format_of
from facechain.media.pixels.frames import decoding, open_checked, read_frames
from facechain.media.pixels.full_depth_frame import RGBA, Frame
from facechain.media.pixels.pixel_hashing import ImageRejected, Pixels, is_lossy

HIDDEN_NAMES: Final = (b"stealth_pnginfo", b"stealth_pngcomp", b"stealth_rgbinfo", b"stealth_rgbcomp")
"""The byte strings that start a text hidden in an image's pixels. Those that end in "comp" announce gzip."""
HIDDEN_HEAD_BITS: Final = 8 * (15 + 4)
TEXT_BYTES_MAX: Final = 2**18
"""The most bytes of a hidden text that are read, both before and after decompression."""

_PNG_HEADER: Final = slice(PNG_START + 8, PNG_START + 21)
"""The byte range of a PNG's header (IHDR) content: width, height and five more bytes, the last for interlacing."""
_MEDIA_TYPES: Final = (PNG.media_type, WEBP.media_type)
_LOWEST_BIT: Final = bytes(value & 1 for value in range(256))
_START_BITS: Final = bytes(byte >> shift & 1 for byte in b"stealth_" for shift in reversed(range(8)))
"""The start of all `HIDDEN_NAMES`, with one byte for each bit."""
_ROWS_COMPARED: Final = 20


def has_hidden_text(pixels: Pixels) -> bool:
    """Return whether a decoded PNG or WebP has a hidden text. An ordinary image costs a look at a few pixels."""
    if pixels.media_type not in _MEDIA_TYPES:
        return False
    for samples, channels in ((pixels.alpha, 1), (pixels.rgb, 3)):
        step = channels * pixels.width
        column = samples and samples[: step * _ROWS_COMPARED : step].translate(_LOWEST_BIT)
        if column and _START_BITS[::channels].startswith(column):
            import numpy as np

            planes = [pixels.to_array()]
            if pixels.alpha is not None:
                planes.append(np.frombuffer(pixels.alpha, np.uint8).reshape(pixels.height, pixels.width))
            return locate_hidden_text(Frame.of(np.dstack(planes))) is not None
    return False


def locate_hidden_text(frame: Frame) -> tuple[slice, int] | None:
    """Find text that a generator hid in the lowest bits of an image's pixels; return None if there is none.

    Return the channels that hold the text, as a slice, and the number of pixel columns that it fills.
    """
    for channels, width in ((slice(3, RGBA), 1), (slice(0, 3), 3)):
        head = _lowest_bits(frame, channels, width, HIDDEN_HEAD_BITS)
        if head.startswith(HIDDEN_NAMES):
            bits = HIDDEN_HEAD_BITS + int.from_bytes(head[-4:], "big")
            return channels, -(-bits // (frame.height * width))
    return None


def read_hidden_text(data: bytes) -> str | None:
    """Return the start of the text hidden in an image file's pixels; None if it has none or cannot be decoded."""
    try:
        if not _may_hide_text(data):
            return None
        frame = next(read_frames(data))
    except ImageRejected:
        return None
    place = locate_hidden_text(frame)
    if place is None:
        return None
    channels = place[0]
    hidden = _lowest_bits(frame, channels, channels.stop - channels.start, 8 * TEXT_BYTES_MAX)
    head, text = hidden[: HIDDEN_HEAD_BITS // 8], hidden[HIDDEN_HEAD_BITS // 8 :]
    text = text[: int.from_bytes(head[-4:], "big") // 8]
    if head[:-4].endswith(b"comp"):
        try:
            text = zlib.decompressobj(zlib.MAX_WBITS | 16).decompress(text, TEXT_BYTES_MAX)
        except zlib.error:
            text = b""
    return text.decode(errors="replace")


def _may_hide_text(data: bytes) -> bool:
    """Check cheaply whether an image file could have text hidden in the lowest bits of its pixels.

    Of a PNG, only the first rows are decoded, since the text's signature would be there.
    """
    if format_of(data) not in {PNG, WEBP}:
        return False
    import numpy as np

    with decoding():
        image = open_checked(data)
        if format_of(data) is WEBP:
            return image.mode == "RGBA" or not is_lossy(data)
        header = data[_PNG_HEADER]
        if image.mode not in {"RGB", "RGBA"}:
            return False
        if header[-1] or image.height <= HIDDEN_HEAD_BITS or getattr(image, "is_animated", False):
            return True
        shorter = png_chunk(b"IHDR", header[:4] + HIDDEN_HEAD_BITS.to_bytes(4, "big") + header[8:])
        top = open_checked(data[:PNG_START] + shorter + data[_PNG_HEADER.stop + 4 :])
        column = np.asarray(top.crop((0, 0, 1, HIDDEN_HEAD_BITS)).convert("RGBA"))
    return locate_hidden_text(Frame.of(column)) is not None


def _lowest_bits(frame: Frame, channels: slice, width: int, bits: int) -> bytes:
    """Return up to `bits` lowest bits of the `width` colour channels in `channels`, read column by column."""
    import numpy as np

    columns = frame.crop((0, 0, min(frame.width, -(-bits // (frame.height * width))), frame.height))
    return np.packbits(columns[..., channels].swapaxes(0, 1).reshape(-1)[:bits] & 1).tobytes()
