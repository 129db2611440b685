"""Tells an image's own thumbnails from previews of another image, such as the photograph that it was made from."""

import re
from collections.abc import Iterator
from contextlib import suppress
from typing import Final

import numpy as np
from PIL import Image, ImageOps

from .embedded_images import embedded_images
from .frames import decoding, open_checked
from .limits import ImageRejected

CELLS: Final = (12, 12)
LEVELS_MAX: Final = 24
"""How far the mean colour of any cell may differ between an image and its thumbnail. A replaced face differs more."""
ICON_SIDE_MAX: Final = 16
_SHRUNK: Final = (384, 384)
_GAIN_MAP: Final = re.compile(rb"hdrgm:GainMapMax|HDRGainMapVersion|urn:iso:std:iso:ts:21496")
_GAIN_MAP_HEAD_BYTES: Final = 4_096


def has_other_preview(data: bytes) -> bool:
    """Return whether a file carries an image that is not its main one in another size or orientation.

    The gain map of an HDR image does not count.
    """
    views: list[Image.Image] = []
    for embedded in embedded_images(data):
        if _GAIN_MAP.search(embedded[:_GAIN_MAP_HEAD_BYTES].partition(b"\xff\xda")[0]):
            continue
        with suppress(ImageRejected):  # what cannot be decoded shows nothing
            preview = _shrunk(embedded)
            views = views or list(_views(_shrunk(data)))
            if max(preview.size) > ICON_SIDE_MAX and not any(_shows(preview, view) for view in views):
                return True
    return False


def _shrunk(data: bytes) -> Image.Image:
    with decoding():
        image = open_checked(data).convert("RGBA")
    size = (
        image.size if max(image.size) <= _SHRUNK[0] else ImageOps.contain(image.getchannel("A"), _SHRUNK).size
    )
    return Image.merge("RGBA", [band.resize(size, Image.Resampling.BOX) for band in image.split()])


def _views(image: Image.Image) -> Iterator[Image.Image]:
    """Yield an image in each way that a thumbnail may show it: turned, mirrored, and on white or black."""
    flat = [image.convert("RGB")]
    if image.getchannel("A").getextrema() != (255, 255):
        grounds = (Image.new("RGBA", image.size, colour) for colour in ("white", "black"))
        flat += (Image.alpha_composite(ground, image).convert("RGB") for ground in grounds)
    yield from flat
    yield from (view.transpose(turn) for view in flat for turn in Image.Transpose)


def _shows(preview: Image.Image, view: Image.Image) -> bool:
    """Return whether a preview shows `view`, either stretched or between two bars."""
    wanted, preview = _cells(view), preview.convert("RGB")
    scale = min(preview.width / view.width, preview.height / view.height)
    left, top = (
        max(outer - inner * scale, 0) / 2 for outer, inner in zip(preview.size, view.size, strict=True)
    )
    inner = preview.crop((round(left), round(top), preview.width - round(left), preview.height - round(top)))
    return any(
        np.abs(_cells(image) - wanted).max() <= LEVELS_MAX for image in (preview, inner) if all(image.size)
    )


def _cells(image: Image.Image) -> np.ndarray:
    return np.asarray(image.resize(CELLS, Image.Resampling.BILINEAR), np.int16)
