"""Stores the files of labels that authors have published, each under the id of its batch's first part.

They are kept apart from the images. No route for images and no peer can therefore reach one, and deleting one never
affects another batch, whatever hash a stage records. They stay on the node's disk even if the images are in a bucket.
No peer has a copy, so the list of uploads notes each file, and a missing or damaged one counts as lost until its
author sends it again. The class is thread-safe. Calls block, so make them in an executor.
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
from ...media.files.synced import make_folders
from .hashed_files import FILE_MODE, FOLDER_MODE, read_checked
from .upload_list import UploadList

FOLDER: Final = "labels"
"""Name of the subfolder inside the folder of uploads."""

_NAME: Final = re.compile(r"[0-9a-f]{64}")

_log = logging.getLogger(__name__)


class LabelFiles:
    """The files `BATCH/SHA256` in one folder. Run `measure` before reading `size_bytes`."""

    def __init__(self, root: Path, listed: UploadList) -> None:
        self.root = root
        self._listed = listed
        self._lock = threading.Lock()
        self._sizes: dict[bytes, int] = {}
        self.size_bytes = 0
        self.changes = 0
        """Rises whenever a file is found to be lost, or is back."""

    def measure(self) -> Iterator[None]:
        """Delete partly written files, and measure the others. It yields after each batch."""
        for batch in self.batches():
            with self._lock:
                for path in (self.root / batch.hex()).glob(".*"):
                    with suppress(OSError):
                        path.unlink()
                self._measure(batch)
            yield

    def survey(self) -> Iterator[None]:
        """Check every file's hash, and correct the list by the result. It yields after each batch."""
        for batch in {*self.batches(), *self._listed.labelled_batches()}:
            if not self._listed.is_open:  # the node is stopping
                return
            with self._lock:
                if (digest := self._digest_of(batch)) is not None:
                    self._read(batch, digest)
            yield

    def _digest_of(self, batch: bytes) -> bytes | None:
        if (row := self._listed.labels_of(batch)) is not None:
            return row[0]
        names = (path.name for path in (self.root / batch.hex()).glob("*"))
        return next((bytes.fromhex(name) for name in names if _NAME.fullmatch(name)), None)

    def lost(self) -> list[bytes]:
        """Return the ids of the batches whose labels were uploaded, and are now missing or damaged."""
        return self._listed.labelled_batches(only_lost=True)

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
        """Return a batch's file, or None if it is missing or damaged. A damaged one stays until an upload replaces it."""
        if self._listed.labels_of(batch) == (digest, False):  # the usual case needs no lock
            with suppress(FileNotFoundError):
                if (data := read_checked(self.root / batch.hex() / digest.hex(), digest)) is not None:
                    return data
        with self._lock:
            return self._read(batch, digest)

    def has(self, batch: bytes, digest: bytes) -> bool:
        """Return whether a batch's file is there and not empty, without checking its content."""
        with suppress(OSError):
            return (self.root / batch.hex() / digest.hex()).stat().st_size > 0
        return False

    def _read(self, batch: bytes, digest: bytes) -> bytes | None:
        """Read a file, and note in the list whether it is intact."""
        row, problem = self._listed.labels_of(batch), "damaged"
        try:
            data = read_checked(self.root / batch.hex() / digest.hex(), digest)
        except FileNotFoundError:
            if row is None or row[0] != digest:
                return None
            data, problem = None, "lost"
        if row != (digest, data is None):
            self._note(batch, digest, is_lost=data is None)
            if data is None:
                _log.warning(
                    "the labels of batch %s are %s; its author can submit it again", batch.hex(), problem
                )
        return data

    def _note(self, batch: bytes, digest: bytes, *, is_lost: bool) -> None:
        row = self._listed.labels_of(batch)
        was_lost = row is not None and row[1]
        self._listed.note_labels(batch, digest, is_lost=is_lost)
        self.changes += is_lost != was_lost
        self._measure(batch)

    def write(self, batch: bytes, digest: bytes, data: bytes) -> None:
        """Store a batch's file, whose hash the caller has verified."""
        folder = self.root / batch.hex()
        with self._lock:
            for level in (self.root.parent, self.root, folder):
                make_folders(level, mode=FOLDER_MODE)
            write_file(folder / digest.hex(), data, mode=FILE_MODE, durability=Durability.NAME)
            self._note(batch, digest, is_lost=False)

    def remove(self, batches: Iterable[bytes]) -> int:
        """Delete the files of these batches, and return how many there were."""
        removed = 0
        for batch in batches:
            with self._lock:
                self._listed.forget_labels(batch)  # first, so that no crash makes them count as lost
                with suppress(FileNotFoundError):
                    shutil.rmtree(self.root / batch.hex())
                    removed += 1
                self.size_bytes -= self._sizes.pop(batch, 0)
        return removed

    def _measure(self, batch: bytes) -> None:
        size = sum(path.stat().st_size for path in (self.root / batch.hex()).glob("*"))
        self.size_bytes += size - self._sizes.get(batch, 0)
        self._sizes[batch] = size
