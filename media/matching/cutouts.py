"""Cuts out the areas of an image that may each show one registered image, and estimates their perceptual hashes.

A *cutout* is a round or rounded avatar, one of several images on a page, or an aligned or central crop. What it
lacks of the original is filled in smoothly before hashing. Such a hash can be as far from the original's as that
of a stranger, so it only says which files are worth comparing. `cutout_comparison` decides.
"""

import math
from collections.abc import Iterator
from dataclasses import dataclass, replace
from functools import cached_property
from itertools import islice
from typing import Final

import cv2
import numpy as np

from facechain.media.pixels.find_inner_image import TOLERANCE
from facechain.media.pixels.perceptual_hashing import GRID, is_distinctive, perceptual_hashes
from facechain.media.pixels.pixel_hashing import Pixels
from facechain.media.pixels.query_transforms import QueryHash, QueryTransform

from .aligned_crops import padded_squares
from .changed_regions import corners_of
from .common_grid import Array, Placement, blurred, resized, to_pixels
from .outlines import SIDE_MIN, Outline, find_outlines, has_plain_corners, has_spot

CUTOUTS_MAX: Final = 32
"""Most cutouts of one image, which is how many hashes a node accepts in one request."""

PAGE_PIXELS_MAX: Final = 2_400_000
"""Larger images are halved until they fit. Screens beyond 1920 x 1200 mostly draw everything twice as large."""

PATCH_SIDE_PIXELS: Final = 512
HASHED_SIDE_PIXELS: Final = 2 * GRID

MARGIN_SHARE: Final = 0.08
"""How much of its surroundings a cutout includes on each side, so that its alignment can be corrected."""

CENTRAL_SHARES: Final = (0.875, 0.84, 0.8)
"""The central crops of a square image that are tried, as fractions of its side. Classifiers use the first."""
CENTRAL_SIDE_MIN: Final = 96

RIM_SHARE: Final = 0.04
"""How far padding may reach into an aligned crop's portrait without being an edit, as a fraction of its side."""

FILL_SIGMAS: Final = (1.0, 2.5, 6.0)


@dataclass(frozen=True, kw_only=True, eq=False)
class Cutout:
    """An area of the checked image, with a guess at where a registered image lies in it."""

    change: QueryTransform
    rgb: Array
    visible: Array
    """Has 0 at the pixels of `rgb` that were cut off or padded, and 1 elsewhere."""
    placement: Placement
    """The guess: it maps points of the registered image to `rgb`."""
    to_image: Placement
    """Maps points of `rgb` to the checked image."""
    hides_content: bool = False
    """Whether the corners that were cut off show something, such as a banner behind an avatar."""

    @cached_property
    def thumbnail(self) -> tuple[Array, Array]:
        """The brightness in the registered image's frame, and a mask that has 1 where it is known."""
        frame = np.empty((2 * HASHED_SIDE_PIXELS,) * 2)
        scale = min(1.0, 1.5 * len(frame) / min(self.visible.shape))
        luma: Array = resized(cv2.cvtColor(self.rgb, cv2.COLOR_RGB2GRAY), scale).astype(np.float32)
        matrix = (to_pixels(luma) @ self.placement @ np.linalg.inv(to_pixels(frame)))[:2]
        flags = cv2.INTER_LINEAR | cv2.WARP_INVERSE_MAP
        luma = cv2.warpAffine(luma, matrix, frame.shape, flags=flags, borderMode=cv2.BORDER_REPLICATE)
        known = cv2.warpAffine(
            resized(self.visible.astype(np.float32), scale), matrix, frame.shape, flags=flags
        )
        return resized(luma, 0.5), (resized(known, 0.5) > 0.8).astype(np.float32)


def find_cutouts(image: Pixels) -> dict[QueryHash, Cutout]:
    """Return the cutouts of an image, each under the perceptual hash that its original is estimated to have."""
    rgb = image.to_array()
    while rgb.shape[0] * rgb.shape[1] > PAGE_PIXELS_MAX:
        rgb = _halved(rgb)
    if min(rgb.shape[:2]) < SIDE_MIN:
        return {}
    hashed = ((_estimated_hash(item), item) for item in islice(_cutouts(rgb), CUTOUTS_MAX))
    return {
        QueryHash(change=item.change, phash=phash): item for phash, item in hashed if is_distinctive(phash)
    }


def _cutouts(rgb: Array) -> Iterator[Cutout]:
    luma = cv2.cvtColor(rgb, cv2.COLOR_RGB2GRAY)
    outlines = find_outlines(rgb, luma)
    yield from (_outlined(rgb, luma, outline) for outline in outlines)
    for placement in padded_squares(luma):
        yield _aligned(_patch(rgb), placement)
    is_round = any(2 * outline.radius == len(luma) for outline in outlines)
    if luma.shape[0] == luma.shape[1] >= CENTRAL_SIDE_MIN and not is_round:
        patch = _patch(rgb)
        for share in CENTRAL_SHARES:
            yield Cutout(
                change=QueryTransform.CENTRAL,
                rgb=patch,
                visible=np.ones(patch.shape[:2], np.uint8),
                placement=_centred(1 / share),
                to_image=np.eye(3),
            )


def _outlined(rgb: Array, luma: Array, outline: Outline) -> Cutout:
    (height, width), margin = luma.shape, MARGIN_SHARE * max(outline.width, outline.height)
    left, top = (max(0, math.floor(start - margin)) for start in (outline.left, outline.top))
    across = min(width, math.ceil(outline.left + outline.width + margin)) - left
    down = min(height, math.ceil(outline.top + outline.height + margin)) - top
    patch, frame = _patch(rgb[top : top + down, left : left + across]), _onto(left, top, across, down)
    x, y = ((np.arange(count, dtype=np.float32) + 0.5) / count for count in patch.shape[1::-1])
    x, y = left + across * x, top + down * y
    distances = outline.distances(x, y)
    hides_content = False
    if outline.radius:
        corners = (distances > 0) & (replace(outline, radius=0).distances(x, y) < 0)
        grey = cv2.cvtColor(patch, cv2.COLOR_RGB2GRAY)
        hides_content = not has_plain_corners(luma, outline) or has_spot(grey, corners)
    # The pixels along a curve are blended with the background.
    blended = max(1.0, outline.radius / 64) if outline.radius else 0.0
    return Cutout(
        change=QueryTransform.ROUNDED if outline.radius else QueryTransform.FRAMED,
        rgb=patch,
        visible=(distances < -blended).astype(np.uint8),
        placement=np.linalg.inv(frame) @ _onto(outline.left, outline.top, outline.width, outline.height),
        to_image=np.diag([1 / width, 1 / height, 1]) @ frame,
        hides_content=hides_content,
    )


def _aligned(patch: Array, placement: Placement) -> Cutout:
    luma = cv2.cvtColor(patch, cv2.COLOR_RGB2GRAY)
    is_padding = np.abs(luma - np.median(luma[0])) <= TOLERANCE
    visible = cv2.erode((~is_padding).astype(np.uint8), np.ones((3, 3)))
    core = to_pixels(luma) @ placement @ _centred(1 - 2 * RIM_SHARE) @ corners_of(0, 0, 1, 1)
    cv2.fillConvexPoly(visible, np.rint(core[:2].T).astype(np.int32), (1,))
    return Cutout(
        change=QueryTransform.ALIGNED,
        rgb=patch,
        visible=visible,
        placement=placement,
        to_image=np.eye(3),
    )


def _estimated_hash(cutout: Cutout) -> bytes:
    """Hash a cutout after giving each missing pixel the mean of the nearest known ones."""
    luma, known = cutout.thumbnail
    planes = cv2.merge([luma * known, known])
    sums = np.sum([blurred(planes, sigma) / sigma**3 for sigma in FILL_SIGMAS], axis=0)
    filled = np.where(known, luma, sums[..., 0] / (sums[..., 1] + 1e-12))
    return perceptual_hashes(np.rint(filled).astype(np.uint8)[None, ..., None].repeat(3, axis=3))[0]


def _patch(rgb: Array) -> Array:
    while max(rgb.shape[:2]) >= 2 * PATCH_SIDE_PIXELS and min(rgb.shape[:2]) >= SIDE_MIN:
        rgb = _halved(rgb)
    return resized(rgb, min(1.0, PATCH_SIDE_PIXELS / max(rgb.shape[:2])))


def _halved(samples: Array) -> Array:
    """Halve an image. An odd row or column is dropped, because OpenCV is far faster at exactly this scale."""
    return resized(samples[: samples.shape[0] // 2 * 2, : samples.shape[1] // 2 * 2], 0.5)


def _onto(left: float, top: float, width: float, height: float) -> Placement:
    """Return the transform that maps the unit square onto a rectangle."""
    return np.array([[width, 0, left], [0, height, top], [0, 0, 1]], np.float64)


def _centred(share: float) -> Placement:
    return _onto((1 - share) / 2, (1 - share) / 2, share, share)
