"""Choose the training examples ("records") of a differentially private run, so that one file affects at most one.

Ordinary runs drop an image that resembles an earlier one, and may copy its person's name to the earlier
image. Adding one file could then replace a record or assign it to another person, which the computed privacy
loss does not allow for. Here, two files are merged only if they have the same person and exactly the same
pixels. Both are determined from each file alone.
"""

import hashlib
from collections.abc import Iterable
from dataclasses import dataclass

from .decode_image import Pixels
from .identities import normalise_name


@dataclass(frozen=True, slots=True, kw_only=True)
class SourceImage:
    """One image file of a data set, whether or not it duplicates another."""

    name: str
    person: str
    """Who is in the image, judged from this file's path alone; "" if that is unknown."""
    original: int
    """The index of this image, or of the one that it duplicates, among the data set's distinct images."""
    pixels: Pixels | None = None
    """This file's decoded image, or None if it is identical to the data set's image number `original`."""

    def image(self, distinct: Pixels) -> Pixels:
        """Return this file's pixels, given the array of the data set's distinct images."""
        return distinct[self.original] if self.pixels is None else self.pixels


def distinct_records(files: Iterable[SourceImage], distinct: Pixels) -> list[SourceImage]:
    """Merge the files that have the same person and the same pixels, and keep the one whose name sorts first."""
    records: dict[tuple[str, bytes], SourceImage] = {}
    for file in files:
        key = (normalise_name(file.person), hashlib.sha256(file.image(distinct).tobytes()).digest())
        if key not in records or file.name < records[key].name:
            records[key] = file
    return list(records.values())


def record_warnings(records: list[SourceImage], distinct_count: int) -> tuple[str, ...]:
    """Return warnings about how a differentially private run treats the data set differently from other runs.

    Such a run counts near duplicates as separate images, and may leave out images whose person is unknown.
    `records` are the images that it uses. `distinct_count` is the size of the data set without duplicates.
    """
    covered = len({record.original for record in records})
    warnings = []
    if copies := len(records) - covered:
        warnings.append(
            f"copies that count as separate images in a private run: {copies:,}. They differ from the "
            "original in their pixels or in the person they are assigned to. Remove the copies and start "
            "again: a photograph that appears k times has the ε of k records, and may end up in both the "
            "training and held-out sets"
        )
    if missing := distinct_count - covered:
        warnings.append(
            f"images left out because their path alone does not identify the person: {missing:,}. List their "
            "exact paths in labels.csv"
        )
    return tuple(warnings)
