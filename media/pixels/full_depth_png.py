"""Converts an image file to a PNG that keeps its alpha channel and 16-bit samples."""

import struct
import zlib

from facechain.media.formats.chunks import png_chunk
from facechain.media.formats.identification import PNG_SIGNATURE

from .frames import decoding, read_frames
from .full_depth_frame import RGBA
from .png_encoding import encode_png


def first_frame_as_png(data: bytes) -> bytes:
    """Return a PNG without metadata that has the pixels of a file's first frame or page.

    Raises:
        ImageRejected: the file is not an image that can be registered.
    """
    with decoding():
        frame = next(read_frames(data))
        corner = frame.crop((0, 0, 1, 1))
        if corner.itemsize == 1:
            return encode_png(frame.samples())
        # Pillow cannot write 16-bit colour. Each row starts with its filter type, which is 0 for none.
        packer = zlib.compressobj()
        rows = (b"\0" + row.astype(">u2").tobytes() for strip in frame.strips() for row in strip)
        packed = b"".join([*map(packer.compress, rows), packer.flush()])
    colour_type = 6 if corner.shape[2] == RGBA else 2
    header = struct.pack(">IIBBBBB", frame.width, frame.height, 16, colour_type, 0, 0, 0)
    return PNG_SIGNATURE + png_chunk(b"IHDR", header) + png_chunk(b"IDAT", packed) + png_chunk(b"IEND", b"")
