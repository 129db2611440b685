"""Compares an image with a registered one that was found by perceptual hash or watermark.

The outcome is `SAME`, `CHANGED` or `DIFFERENT`, and the thresholds between them are defined here.
`media.verdict` interprets the outcome. ``docs/check.md`` describes it for users.
"""

import math
from dataclasses import asdict, dataclass, replace
from enum import StrEnum
from typing import TYPE_CHECKING, Any, Final

from facechain.media.pixels import pixel_hashing as images
from facechain.media.pixels.transparent_backgrounds import on_background_of

if TYPE_CHECKING:
    from collections.abc import Iterator

    from facechain.media.pixels.pixel_hashing import Pixels

    from .common_grid import Placement, WorkingCopy
    from .differences import Differences

SCREENED_SIDE_PIXELS: Final = 96
"""Two images are first compared cheaply at this size (longer side, in pixels), to reject most wrong alignments."""

COMPARED_SIDE_PIXELS: Final = 448
"""Longer side, in pixels, to which larger images are reduced for the full comparison."""

SHOWN_SHARE_MIN: Final = 0.15
"""Minimum fraction of the registered image's area that a copy must show."""

LARGE_SIDE_PIXELS: Final = 256
"""Images with a side shorter than this are not matched as slanted copies or as parts of a collage.

Small images have too little detail: with so much freedom, unrelated faces could be made to match.
"""
STRIP_SHARE_MIN: Final = 0.35
"""Minimum fraction of the registered image's area that one tile of a collage must show."""

MISMATCH_MAX: Final = 0.22
MISMATCH_PER_CHANGED_SHARE: Final = 0.35
"""Tightens the test for an edited copy as its edited area grows.

The tolerated difference in fine detail (`MISMATCH_MAX`) is reduced by this value times the edited fraction of
the image. A small unedited area must agree more closely, because small parts of unrelated faces are similar.
"""

CHANGED_SHARE_MAX: Final = 0.5
AGREEING_SHARE_MIN: Final = 0.25
REGIONS_MAX: Final = 16
FRAMED_SHARE_MAX: Final = 0.7
"""An answer mentions the frame or page around a copy if the copy covers at most this fraction of the image."""
FRAMED_SHARE_MIN: Final = 0.05
"""A page is no copy of an image that covers less than this fraction of it, such as an avatar. It contains it."""


class ComparisonOutcome(StrEnum):
    """The outcome of comparing two images. Members are ordered from most to least similar."""

    SAME = "same"
    """The same image, possibly cropped, scaled, mirrored, rotated, framed, recoloured or re-encoded."""
    CHANGED = "changed"
    """The same except for some regions: an edited copy, or another image with the same layout."""
    DIFFERENT = "different"


@dataclass(frozen=True, slots=True, kw_only=True)
class Box:
    """A rectangle, in pixels from the top left corner."""

    left: int
    top: int
    width: int
    height: int


@dataclass(frozen=True, slots=True, kw_only=True)
class Region:
    """An area in which two images differ, with its bounding box in each of them."""

    image: Box
    reference: Box
    """The box in the original (reference) image.

    For content that was added outside the original, it is an empty box at the closest edge.
    """


@dataclass(frozen=True, slots=True, kw_only=True)
class Part:
    """The part of an image that matches a registered one, where the rest of the image shows something else."""

    box: Box
    percent: int
    """How much of the image's area the part covers, from 1 to 99."""
    is_edited: bool = False
    """Whether the part differs from the registered image in places."""

    def as_json(self) -> dict[str, Any]:
        """Return the part as a JSON object, which has no fractions and can therefore be signed."""
        return {"box": asdict(self.box), "percent": self.percent, "edited": self.is_edited}


@dataclass(frozen=True, slots=True, kw_only=True)
class Comparison:
    """The result of comparing an image with the original (the "reference") of which it may be a copy."""

    outcome: ComparisonOutcome
    image_size: tuple[int, int]
    reference_size: tuple[int, int]
    """The width and height, in pixels, of the original with which the image was compared."""
    regions: tuple[Region, ...] = ()
    """The areas that differ, largest first. Empty unless the outcome is `CHANGED`."""
    changed_share: float = 1.0
    """The fraction of the overlapping area that differs."""
    is_mirrored: bool = False
    rotation_degrees: float = 0.0
    """Degrees by which the image is turned clockwise from the original, after any mirroring; -180 to 180."""
    lacks_detail: bool = False
    """True if no match was found, but one of the images is so plain that even a true copy might not have matched."""
    part: Part | None = None
    """Where the original lies, if the image shows more than a frame or text around it, or is far larger."""
    is_framed: bool = False
    """Whether much of the image was taken for a frame or a page around the original."""

    def as_json(self) -> dict[str, Any]:
        """Return the comparison as a JSON object."""
        return {
            "outcome": self.outcome.value,
            "regions": [asdict(region) for region in self.regions],
            "changed_share": self.changed_share,
            "image_size": list(self.image_size),
            "reference_size": list(self.reference_size),
            "mirrored": self.is_mirrored,
            "rotation_degrees": self.rotation_degrees,
            "part": None if self.part is None else self.part.as_json(),
            "framed": self.is_framed,
            "lacks_detail": self.lacks_detail,
        }


def compare(image: Pixels, reference: Pixels) -> Comparison:
    """Align two images of any size and compare them region by region. This blocks for a fraction of a second.

    Copies of a transparent image often have a solid background. A transparent `reference` is therefore drawn
    on white and, if that does not match, also on the background colour of `image`.
    """
    from .featureless_images import is_plain

    found = _compare(image, reference)
    flattened = None if found.outcome is ComparisonOutcome.SAME else on_background_of(reference, image)
    if flattened is not None:
        found = min(found, _compare(image, flattened), key=lambda item: item.changed_share)
    if found.outcome is ComparisonOutcome.DIFFERENT and (is_plain(reference) or is_plain(image)):
        return replace(found, lacks_detail=True)
    return found


def _compare(image: Pixels, reference: Pixels) -> Comparison:
    from .alignment import placements
    from .common_grid import WorkingCopy, antialiased_overlay
    from .differences import find_differences

    sizes = (image.width, image.height), (reference.width, reference.height)
    if sizes[0] == sizes[1] and image.rgb == reference.rgb:
        return Comparison(
            outcome=ComparisonOutcome.SAME, image_size=sizes[0], reference_size=sizes[1], changed_share=0.0
        )
    ours, theirs = WorkingCopy.of(image), WorkingCopy.of(reference)
    best = Comparison(outcome=ComparisonOutcome.DIFFERENT, image_size=sizes[0], reference_size=sizes[1])
    tried, best_placement = [], None
    for placement in placements(ours, theirs):
        differences = differences_of_copy(ours, theirs, placement)
        if differences is not None and differences.changed_share < best.changed_share:
            best, best_placement = describe_match(differences, placement, ours, *sizes), placement
            if best.changed_share == 0:
                return best
        tried.append(placement)
    if min(*sizes[0], *sizes[1]) < LARGE_SIDE_PIXELS:
        return best
    for placement in tried:
        for differences, better in _second_looks(ours, theirs, placement):
            if differences.changed_share < best.changed_share / 2 or best.changed_share == 1:
                best, best_placement = describe_match(differences, better, ours, *sizes), better
        if best.changed_share == 0:
            return best
    if best_placement is not None:
        # What looks edited may be moiré from our own scaling. The filter is no replacement for averaging:
        # a copy that was itself scaled by averaging has the moiré in its pixels.
        differences = find_differences(
            antialiased_overlay(image, reference, best_placement, COMPARED_SIDE_PIXELS)
        )
        if differences.changed_share < best.changed_share / 2 and _is_copy(differences):
            return describe_match(differences, best_placement, ours, *sizes)
    return best


def _second_looks(
    image: WorkingCopy, reference: WorkingCopy, placement: Placement
) -> Iterator[tuple[Differences, Placement]]:
    """Compare two roughly matching images again, allowing for slight perspective, or for neighbours in a collage.

    Yield each (differences, alignment) under which one image can be a copy of the other.
    """
    from .alignment import with_perspective
    from .common_grid import SharedGrid
    from .differences import agreeing_strip, find_differences

    small = SharedGrid(image.rgb, reference.rgb, placement, SCREENED_SIDE_PIXELS).overlay(placement)
    if small.shared.mean() < SHOWN_SHARE_MIN:
        return
    is_similar = find_differences(small).agreeing_share >= AGREEING_SHARE_MIN
    slanted = with_perspective(image, reference, placement) if is_similar else None
    found = None if slanted is None else differences_of_copy(image, reference, slanted)
    if slanted is not None and found is not None:
        yield found, slanted
    elif agreeing_strip(small).mean() >= STRIP_SHARE_MIN:
        whole = SharedGrid(image.rgb, reference.rgb, placement, COMPARED_SIDE_PIXELS).overlay(placement)
        strip = agreeing_strip(whole)
        if strip.mean() >= STRIP_SHARE_MIN and _is_copy(
            part := find_differences(replace(whole, shared=strip))
        ):
            changed = part.changed | (whole.shared & ~strip)
            yield (
                replace(part, changed=changed, changed_share=float(changed.sum() / whole.shared.sum())),
                placement,
            )


def open_reference(data: bytes, *, file_hash: bytes, pixel_hash: bytes) -> Pixels | None:
    """Decode the file of a registered image, so that another image can be compared with it.

    Return None if the file does not match the hashes on the ledger. For lossy formats only the file's hash is
    checked, because different decoders may give slightly different pixels.
    """
    if images.file_hash(data) != file_hash:
        return None
    try:
        pixels = images.decode_image(data)
    except images.ImageRejected:
        return None
    return pixels if images.is_known_by_file(data) or images.pixel_hash(pixels) == pixel_hash else None


def compare_file(
    image: Pixels, data: bytes | None, *, file_hash: bytes, pixel_hash: bytes
) -> Comparison | None:
    """Compare `image` with a registered image, whose file content is `data`, and return how they differ.

    Return None if `data` is None, or does not match the hashes on the ledger (`file_hash`, `pixel_hash`).
    """
    reference = None if data is None else open_reference(data, file_hash=file_hash, pixel_hash=pixel_hash)
    return None if reference is None else compare(image, reference)


def differences_of_copy(
    image: WorkingCopy, reference: WorkingCopy, placement: Placement
) -> Differences | None:
    """Compare two images under the alignment `placement`, and return where they differ.

    Return None if the images overlap too little or differ too much for one to be a copy of the other.
    """
    from .common_grid import SharedGrid
    from .differences import find_differences

    for side in (SCREENED_SIDE_PIXELS, COMPARED_SIDE_PIXELS):
        overlay = SharedGrid(image.rgb, reference.rgb, placement, side, visible=image.visible).overlay(
            placement
        )
        if overlay.shared.mean() < SHOWN_SHARE_MIN:
            return None
        found = find_differences(overlay)
        if found.changed_share > CHANGED_SHARE_MAX:
            return None
        if max(overlay.shared.shape) < side:
            break
    return found if _is_copy(found) else None


def _is_copy(found: Differences) -> bool:
    mismatch_max = MISMATCH_MAX - MISMATCH_PER_CHANGED_SHARE * found.changed_share
    return found.mismatch <= mismatch_max and found.agreeing_share >= AGREEING_SHARE_MIN


def describe_match(
    differences: Differences,
    placement: Placement,
    image: WorkingCopy,
    image_size: tuple[int, int],
    reference_size: tuple[int, int],
    *,
    is_part: bool = False,
) -> Comparison:
    """Return the comparison of two images that match. `is_part` says that `image` is known to show more."""
    from .changed_regions import added_areas, bounds, changed_areas
    from .matched_part import matched_area

    def box(edges: tuple[int, int, int, int]) -> Box:
        left, top, right, bottom = edges
        return Box(left=left, top=top, width=right - left, height=bottom - top)

    regions = [
        Region(image=box(bounds(ours, image_size)), reference=box(bounds(theirs, reference_size)))
        for ours, theirs in (*changed_areas(differences.changed, placement), *added_areas(image, placement))
    ]
    regions.sort(key=lambda region: -region.image.width * region.image.height)
    (a, b, _), (c, d, _) = placement[:2].tolist()
    area = matched_area(image, placement, differences.changed)
    is_part = is_part or area.has_other_content or area.share < FRAMED_SHARE_MIN
    percent = min(max(round(100 * area.share), 1), 99)
    part = Part(box=box(bounds(area.corners, image_size)), percent=percent, is_edited=area.is_edited)
    return Comparison(
        outcome=ComparisonOutcome.CHANGED if regions else ComparisonOutcome.SAME,
        image_size=image_size,
        reference_size=reference_size,
        regions=tuple(regions[:REGIONS_MAX]),
        changed_share=math.ceil(differences.changed_share * 10_000) / 10_000,
        is_mirrored=a * d < b * c,
        rotation_degrees=round(math.degrees(math.atan2(-b * image_size[0], d * image_size[1])), 1) + 0.0,
        part=part if is_part else None,
        is_framed=not is_part and area.share <= FRAMED_SHARE_MAX,
    )
