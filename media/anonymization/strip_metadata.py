"""Decodes an image to its visible pixels, and writes a new file that contains only those.

Only pixels and the few values of `credit_and_panorama_metadata` pass from the old file to the new one, so no kind of
metadata, thumbnail or trailer can be overlooked. Orientation and colour space are applied to the pixels.
"""

import io
from dataclasses import dataclass, field
from typing import Any, Final

import numpy as np
from PIL import Image, ImageCms

from facechain.media.faces.alignment import Array
from facechain.media.faces.credit_and_panorama_metadata import (
    Credit,
    Projection,
    read_kept_metadata,
    xmp_packet,
)
from facechain.media.formats.identification import AVIF, BMP, GIF, HEIC, JPEG, PNG, TIFF, WEBP, Format
from facechain.media.marks.origin_label import OriginLabel
from facechain.media.marks.xmp_writer import PACKET_INSERTERS, bmp_with_packet, gif_with_packet, put_packet
from facechain.media.pixels.coded_colours import ColourCodes, read_colour_codes
from facechain.media.pixels.frames import decoding, open_checked, read_frames, stored_orientation
from facechain.media.pixels.full_depth_frame import OPAQUE, RGBA, turned
from facechain.media.pixels.jpeg_end_marker import with_end_marker
from facechain.media.pixels.limits import ImageRejected, check_container
from facechain.media.pixels.open_image import GREY_16, turn_upright
from facechain.media.pixels.pixel_hashing import is_lossy
from facechain.media.reencoding.edit_helpers import encoded

QUALITY: Final = 92
GREY_MODES: Final = ("1", "L", "LA")
REDUCED: Final = "Its bit depth was reduced from 16 bits to 8."
PROFILE_UNUSABLE: Final = "Its colour profile could not be applied, so colours may have changed."
HDR_REDUCED: Final = "Its HDR colours were converted to sRGB, which dims its highlights."
CODES_UNKNOWN: Final = "Its colour space is unknown, so colours may have changed."

_OPTIONS: Final[dict[Format, dict[str, Any]]] = {
    JPEG: {"quality": QUALITY},
    WEBP: {"quality": QUALITY},
    AVIF: {"quality": QUALITY, "speed": 8},
    HEIC: {"quality": QUALITY},
    PNG: {"compress_level": 3},
    TIFF: {"compression": "tiff_adobe_deflate"},
}


@dataclass(frozen=True, slots=True, kw_only=True)
class BareImage:
    """An image without metadata: upright sRGB pixels, 8 bits per sample. The arrays may be changed in place."""

    rgb: Array
    alpha: Array | None
    format: Format
    is_grey: bool
    is_lossy: bool
    notes: tuple[str, ...]
    credit: Credit = field(default_factory=Credit)
    projection: Projection | None = None
    """The map projection, such as equirectangular, if the file says that the image is a panorama."""
    quality: int | None = None
    """The quality at which a lossy format is encoded, if it is not `QUALITY`."""
    has_colour_codes: bool = False
    """Whether the pixels were converted from a colour space that the file states by code points (cICP or nclx)."""

    @property
    def size(self) -> tuple[int, int]:
        """The width and height in pixels."""
        return self.rgb.shape[1], self.rgb.shape[0]

    def encode(self, *, keep_credit: bool = False, label: OriginLabel | None = None) -> bytes:
        """Encode the pixels in the image's format. A panorama keeps its projection metadata.

        With `keep_credit`, the author, copyright notice and print resolution are kept too. A GIF or BMP gets only
        the `label`.
        """
        image = Image.fromarray(self.rgb)
        if self.is_grey:
            image = image.convert("L")
        if self.alpha is not None:
            image.putalpha(Image.fromarray(self.alpha))
        if image.mode == "LA" and self.format not in {PNG, TIFF}:
            image = image.convert("RGBA")
        is_lossless_webp = self.format is WEBP and not self.is_lossy
        options = {"lossless": True} if is_lossless_webp else _OPTIONS.get(self.format, {})
        if self.quality is not None and "quality" in options:
            options = options | {"quality": self.quality}
        credit = self.credit if keep_credit else Credit()
        packet = xmp_packet(credit, self.projection)
        if label is not None:
            packet = label.added_to(packet)
        metadata = credit.save_options() | (
            {"xmp": packet} if packet and self.format not in PACKET_INSERTERS else {}
        )
        with decoding():
            data = encoded(image, self.format.decoder, **options, **metadata)
        if self.format is GIF and label is not None:
            return gif_with_packet(data, label.added_to(None))
        if self.format is BMP and label is not None:
            return bmp_with_packet(data, label.added_to(None))
        return put_packet(data, packet) if packet and self.format in PACKET_INSERTERS else data


def read_bare(data: bytes, *, applies_colour_codes: bool = True) -> BareImage:
    """Decode a still image. Data appended to a JPEG, such as a second view or a video, is ignored.

    A JPEG may lack its end marker, if it has all its pixels.

    Raises:
        ImageRejected: the file is not an image, is damaged, exceeds a limit, or has several frames or pages.
    """
    with decoding():
        data = with_end_marker(data)
        found = check_container(data)
        frames = read_frames(data)
        samples = turned(next(frames), stored_orientation(data)).samples()
        if next(frames, None) is not None:
            raise ImageRejected(
                "image-format",
                expected="one still image (save each as a file of its own)",
                got="made of several frames or pages",
            )
        header = open_checked(data)
        credit, projection = read_kept_metadata(data, header)
        codes = read_colour_codes(data, found, header) if applies_colour_codes else None
    rgb, notes = _in_srgb(samples[..., :3], header, codes)
    if samples.dtype != np.uint8:
        samples, notes = (samples >> 8).astype(np.uint8), (REDUCED, *notes)
    is_grey = found is not GIF and (header.mode in GREY_MODES or header.mode.startswith(GREY_16))
    alpha = None
    if samples.shape[2] == RGBA and samples[..., 3].min() < OPAQUE:
        alpha = samples[..., 3].copy()
        rgb[alpha == 0] = OPAQUE  # fully transparent pixels often still hold what an editor erased
    return BareImage(
        rgb=rgb,
        alpha=alpha,
        format=found,
        is_grey=is_grey,
        is_lossy=is_lossy(data),
        notes=notes,
        credit=credit,
        projection=projection,
        has_colour_codes=codes is not None and codes.is_known,
    )


def _in_srgb(samples: Array, header: Image.Image, codes: ColourCodes | None) -> tuple[Array, tuple[str, ...]]:
    """Return RGB samples as sRGB of 8 bits, with notes on what that lost."""
    if codes is not None and codes.is_known:
        return codes.to_srgb(samples), (HDR_REDUCED,) if codes.is_hdr else ()
    rgb = np.ascontiguousarray(samples if samples.dtype == np.uint8 else samples >> 8, np.uint8)
    try:
        return _with_profile(rgb, header), () if codes is None else (CODES_UNKNOWN,)
    except ImageCms.PyCMSError, OSError, TypeError, ValueError:
        return rgb, (PROFILE_UNUSABLE,)


def _with_profile(rgb: Array, header: Image.Image) -> Array:
    """Convert pixels to sRGB with the file's ICC profile, which is dropped because it may name a device or a person."""
    stored = header.info.get("icc_profile")
    if not stored:
        return rgb
    profile = ImageCms.ImageCmsProfile(io.BytesIO(stored))
    space = profile.profile.xcolor_space.strip()
    if space == "CMYK":  # the decoder's RGB has lost the black channel
        source = turn_upright(header)
    else:
        source = Image.fromarray(rgb[..., 0] if space == "GRAY" and header.mode != "RGB" else rgb)
    converted = ImageCms.profileToProfile(source, profile, ImageCms.createProfile("sRGB"), outputMode="RGB")
    return np.array(converted)
