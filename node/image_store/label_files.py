"""Stores the files of labels that authors have published, each under the id of its batch's first part.

They are kept apart from the images. No route for images and no peer can therefore reach one, and deleting one never
affects another batch, whatever hash a stage records. They stay on the node's disk even if the images are in a bucket.
The class is thread-safe. Calls block, so make them in an executor.
"""

from __future__ import annotations

import logging
import os
import re
import shutil
import threading
from collections.abc import Iterable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

from ...media.files.atomic_write import Durability, write_file
from .hashed_files import FILE_MODE, FOLDER_MODE, read_checked

FOLDER: Final = "labels"
"""Name of the subfolder inside the folder of uploads."""

_NAME: Final = re.compile(r"[0-9a-f]{64}")

_log = logging.getLogger(__name__)


class LabelFiles:
    """The files `BATCH/SHA256` in one folder. Run `measure` before reading `size_bytes`."""

    def __init__(self, root: Path) -> None:
        self.root = root
        self._lock = threading.Lock()
        self._sizes: dict[bytes, int] = {}
        self.size_bytes = 0

    def measure(self) -> Iterator[None]:
        """Delete partly written files, and measure the others. It yields after each batch."""
        for batch in self.batches():
            with self._lock:
                for path in (self.root / batch.hex()).glob(".*"):
                    with suppress(OSError):
                        path.unlink()
                self._measure(batch)
            yield

    def names(self) -> Iterator[str]:
        """Yield the names in the folder, reading only as many as the caller takes."""
        with suppress(FileNotFoundError), os.scandir(self.root) as items:
            yield from (item.name for item in items)

    def batches(self) -> list[bytes]:
        """Return the ids under which files are stored."""
        return [bytes.fromhex(name) for name in self.names() if _NAME.fullmatch(name)]

    def written_before(self, time_s: float) -> list[bytes]:
        """Return the ids whose files arrived before a Unix time. A copied or restored file counts as new."""
        with self._lock:
            return [batch for batch in self.batches() if (self.root / batch.hex()).stat().st_ctime < time_s]

    def get(self, batch: bytes, digest: bytes) -> bytes | None:
        """Return a batch's file, or None if it is missing. A damaged one is deleted, so that it can be uploaded again."""
        try:
            data = read_checked(self.root / batch.hex() / digest.hex(), digest)
        except FileNotFoundError:
            return None
        if data is None:
            _log.warning("the labels of batch %s are damaged; its author can submit it again", batch.hex())
            self.remove((batch,))
        return data

    def write(self, batch: bytes, digest: bytes, data: bytes) -> None:
        """Store a batch's file, whose hash the caller has verified."""
        folder = self.root / batch.hex()
        with self._lock:
            for level in (self.root, folder):
                level.mkdir(FOLDER_MODE, exist_ok=True)
            write_file(folder / digest.hex(), data, mode=FILE_MODE, durability=Durability.NAME)
            self._measure(batch)

    def remove(self, batches: Iterable[bytes]) -> int:
        """Delete the files of these batches, and return how many there were."""
        removed = 0
        for batch in batches:
            with self._lock:
                with suppress(FileNotFoundError):
                    shutil.rmtree(self.root / batch.hex())
                    removed += 1
                self.size_bytes -= self._sizes.pop(batch, 0)
        return removed

    def _measure(self, batch: bytes) -> None:
        size = sum(path.stat().st_size for path in (self.root / batch.hex()).glob("*"))
        self.size_bytes += size - self._sizes.get(batch, 0)
        self._sizes[batch] = size
