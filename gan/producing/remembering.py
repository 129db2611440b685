"""Tells the data directory's index about the images of a batch, before its folder is complete."""

from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import TYPE_CHECKING

from facechain.media.dataset.layout import FACE_CHARTS
from facechain.media.privacy.charts import chart_rows
from facechain.media.privacy.facts import Fact, Row, copy_rows, rows_of, unfiltered_rows

from .chunk import Chunk

if TYPE_CHECKING:
    from .producer import Producer


def remember_batch(producer: Producer, images: Chunk, charts: Path, shown: Sequence[int]) -> None:
    """Add a batch's images in one transaction, with the charts in the folder `charts`, which show those numbered `shown`."""
    on_charts = [images.pixel_hashes[number] for number in shown]
    producer.settings.index.add(_image_rows(producer, images), rows_of_charts(charts, on_charts))


def rows_of_charts(charts: Path, shown: Sequence[bytes]) -> Iterator[Row]:
    """Yield the rows for the charts in the folder `charts`, which show the images with these pixel hashes."""
    for name in FACE_CHARTS:
        yield from chart_rows(charts / name, shown)


def _image_rows(producer: Producer, images: Chunk) -> Iterator[Row]:
    source, hashes = producer.source, images.pixel_hashes
    if (folder := source.folder) is None:
        yield from rows_of(Fact.GENERATED, hashes)
    else:
        yield from copy_rows(zip(map(folder.pixel_hashes.__getitem__, images.indices), hashes, strict=True))
    if (before := source.verdict(None)) is None or not before.unfiltered_data:
        return
    after = before if producer.framing_warning else producer.verdict
    yield from unfiltered_rows(hashes, after) if after.unfiltered_data else rows_of(Fact.FILTERED, hashes)
