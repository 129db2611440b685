"""Locates a reference image inside an image that may be a cropped, scaled, mirrored, rotated or framed copy of it.

Three searches, the cheapest first, propose placements (affine transforms), and each is refined to sub-pixel
accuracy. `differences` then decides whether the aligned images agree.

Keypoints are only one of the searches, because a face of 32 pixels has too few. A learned descriptor would
need a model on every validator, and would not show which region was changed.

A pasted image that was cropped to less than about half may not be aligned. Neither may a tile of a collage
that consists mostly of a repeated pattern. Both are then reported as different images.
"""

from collections.abc import Iterable, Iterator
from itertools import chain, product
from typing import Final

import cv2
import numpy as np

from facechain.media.pixels.find_inner_image import find_inner_images

from .common_grid import (
    AlignedImages,
    Array,
    Placement,
    SharedGrid,
    WorkingCopy,
    blurred,
    extent,
    resized,
    resized_to,
    to_pixels,
)

THUMBNAIL_SIDE: Final = 32
CROP_SEARCH_SIDE: Final = 56
CROP_SHARES: Final = tuple(0.955**step for step in range(19))
"""The crop sizes tried when locating a cropped copy, as fractions of the original's side length: 100% to 44%."""

CORRELATION_MIN: Final = 0.3
"""Minimum normalised cross-correlation at which a proposed alignment of two images is worth refining."""

KEYPOINT_SIDES: Final = (192, 640)
"""Images are scaled so that their longer side is in this range, in pixels, before keypoints are detected."""

REFERENCE_KEYPOINTS: Final = 800
IMAGE_KEYPOINTS: Final = 4_000
"""Maximum number of SIFT keypoints (distinctive spots used for alignment) to find in the image being checked.

The limit is higher than for the registered image, because a copy may have added text, which attracts the
strongest keypoints.
"""

KEYPOINT_MATCHES_MIN: Final = 5
NEAREST_RATIO: Final = 0.8
"""Lowe's ratio test: a keypoint's best match must be nearer than this fraction of the second best's distance."""

REFINING_SIDES: Final = {32: 10, 96: 6, 224: 3}
"""The resolutions at which the alignment of two images is refined, from coarse to fine.

Each key is a side length in pixels. Its value is the maximum number of correction steps (Gauss-Newton) at
that size.
"""

PERSPECTIVE_SIDES: Final = {64: 6, 160: 6, 320: 3}
"""The resolutions at which two images are aligned under perspective, each with its maximum number of steps."""
PERSPECTIVE_MAX: Final = 0.15
"""The strongest perspective that alignment allows for: the relative change of scale from one edge to the other."""

DISTINCT_FROM: Final = 0.004
SETTLED_PIXELS: Final = 0.05
STRETCH_MAX: Final = 2.5
"""Maximum factor by which the transform that aligns two images may change the aspect ratio."""

SHEAR_MAX: Final = 0.1
SHARED_PIXELS_MIN: Final = 48

MIRROR: Final = np.array([[-1.0, 0, 1], [0, 1, 0], [0, 0, 1]])
QUARTER_TURN: Final = np.array([[0.0, -1, 1], [1, 0, 0], [0, 0, 1]])


def placements(image: WorkingCopy, reference: WorkingCopy) -> Iterator[Placement]:
    """Lazily yield distinct affine transforms that may align `image` with its suspected original, `reference`."""
    found: list[Placement] = []
    for proposal, sides in _proposals(image, reference):
        placement: Placement | None = proposal
        for side in sides:
            if placement is None or any(np.abs(placement - other).max() < DISTINCT_FROM for other in found):
                break
            placement = _refined(image, reference, placement, side)
        else:
            if placement is not None:
                found.append(placement)
                yield placement


def refined_placement(
    image: WorkingCopy, reference: WorkingCopy, placement: Placement, sides: Iterable[int]
) -> Placement | None:
    """Refine a rough alignment at each of `sides`, which are keys of `REFINING_SIDES`. Return None if that fails."""
    for side in sides:
        if (better := _refined(image, reference, placement, side)) is None:
            return None
        placement = better
    return placement


def with_perspective(image: WorkingCopy, reference: WorkingCopy, placement: Placement) -> Placement | None:
    """Refine an affine alignment of two images so that it allows for slight perspective. Return None if that fails."""
    for side, steps in PERSPECTIVE_SIDES.items():
        grid = SharedGrid(image.luma, reference.luma, placement, side)
        for _ in range(steps):
            overlay = grid.overlay(placement)
            if overlay.shared.sum() < SHARED_PIXELS_MIN:
                return None
            shift = _step(overlay, has_perspective=True)
            placement = placement @ (np.eye(3) + shift)
            placement /= placement[2, 2]
            if not np.abs(placement[2, :2]).max() <= PERSPECTIVE_MAX:
                return None
            if np.abs(shift).max() * side < SETTLED_PIXELS:
                break
    return placement


def _proposals(image: WorkingCopy, reference: WorkingCopy) -> Iterator[tuple[Placement, list[int]]]:
    """Yield rough alignments of two images, each with the resolutions at which to refine it."""
    sides = list(REFINING_SIDES)
    height, width = image.luma.shape
    boxes = ((0, height, 0, width), *find_inner_images(image.rgb))
    views = [view for box in boxes for view in _orientations(image.luma, box)]
    for placement in chain(_as_a_whole(views, reference.luma), _as_a_crop(views, reference.luma)):
        yield placement, sides
    for placement in _by_keypoints(image.luma, reference.luma):
        yield placement, sides
        # The neighbours in a collage can pull the refinement away, most of all at a low resolution.
        yield placement, sides[-1:]
        if min(*image.luma.shape, *reference.luma.shape) > sides[-1] and _is_plausible(
            placement, image, reference
        ):
            yield placement, []


def _refined(image: WorkingCopy, reference: WorkingCopy, placement: Placement, side: int) -> Placement | None:
    """Refine the affine transform that aligns two images, comparing them at up to `side` pixels a side.

    Return None if the transform is implausible, or if the images hardly overlap.
    """
    if not _is_plausible(placement, image, reference):
        return None
    grid = SharedGrid(image.luma, reference.luma, placement, side, visible=image.visible)
    for _ in range(REFINING_SIDES[side]):
        overlay = grid.overlay(placement)
        if overlay.shared.sum() < SHARED_PIXELS_MIN:
            return None
        shift = _step(overlay)
        placement = placement @ (np.eye(3) + shift)
        if np.abs(shift).max() * max(overlay.shared.shape) < SETTLED_PIXELS:
            break
    return placement if _is_plausible(placement, image, reference) else None


def _orientations(luma: Array, box: tuple[int, int, int, int]) -> Iterator[tuple[Array, Placement]]:
    """Yield thumbnails of the area `box` of a greyscale image, in all eight rotations and reflections.

    Each comes with the affine transform that maps positions in the thumbnail back to the image.
    """
    (top, bottom, left, right), (height, width) = box, luma.shape
    part = luma[top:bottom, left:right]
    view = resized(part, 2 * CROP_SEARCH_SIDE / max(part.shape)).astype(np.float32)
    placement = np.diag([1 / width, 1 / height, 1]) @ [
        [right - left, 0, left],
        [0, bottom - top, top],
        [0, 0, 1],
    ]
    for _ in range(4):
        yield view, placement
        yield np.ascontiguousarray(view[:, ::-1]), placement @ MIRROR
        view, placement = np.ascontiguousarray(np.rot90(view)), placement @ QUARTER_TURN


def _detail(luma: Array, width: int, height: int) -> Array:
    """Return a thumbnail that keeps only an image's edges and shapes (a band-pass filter), for use in alignment.

    Broad light and dark areas are removed, because unrelated images often have those in common.
    """
    small = resized_to(luma, width, height).astype(np.float32)
    detail: Array = blurred(small, 0.8) - blurred(small, 4)
    return detail


def _as_a_whole(views: list[tuple[Array, Placement]], reference: Array) -> Iterator[Placement]:
    """Try to align the checked image with the reference image, assuming that it was not cropped.

    `views` has a (thumbnail, transform) pair for each rotation and reflection of the checked image. Yield the
    transform of the thumbnail that correlates best with the reference, or nothing if even that one correlates
    poorly.
    """
    wanted = _detail(reference, THUMBNAIL_SIDE, THUMBNAIL_SIDE)
    scores = [
        cv2.matchTemplate(wanted, _detail(view, THUMBNAIL_SIDE, THUMBNAIL_SIDE), cv2.TM_CCOEFF_NORMED).item()
        for view, _ in views
    ]
    if max(scores) >= CORRELATION_MIN:
        yield views[int(np.argmax(scores))][1]


def _as_a_crop(views: list[tuple[Array, Placement]], reference: Array) -> Iterator[Placement]:
    """Yield up to two transforms that align the image with a crop of the reference image, best correlation first.

    `views` has a (thumbnail, transform) pair for each rotation and reflection of the image.
    """
    small = resized(reference, CROP_SEARCH_SIDE / max(reference.shape))
    height, width = small.shape
    wanted = _detail(small, width, height)
    found = []
    for (view, placement), share in product(views, CROP_SHARES):
        scale = share * min(width / view.shape[1], height / view.shape[0])
        across, down = round(view.shape[1] * scale), round(view.shape[0] * scale)
        if min(across, down) >= 8:
            scores = cv2.matchTemplate(wanted, _detail(view, across, down), cv2.TM_CCOEFF_NORMED)
            _, score, _, (left, top) = cv2.minMaxLoc(scores)
            if score >= CORRELATION_MIN:
                found.append((score, placement, left, top, across, down))
    found.sort(key=lambda item: -item[0])
    for _, placement, left, top, across, down in found[:2]:
        to_view = np.diag([1 / across, 1 / down, 1]) @ [[width, 0, -left], [0, height, -top], [0, 0, 1]]
        yield placement @ to_view


def _keypoints(luma: Array, count: int) -> tuple[Array, Array | None, Placement]:
    """Find up to about `count` distinctive spots (SIFT keypoints) in a greyscale image, for aligning it with another.

    Return (positions, descriptors, matrix). The descriptors are None if too few spots were found. The
    positions are in pixels of a rescaled copy; the matrix converts coordinates that run from 0 to 1 into
    those pixels.
    """
    side = max(luma.shape)
    scaled = resized(luma, float(np.clip(side, *KEYPOINT_SIDES)) / side)
    detector = cv2.SIFT.create(nfeatures=count, contrastThreshold=0.01)
    points, descriptors = detector.detectAndCompute(scaled, None)
    # SIFT exceeds `count` when keypoints tie in strength, as in a regular pattern.
    kept = descriptors[: 2 * count] if len(points) >= KEYPOINT_MATCHES_MIN else None
    return np.array([point.pt for point in points], np.float32), kept, to_pixels(scaled)


def _by_keypoints(image: Array, reference: Array) -> Iterator[Placement]:
    """Yield affine transforms that align the reference with the image, found by matching distinctive spots in both.

    The reference is tried as it is and mirrored. RANSAC discards the wrong matches.
    """
    targets, described, to_image = _keypoints(image, IMAGE_KEYPOINTS)
    if described is None:
        return
    for source, flip in ((reference, np.eye(3)), (np.ascontiguousarray(reference[:, ::-1]), MIRROR)):
        points, descriptors, to_source = _keypoints(source, REFERENCE_KEYPOINTS)
        if descriptors is None:
            return
        pairs = cv2.BFMatcher().knnMatch(descriptors, described, k=2)
        distinct = [best for best, second in pairs if best.distance < NEAREST_RATIO * second.distance]
        # Keep the best match for each spot. In a repeated pattern, many keypoints match the same one, and
        # RANSAC would prefer the transform that shrinks the whole reference to that spot.
        distinct.sort(key=lambda match: -match.distance)
        matches = list({tuple(targets[match.trainIdx]): match for match in distinct}.values())
        if len(matches) < KEYPOINT_MATCHES_MIN:
            continue
        matrix, agreeing = cv2.estimateAffinePartial2D(
            points[[match.queryIdx for match in matches]], targets[[match.trainIdx for match in matches]]
        )
        if np.count_nonzero(agreeing) >= KEYPOINT_MATCHES_MIN:
            yield np.linalg.inv(to_image) @ np.vstack([matrix, (0, 0, 1)]) @ to_source @ flip


def _step(overlay: AlignedImages, *, has_perspective: bool = False) -> Array:
    """Return one Gauss-Newton correction to the transform that aligns two images, which is affine by default.

    Brightness is fitted along with it. Areas that disagree are down-weighted, so that a local edit does not
    distort the alignment. OpenCV's `findTransformECC` lacks that.
    """
    height, width = overlay.shared.shape
    image, reference = blurred(overlay.image, 0.8), blurred(overlay.reference, 0.8) / 128 - 1
    down, across = np.gradient(image)
    y, x = np.meshgrid(*((np.arange(n, dtype=np.float32) + 0.5) / n for n in (height, width)), indexing="ij")
    motion = [-slope * term for slope in (across * width, down * height) for term in (x, y, 1)]
    if has_perspective:
        motion += [(across * width * x + down * height * y) * term for term in (x, y)]
    count = len(motion)
    terms = np.stack([*motion, np.ones_like(x), reference, reference**2]).reshape(count + 3, -1)
    inner = cv2.erode(overlay.shared.astype(np.float32), np.ones((3, 3)), borderValue=(0,))
    # An edge that is slightly out of place has a large error too, and must keep its weight.
    tolerated = 4 + np.minimum(_steepness(down, across), _steepness(*np.gradient(128 * reference))) / 2
    weights = inner
    for fits_left in (2, 1, 0):
        weighted = terms * weights.ravel()
        normal = (weighted @ terms.T).astype(np.float64)
        # Damped, since an image without structure along one axis does not fix the motion along it.
        normal += np.diag([1e-4 * normal[:6, :6].max() + 1] * count + [1e-3] * 3)
        solution = np.linalg.solve(normal, weighted @ image.ravel()).astype(np.float32)
        if not fits_left:
            break
        error = blurred((image - (solution @ terms).reshape(height, width)) ** 2 * inner, 1.5)
        weights = inner / (1 + error / (4 * np.median(error[overlay.shared]) + tolerated)) ** 2
    return np.append(solution[:count], np.zeros(9 - count)).reshape(3, 3)


def _steepness(down: Array, across: Array) -> Array:
    """Return how sharply the brightness changes around each pixel: the local mean of the squared gradient."""
    return blurred(down**2 + across**2, 1.5)


def _is_plausible(placement: Placement, image: WorkingCopy, reference: WorkingCopy) -> bool:
    """Return whether an affine transform is mostly scaling, rotation and mirroring, without much stretch or shear."""
    spans = extent(placement, image.size)
    if not np.isfinite(placement).all() or spans.min() < 4:
        return False
    scales, axes = spans / reference.size, placement[:2, :2] * image.size[:, None] / spans
    return bool(scales.max() <= STRETCH_MAX * scales.min() and abs(axes[:, 0] @ axes[:, 1]) <= SHEAR_MAX)
