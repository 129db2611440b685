"""Measures how much of a compressed strip or tile of a TIFF file is needed for its pixels.

Decoders stop when they have enough pixels, so the rest of a strip could be any data.
Source: TIFF 6.0, sections 9 and 13, and its technical note on Deflate.
"""

import zlib
from collections.abc import Callable, Mapping
from typing import Final

_CLEAR, _END, _FIRST_CODE, _BITS_MAX = 256, 257, 258, 12


def _of_lzw(data: bytes, size_bytes: int) -> int:
    """Follow the codes, with only the length of what each stands for."""
    lengths, previous, made, at = [1] * _FIRST_CODE, 0, 0, 0
    while made < size_bytes and at < 8 * len(data):
        bits = min((len(lengths) + 1).bit_length(), _BITS_MAX)  # TIFF widens the codes one code early
        window = int.from_bytes(data[at // 8 : at // 8 + 3].ljust(3, b"\0"), "big")
        code, at = window >> (24 - at % 8 - bits) & (2**bits - 1), at + bits
        if code == _CLEAR:
            lengths, previous = [1] * _FIRST_CODE, 0
            continue
        if previous:
            lengths.append(previous + 1)
        if code == _END or code >= len(lengths):
            break
        previous = lengths[code]
        made += previous
    return -(-at // 8)


def _of_deflate(data: bytes, size_bytes: int) -> int:
    inflating = zlib.decompressobj()
    inflating.decompress(data, size_bytes + 1)
    return len(data) - len(inflating.unused_data if inflating.eof else inflating.unconsumed_tail)


def _of_packbits(data: bytes, size_bytes: int) -> int:
    made = at = 0
    while made < size_bytes and at < len(data) and (head := data[at]) != 0x80:
        made, at = (made + head + 1, at + head + 2) if head < 0x80 else (made + 257 - head, at + 2)
    return at


USED_BYTES: Final[Mapping[int, Callable[[bytes, int], int]]] = {
    5: _of_lzw,
    8: _of_deflate,
    32_773: _of_packbits,
    32_946: _of_deflate,
}
"""For each compression, a function that returns how many bytes of a strip give its `size_bytes` bytes of pixels."""
