"""Reads, decodes and hashes the images of a batch. Small images are decoded in bulk, with the same results."""

from collections.abc import Sequence
from contextlib import nullcontext
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Final

from facechain.media.marks.facts.prompts_hidden_in_pixels import has_hidden_text
from facechain.media.pixels.frames import is_large
from facechain.media.pixels.perceptual_hashing import perceptual_hash
from facechain.media.pixels.pixel_hashing import ImageRejected, Pixels, decode_image, file_hash, pixel_hash
from facechain.media.pixels.plain_images import hash_plain_images
from facechain.media.pixels.png_batch_decoder import has_only_pixels
from facechain.media.privacy.rules import Finding
from facechain.system.files.file_sources import Source
from facechain.system.processes import process_wide_lock

from .batch_rejection import BatchRejected
from .private_content import private_in
from .watermark_reading import (
    WatermarkFacts,
    examine_watermark,
    read_model,
    read_stand_ins,
    states_covered_faces,
)

if TYPE_CHECKING:
    from facechain.media.marks.generator_model import Model

GROUP_BYTES: Final = 2**22
"""Image files are collected up to this total size, and then decoded together."""

_LARGE_IMAGE: Final = process_wide_lock()
"""A lock that lets only one thread at a time decode a large image, because one may take 800 MB of memory."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ImageFacts:
    """The data needed to register one image: its hashes, size, watermark and metadata. `look` is its perceptual hash."""

    name: str
    pixel_hash: bytes
    file_hash: bytes
    phash: bytes
    width: int
    height: int
    size_bytes: int
    media_type: str
    watermark: WatermarkFacts | None = None
    """The image's watermark; None unless a C2PA manifest in the file declares one."""
    model: Model | None = None
    """The generator model that the image's C2PA manifest names."""
    stand_ins: str | None = None
    """For an anonymised photograph, the hash of the set of synthetic portraits that supplied its new faces.

    It comes from the image's C2PA manifest, and is None if the manifest names no such set.
    """
    disclosures: tuple[str, ...] = ()
    """Descriptions of the kinds of private data found in the image's metadata, or hidden in its pixels."""
    is_composite: bool = False
    """Whether the image's metadata says that it is only partly AI-generated."""
    has_covered_faces: bool = False
    """Whether the image is a photograph whose faces `facechain anonymize` only covered."""
    has_replaced_faces: bool = False
    """Whether the image's label says that `facechain anonymize` replaced its faces."""


@dataclass(frozen=True, slots=True, kw_only=True)
class _File:
    """An image file's bytes, or the error from reading it."""

    name: str
    what: str
    """The file's path as shown in messages."""
    data: bytes
    refusal: BatchRejected | None = None


def examine_names(source: Source, names: Sequence[str]) -> list[ImageFacts | BatchRejected]:
    """Read and hash the named images. Return, in order, each one's `ImageFacts` or the error that rejects it."""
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
    """Read a file. A read error is stored in the result, not raised."""
    what = source.describe(name)
    try:
        return _File(name=name, what=what, data=source.read(name))
    except BatchRejected as error:
        error.what = what  # receipts list skipped files by this name
        return _File(name=name, what=what, data=b"", refusal=error)


def _examine_group(files: Sequence[_File]) -> list[ImageFacts | BatchRejected]:
    """Hash a group of files: small ones without metadata in bulk, and the others one by one. The order is kept."""
    found: dict[int, ImageFacts | BatchRejected] = {}
    for position, pixels, phash in hash_plain_images([file.data for file in files]):
        found[position] = _facts(files[position], pixels, phash)
    return [found[position] if position in found else _examine(file) for position, file in enumerate(files)]


def _examine(file: _File) -> ImageFacts | BatchRejected:
    """Decode and hash one image file. Return its `ImageFacts`, or the error that rejects it."""
    if file.refusal is not None:
        return file.refusal
    try:
        with _LARGE_IMAGE if is_large(file.data) else nullcontext():
            pixels = decode_image(file.data)
            facts = _facts(file, pixels, perceptual_hash(pixels))
            return facts if has_only_pixels(file.data) else _with_metadata(facts, file.data, pixels)
    except ImageRejected as error:
        return BatchRejected(file.what).because(error)


def _facts(file: _File, pixels: Pixels, phash: bytes) -> ImageFacts:
    return ImageFacts(
        name=file.name,
        pixel_hash=pixel_hash(pixels),
        file_hash=file_hash(file.data),
        phash=phash,
        width=pixels.width,
        height=pixels.height,
        size_bytes=len(file.data),
        media_type=pixels.media_type,
        disclosures=private_in(file.name, file.data, hides_text=True) if has_hidden_text(pixels) else (),
    )


def _with_metadata(facts: ImageFacts, data: bytes, pixels: Pixels) -> ImageFacts:
    """Add what the file's metadata says, and the watermark that it declares."""
    from facechain.media.marks.facts.fact_types import Origin
    from facechain.media.marks.facts.generator_labels import read_labels
    from facechain.media.marks.origin_label import OriginLabel, read_origin_label
    from facechain.media.marks.source_type_writer import stated_origins
    from facechain.media.metadata.exif import states_camera

    label, origins = read_origin_label(data), stated_origins(data)
    found = facts.disclosures or private_in(facts.name, data)
    is_photograph = Origin.CAMERA in origins and Origin.COMPOSITE not in origins
    if states_camera(data) and origins.isdisjoint({Origin.GENERATED, Origin.COMPOSITE}):
        is_photograph = is_photograph or not read_labels(data)  # generators copy the EXIF of their input
    return replace(
        facts,
        watermark=examine_watermark(data, pixels, facts.pixel_hash),
        model=read_model(data),
        stand_ins=read_stand_ins(data),
        disclosures=(*found, Finding.PHOTOGRAPH) if is_photograph else found,
        is_composite=Origin.COMPOSITE in origins,
        has_covered_faces=label is OriginLabel.COVERED_FACES or states_covered_faces(data),
        has_replaced_faces=label is OriginLabel.REPLACED_FACES,
    )
