"""From image bytes to pixels, and the two hashes by which an image is known.

Owns the decision which files can be registered: one opaque picture with 8 bits a channel, whatever codes it.
What viewers show alike has the same pixels: grey becomes RGB, unused transparency is dropped, and 16 bits that
hold 8 are 8. It refuses anything whose size is over the limit before pixels are allocated. It works on bytes in
memory and opens no file.

Source: ``docs/protocol.md``, section "Images".
"""

from __future__ import annotations

import struct
import warnings
from dataclasses import dataclass
from typing import TYPE_CHECKING

from ...consensus.base.errors import ConsensusError
from ...consensus.base.hashing import sha256, tagged_hash
from ..files import formats
from ..files.formats import AVIF, GIF, HEIC, JPEG, PHOTOGRAPHS, PNG, WEBP, Format, describe_bytes, format_of
from .picture import PictureUnreadable, eight_bits, open_picture, to_rgb, turn_upright

if TYPE_CHECKING:
    from PIL.Image import Image
    from PIL.ImageFile import ImageFile

MAX_SIDE_PIXELS = 8_192
MAX_PIXELS = 16_777_216
MAX_FILE_BYTES = formats.MAX_FILE_BYTES
PIXEL_HASH_TAG = "facechain/pixels/v1"

PNG_SIGNATURE = b"\x89PNG\r\n\x1a\n"
PNG_HEADER_BYTES = 33
"""Signature and IHDR chunk."""

PNG_ALPHA_COLOURS = frozenset({4, 6})
"""Colour types with an alpha channel. Nothing here asks for them; programs may."""

MEDIA_TYPES = {item.media_type: item.decoder for item in PHOTOGRAPHS}
"""Accepted media types, each with the decoder's name for it."""

LOOK_FORMATS = tuple(item.decoder for item in (*PHOTOGRAPHS, GIF))
"""Decoders that may be tried for the look of a picture that cannot be registered."""

AS_STORED = frozenset({PNG, WEBP})
"""Formats whose pixels are registered as they are stored; others are turned as their metadata asks for."""

LOSSY = frozenset({JPEG, AVIF, HEIC})
"""Formats that leave the last bits of a pixel to the decoder; WebP has both kinds."""

WEBP_PIXEL_CHUNKS = frozenset({b"VP8X", b"VP8L"})
"""Chunks that say how many pixels there are: once each."""

OPAQUE_MODES = frozenset({"1", "L", "P", "RGB"})
"""Modes of a decoder without an alpha channel. Nothing here asks for them; programs may."""

OPAQUE = 255
"""Alpha of a pixel that hides what is behind it."""

TIFF_SUBFILE = 254
TIFF_REDUCED = 1
"""TIFF tag NewSubfileType, and its bit for a smaller version of another picture in the file."""

MAX_CHUNKS = 1_024
"""Chunks that a file may hold, of a PNG before its pixels."""


class ImageRejected(ConsensusError):
    """The bytes are not an image that can be registered; says what was expected and what came."""

    def __init__(self, code: str, *, expected: str, got: str) -> None:
        """Name the refused property, e.g. ``image-size``."""
        super().__init__(code, f"expected {expected}, got {got}")
        self.expected = expected
        self.got = got


@dataclass(frozen=True, slots=True, kw_only=True)
class Pixels:
    """Decoded pixels: ``rgb`` holds ``3 * width * height`` bytes, row by row, 8 bits each."""

    width: int
    height: int
    rgb: bytes
    media_type: str


def decode_image(data: bytes) -> Pixels:
    """Decode a picture that can be registered into RGB8 pixels.

    Raises:
        ImageRejected: codes ``image-size``, ``image-format``, ``image-library``, ``image-animated``,
            ``image-depth``, ``image-alpha`` or ``image-damaged``.
    """
    if len(data) > MAX_FILE_BYTES:
        raise ImageRejected(
            "image-size", expected=f"at most {MAX_FILE_BYTES} bytes", got=f"{len(data)} bytes"
        )
    found = _check_container(data)
    try:
        with warnings.catch_warnings():
            warnings.simplefilter("ignore")
            with open_picture(data) as picture:
                _check_size(*picture.size)
                _check_single(picture)
                _check_no_preview(picture)
                short = eight_bits(picture, data)
                if short is None:
                    raise ImageRejected("image-depth", expected="8 bits per sample", got="more")
                rgb = _opaque(short if found in AS_STORED else turn_upright(short, as_in=picture))
                return Pixels(
                    width=rgb.width, height=rgb.height, rgb=rgb.tobytes(), media_type=found.media_type
                )
    except ImageRejected:
        raise
    except PictureUnreadable as error:
        raise ImageRejected(error.code, expected=error.expected, got=error.got) from None
    except Exception as error:  # noqa: BLE001 - a decoder may raise anything on hostile bytes
        raise ImageRejected(
            "image-damaged", expected="a complete image", got=str(error) or type(error).__name__
        ) from None


def decode_for_look(data: bytes) -> Pixels | None:
    """Decode the first frame of any common picture, registrable or not, for its perceptual hash alone.

    The same size limits hold. Returns None when no picture can be made of the bytes; the media type is empty.
    """
    if len(data) > MAX_FILE_BYTES:
        return None
    try:
        with warnings.catch_warnings():
            warnings.simplefilter("ignore")
            with open_picture(data) as picture:
                _check_size(*picture.size)
                rgb = to_rgb(turn_upright(picture))
                return Pixels(width=rgb.width, height=rgb.height, rgb=rgb.tobytes(), media_type="")
    except Exception:  # noqa: BLE001 - a decoder may raise anything on hostile bytes
        return None


def decode_if_turned(data: bytes) -> Pixels | None:
    """Decode a PNG or WebP with EXIF as viewers show it, which may not be as it is registered; None of all others."""
    found = format_of(data)
    has_exif = (found is PNG and b"eXIf" in data) or (found is WEBP and b"EXIF" in data)
    return decode_for_look(data) if has_exif else None


def is_lossy(data: bytes) -> bool:
    """Tell whether decoders may make slightly different pixels of a picture, so that its file hash decides."""
    found = format_of(data)
    return found in LOSSY or (found is WEBP and b"VP8L" not in _webp_chunks(data))


def pixel_hash(pixels: Pixels) -> bytes:
    """Hash width, height and RGB8 samples: the identity of the picture, whatever codes it."""
    return tagged_hash(PIXEL_HASH_TAG, struct.pack(">II", pixels.width, pixels.height), pixels.rgb)


def file_hash(data: bytes) -> bytes:
    """SHA-256 of the file's bytes."""
    return sha256(data)


def _check_size(width: int, height: int) -> None:
    if not (
        1 <= width <= MAX_SIDE_PIXELS and 1 <= height <= MAX_SIDE_PIXELS and width * height <= MAX_PIXELS
    ):
        raise ImageRejected(
            "image-size",
            expected=f"1 to {MAX_SIDE_PIXELS} pixels a side and at most {MAX_PIXELS} in all",
            got=f"{width} x {height}",
        )


def _check_container(data: bytes) -> Format:
    """Read the format from the file's first bytes, and of PNG and WebP the size, before any decoder sees it."""
    found = format_of(data)
    if found is None or found is GIF:
        raise ImageRejected(
            "image-format",
            expected=f"one of {', '.join(item.name for item in PHOTOGRAPHS)}",
            got="a GIF" if found else describe_bytes(data),
        )
    if found is PNG:
        _check_png(data)
    elif found is WEBP:
        _check_webp(data)
    return found


def _check_png(data: bytes) -> None:
    """Refuse by the IHDR chunk (PNG, section 11.2.1), which is the first of all chunks."""
    if len(data) < PNG_HEADER_BYTES or data[8:16] != b"\x00\x00\x00\x0dIHDR":
        raise ImageRejected("image-damaged", expected="a PNG header", got=f"{len(data)} bytes")
    _check_size(*struct.unpack_from(">II", data, 16))
    if b"acTL" in _png_chunks(data):
        raise ImageRejected("image-animated", expected="one frame", got="an animated PNG")


def _png_chunks(data: bytes) -> frozenset[bytes]:
    """Names of the chunks after IHDR and before the pixels; a second IHDR would overrule the first."""
    names: set[bytes] = set()
    position, count = PNG_HEADER_BYTES, 0
    while position + 8 <= len(data):
        count += 1
        if count > MAX_CHUNKS:
            raise ImageRejected("image-damaged", expected=f"at most {MAX_CHUNKS} chunks", got="more")
        size, name = struct.unpack_from(">I4s", data, position)
        if name == b"IHDR":
            raise ImageRejected("image-damaged", expected="one IHDR chunk", got="a second one")
        if name == b"IDAT":
            break
        names.add(name)
        position += 12 + size
    return frozenset(names)


def _check_webp(data: bytes) -> None:
    """Refuse by the chunks (RFC 9649): one frame, and one size wherever a size is named."""
    chunks = _webp_chunks(data)
    if chunks.keys() & {b"ANIM", b"ANMF"}:
        raise ImageRejected("image-animated", expected="one frame", got="an animated WebP")
    if b"VP8X" in chunks:
        wide, high = (data[at : at + 3] for at in (chunks[b"VP8X"] + 4, chunks[b"VP8X"] + 7))
        _check_size(int.from_bytes(wide, "little") + 1, int.from_bytes(high, "little") + 1)
    at = chunks.get(b"VP8L")
    if at is not None and len(data) >= at + 5:
        packed = int.from_bytes(data[at + 1 : at + 5], "little")
        _check_size((packed & 0x3FFF) + 1, (packed >> 14 & 0x3FFF) + 1)
    elif b"VP8 " not in chunks:
        raise ImageRejected(
            "image-damaged", expected="a chunk of pixels", got=f"{len(data)} bytes without one"
        )


def _webp_chunks(data: bytes) -> dict[bytes, int]:
    """Names of the RIFF chunks of a WebP file and where the data of the last of each name starts."""
    found: dict[bytes, int] = {}
    position, count = 12, 0
    while position + 8 <= len(data):
        count += 1
        if count > MAX_CHUNKS:
            raise ImageRejected("image-damaged", expected=f"at most {MAX_CHUNKS} chunks", got="more")
        name = data[position : position + 4]
        if name in found and name in WEBP_PIXEL_CHUNKS:
            raise ImageRejected("image-damaged", expected="one chunk of a name", got=f"two of {name!r}")
        found[name] = position + 8
        (size,) = struct.unpack_from("<I", data, position + 4)
        position += 8 + size + (size & 1)
    return found


def _check_single(picture: ImageFile) -> None:
    """Refuse films and documents of several pages; cameras store further views behind the first one of a JPEG."""
    frames = 1 if picture.format == "MPO" else getattr(picture, "n_frames", 1)
    if frames != 1:
        raise ImageRejected("image-animated", expected="one frame", got=f"{frames}")


def _check_no_preview(picture: ImageFile) -> None:
    """Refuse cameras' raw files: they are TIFFs of which a decoder finds only the small preview."""
    if getattr(picture, "tag_v2", {}).get(TIFF_SUBFILE, 0) & TIFF_REDUCED:
        raise ImageRejected("image-format", expected="a whole picture", got="a preview, as in a raw file")


def _opaque(picture: Image) -> Image:
    """Return RGB; refuse a picture through which something can be seen."""
    if not picture.has_transparency_data:
        return to_rgb(picture)
    rgba = picture.convert("RGBA")
    if rgba.getchannel("A").getextrema() != (OPAQUE, OPAQUE):
        raise ImageRejected("image-alpha", expected="no transparency", got="transparent pixels")
    return rgba.convert("RGB")
