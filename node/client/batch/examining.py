"""What is registered of images: files read, decoded and hashed, small ones many at once in arrays.

The facts do not depend on which images are examined together.
"""

from __future__ import annotations

import threading
from collections.abc import Sequence
from contextlib import nullcontext
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from ....media.files.source import Source
from ....media.pixels.frames import is_large
from ....media.pixels.image import ImageRejected, Pixels, decode_image, file_hash, pixel_hash
from ....media.pixels.perceptual import perceptual_hash
from ....media.pixels.plain_png import has_only_pixels
from ....media.pixels.small_pictures import read_together
from .source import BatchRejected
from .watermarks import WatermarkFacts, examine_watermark, read_model

if TYPE_CHECKING:
    from ....media.marks.model import Model

GROUP_BYTES: Final = 2**20
"""Of the files that are decoded together."""

_LARGE_IMAGE: Final = threading.Lock()
"""Held while a large image is in memory: one may take 800 MB, and several threads examine images."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ImageFacts:
    """What is registered of one image."""

    name: str
    pixel_hash: bytes
    file_hash: bytes
    look: bytes
    width: int
    height: int
    size_bytes: int
    media_type: str
    watermark: WatermarkFacts | None = None
    """None unless a manifest in the file names one."""
    model: Model | None = None
    """The model that its manifest names."""
    disclosures: tuple[str, ...] = ()
    """Kinds of private data in its metadata, in words."""


@dataclass(frozen=True, slots=True, kw_only=True)
class _File:
    """An image as it was read, or why it could not be."""

    name: str
    what: str
    """The name as a person finds it."""
    data: bytes
    refusal: BatchRejected | None = None


def examine_names(source: Source, names: Sequence[str]) -> list[ImageFacts | BatchRejected]:
    """Read images and return what is known of each, in order."""
    found: list[ImageFacts | BatchRejected] = []
    files: list[_File] = []
    size = 0
    for name in names:
        file = _read(source, name)
        files.append(file)
        size += len(file.data)
        if size >= GROUP_BYTES:
            found += _examine_group(files)
            files, size = [], 0
    return found + _examine_group(files)


def _read(source: Source, name: str) -> _File:
    """Read a file; one that cannot be read is refused as a damaged one is."""
    what = source.describe(name)
    try:
        return _File(name=name, what=what, data=source.read(name))
    except BatchRejected as error:
        return _File(name=name, what=what, data=b"", refusal=error)


def _examine_group(files: Sequence[_File]) -> list[ImageFacts | BatchRejected]:
    """Return what is known of each image, in order."""
    found: dict[int, ImageFacts | BatchRejected] = {}
    for position, pixels, look in read_together([file.data for file in files]):
        found[position] = _facts(files[position], pixels, look)
    return [found[position] if position in found else _examine(file) for position, file in enumerate(files)]


def _examine(file: _File) -> ImageFacts | BatchRejected:
    """Return what is known of an image that is decoded by itself."""
    if file.refusal is not None:
        return file.refusal
    try:
        with _LARGE_IMAGE if is_large(file.data) else nullcontext():
            pixels = decode_image(file.data)
            return _facts(file, pixels, perceptual_hash(pixels))
    except ImageRejected as error:
        return BatchRejected(file.what, expected=error.expected, got=error.got)


def _facts(file: _File, pixels: Pixels, look: bytes) -> ImageFacts:
    digest = pixel_hash(pixels)
    return ImageFacts(
        name=file.name,
        pixel_hash=digest,
        file_hash=file_hash(file.data),
        look=look,
        width=pixels.width,
        height=pixels.height,
        size_bytes=len(file.data),
        media_type=pixels.media_type,
        watermark=examine_watermark(file.data, pixels, digest),
        model=read_model(file.data),
        disclosures=_disclosures(file.data),
    )


def _disclosures(data: bytes) -> tuple[str, ...]:
    if has_only_pixels(data):  # spares batches of small faces the readers of metadata
        return ()
    from ....media.marks.facts.disclosures import find_disclosures

    return find_disclosures(data)
