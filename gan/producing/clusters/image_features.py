"""Reduce each image to the small row of features by which it is clustered: its pixels, or its face's attributes.

A row depends only on its own image and has at most 12 KB. Callers can therefore compute the rows chunk by
chunk, and need not keep the images.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from enum import StrEnum
from pathlib import Path
from typing import Any, Final, Self

import numpy as np
from numpy.typing import NDArray
from PIL import Image

from facechain.gan.real_faces.datasets import Pixels
from facechain.gan.real_faces.face_framing import FaceFraming as FaceFraming  # noqa: PLC0414 - the type of an option
from facechain.gan.real_faces.face_framing import recognise_framing
from facechain.gan.real_faces.thumbnails import THUMBNAIL_SIDE, is_large, thumbnail

from .face_attributes import FaceFeatures

PIXEL_SPACE: Final = "pca-of-pixels"
THUMBNAIL_SPACE: Final = f"pca-of-pixels-at-{THUMBNAIL_SIDE}x{THUMBNAIL_SIDE}"

type Rows = NDArray[Any]
"""The features of N images: uint8 pixels (N, H, W, 3), or float32 attributes (N, A)."""


class ClusterBy(StrEnum):
    """What the images of one cluster have in common."""

    PIXELS = "pixels"
    FACE = "face"


@dataclass(frozen=True, slots=True, kw_only=True)
class FeatureOptions:
    """The choice of the features by which images are clustered."""

    by: ClusterBy | None = None
    """None stands for the default of the images' source, which is `PIXELS` except for `portraits`."""
    framing: FaceFraming | None = None
    """Where the faces are, for clustering by the face. With None, it is recognised from a sample."""
    detector: Path | None = None
    """YuNet's file, for faces that are not aligned. By default it is downloaded once."""

    def for_portraits(self) -> Self:
        """Return these options with the defaults of the generator `portraits` where no choice was made."""
        return replace(self, by=self.by or ClusterBy.FACE, framing=self.framing or FaceFraming.FAIRFACE)


@dataclass(frozen=True, slots=True, kw_only=True)
class PixelFeatures:
    """Describes each image by its pixels, or by those of its thumbnail if it is large."""

    space: str = PIXEL_SPACE
    """The name of the features in the clustering stage."""

    def __call__(self, images: Pixels) -> Pixels:
        """Return images (N, H, W, 3) as they are compared. Small ones are not copied."""
        if self.space == PIXEL_SPACE:
            return images
        rows = np.empty((len(images), THUMBNAIL_SIDE, THUMBNAIL_SIDE, 3), dtype=np.uint8)
        for row, image in zip(rows, images, strict=True):
            row[:] = thumbnail(Image.fromarray(image))
        return rows


type Features = PixelFeatures | FaceFeatures


def open_features(options: FeatureOptions, *, sample: Sequence[Pixels] | Pixels) -> Features:
    """Return the function that maps a chunk of images to their rows of features. It is thread-safe.

    `sample` is at least one of the images. It shows their size, and their framing if `options` name none.

    Raises:
        ConfigError: the faces are not aligned, and the detector cannot be loaded.
    """
    if options.by is ClusterBy.FACE:
        return FaceFeatures.open(options.framing or recognise_framing(sample), options.detector)
    return PixelFeatures(space=THUMBNAIL_SPACE if is_large(sample[0]) else PIXEL_SPACE)
