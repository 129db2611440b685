"""Remembers which images the charts of a clustering show, so that a chart is as private as they are."""

from collections.abc import Collection, Iterator
from contextlib import suppress
from pathlib import Path

from facechain.consensus.base.hashing import sha256
from facechain.media.pixels.pixel_hashing import ImageRejected, decode_image, pixel_hash

from .image_index import Fact, Row


def hashes_of(data: bytes) -> list[bytes]:
    """Return the pixel hash and the file hash of an image, or only the latter if it cannot be decoded."""
    with suppress(ImageRejected):
        return [pixel_hash(decode_image(data)), sha256(data)]
    return [sha256(data)]


def chart_rows(chart: Path, shown: Collection[bytes]) -> Iterator[Row]:
    """Yield the rows for a chart, if it exists, that shows the images with these hashes."""
    with suppress(OSError):
        first, *others = hashes_of(chart.read_bytes())
        yield from ((first, Fact.SHOWS, image) for image in shown)
        yield from ((other, Fact.SAME_AS, first) for other in others)
