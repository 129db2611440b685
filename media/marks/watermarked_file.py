"""A picture file with a watermark: coded anew in its own format, with what else it said.

Owns how each format is saved. Lossy ones are saved so well that neither the picture nor the watermark suffers.
"""

from __future__ import annotations

import io
from collections.abc import Mapping
from contextlib import suppress
from types import MappingProxyType
from typing import Any, Final

from PIL import Image

from ..files.formats import AVIF, JPEG, PNG, TIFF, WEBP, Format, format_of
from ..pixels.image import AS_STORED, decode_image, is_lossy
from ..pixels.picture import ORIENTATION, open_picture
from .packets import put_packet
from .source_type import read_packet
from .watermarking import OWN, Watermarks

SAVING: Final[Mapping[Format, Mapping[str, Any]]] = MappingProxyType(
    {
        PNG: {},
        JPEG: {"quality": 95, "subsampling": 0},
        WEBP: {"quality": 95},
        TIFF: {"compression": "tiff_adobe_deflate"},
        AVIF: {"quality": 90, "subsampling": "4:4:4"},
    }
)
"""Options of Pillow's."""

COLOURED: Final = frozenset({"RGB", "RGBA"})
"""Modes whose colour profile fits the pixels that are saved."""


def watermark_file(data: bytes, code: bytes, watermarks: Watermarks = OWN) -> bytes:
    """Return a file, of a format in `SAVING`, with a watermark; profile, EXIF and XMP stay.

    Raises:
        MarkError: the picture cannot carry one.
        ImageRejected: it could not be registered.
    """
    found = format_of(data)
    if found is None:
        raise ValueError("expected a picture of a format that can be marked")
    marked = watermarks.embed(decode_image(data), code)
    options = {**SAVING[found], **_kept(data, found)}
    if found is WEBP and not is_lossy(data):
        options["lossless"] = True
    file = io.BytesIO()
    Image.frombytes("RGB", (marked.width, marked.height), marked.rgb).save(file, found.decoder, **options)
    packet = read_packet(data)
    return put_packet(file.getvalue(), packet) if packet else file.getvalue()


def _kept(data: bytes, found: Format) -> dict[str, Any]:
    """Return profile and EXIF as far as they are still true: pixels of some formats were turned when they were read."""
    kept: dict[str, Any] = {}
    with open_picture(data) as picture:
        if picture.mode in COLOURED and picture.info.get("icc_profile"):
            kept["icc_profile"] = picture.info["icc_profile"]
        if found is TIFF:  # there, the tags of the file itself are EXIF
            return kept
        with suppress(Exception):  # damaged EXIF says nothing
            exif = picture.getexif()
            if found not in AS_STORED:
                exif.pop(ORIENTATION, None)
            if len(exif):
                kept["exif"] = exif.tobytes()
        if found is AVIF and picture.info.get("xmp"):
            kept["xmp"] = picture.info["xmp"]
    return kept
