"""Remembers which images the charts of a clustering show, so that a chart is as private as they are."""

from collections.abc import Collection, Iterator
from contextlib import suppress
from pathlib import Path

from .facts import Fact, Row
from .image_hashes import hashes_of


def chart_rows(chart: Path, shown: Collection[bytes]) -> Iterator[Row]:
    """Yield the rows for a chart, if it exists, that shows the images with these hashes."""
    with suppress(OSError):
        first, *others = hashes_of(chart.read_bytes())
        yield from ((first, Fact.SHOWS, image) for image in shown)
        yield from ((other, Fact.SAME_AS, first) for other in others)
