"""Lists the images that a produced or fetched folder still offers, with their labels."""

import os
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from facechain.consensus.audit.batch_evidence import (
    MAX_BATCH_PROOF_BYTES,
    BatchEvidence,
    BatchMember,
    verify_batch,
)
from facechain.consensus.audit.judgement import TrustAnchors
from facechain.consensus.base.errors import ConsensusError
from facechain.media.files.label_csv import is_image_name
from facechain.media.files.listed_paths import OWN_LIST, OWN_PROOF
from facechain.system.files.bounded_read import read_file
from facechain.system.files.file_names import is_system_file
from facechain.system.files.file_sources import read_path

from .file_list import FileList
from .label_tables import LOADER_TABLES
from .layout import IMAGES, METADATA_FILE, PROOF_FILE, batch_at
from .set_labels import SetLabels, read_set_labels
from .table import TABLE_BYTES_MAX


class FolderImages:
    """The images of a batch folder or of a published folder. Any other folder has none.

    Images whose files are gone are left out, and so are those that the proof file lists as withdrawn or erased.
    """

    def __init__(self, folder: Path) -> None:
        """Raises FileRejected if the folder's file list is malformed."""
        self._folder = folder
        self._is_published = (folder / OWN_LIST).is_file()
        self._all: list[str] = []
        self._files: set[str] = set()
        self.names: list[str] = []
        """The path of each image, relative to the folder."""
        if self._is_published:
            self._list_published()
        elif (folder / IMAGES).is_dir() and ((folder / METADATA_FILE).is_file() or batch_at(folder)):
            self._list_batch()

    def _list_published(self) -> None:
        listed = [
            file for file in FileList(lambda: (self._folder / OWN_LIST).open("rb")) if not file.is_shard
        ]
        gone = {image.record.file_hash for image in _removed_images(self._folder / OWN_PROOF)}
        self._files = {file.path for file in listed}
        self._all = [file.path for file in listed if file.is_image]
        kept = (file.path for file in listed if file.is_image and file.digest not in gone)
        self.names = [name for name in kept if os.path.isfile(f"{self._folder}/{name}")]  # noqa: PTH113 - faster

    def _list_batch(self) -> None:
        with os.scandir(self._folder / IMAGES) as entries:
            found = sorted(entry.name for entry in entries if is_image_name(entry.name) and entry.is_file())
        gone = {image.stem for image in _removed_images(self._folder / PROOF_FILE)}
        visible = [name for name in found if not is_system_file(name)]
        self._all = [f"{IMAGES}/{name}" for name in visible]
        self.names = [f"{IMAGES}/{name}" for name in visible if name.rpartition(".")[0] not in gone]
        tables = [name for name in LOADER_TABLES if (self._folder / name).is_file()]
        self._files = {*self._all, *(tables or [METADATA_FILE])}

    def with_labels(self, tables: Sequence[str] | None = None) -> tuple[Sequence[str], SetLabels]:
        """Return the images and their labels. `tables` and the errors are those of `read_set_labels`.

        Unless `tables` are chosen, a batch folder has the images that its table lists, in that order.
        """
        labels = read_set_labels(
            self._all, self._files, self._read, tables=tables, wanted=self.names, folder=self._folder
        )
        return self.names if self._is_published or tables is not None else list(labels.rows), labels

    def _read(self, name: str) -> bytes:
        if not (self._folder / name).is_file():
            raise FileNotFoundError(name)
        return read_path(str(self._folder / name), TABLE_BYTES_MAX)


def _removed_images(proof: Path) -> list[BatchMember]:
    """Return the images that a folder's proof file, if it has a valid one, lists as withdrawn or erased."""
    with suppress(ConsensusError):
        if proof.is_file():
            evidence = BatchEvidence.decode(read_file(str(proof), MAX_BATCH_PROOF_BYTES))
            images = verify_batch(evidence, TrustAnchors()).images()
            return [image for image in images if image.is_withdrawn or image.is_erased]
    return []
