"""A folder as people keep it: images of several sizes, among captions, tables and read-me files.

Owns the order of the images, and what is told of the other files. Nothing is left out unnamed, and all
damaged images are named at once.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from itertools import groupby
from pathlib import Path
from typing import Final

from ....media.files.containers import NestedSource
from ....media.files.finder import split_images
from ....media.files.source import Source
from .examining import ImageFacts
from .images import Progress, examine_each
from .source import BatchRejected

SKIPPED: Final = "to leave them out, add --skip-damaged"


@dataclass(frozen=True, slots=True, kw_only=True)
class Sizes:
    """Images of one size, side by side in a batch."""

    count: int
    width: int
    height: int


@dataclass(frozen=True, slots=True, kw_only=True)
class PlainImages:
    """The images of a folder, those of one size side by side."""

    images: tuple[ImageFacts, ...]
    left_out: tuple[str, ...]
    """Other files, and copies in archives beside their originals."""
    damaged: tuple[BatchRejected, ...]

    @property
    def sizes(self) -> tuple[Sizes, ...]:
        """Return how many images of which size follow each other."""
        runs = [(size, len(list(run))) for size, run in groupby(self.images, key=_size)]
        return tuple(Sizes(count=count, width=width, height=height) for (width, height), count in runs)


def read_images_of(
    path: Path, source: Source, beside: frozenset[str], on_progress: Progress, *, skip_damaged: bool
) -> PlainImages:
    """Examine every image of a source; `beside` are files that are read otherwise.

    Raises:
        BatchRejected: there is no image, or some are refused and `skip_damaged` is not set. It names all of them.
    """
    chosen, others = split_images(path, source, beside=beside, error=BatchRejected)
    images: list[ImageFacts] = []
    damaged: list[BatchRejected] = []
    for found in examine_each(path, source, chosen, on_progress):
        if isinstance(found, BatchRejected):
            damaged.append(found)
        else:
            images.append(found)
    if damaged and not (skip_damaged and images):
        raise _all_of(damaged, len(chosen))
    single = _without_packed_copies(source, images)
    copies = {image.name for image in images} - {image.name for image in single}
    sizes = list(dict.fromkeys(map(_size, single)))
    return PlainImages(
        images=tuple(sorted(single, key=lambda image: sizes.index(_size(image)))),
        left_out=tuple(sorted({*others, *copies})),
        damaged=tuple(damaged),
    )


def _size(image: ImageFacts) -> tuple[int, int]:
    return image.width, image.height


def _without_packed_copies(source: Source, images: list[ImageFacts]) -> list[ImageFacts]:
    """Leave out what an archive in a folder holds again of the files beside it."""
    if not isinstance(source, NestedSource):
        return images
    beside = {image.file_hash for image in images if not source.is_packed(image.name)}
    return [image for image in images if not source.is_packed(image.name) or image.file_hash not in beside]


def _all_of(damaged: Sequence[BatchRejected], count: int) -> BatchRejected:
    """Return one refusal that names every image with its reason."""
    if len(damaged) == 1:
        (only,) = damaged
        advice = "; ".join(filter(None, (only.advice, SKIPPED if count > 1 else None))) or None
        return BatchRejected(only.what, expected=str(only.expected), got=str(only.got), advice=advice)
    reasons = "; ".join(f"{item.what}: expected {item.expected}, got {item.got}" for item in damaged)
    return BatchRejected(f"{len(damaged)} of {count} images cannot be registered: {reasons}", advice=SKIPPED)
