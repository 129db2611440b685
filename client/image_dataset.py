"""Loads a produced or fetched batch for training, as a sequence that PyTorch's `DataLoader` accepts."""

import math
import os
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

import numpy as np
from PIL import Image, ImageOps

from facechain.client.base.errors import UsageError
from facechain.consensus.audit.batch_evidence import (
    MAX_BATCH_PROOF_BYTES,
    BatchEvidence,
    BatchMember,
    verify_batch,
)
from facechain.consensus.audit.judgement import TrustAnchors
from facechain.consensus.base.errors import ConsensusError
from facechain.media.dataset.file_list import FileList
from facechain.media.dataset.label_tables import LabelTables, is_text_table
from facechain.media.dataset.layout import METADATA_FILE, PROOF_FILE
from facechain.media.dataset.table import FILE_NAME, TABLE_BYTES_MAX, image_stem, read_metadata
from facechain.media.files.listed_paths import OWN_LIST, OWN_PROOF
from facechain.media.pixels.frames import is_hashed_as_stored
from facechain.media.pixels.open_image import to_rgb
from facechain.system.errors import FileRejected
from facechain.system.files.bounded_read import read_file


class ImageDataset:
    """The images of a batch folder with their labels. It works in PyTorch's `DataLoader`, also with spawned workers.

    Each item is a pair. The first part is an RGB array of the shape (height, width, 3) and the type uint8, or
    whatever `transform` makes of it. The second is a dict of the image's labels, which includes `cluster` if the batch
    has clusters. All dicts have the same keys: a missing number is NaN, and any other missing label is "".

    Images whose files are gone are left out, and so are those that the folder's proof file lists as withdrawn or
    erased. The images are not verified here; that is what `audit_batch` is for.
    """

    def __init__(self, folder: str | os.PathLike[str], transform: Callable[[Any], Any] | None = None) -> None:
        """Read the labels of a folder that `produce` or `fetch` wrote. Each image is read when it is needed.

        Raises:
            UsageError: the folder is not such a batch, has none of its images, or has a table that cannot be read.
        """
        self.folder = Path(folder).absolute()
        self.transform = transform
        try:
            rows = (
                _published_rows(self.folder)
                if (self.folder / OWN_LIST).is_file()
                else _batch_rows(self.folder)
            )
        except FileRejected as error:
            raise UsageError(error.message, advice=error.advice or None) from error
        if not rows:
            raise UsageError(
                f"{self.folder} has no image files that its {METADATA_FILE} or {OWN_LIST} names, apart from removed ones",
                advice="pass a folder that `produce` or `fetch` wrote, with its images unpacked",
            )
        self.names = tuple(rows)
        """The path of each image, relative to the folder."""
        self.labels = _with_same_keys(list(rows.values()))
        """The labels of each image."""

    def __len__(self) -> int:
        return len(self.names)

    def __getitem__(self, index: int) -> tuple[Any, dict[str, Any]]:
        with Image.open(f"{self.folder}/{self.names[index]}") as image:
            if not is_hashed_as_stored(image):
                ImageOps.exif_transpose(image, in_place=True)
            pixels = np.array(to_rgb(image))
        return pixels if self.transform is None else self.transform(pixels), dict(self.labels[index])

    def __repr__(self) -> str:
        return f"<ImageDataset images={len(self)} folder={str(self.folder)!r}>"


def _removed_images(proof: Path) -> list[BatchMember]:
    """Return the images that a folder's proof file, if it has a valid one, lists as withdrawn or erased."""
    with suppress(ConsensusError):
        if proof.is_file():
            evidence = BatchEvidence.decode(read_file(str(proof), MAX_BATCH_PROOF_BYTES))
            images = verify_batch(evidence, TrustAnchors()).images()
            return [image for image in images if image.is_withdrawn or image.is_erased]
    return []


def _batch_rows(folder: Path) -> dict[str, Mapping[str, object]]:
    gone = {"", *(image.stem for image in _removed_images(folder / PROOF_FILE))}
    rows = {str(row.pop(FILE_NAME)): row for row in read_metadata(folder) if image_stem(row) not in gone}
    return {name: row for name, row in rows.items() if os.path.isfile(f"{folder}/{name}")}  # noqa: PTH113 - faster


def _published_rows(folder: Path) -> dict[str, Mapping[str, object]]:
    """Return the labels that the author's own tables give each registered image of a published folder."""
    listed = list(FileList(lambda: (folder / OWN_LIST).open("rb")))
    files = [file for file in listed if (folder / file.path).is_file()]
    gone = {image.record.file_hash for image in _removed_images(folder / OWN_PROOF)}
    images = [file.path for file in files if file.is_image and file.digest not in gone]
    tables = LabelTables(images, {file.path for file in listed}, folder)
    for file in files:
        if is_text_table(file.path) and file.size_bytes <= TABLE_BYTES_MAX:
            tables.add_text(file.path, read_file(str(folder / file.path), TABLE_BYTES_MAX), is_typed=True)
    if tables.undecodable:
        raise next(iter(tables.undecodable.values()))
    return {
        image: {name: value for row in tables.rows_of(image) for name, value in row.labels(()).items()}
        for image in images
    }


def _with_same_keys(rows: Sequence[Mapping[str, object]]) -> tuple[dict[str, Any], ...]:
    """Fill the gaps in a table, because a `DataLoader` can collate neither None nor dicts with different keys."""
    fillers: dict[str, object] = {}
    for row in rows:
        for name, value in row.items():
            if value is not None and name not in fillers:
                fillers[name] = math.nan if isinstance(value, int | float) else ""
    return tuple(
        {name: filler if row.get(name) is None else row[name] for name, filler in fillers.items()}
        for row in rows
    )
