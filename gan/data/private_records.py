"""Choose the records of a differentially private run so that one file affects at most one of them.

Other runs drop an image that resembles an earlier one, and pass its person on to that one. One more file could
then replace a record or move it to another person, which the privacy accountant does not count. Here a record is
a distinct pair of a person and exact pixels, and both follow from the file alone.
"""

from __future__ import annotations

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
    """The decoded image, if it differs from the one at the index `original`."""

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
    """Warn of near copies that a private run counts as separate images, and of images that it leaves out.

    `distinct_count` is the number of images that the data set has without its copies.
    """
    covered = len({record.original for record in records})
    warnings = []
    if copies := len(records) - covered:
        warnings.append(
            f"copies that count as separate images in a private run: {copies:,}. Their pixels or their person "
            "differ from the original's. A photograph that is there k times has the ε of k records, and may be "
            "both trained on and held out, so remove the copies and start again"
        )
    if missing := distinct_count - covered:
        warnings.append(
            f"images left out because their path alone does not tell their person: {missing:,}. "
            "List their exact paths in labels.csv"
        )
    return tuple(warnings)
