"""Loads a produced or fetched batch for training, as a sequence that PyTorch's `DataLoader` accepts."""

import os
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any, ClassVar, Final

import numpy as np
from numpy.typing import NDArray
from PIL import Image

from facechain.client.base.errors import UsageError
from facechain.media.dataset import label_gaps
from facechain.media.dataset.folder_images import FolderImages
from facechain.media.dataset.layout import METADATA_FILE
from facechain.media.dataset.set_labels import SetLabels
from facechain.media.files.listed_paths import OWN_LIST
from facechain.media.pixels.frames import first_frame_in_rgb
from facechain.media.pixels.limits import ImageRejected
from facechain.media.pixels.png_batch_decoder import MANY, decode_png_batch
from facechain.system.errors import ExplainedError, FileRejected
from facechain.system.files.bounded_read import MAX_FILE_BYTES, read_file

_SMALL_FILE_BYTES: Final = 2**16
"""No PNG that `decode_png_batch` takes needs to be larger."""
_LABELS_ADVICE: Final = (
    'choose the tables to use, as in labels="metadata.csv", or pass labels=False to load only the images'
)


class ImageDataset:
    """The images of a batch folder with their labels. It works in PyTorch's `DataLoader`, also with spawned workers.

    Each item is a pair. The first part is an RGB array of the shape (height, width, 3) and the type uint8. If you pass
    a `transform`, it gets a Pillow image in RGB, as it does from torchvision's `ImageFolder`, and its result takes the
    array's place.

    The second part is a dict of the image's labels, which includes `cluster` if the batch has clusters. All dicts have
    the same keys, and each column has one type. A gap is `ImageDataset.MISSING` among whole numbers, NaN among other
    numbers, and "" in text. Truth values become 1 and 0 if their column has gaps. A missing list or dict is filled with
    gaps. If the lists of a column differ in length, a missing one is empty, and a batch has one list for each image.

    Images whose files are gone are left out, and so are those that the folder's proof file lists as withdrawn or
    erased. The images are not verified here; that is what `audit_batch` is for.
    """

    MISSING: ClassVar[int] = label_gaps.MISSING
    """The mark of a missing whole number, which is the smallest 64-bit integer."""

    def __init__(
        self,
        folder: str | os.PathLike[str],
        transform: Callable[[Any], Any] | None = None,
        *,
        labels: bool | str | Sequence[str] = True,
    ) -> None:
        """Read the labels of a folder that `produce` or `fetch` wrote. Each image is read when it is needed.

        Args:
            folder: the folder.
            transform: a function to apply to each image.
            labels: False for no labels. To choose the tables yourself, give their paths in the folder, or patterns.
                `"*.json"` stands for the JSON files beside the images.

        Raises:
            UsageError: the folder is not such a batch or has none of its images, a label table cannot be used, or two
                tables disagree.
        """
        self.folder = Path(os.path.expanduser(folder)).absolute()  # noqa: PTH111 - Path raises for an unknown user
        self.transform = transform
        names, found = _read_folder(self.folder, labels)
        if not names:
            raise UsageError(
                f"{self.folder} has no image files that its {METADATA_FILE} or {OWN_LIST} names, apart from removed ones",
                advice="pass a folder that `produce` or `fetch` wrote, with its images unpacked",
            )
        self.names = tuple(names)
        """The path of each image, relative to the folder."""
        self.labels = _collatable(names, found)
        """The labels of each image."""
        self.classes = tuple(found.classes.get("label", ()))
        """The names of the classes that `label` numbers, if the images are in class folders."""

    def __len__(self) -> int:
        return len(self.names)

    def __getitem__(self, index: int) -> tuple[Any, dict[str, Any]]:
        return self._item(index, self._read(index))

    def __getitems__(self, indices: Sequence[int]) -> list[tuple[Any, dict[str, Any]]]:
        """Return the items of one batch of a `DataLoader`. Portraits are decoded together, which is faster."""
        has_own_items = type(self).__getitem__ is not ImageDataset.__getitem__  # as a subclass may
        if has_own_items or len(indices) < MANY:
            return [self[index] for index in indices]
        small = [
            self._read(index, _SMALL_FILE_BYTES) if self.names[index].endswith(".png") else b""
            for index in indices
        ]
        decoded = {
            place: pixels
            for places, images in decode_png_batch(small)
            for place, pixels in zip(places, images, strict=True)
        }
        return [
            self._item(index, decoded[place]) if place in decoded else self[index]
            for place, index in enumerate(indices)
        ]

    def _read(self, index: int, max_bytes: int = MAX_FILE_BYTES) -> bytes:
        return read_file(f"{self.folder}/{self.names[index]}", max_bytes)

    def _item(self, index: int, source: bytes | NDArray[np.uint8]) -> tuple[Any, dict[str, Any]]:
        try:
            image = first_frame_in_rgb(source) if isinstance(source, bytes) else Image.fromarray(source)
        except ImageRejected as error:
            raise UsageError(f"cannot load {self.folder}/{self.names[index]}: {error.message}") from error
        label_gaps.allow_uneven_lists()  # here, because a spawned worker collates its own batches
        return np.array(image) if self.transform is None else self.transform(image), dict(self.labels[index])

    def __repr__(self) -> str:
        return f"<ImageDataset images={len(self)} folder={str(self.folder)!r}>"


def _read_folder(folder: Path, labels: bool | str | Sequence[str]) -> tuple[Sequence[str], SetLabels]:  # noqa: FBT001 - as in the constructor
    try:
        images = FolderImages(folder)
    except FileRejected as error:
        raise UsageError(error.message, advice=error.advice or None) from error
    if labels is False or not images.names:
        return images.names, SetLabels()
    try:
        return images.with_labels(None if labels is True else [labels] if isinstance(labels, str) else labels)
    except ExplainedError as error:
        advice = f"{error.advice}; or {_LABELS_ADVICE}" if error.advice else _LABELS_ADVICE
        raise UsageError(f"cannot load the labels of {folder}: {error.message}", advice=advice) from error


def _collatable(names: Sequence[str], labels: SetLabels) -> tuple[dict[str, Any], ...]:
    """Return a dict with every column for each image. A class has its number, as in `datasets` and `ImageFolder`."""
    rows = [labels.rows.get(name, {}) for name in names]
    filled = tuple(dict[str, Any]() for _ in names)
    for column in labels.columns:
        values = [row.get(column) for row in rows]
        if column in labels.classes:
            numbers = {name: number for number, name in enumerate(labels.classes[column])}
            values = [None if value is None else numbers[str(value)] for value in values]
        for row, value in zip(filled, label_gaps.without_gaps(values), strict=True):
            row[column] = value
    return filled
