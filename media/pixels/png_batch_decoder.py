"""Decodes many small PNG files at once with NumPy, as a fast path for batches of faces.

For a small image, Pillow's start-up costs more than the pixels. Here one pass undoes the filters of all
images of one size. Only "plain" PNGs are handled: intact, 8-bit RGB, not interlaced, and without
metadata. Anything else is left to `pixel_hashing.decode_image`, which alone decides what can be registered, and
which gives the same pixels for plain files.
Source: Portable Network Graphics (PNG) Specification, third edition, sections 9 and 11.2.

Tests compare the two decoders, because a node checks only file hashes and would not notice a wrong pixel
hash.
"""

import struct
import zlib
from collections import Counter
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

SIDE_PIXELS_MAX: Final = 64
"""PNGs up to this side length, in pixels, are decoded in bulk however few they are."""
MANY_SIDE_PIXELS_MAX: Final = 128
"""PNGs up to this side length are decoded in bulk if there are `MANY` of one size. Fewer are faster one by one."""
MANY: Final = 32

_START: Final = b"\x89PNG\r\n\x1a\n\x00\x00\x00\x0dIHDR"
_RGB_8_BIT: Final = b"\x08\x02\x00\x00\x00"
"""The end of the IHDR chunk for 8-bit RGB with standard compression and filtering, and no interlacing."""
_END: Final = b"\x00\x00\x00\x00IEND\xaeB`\x82"
_HEADER_BYTES: Final = 33
"""The length of the signature and the IHDR chunk."""
_PIXEL_CHUNKS_MAX: Final = 4_096
"""A file with more IDAT chunks is left to the general decoder, which enforces the limit on chunks."""

_FRAMING_BYTES_MAX: Final = 512
"""What chunks and deflate blocks may add to the rows of a small PNG that does not compress at all."""
_SUB, _UP, _AVERAGE, _PAETH = 1, 2, 3, 4


def decode_png_batch(files: Sequence[bytes]) -> Iterator[tuple[list[int], NDArray[np.uint8]]]:
    """Decode the small 8-bit RGB PNGs among `files`, grouped by size, and skip all other files.

    Yields (indices in `files`, pixels of shape (images, height, width, 3)) for each size.
    """
    import numpy as np

    by_size: dict[tuple[int, int], dict[int, bytes]] = {}
    counts = Counter(data[:29] for data in files)
    for position, data in enumerate(files):
        plain = _filtered(data, MANY_SIDE_PIXELS_MAX if counts[data[:29]] >= MANY else SIDE_PIXELS_MAX)
        if plain is not None:
            width, height, rows = plain
            by_size.setdefault((width, height), {})[position] = rows
    for (width, height), images in by_size.items():
        rows = b"".join(images.values())
        shape = (len(images), height, 1 + 3 * width)
        yield list(images), _unfilter(np.frombuffer(rows, dtype=np.uint8).reshape(shape))


def may_be_plain(data: bytes) -> bool:
    """Return whether a file's header is that of a PNG small enough for batch decoding."""
    return data.startswith(_START) and max(struct.unpack_from(">II", data.ljust(24), 16)) <= SIDE_PIXELS_MAX


def is_plain(data: bytes) -> bool:
    """Return whether a file is a small, intact 8-bit RGB PNG without metadata, which needs no check by Pillow."""
    return _filtered(data, SIDE_PIXELS_MAX) is not None


def is_bare(data: bytes, *, is_decoded: bool = False) -> bool:
    """Return whether a file is an intact 8-bit RGB PNG of a portrait's size with only IHDR, IDAT and IEND.

    Its zlib stream must declare the usual window, which some decoders enforce and others ignore. It must not be
    padded beyond the size of uncompressed rows. `is_decoded` says
    that `decode_png_batch` has accepted the file, which has then checked all else.
    """
    width, height = struct.unpack_from(">II", data.ljust(24), 16)
    if len(data) > height * (1 + 3 * width) + _FRAMING_BYTES_MAX:
        return False
    has_usual_window = data[_HEADER_BYTES + 8 : _HEADER_BYTES + 9] == b"\x78" and any(
        data[_HEADER_BYTES : _HEADER_BYTES + 4]
    )
    return has_usual_window and (is_decoded or _filtered(data, MANY_SIDE_PIXELS_MAX) is not None)


def has_only_pixels(data: bytes) -> bool:
    """Return whether a file is a PNG with nothing but IDAT chunks between its header and its end.

    Its content is not validated.
    """
    return bool(_pixel_chunks(data))


def _pixel_chunks(data: bytes) -> list[tuple[int, int]]:
    """Return where the content of each IDAT chunk starts and ends. The list is empty if the PNG has other chunks."""
    if not data.startswith(_START) or not data.endswith(_END):
        return []
    spans: list[tuple[int, int]] = []
    at, last = _HEADER_BYTES, len(data) - len(_END)
    while at < last and len(spans) < _PIXEL_CHUNKS_MAX and data.startswith(b"IDAT", at + 4):
        end = at + 8 + int.from_bytes(data[at : at + 4], "big")
        spans.append((at + 8, end))
        at = end + 4
    return spans if at == last else []


def _filtered(data: bytes, side_max: int) -> tuple[int, int, bytes] | None:
    """Decompress the pixel data of an 8-bit RGB PNG of at most `side_max` pixels a side. Return (width, height, data).

    PNG's row filters are not undone yet. Return None for any other file, or one that is damaged or has
    metadata.
    """
    if data[24:29] != _RGB_8_BIT or data[29:_HEADER_BYTES] != _crc_of(data[12:29]):
        return None
    width, height = struct.unpack_from(">II", data, 16)
    if not (1 <= width <= side_max and 1 <= height <= side_max):
        return None
    spans = _pixel_chunks(data)
    if not spans or any(data[end : end + 4] != _crc_of(data[start - 4 : end]) for start, end in spans):
        return None
    expected = height * (1 + 3 * width)
    inflating = zlib.decompressobj()
    try:
        rows = inflating.decompress(b"".join([data[start:end] for start, end in spans]), expected + 1)
    except zlib.error:
        return None
    if len(rows) != expected or not inflating.eof or inflating.unused_data:
        return None
    return (width, height, rows) if max(rows[:: 1 + 3 * width]) <= _PAETH else None


def _crc_of(chunk: bytes) -> bytes:
    return zlib.crc32(chunk).to_bytes(4, "big")


def _unfilter(filtered: NDArray[np.uint8]) -> NDArray[np.uint8]:
    """Restore the pixels of many equally sized PNGs at once, by undoing their row filters.

    The input has the shape (images, height, 1 + 3 * width); each row starts with its filter type.

    A filter predicts a pixel from its left, upper and upper-left neighbours, so one step can restore a whole
    diagonal of all images. The array `slant` stores the images by diagonal: `slant[2 + x + y, 1 + y]` holds
    the pixels of column x and row y. The zeros around them stand for the pixels outside an image, as the
    specification requires.
    """
    import numpy as np

    count, height, row_bytes = filtered.shape
    width = row_bytes // 3
    slant = np.zeros((width + height + 1, height + 1, 3 * count), dtype=np.uint8)
    along, down, _ = slant.strides
    placed = np.lib.stride_tricks.as_strided(
        slant[2:, 1:], (width, height, 3, count), (along, along + down, count, 1)
    )
    placed[...] = filtered[:, :, 1:].reshape(count, height, width, 3).transpose(2, 1, 3, 0)
    kinds = np.tile(filtered[:, :, 0].T, 3)
    uses_corner = _mask(kinds == _PAETH)
    uses_left, uses_up = uses_corner | _mask(kinds == _SUB), uses_corner | _mask(kinds == _UP)
    averages = _mask(kinds == _AVERAGE) if (kinds == _AVERAGE).any() else None
    for diagonal in range(width + height - 1):
        first, end = max(0, diagonal - width + 1), min(height, diagonal + 1)
        samples = slant[diagonal + 2, first + 1 : end + 1]
        left, up = slant[diagonal + 1, first + 1 : end + 1], slant[diagonal + 1, first:end]
        corner = slant[diagonal, first:end]
        rows = slice(first, end)
        # With the unused neighbours masked to zero, the Paeth predictor also computes the None, Sub and Up
        # filters.
        samples += _paeth(left & uses_left[rows], up & uses_up[rows], corner & uses_corner[rows])
        if averages is not None:
            samples += ((left & up) + ((left ^ up) >> 1)) & averages[rows]
    images = np.empty((count, height, 3 * width), dtype=np.uint8)
    for row in range(height):  # one row of all images fits the processor's cache
        images[:, row] = placed[:, row].reshape(-1, count).T
    return images.reshape(count, height, width, 3)


def _paeth(left: NDArray[np.uint8], up: NDArray[np.uint8], corner: NDArray[np.uint8]) -> NDArray[np.uint8]:
    """Return PNG's Paeth predictor: whichever of a pixel's three neighbours is nearest to left + up - corner.

    That sum could overflow 8 bits, so it is never computed. Instead, `corner` is clamped between the smaller
    and the larger of `left` and `up`. The sum's distance from the smaller then equals the corner's distance
    from the larger, and vice versa.

    Selecting by bit masks takes a tenth of the time of `numpy.where`.
    """
    import numpy as np

    low, high = np.minimum(left, up), np.maximum(left, up)
    corner = np.minimum(np.maximum(corner, low), high)
    to_low, to_high = high - corner, corner - low
    side = low ^ ((low ^ high) & _mask(to_high <= to_low))
    near, far = np.minimum(to_low, to_high), np.maximum(to_low, to_high)
    nearest: NDArray[np.uint8] = side ^ ((side ^ corner) & _mask(near > far - near))
    return nearest


def _mask(chosen: NDArray[np.bool]) -> NDArray[np.uint8]:
    """Convert a boolean array to a byte mask: 255 for True and 0 for False."""
    import numpy as np

    return -chosen.view(np.uint8)
