"""Decodes an image file to pixels, and computes the two exact hashes that identify it: pixel hash and file hash.

Files that display identically have the same pixel hash: grey is converted to RGB, the colours of fully
transparent pixels are ignored, and 16-bit samples that were widened from 8 bits count as 8. The module does
no I/O.
Source: ``docs/protocol.md``, section "Images".
"""

from __future__ import annotations

import hashlib
import io
import struct
from dataclasses import dataclass, replace
from itertools import groupby
from typing import TYPE_CHECKING

from facechain.consensus.base.errors import DecodeError
from facechain.consensus.base.hashing import sha256, tagged_hash
from facechain.consensus.base.short_repr import short_repr
from facechain.media.formats.chunks import png_chunks, webp_chunks
from facechain.media.formats.identification import AVIF, FORMATS, HEIC, JPEG, PNG_SIGNATURE, WEBP, format_of
from facechain.system.files.bounded_read import MAX_FILE_BYTES as MAX_FILE_BYTES  # noqa: PLC0414 - the limit of `decode_image`

from .frames import (
    decoding,
    first_frame_as_shown,
    read_frames,
    stored_orientation,
)
from .full_depth_frame import OPAQUE, RGBA, Frame, Samples, flatten, with_alpha
from .limits import ImageRejected as ImageRejected  # noqa: PLC0414 - the error of this module's functions
from .open_image import PNG_DEPTH_AT

if TYPE_CHECKING:
    from PIL.Image import Image

PIXEL_HASH_TAG = "facechain/pixels/v1"
FRAMES_HASH_TAG = "facechain/frames/v1"


MEDIA_TYPES = {item.media_type: item.decoder for item in FORMATS}
"""Pillow's format name for each accepted media type."""


LOSSY = frozenset({JPEG, AVIF, HEIC})
"""The formats for which different decoders may produce slightly different pixels. WebP is judged file by file."""


@short_repr("width", "height", "media_type")
@dataclass(frozen=True, slots=True, kw_only=True)
class Pixels:
    """A decoded image."""

    width: int
    height: int
    rgb: bytes
    """The first frame flattened onto white: ``3 * width * height`` bytes, row by row."""
    media_type: str
    samples_hash: bytes | None = None
    """The precomputed pixel hash of an image that has transparency, 16-bit values or several frames; otherwise None.

    The hash of such an image cannot be computed from `rgb`, which holds only one opaque 8-bit frame.
    """
    alpha: bytes | None = None
    """The first frame's alpha channel, one byte per pixel. None if that frame has no transparency."""

    @classmethod
    def from_array(cls, samples: Samples, media_type: str = "") -> Pixels:
        """Copy an 8-bit RGB array of the shape (height, width, 3)."""
        height, width = samples.shape[:2]
        return cls(width=width, height=height, rgb=samples.tobytes(), media_type=media_type)

    @classmethod
    def from_pillow(cls, image: Image, media_type: str = "") -> Pixels:
        """Copy a Pillow image of the mode RGB."""
        return cls(width=image.width, height=image.height, rgb=image.tobytes(), media_type=media_type)

    def to_array(self) -> Samples:
        """Return the RGB values as a read-only array of the shape (height, width, 3), without copying them."""
        import numpy as np

        return np.frombuffer(self.rgb, np.uint8).reshape(self.height, self.width, 3)

    def to_pillow(self) -> Image:
        """Return the RGB values as a new Pillow image."""
        from PIL.Image import frombytes

        return frombytes("RGB", (self.width, self.height), self.rgb)


def decode_image(data: bytes) -> Pixels:
    """Decode an image file, enforcing the formats and limits that apply to registration.

    Raises:
        ImageRejected: codes ``image-size``, ``image-format``, ``image-library``, ``image-depth`` or
            ``image-damaged``.
    """
    with decoding():
        frames = read_frames(data)
        first = next(frames)
        pixels = _pixels_of(first)
        is_plain = pixels.alpha is None and _is_eight_bit(first)
        # Decoding the second frame invalidates the first. An opaque 8-bit one can be hashed from `rgb`
        # afterwards.
        hashes = [] if is_plain else [_frame_hash(first)]
        hashes += map(_frame_hash, frames)
    if is_plain and hashes:
        hashes.insert(0, _frame_hash(Frame.of(pixels.to_array())))
    distinct = [digest for digest, _ in groupby(hashes)]
    found = format_of(data)
    return replace(
        pixels,
        media_type=found.media_type if found else "",
        samples_hash=None if is_plain and len(distinct) <= 1 else tagged_hash(FRAMES_HASH_TAG, *distinct),
    )


def decode_as_displayed(data: bytes) -> Pixels | None:
    """Decode an image's first frame, rotated as a viewer would show it. Return None if the file cannot be decoded.

    Use the result for a perceptual hash or a watermark, never for the pixel hash. Its media type is empty.
    The size limits for registered images apply.
    """
    try:
        with decoding():
            return _pixels_of(first_frame_as_shown(data))
    except ImageRejected:
        return None


def decode_if_rotated(data: bytes) -> Pixels | None:
    """If a PNG or WebP has an EXIF rotation or flip, return its pixels with that applied. Otherwise return None."""
    try:
        turn = stored_orientation(data)
    except DecodeError:
        return None
    return None if turn is None else decode_as_displayed(data)


def is_lossy(data: bytes) -> bool:
    """Return whether a file is lossy, so that different decoders may produce slightly different pixels from it."""
    found = format_of(data)
    if found is not WEBP:
        return found in LOSSY
    for chunk in webp_chunks(data):
        if chunk.name in {b"VP8 ", b"ALPH"}:
            return True
        # A frame's own chunks follow 16 bytes of position and timing.
        if chunk.name == b"ANMF" and bytes(chunk.content[16:20]) != b"VP8L":
            return True
    return False


def is_known_by_file(data: bytes) -> bool:
    """Return whether an image must be identified by the hash of its file, because its pixel hash is not reproducible.

    That is true of lossy formats, for which decoders give slightly different pixels. It is also true of a
    2-bit or 4-bit grey PNG with a transparent colour. Some registrations hash such a file as if it were opaque.
    """
    if data.startswith(PNG_SIGNATURE) and data[PNG_DEPTH_AT : PNG_DEPTH_AT + 2] in {b"\2\0", b"\4\0"}:
        return any(chunk.name == b"tRNS" for chunk in png_chunks(data))
    return is_lossy(data)


def pixel_hash(pixels: Pixels) -> bytes:
    """Hash an image's dimensions and pixel values. The result is the same in any lossless format, with any metadata."""
    size = struct.pack(">II", pixels.width, pixels.height)
    return pixels.samples_hash or tagged_hash(PIXEL_HASH_TAG, size, pixels.rgb)


def file_hash(data: bytes) -> bytes:
    """SHA-256 of the file's bytes."""
    return sha256(data)


def _pixels_of(frame: Frame) -> Pixels:
    import numpy as np

    rgb, alpha = io.BytesIO(), io.BytesIO()  # BytesIO avoids the extra copy that joining strips would make
    is_opaque = True
    for strip in frame.strips():
        rgb.write(np.ascontiguousarray(flatten(strip)).data)
        if strip.shape[2] == RGBA:
            levels = (strip[..., 3] >> 8 * (strip.itemsize - 1)).astype(np.uint8, order="C")
            is_opaque = is_opaque and levels.min() == OPAQUE
            alpha.write(levels.data)
    return Pixels(
        width=frame.width,
        height=frame.height,
        rgb=rgb.getvalue(),
        media_type="",
        alpha=None if is_opaque else alpha.getvalue(),
    )


def _is_eight_bit(frame: Frame) -> bool:
    """Return whether a frame is 8-bit, or 16-bit widened from 8 by repeating each byte or appending a zero."""
    if frame.crop((0, 0, 1, 1)).itemsize == 1:
        return True
    is_repeated = is_padded = True
    for strip in map(_visible, frame.strips()):
        is_repeated = is_repeated and not (strip % 257).any()
        is_padded = is_padded and not ((strip[..., :3] & 0xFF).any() or _has_deep_alpha(strip))
        if not (is_repeated or is_padded):
            return False
    return True


def _has_deep_alpha(samples: Samples) -> bool:
    """Return whether a 16-bit alpha channel has more than 8 bits of real precision.

    That is the case if any value other than full opacity (0xFFFF) has a low byte that is not zero.
    """
    alpha = samples[..., 3]
    return bool(((alpha & 0xFF != 0) & (alpha != 0xFFFF)).any())


def _visible(samples: Samples) -> Samples:
    """Return RGBA with fully transparent pixels set to black, because optimisers rewrite their colours."""
    found = with_alpha(samples)
    if samples.shape[2] == RGBA:
        found.view(f"u{RGBA * found.itemsize}")[found[..., 3:] == 0] = 0
    return found


def _frame_hash(frame: Frame) -> bytes:
    is_deep = not _is_eight_bit(frame)
    digest = hashlib.sha256(struct.pack(">IIB", frame.width, frame.height, 16 if is_deep else 8))
    for strip in map(_visible, frame.strips()):
        if strip.itemsize > 1:
            digest.update(strip.astype(">u2").data if is_deep else (strip >> 8).astype("u1").data)
        else:
            digest.update(strip.data)
    return digest.digest()
