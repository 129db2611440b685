"""Say where the face is in images that all have the same framing, and recognise the framing of a set of images.

Images with a known framing need no face detector, because the aligned crop is at the same place in each.
"""

import math
from collections.abc import Sequence
from dataclasses import dataclass, replace
from enum import StrEnum
from pathlib import Path
from typing import Final, Self

import cv2
from PIL import Image

from facechain.gan.base.errors import DatasetError
from facechain.media.faces.alignment import Placement
from facechain.media.faces.crop_geometry_and_attributes import SIDE
from facechain.media.faces.detection.whole_image_as_face import (
    CELEBA_CROP,
    CELEBA_SIZE,
    aligned_placement,
    fits_framing,
)

from .datasets import FaceSet
from .decode_image import Cut, Pixels, conversion_of, decode_image, fit
from .framing_check import ALIGNED, framing_difference
from .ingest_statistics import IngestStatistics
from .list_files import list_files

SAMPLE_IMAGES: Final = 64
"""Most images that are examined to recognise a framing."""
FACE_CENTRE: Final = 31.5 + 42j
"""The point of an aligned crop that lies in the middle of the eyes, the nose and the mouth."""
FAIRFACE_CENTRE: Final = 0.5 + 0.493j
FAIRFACE_CROP_WIDTH: Final = 1.46
"""Where `FACE_CENTRE` lies in an image of FairFace, and how wide the aligned crop is, in widths of the image.

They are the medians over the 958 faces that YuNet finds in FairFace's first 1,000 training images.
"""
PORTRAIT_SIDE: Final = 128
"""The size at which training cuts a face. A smaller copy is made from that, as it would be from a generated face."""
CROP_SIDE_MAX: Final = 8


class FaceFraming(StrEnum):
    """How the faces are placed in their images."""

    CELEBA = "celeba"
    """The head with some background, as CelebA and `facechain crop` have it."""
    FAIRFACE = "fairface"
    """The face from the brows to the chin, as FairFace and the generator `portraits` have it."""
    DETECT = "detect"
    """Anywhere in the image, so that a detector has to find it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SquareCrop:
    """The part of each image that a portrait generator learns from, in shares of the side of the central square."""

    left: float
    top: float
    side: float

    @classmethod
    def parse(cls, text: str) -> Self:
        """Read what `str` gives, or raise ValueError."""
        left, top, side = map(float, text.split())
        if not (0 < side < CROP_SIDE_MAX and -side < left < 1 and -side < top < 1):
            raise ValueError(f"the crop {text:.80} is not a valid region of the image")
        return cls(left=left, top=top, side=side)

    def __str__(self) -> str:
        return f"{self.left} {self.top} {self.side}"

    @property
    def is_whole(self) -> bool:
        return (self.left, self.top, self.side) == (0, 0, 1)

    def cut(self, image: Image.Image, resolution: int | None) -> Pixels:
        """Cut this part out of an image. It is a `Cut`. Beyond the central square, the edge pixels are repeated."""
        full = min(image.size)
        step = self.side * full / PORTRAIT_SIDE
        placement = Placement(
            origin=complex(self.left, self.top) * full + (step - 1) / 2 * (1 + 1j), step=step
        )
        portrait = placement.cut(fit(image, full), PORTRAIT_SIDE, interpolation=cv2.INTER_CUBIC)
        return fit(Image.fromarray(portrait), resolution)


def fixed_placement(framing: FaceFraming, image: Pixels) -> Placement:
    """Return where the aligned crop lies in an image with CelebA's or FairFace's framing."""
    height, width = image.shape[:2]
    if framing is FaceFraming.CELEBA and (width, height) == CELEBA_SIZE:
        return aligned_placement(width, height)
    side = min(width, height)
    square = Placement(origin=complex(width - side, height - side) / 2, step=1)
    if framing is FaceFraming.CELEBA:
        return aligned_placement(side, side).within(square)
    step = FAIRFACE_CROP_WIDTH * side / SIDE
    origin = FAIRFACE_CENTRE * side - (0.5 + 0.5j) - step * FACE_CENTRE
    return Placement(origin=origin, step=step).within(square)


def recognise_framing(images: Sequence[Pixels] | Pixels) -> FaceFraming:
    """Return the fixed framing that fits the most images, or `DETECT` if none fits half of them."""
    sample = images[:: max(1, math.ceil(len(images) / SAMPLE_IMAGES))]
    fitting = {
        framing: sum(fits_framing(fixed_placement(framing, image).cut(image, SIDE)) for image in sample)
        for framing in (FaceFraming.CELEBA, FaceFraming.FAIRFACE)
    }
    best = max(fitting, key=fitting.__getitem__)
    return best if 2 * fitting[best] >= len(sample) else FaceFraming.DETECT


def framed_like_portraits(path: Path, faces: FaceSet, crop: SquareCrop | None = None) -> FaceSet:
    """Return the data set `faces`, which was read from `path`, in the framing that a portrait generator draws.

    `crop` is what its training run cut out of these images. Without it, faces in CelebA's framing are cut like
    FairFace's, and others are returned as they are.
    """
    if crop is not None:
        return faces if crop.is_whole else _cut_again(path, faces, crop.cut)
    is_wide = recognise_framing(faces.images) is FaceFraming.CELEBA
    return _cut_again(path, faces, _cut_like_fairface) if is_wide else faces


def framed_like_celeba_32(path: Path, faces: FaceSet) -> FaceSet:
    """Return the data set `faces`, which was read from `path`, with CelebA's frames cut as for the generator celeba-32.

    Those frames are known by their shape of 178 x 218, at any scale. Other images stay as they are, and so do images
    of that shape which already show the crop.
    """
    names = set(faces.names[:: math.ceil(len(faces) / SAMPLE_IMAGES)])
    frames: list[Pixels] = []

    def keep_frame(image: Image.Image, resolution: int | None) -> Pixels:
        square = fit(image, resolution)
        if _has_celeba_shape(image):
            frames.append(square)
        return square

    for file in list_files(path, IngestStatistics(), faces.rules):
        if file.name in names:
            decode_image(file.path, file.read(), SIDE, cut=keep_frame)
    needs_cut = frames and framing_difference([frames], ALIGNED) is not None
    return _cut_again(path, faces, _cut_like_celeba_32) if needs_cut else faces


def _has_celeba_shape(image: Image.Image) -> bool:
    return abs(image.width - image.height * CELEBA_SIZE[0] / CELEBA_SIZE[1]) < 1


def _cut_like_celeba_32(image: Image.Image, resolution: int | None) -> Pixels:
    if _has_celeba_shape(image):
        left, top, side = (round(length * image.width / CELEBA_SIZE[0]) for length in CELEBA_CROP)
        image = image.crop((left, top, left + side, top + side))
    return fit(image, resolution)


def _cut_again(path: Path, faces: FaceSet, cut: Cut) -> FaceSet:
    """Cut the same faces out of their files, so that they are not shrunk before the cut enlarges them."""
    images, rows = faces.images.copy(), {name: row for row, name in enumerate(faces.names)}
    for file in list_files(path, IngestStatistics(), faces.rules):
        if file.name in rows:
            images[rows.pop(file.name)] = decode_image(
                file.path, file.read(), faces.resolution, cut=cut, convert=conversion_of(faces.rules)
            )
    if rows:
        raise DatasetError(
            f"{path} changed while it was being read", advice="try again once it has stopped changing"
        )
    return replace(faces, images=images)


def _cut_like_fairface(image: Image.Image, resolution: int | None) -> Pixels:
    placement, side = fixed_placement(FaceFraming.CELEBA, fit(image, None)), resolution or min(image.size)
    width = placement.scale * SIDE / FAIRFACE_CROP_WIDTH
    corner = placement.origin + placement.step * FACE_CENTRE + (0.5 + 0.5j) - width * FAIRFACE_CENTRE
    left, top = (
        min(max(at, 0), full - width) for at, full in zip((corner.real, corner.imag), image.size, strict=True)
    )
    return fit(
        image.resize((side, side), Image.Resampling.BICUBIC, (left, top, left + width, top + width)), None
    )
