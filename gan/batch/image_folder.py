"""Reads faces that another program made, so that they pass through the same steps as generated ones.

An image's index is its position among the folder's images. Only its pixels are taken, as a viewer would show them.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from itertools import islice
from pathlib import Path, PurePosixPath

import numpy as np

from ..data.datasets import IMAGE_SUFFIXES, Pixels
from ..data.decode_image import decode_image
from ..data.identities import PeopleRule
from ..data.ingest_statistics import IngestStatistics
from ..data.list_files import File, list_files
from ..errors import DatasetError, ProducerError
from ..json_files import read_document
from ..provenance_records import STAGE_FILE, StageRecord, terms_of, training_record
from .folder import BATCH_FILE, IMAGES


@dataclass(frozen=True, slots=True, kw_only=True)
class ImageFolder:
    """A folder or zip archive of images, with the size of the first one, which all must have."""

    path: Path
    names: tuple[str, ...]
    """The path of each image inside the folder, by index."""
    width: int
    height: int
    statistics: IngestStatistics
    """The files that were left out."""
    terms: str | None = None
    """The terms of use that facechain recorded with these images, if it generated them."""
    people: PeopleRule = PeopleRule.TABLES_OR_GUESS
    """How the release filter decides who is in each of its reference faces."""


def open_image_folder(path: Path) -> ImageFolder:
    """List the images of a folder or zip archive. Of a batch folder, only the faces count, and not the charts.

    Raises:
        DatasetError: there is no image, or the first one cannot be decoded.
    """
    terms = _recorded_terms(path) or (_recorded_terms(path.parent) if path.name == "images" else None)
    if (path / BATCH_FILE).is_file() and (path / IMAGES).is_dir():
        path /= IMAGES
    statistics, names, size = IngestStatistics(), [], None
    for file in _image_files(path, statistics):
        size = size or decode_image(file.path, file.read(), None).shape
        names.append(file.path)
    if size is None:
        raise DatasetError(f"{path} contains no images", hint="name a folder or a zip archive of faces")
    return ImageFolder(
        path=path, names=tuple(names), width=size[1], height=size[0], statistics=statistics, terms=terms
    )


def _recorded_terms(path: Path) -> str | None:
    """Return the terms in a folder of `facechain produce` or `generate`. Another program's files give None."""
    for name in (BATCH_FILE, STAGE_FILE):
        with suppress(ProducerError, KeyError, TypeError):
            stages = (read_document(path / name) or {})["stages"]
            return terms_of(training_record(tuple(map(StageRecord.from_json, stages))))
    return None


class FolderReader:
    """Decodes a folder's images in groups of `micro_batch`, and so takes the place of a `Renderer`."""

    def __init__(self, folder: ImageFolder, *, micro_batch: int) -> None:
        self.facts: Mapping[str, str] = {}
        self._folder = folder
        self._micro_batch = micro_batch

    def render_micro_batches(self, blocks: Sequence[int]) -> Iterator[Pixels]:
        """Yield the images of the consecutive groups `blocks`. The folder's last group may be smaller.

        Raises:
            DatasetError: an image cannot be decoded or has another size, or the folder has changed.
        """
        folder, size = self._folder, self._micro_batch
        files = islice(_image_files(folder.path, IngestStatistics()), blocks[0] * size, None)
        for block in blocks:
            names = folder.names[block * size : (block + 1) * size]
            yield np.stack([self._decode(next(files, None), name) for name in names])

    def _decode(self, file: File | None, name: str) -> Pixels:
        folder = self._folder
        if file is None or file.path != name:
            raise DatasetError(f"{folder.path} changed while it was read", hint="wait until it is complete")
        pixels = decode_image(name, file.read(), None)
        if pixels.shape[:2] != (folder.height, folder.width):
            raise DatasetError(
                f"{name} has {pixels.shape[1]}x{pixels.shape[0]} pixels, but {folder.names[0]} has "
                f"{folder.width}x{folder.height}",
                hint="a batch has images of one size, so make a batch of each size",
            )
        return pixels


def _image_files(path: Path, statistics: IngestStatistics) -> Iterator[File]:
    for file in list_files(path, statistics):
        if PurePosixPath(file.path).suffix.lower() in IMAGE_SUFFIXES:
            yield file
        else:
            statistics.leave_file(file.path)
