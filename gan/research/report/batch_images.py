"""Read the images of a batch for its report. No image is used unless it has the hash that the batch records."""

import io
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import numpy as np
from PIL import Image

from facechain.consensus.base.display import counted
from facechain.consensus.image_records import RECORD_BYTES, Records
from facechain.consensus.payloads import MAX_BATCH_RECORDS
from facechain.gan.base.errors import ReportError
from facechain.gan.base.json_files import read_bounded
from facechain.gan.models.generators.generation import image_name
from facechain.gan.producing.imagestore import MAX_OBJECT_BYTES
from facechain.gan.real_faces.datasets import Pixels
from facechain.media.dataset.layout import IMAGES, RECORDS_FILE
from facechain.media.pixels.pixel_hashing import file_hash

RECORDS_BYTES_MAX: Final = MAX_BATCH_RECORDS * RECORD_BYTES
NAMES_MAX: Final = 3


def read_records(folder: Path) -> Records:
    """Read the ledger record (hashes, number and cluster) of each image in a batch folder, in order."""
    return Records(read_bounded(folder / RECORDS_FILE, RECORDS_BYTES_MAX))


class BatchImages:
    """The images of a batch folder. Those that turn out to be missing or changed are remembered."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.records = read_records(folder)
        self._faults: dict[str, str] = {}

    def read(self, place: int) -> Pixels | None:
        """Return the image (H, W, 3) of the record at `place`, or None if its file is missing or changed."""
        if (data := self._content(place)) is None:
            return None
        with Image.open(io.BytesIO(data), formats=("PNG",)) as image:
            return np.asarray(image.convert("RGB"))

    def check_all(self) -> bool:
        """Hash every file, and return whether all are intact."""
        for place in range(len(self.records)):
            self._content(place)
        return not self._faults

    def _content(self, place: int) -> bytes | None:
        record = self.records[place]
        name = f"{IMAGES}/{image_name(record.generator_index)}"
        try:
            data = read_bounded(self.folder / name, MAX_OBJECT_BYTES)
        except FileNotFoundError:
            self._faults[name] = "is missing"
            return None
        except ReportError:  # too large to have been registered
            data = b""
        if file_hash(data) != record.file_hash:
            self._faults[name] = "has changed since the batch was made"
            return None
        return data

    def first(self, most: int) -> Iterator[Pixels]:
        """Yield the intact images among the first `most`."""
        images = map(self.read, range(min(most, len(self.records))))
        return (image for image in images if image is not None)

    def left_out(self) -> list[str]:
        """Return a line about the images that could not be used so far, if there are any."""
        if not self._faults:
            return []
        named = [f"{name} {fault}" for name, fault in sorted(self._faults.items())[:NAMES_MAX]]
        more = ", and so on" if len(self._faults) > NAMES_MAX else ""
        return [f"{counted(len(self._faults), 'image')} of the batch: {', '.join(named)}{more}"]
