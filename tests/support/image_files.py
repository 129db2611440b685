"""Image files that Pillow does not write: 16-bit colour, colour keys, and animations with any disposal and blending."""

import struct
import zlib
from collections.abc import Sequence

import numpy as np

from facechain.media.formats.chunks import png_chunk
from facechain.media.formats.identification import PNG_SIGNATURE

COLOUR_TYPES = {1: 0, 2: 4, 3: 2, 4: 6}


def png_of(samples: np.ndarray, *, depth: int = 0, key: Sequence[int] = (), extra: bytes = b"") -> bytes:
    """Write samples of shape (height, width, channels), at the depth of their type unless another is given."""
    depth = depth or 8 * samples.itemsize
    if key:
        extra += png_chunk(b"tRNS", struct.pack(f">{len(key)}H", *key))
    return _png(samples, depth, extra + png_chunk(b"IDAT", _stored(samples, depth)))


def apng_of(
    frames: Sequence[tuple[np.ndarray, dict[str, int]]], *, default: np.ndarray | None = None
) -> bytes:
    """Write frames of 40 ms, each with any of `left`, `top`, `dispose` and `blend`."""
    first = frames[0][0] if default is None else default
    depth, sequence = 8 * first.itemsize, iter(range(2 * len(frames)))
    chunks = [png_chunk(b"acTL", struct.pack(">II", len(frames), 0))]
    if default is not None:
        chunks.append(png_chunk(b"IDAT", _stored(default, depth)))
    for number, (samples, options) in enumerate(frames):
        left, top, dispose, blend = (options.get(name, 0) for name in ("left", "top", "dispose", "blend"))
        fields = (next(sequence), *samples.shape[1::-1], left, top, 1, 25, dispose, blend)
        chunks.append(png_chunk(b"fcTL", struct.pack(">5I2H2B", *fields)))
        if number == 0 and default is None:
            chunks.append(png_chunk(b"IDAT", _stored(samples, depth)))
        else:
            chunks.append(png_chunk(b"fdAT", struct.pack(">I", next(sequence)) + _stored(samples, depth)))
    return _png(first, depth, b"".join(chunks))


def tiff_of(
    samples: np.ndarray, *, order: str = "<", deflate: bool = False, tags: dict[int, int] | None = None
) -> bytes:
    """Write RGB or RGBA of 16 bits in one strip."""
    height, width, channels = samples.shape
    strip = samples.astype(f"{order}u2").tobytes()
    strip = zlib.compress(strip) if deflate else strip
    strip += bytes(len(strip) & 1)
    fields = {256: width, 257: height, 258: 16, 259: 8 if deflate else 1, 262: 2, 273: 8, 277: channels}
    fields |= {278: height, 279: len(strip)} | ({338: 2} if channels == 4 else {}) | (tags or {})
    entries = b"".join(struct.pack(f"{order}HHIHH", tag, 3, 1, fields[tag], 0) for tag in sorted(fields))
    head = (b"II" if order == "<" else b"MM") + struct.pack(f"{order}HI", 42, 8 + len(strip))
    return head + strip + struct.pack(f"{order}H", len(fields)) + entries + bytes(4)


def _png(samples: np.ndarray, depth: int, chunks: bytes) -> bytes:
    height, width, channels = samples.shape
    header = struct.pack(">IIBBBBB", width, height, depth, COLOUR_TYPES[channels], 0, 0, 0)
    return PNG_SIGNATURE + png_chunk(b"IHDR", header) + chunks + png_chunk(b"IEND", b"")


def _stored(samples: np.ndarray, depth: int) -> bytes:
    """Return the rows in one uncompressed block, so that the file does not depend on a library's version."""
    if depth < 8:
        bits = np.unpackbits(samples, axis=2)[..., -depth:]
        samples = np.packbits(bits.reshape(len(samples), -1), axis=1)
    rows = b"".join(b"\x00" + row.astype(f">u{row.itemsize}").tobytes() for row in samples)
    lengths = struct.pack("<HH", len(rows), len(rows) ^ 0xFFFF)
    return b"\x78\x01\x01" + lengths + rows + struct.pack(">I", zlib.adler32(rows))
