"""Reads an ordinary folder as a batch: images of several sizes, mixed with captions, tables and other files.

Images are grouped by size. Every omitted file is reported, and one error covers all damaged images.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from itertools import groupby
from pathlib import Path
from typing import Final

from facechain.consensus.base.exit_codes import advice_of
from facechain.consensus.base.steps import Step, joined
from facechain.media.dataset.image_groups import group_images
from facechain.media.files.image_finder import split_images
from facechain.media.files.listed_paths import paths_matching
from facechain.media.files.nested_archives import NestedSource
from facechain.system.command_lines import join_words
from facechain.system.files.file_sources import COPY_WITHOUT_LINKS, LINK, Source

from .batch_rejection import BatchRejected
from .decode_and_hash import ImageFacts
from .parallel_hashing import Progress, examine_each

SKIPPED: Final = "to leave them out, add --skip-damaged"
REASONS_MAX: Final = 5
"""The maximum number of invalid images that an error names, and of patterns that it suggests."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SizeRun:
    """A stretch of `count` consecutive images in a batch that all have the same width and height in pixels."""

    count: int
    width: int
    height: int


@dataclass(frozen=True, slots=True, kw_only=True)
class PlainImages:
    """The hashed images of an ordinary folder, grouped by width and height, and the files that were left out."""

    images: tuple[ImageFacts, ...]
    left_out: tuple[str, ...]
    """The names of the files that were skipped.

    They are not images, or they are inside an archive and identical to an image outside it.
    """
    damaged: tuple[BatchRejected, ...]
    stand_in_files: frozenset[bytes] = frozenset()
    """For anonymised photographs, the file hashes of the generated portraits that supplied new faces."""

    @property
    def sizes(self) -> tuple[SizeRun, ...]:
        """The width, height and length of each stretch of consecutive images that have the same dimensions."""
        runs = [(size, len(list(run))) for size, run in groupby(self.images, key=_size)]
        return tuple(SizeRun(count=count, width=width, height=height) for (width, height), count in runs)


def read_images_of(
    path: Path, source: Source, beside: frozenset[str], on_progress: Progress, *, skip_damaged: bool
) -> PlainImages:
    """Decode and hash every image in a folder or archive, and note which files were left out.

    `beside` names metadata files that the caller reads itself, so they are not reported as left out.

    Raises:
        BatchRejected: there is no valid image, or some images are invalid and `skip_damaged` is not set. The
            error names the first invalid images.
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
        valid = {image.name for image in images}
        patterns = (
            _patterns_for([name for name in chosen if name not in valid], chosen) if path.is_dir() else []
        )
        raise _combined_error(damaged, len(chosen), patterns)
    single = _without_packed_copies(source, images)
    copies = {image.name for image in images} - {image.name for image in single}
    sizes = {size: rank for rank, size in enumerate(dict.fromkeys(map(_size, single)))}
    return PlainImages(
        images=tuple(sorted(single, key=lambda image: sizes[_size(image)])),
        left_out=tuple(sorted({*others, *copies})),
        damaged=tuple(damaged),
    )


def _size(image: ImageFacts) -> tuple[int, int]:
    return image.width, image.height


def _without_packed_copies(source: Source, images: list[ImageFacts]) -> list[ImageFacts]:
    """Drop the images inside nested archives that are identical to a file outside those archives."""
    if not isinstance(source, NestedSource):
        return images
    beside = {image.file_hash for image in images if not source.is_packed(image.name)}
    return [image for image in images if not source.is_packed(image.name) or image.file_hash not in beside]


def _patterns_for(invalid: Sequence[str], names: Sequence[str]) -> list[str]:
    """Return a few patterns that match exactly the `invalid` images among `names`.

    Return an empty list if no such patterns are found.
    """
    patterns = [group.pattern for group in group_images(invalid)]
    if len(patterns) > REASONS_MAX:
        return []
    matched = {name for pattern in patterns for name in paths_matching(names, pattern)}
    return patterns if matched == set(invalid) else []


def _combined_error(damaged: Sequence[BatchRejected], count: int, patterns: Sequence[str]) -> BatchRejected:
    """Combine the errors of all damaged images into one. `count` is the total number of images.

    `patterns` match the damaged ones. They may be sound files of another kind, such as depth maps.
    """
    steps = []
    has_links = any(error.got == LINK for error in damaged)
    if len(damaged) < count:
        if patterns and not has_links:
            options = join_words([word for pattern in patterns for word in ("--attach", pattern)])
            steps.append(
                f"to publish them without registering them, use --publish-folder --ask with {options}"
            )
        steps.append(SKIPPED)
    if len(damaged) == 1:
        (only,) = damaged
        only.advice = joined("; ", advice_of(only), *steps)
        return only
    if has_links:
        steps.insert(0, Step("submit a copy: ", COPY_WITHOUT_LINKS))
    reasons = "; ".join(map(str, damaged[:REASONS_MAX]))
    if len(damaged) > REASONS_MAX:
        reasons += f"; and {len(damaged) - REASONS_MAX:,} more"
    advice = joined("; ", *steps) or next((advice_of(error) for error in damaged if advice_of(error)), None)
    return BatchRejected(f"{len(damaged)} of {count} images cannot be registered: {reasons}", advice=advice)
