"""Defines the options that a `Marker` takes, and the result that it returns."""

from dataclasses import dataclass
from typing import Self

from facechain.media.errors import MarkError
from facechain.media.pixels.perceptual_hashing import perceptual_hash
from facechain.media.pixels.pixel_hashing import Pixels
from facechain.media.watermark.strength import WatermarkStrength

from .manifest_builder import PERCEPTUAL_HASH_KEY
from .source_type_writer import SourceType


@dataclass(frozen=True, slots=True, kw_only=True)
class MarkOptions:
    """Options that apply to every image that a marker signs."""

    source_type: SourceType | None = None
    """Whether to declare the images fully generated or partly generated (`COMPOSITE`).

    Camera photographs can be marked only as partly generated. With None, an image is declared fully
    generated, unless its own metadata describes its synthetic origin more precisely. An image with the
    watermark of a known composite is always declared a composite.
    """
    remove_prompts: bool = False
    watermark_strength: WatermarkStrength | None = None
    """The strength of facechain's own watermark: `faint`, `normal` or `strong`. The default is `normal`."""
    watermark_optional: bool = False
    """Whether to mark an image without a watermark if it cannot carry one. Its manifest then says so."""
    keep_other_watermark: bool = False
    """Whether to accept an upright, uncropped image that has another provider's watermark.

    That watermark is kept alongside the new one, and the manifest records it as the image's source.
    """

    def __post_init__(self) -> None:
        if self.watermark_strength not in (None, *WatermarkStrength):
            raise MarkError(
                f"unknown watermark strength {self.watermark_strength!a}",
                advice=f"choose one of {', '.join(WatermarkStrength)}",
            )


@dataclass(frozen=True, slots=True, kw_only=True)
class MarkedImageData:
    """A marked image file, with the pixels and hashes that are needed to register it."""

    data: bytes
    notes: tuple[str, ...]
    pixels: Pixels
    pixel_hash: bytes
    phash: bytes
    """The perceptual hash."""
    is_unchanged: bool = False
    """Whether the input already had the requested mark, and is returned as it was."""
    watermark: bytes | None = None
    """If the input was already marked (`is_unchanged`): the code in its watermark, if it has one."""
    seed: bytes | None = None
    """If the input was already marked (`is_unchanged`): the random seed of its watermark code, from its manifest."""
    lacks_watermark: bool = False
    """Whether a watermark was requested, but left out because the image cannot carry one."""
    is_composite: bool = False
    """Whether the new manifest declares the image only partly AI-generated."""

    @classmethod
    def of(cls, data: bytes, notes: tuple[str, ...], pixels: Pixels, registration: dict[str, str]) -> Self:
        """Bundle a marked file with its pixels and hashes.

        To avoid computing the hashes again, they are taken from `registration`, the entry that facechain
        wrote into the file's C2PA manifest.
        """
        stated = registration.get(PERCEPTUAL_HASH_KEY)
        phash = perceptual_hash(pixels) if stated is None else bytes.fromhex(stated)
        digest = bytes.fromhex(registration["pixel_hash"])
        return cls(data=data, notes=notes, pixels=pixels, pixel_hash=digest, phash=phash)
