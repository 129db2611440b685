"""Gives results the size, format and quality that the user asks for, such as small JPEG files for the web.

Faces are searched at the photograph's full size, where small ones can be found. The photograph is then
reduced, and the faces are hidden at the final size, where fewer are too large to be painted.
"""

from dataclasses import dataclass, replace
from posixpath import splitext
from typing import TYPE_CHECKING, Final

import numpy as np
from PIL import Image

from facechain.media.faces.alignment import Box, Placement
from facechain.media.faces.detection.candidates import SCALE_MIN
from facechain.media.formats.identification import AVIF, IMAGE_SUFFIXES, JPEG, PNG, WEBP, Format
from facechain.media.pixels.full_depth_frame import OPAQUE, flatten
from facechain.system.errors import ConfigError

if TYPE_CHECKING:
    from facechain.media.anonymization.strip_metadata import BareImage
    from facechain.media.faces.detection import Face, Findings
    from facechain.media.files.image_finder import FoundImage

Size = tuple[int, int]
"""A width and a height in pixels."""

FORMATS: Final = {
    "jpeg": (JPEG, ".jpg"),
    "png": (PNG, ".png"),
    "webp": (WEBP, ".webp"),
    "avif": (AVIF, ".avif"),
}
"""The formats that results can be converted to, by the name that users give, each with its suffix."""
SIZE_MIN: Final = 64


@dataclass(frozen=True, slots=True, kw_only=True)
class OutputOptions:
    """The size, format and quality of results. See `anonymize_files` for the fields."""

    max_size: int | None = None
    file_format: str | None = None
    quality: int | None = None

    def __post_init__(self) -> None:
        if self.max_size is not None and self.max_size < SIZE_MIN:
            raise ConfigError(f"the maximum size must be at least {SIZE_MIN} pixels, not {self.max_size}")
        if self.file_format not in {None, *FORMATS}:
            raise ConfigError(f"unknown format {self.file_format!a}", advice=f"choose {', '.join(FORMATS)}")
        if self.quality is not None and not 1 <= self.quality <= 100:
            raise ConfigError(f"the quality must be from 1 to 100, not {self.quality}")
        if self.quality is not None and self.file_format == "png":
            raise ConfigError(
                "PNG is lossless, so it has no quality setting", advice="choose jpeg, webp or avif"
            )

    def renamed(self, image: FoundImage) -> FoundImage:
        """Return `image`, with an output name that has the suffix of the chosen format."""
        if self.file_format is None:
            return image
        (wanted, suffix), name = FORMATS[self.file_format], image.output_name
        if splitext(name)[1].lower() in wanted.suffixes:
            return image
        return replace(image, inside=without_suffix(name) + suffix)

    def applied(self, image: BareImage) -> BareImage:
        """Return a photograph at the size, and for the format and quality, that its result will have."""
        width, height = image.size
        factor = min((self.max_size or max(image.size)) / max(image.size), 1)
        size = max(round(width * factor), 1), max(round(height * factor), 1)
        return converted(
            image, size, FORMATS[self.file_format][0] if self.file_format else image.format, self.quality
        )


def without_suffix(name: str) -> str:
    """Return the part of a result's name that is the same in every format."""
    stem, suffix = splitext(name)
    return stem if suffix.lower() in IMAGE_SUFFIXES else name


def converted(image: BareImage, size: Size, file_format: Format, quality: int | None) -> BareImage:
    """Return an image at `size`, to be encoded in `file_format`. For JPEG, transparent parts are laid over white."""
    rgb, alpha, projection = image.rgb, image.alpha, image.projection
    if alpha is not None and file_format is JPEG:
        rgb, alpha = flatten(np.dstack((rgb, alpha))), None
    if size != image.size:
        whole = Image.fromarray(rgb if alpha is None else np.dstack((rgb, alpha)))
        samples = np.array(whole.resize(size, Image.Resampling.LANCZOS, reducing_gap=3))
        rgb = np.ascontiguousarray(samples[..., :3])
        if alpha is not None:
            alpha = samples[..., 3].copy()
            rgb[alpha == 0] = OPAQUE
        if projection is not None:
            factor = size[0] / image.size[0]
            sizes = {name: round(pixels * factor) for name, pixels in projection.sizes.items()}
            projection = replace(projection, sizes=sizes)
    is_lossy = image.is_lossy if file_format is image.format and quality is None else file_format is not PNG
    return replace(
        image,
        rgb=rgb,
        alpha=alpha,
        format=file_format,
        is_lossy=is_lossy,
        quality=quality,
        projection=projection,
    )


def scaled_box(box: Box, given: Size, wanted: Size) -> Box:
    """Convert a box from an image of the size `given` to one of the size `wanted`. It is rounded outwards."""
    left, top = (box[axis] * wanted[axis] // given[axis] for axis in (0, 1))
    right, bottom = (-(-box[axis + 2] * wanted[axis] // given[axis]) for axis in (0, 1))
    return left, top, right, bottom


def scaled_findings(found: Findings, given: Size, wanted: Size) -> Findings:
    """Convert what was found in an image of the size `given` to one of the size `wanted`."""
    if given == wanted:
        return found
    across, down = wanted[0] / given[0], wanted[1] / given[1]

    def placed(placement: Placement | None) -> Placement | None:
        if placement is None or placement.scale * across < SCALE_MIN:
            return None
        x, y = placement.origin.real + 0.5, placement.origin.imag + 0.5
        return Placement(origin=complex(x * across - 0.5, y * down - 0.5), step=placement.step * across)

    def scaled(face: Face) -> Face:
        box = scaled_box(face.box, given, wanted)
        return replace(
            face, box=box, placement=placed(face.placement), profile_placement=placed(face.profile_placement)
        )

    return replace(
        found, faces=tuple(map(scaled, found.faces)), suggestions=tuple(map(scaled, found.suggestions))
    )
