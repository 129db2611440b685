"""Compare an image with a registered one that a perceptual hash or a watermark has nominated.

Owns the three outcomes and the rules between them. What an outcome means for a verdict is for the caller to say.

Source: ``docs/matching.md``.
"""

from __future__ import annotations

import math
from dataclasses import asdict, dataclass
from enum import StrEnum
from typing import TYPE_CHECKING, Any, Final

from ..pixels import image as images
from ..pixels.backgrounds import on_background_of

if TYPE_CHECKING:
    from ..pixels.image import Pixels
    from .differences import Differences
    from .working_copy import Placement, WorkingCopy

SCREENED_SIDE_PIXELS: Final = 96
"""Longer side of a first, cheap comparison, which most wrong placements fail."""

COMPARED_SIDE_PIXELS: Final = 448
"""Longer side at which larger images are compared."""

SHOWN_SHARE_MIN: Final = 0.15
"""Least part of the reference's area that a copy shows."""

MISMATCH_MAX: Final = 0.22
MISMATCH_PER_CHANGED_SHARE: Final = 0.35
"""The more has changed, the more exactly the rest must agree: parts of unrelated faces are roughly alike."""

CHANGED_SHARE_MAX: Final = 0.5
AGREEING_SHARE_MIN: Final = 0.25
REGIONS_MAX: Final = 16


class Outcome(StrEnum):
    """How two images relate, the closest relation first."""

    SAME = "same"
    """One image, perhaps cropped, scaled, mirrored, turned, framed, recoloured or re-encoded."""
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
    """A place where the images differ."""

    image: Box
    reference: Box
    """Empty, at the nearest edge, for what the image shows beyond the reference."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Comparison:
    """The result of comparing an image with a reference."""

    outcome: Outcome
    image_size: tuple[int, int]
    reference_size: tuple[int, int]
    """Width and height, to which the boxes refer."""
    regions: tuple[Region, ...] = ()
    """Of the outcome `CHANGED`, largest first."""
    changed_share: float = 1.0
    """Of the area that both images show."""
    is_mirrored: bool = False
    rotation_degrees: float = 0.0
    """Clockwise, after mirroring, from -180 to 180."""

    def as_json(self) -> dict[str, Any]:
        """Return the form that commands and the API answer with."""
        return {
            "outcome": self.outcome.value,
            "regions": [asdict(region) for region in self.regions],
            "changed_share": self.changed_share,
            "image_size": list(self.image_size),
            "reference_size": list(self.reference_size),
            "mirrored": self.is_mirrored,
            "rotation_degrees": self.rotation_degrees,
        }


def compare(image: Pixels, reference: Pixels) -> Comparison:
    """Align two images of any size and compare them region by region. It blocks for a fraction of a second.

    A transparent reference is also tried on the image's background colour, since copies of it are often flattened.
    """
    on_white = _compare(image, reference)
    flattened = None if on_white.outcome is Outcome.SAME else on_background_of(reference, image)
    if flattened is None:
        return on_white
    return min(on_white, _compare(image, flattened), key=lambda found: found.changed_share)


def _compare(image: Pixels, reference: Pixels) -> Comparison:
    from .alignment import placements
    from .working_copy import WorkingCopy

    sizes = (image.width, image.height), (reference.width, reference.height)
    if sizes[0] == sizes[1] and image.rgb == reference.rgb:
        return Comparison(
            outcome=Outcome.SAME, image_size=sizes[0], reference_size=sizes[1], changed_share=0.0
        )
    ours, theirs = WorkingCopy.of(image), WorkingCopy.of(reference)
    best = Comparison(outcome=Outcome.DIFFERENT, image_size=sizes[0], reference_size=sizes[1])
    for placement in placements(ours, theirs):
        differences = _differences(ours, theirs, placement)
        if differences is not None and differences.changed_share < best.changed_share:
            best = _describe(differences, placement, ours, *sizes)
            if best.changed_share == 0:
                break
    return best


def open_reference(data: bytes, *, file_hash: bytes, pixel_hash: bytes) -> Pixels | None:
    """Decode the file of a registered image; None when it is not the one with these hashes.

    Decoders of lossy formats may differ in the last bits of a pixel, so there the file hash decides.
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
    """Compare an image with the file of a registered one; None without a file that has the registered hashes."""
    reference = None if data is None else open_reference(data, file_hash=file_hash, pixel_hash=pixel_hash)
    return None if reference is None else compare(image, reference)


def _differences(image: WorkingCopy, reference: WorkingCopy, placement: Placement) -> Differences | None:
    """Return how two images differ at a placement; None unless one can have been made from the other."""
    from .differences import find_differences
    from .working_copy import SharedGrid

    for side in (SCREENED_SIDE_PIXELS, COMPARED_SIDE_PIXELS):
        overlay = SharedGrid(image.rgb, reference.rgb, placement, side).overlay(placement)
        if overlay.shared.mean() < SHOWN_SHARE_MIN:
            return None
        found = find_differences(overlay)
        if found.changed_share > CHANGED_SHARE_MAX:
            return None
        if max(overlay.shared.shape) < side:
            break
    mismatch_max = MISMATCH_MAX - MISMATCH_PER_CHANGED_SHARE * found.changed_share
    return found if found.mismatch <= mismatch_max and found.agreeing_share >= AGREEING_SHARE_MIN else None


def _describe(
    differences: Differences,
    placement: Placement,
    image: WorkingCopy,
    image_size: tuple[int, int],
    reference_size: tuple[int, int],
) -> Comparison:
    from .regions import added_areas, bounds, changed_areas

    def box(edges: tuple[int, int, int, int]) -> Box:
        left, top, right, bottom = edges
        return Box(left=left, top=top, width=right - left, height=bottom - top)

    regions = [
        Region(image=box(bounds(ours, image_size)), reference=box(bounds(theirs, reference_size)))
        for ours, theirs in (*changed_areas(differences.changed, placement), *added_areas(image, placement))
    ]
    regions.sort(key=lambda region: -region.image.width * region.image.height)
    (a, b, _), (c, d, _) = placement[:2].tolist()
    return Comparison(
        outcome=Outcome.CHANGED if regions else Outcome.SAME,
        image_size=image_size,
        reference_size=reference_size,
        regions=tuple(regions[:REGIONS_MAX]),
        changed_share=math.ceil(differences.changed_share * 10_000) / 10_000,
        is_mirrored=a * d < b * c,
        rotation_degrees=round(math.degrees(math.atan2(-b * image_size[0], d * image_size[1])), 1) + 0.0,
    )
