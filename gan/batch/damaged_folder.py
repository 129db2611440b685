"""Repairs a batch folder whose files a power cut has emptied. Releases up to 0.8.0 did not sync them.

The batch is made again from its seed, beside the folder. If the result is the same batch, its files take the place of
the empty and short ones, so the registration and the link stay valid. No other file is changed.
"""

from __future__ import annotations

import json
import shutil
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final, Protocol

from ...consensus.base.hashing import sha256
from ...media.dataset.batch_file import read_batch_file
from ...media.dataset.layout import (
    BATCH_FILE,
    CLUSTERING_FOLDER,
    HASHES_FILE,
    IMAGES,
    MANIFEST_FILE,
    METADATA_FILE,
    PERCEPTUAL_FILE,
    PUBLISHED_LABELS_FILE,
    RECORDS_FILE,
    REGISTRATION_FILE,
)
from ...media.errors import FileRejected
from ...media.files.cut_short import is_cut_short
from ...media.files.synced import sync_files, sync_tree
from ..errors import BatchFolderError
from .folder import start_building
from .seed_store import SeedStore

_REQUIRED: Final = (BATCH_FILE, MANIFEST_FILE, RECORDS_FILE)
_DESCRIPTIONS: Final = (*_REQUIRED, PERCEPTUAL_FILE, HASHES_FILE, PUBLISHED_LABELS_FILE)
_UNREADABLE: Final = (OSError, FileRejected, KeyError, TypeError, ValueError)


class CannotRepair(BatchFolderError):
    """A batch folder is damaged, and the command does not make that batch again."""


class Submitted(Protocol):
    """What the outbox keeps of a batch."""

    @property
    def seed(self) -> bytes | None: ...

    @property
    def seed_commitment(self) -> bytes | None: ...

    @property
    def manifest_hash(self) -> bytes: ...


def has_empty_description(folder: Path) -> bool:
    """Return whether one of the files that describe a batch is empty. They are written last, and so are lost first."""
    return any(_is_empty(folder / name) for name in _DESCRIPTIONS)


def is_damaged(folder: Path) -> bool:
    """Return whether a path is a produced batch folder with an empty file, or with an image that is too short."""
    if not all((folder / name).is_file() for name in _REQUIRED):
        return False
    images = sorted((folder / IMAGES).glob("[0-9]*.png"), key=lambda path: (len(path.name), path.name))
    if has_empty_description(folder) or any(
        map(_is_empty, (*images, *folder.glob(f"{CLUSTERING_FOLDER}/*")))
    ):
        return True
    with suppress(*_UNREADABLE):
        listed = list(zip(images, json.loads((folder / MANIFEST_FILE).read_bytes())["objects"], strict=True))
        return any(image.stat().st_size < item["size"] for image, item in listed)
    return False


def _is_empty(path: Path) -> bool:
    return path.is_file() and path.stat().st_size == 0


@dataclass(frozen=True, slots=True, kw_only=True)
class DamagedFolder:
    """A damaged batch folder, with what is still known about its batch."""

    path: Path
    seed: bytes | None = field(default=None, repr=False)
    seed_commitment: bytes | None = None
    manifest_hash: bytes | None = None

    @classmethod
    def find(cls, path: Path, submitted: Callable[[Path], Submitted | None]) -> DamagedFolder | None:
        """Return None unless `path` is damaged. If its `batch.json` is lost too, `submitted` is asked about it."""
        if not is_damaged(path):
            return None
        with suppress(*_UNREADABLE):
            batch = read_batch_file(path / BATCH_FILE)
            seed, commitments = batch.content["seed"], batch.details("seed_commitment")
            return cls(
                path=path,
                seed=bytes.fromhex(seed) if seed else None,
                seed_commitment=bytes.fromhex(commitments[-1]) if commitments else None,
                manifest_hash=bytes.fromhex(batch.content["manifest_sha256"]),
            )
        if (draft := submitted(path)) is None:
            return cls(path=path)
        return cls(
            path=path,
            seed=draft.seed,
            seed_commitment=draft.seed_commitment,
            manifest_hash=draft.manifest_hash,
        )

    def check_privacy(self, *, public: bool) -> None:
        """Raise `CannotRepair` if the command would make a private batch public, or the reverse."""
        was_public = (self.path / PERCEPTUAL_FILE).exists()
        if was_public != public:
            raise self._refusal(
                f"its batch is {'public' if was_public else 'private'}, unlike this command's"
            )

    def find_seed(self, seeds: SeedStore) -> bytes:
        """Return the batch's seed, or raise `CannotRepair`."""
        if self.seed is not None:
            return self.seed
        if self.seed_commitment is not None and (kept := seeds.private_seed(self.seed_commitment)):
            return kept
        raise self._refusal("its seed was not found", "give its --seed")

    @contextmanager
    def repairing(self) -> Iterator[Path]:
        """Provide a folder in which to build the batch again. At the end, its files replace the damaged ones.

        Raises:
            CannotRepair: the new batch is another one. The damaged folder is then unchanged.
        """
        building = start_building(self.path)
        try:
            yield building
            names = [file.relative_to(building) for file in building.rglob("*") if file.is_file()]
            lost = [name for name in names if self._is_lost(name, building)]
            if not self._is_same_batch(building, frozenset(lost)):
                raise self._refusal("this command does not make the same files")
            sync_tree(building)
            # The descriptions come last, so that `has_empty_description` also finds a repair that was stopped.
            for name in sorted(lost, key=lambda name: -len(name.parts)):
                shutil.move(building / name, self.path / name)
            sync_files(self.path / name for name in lost)
        finally:
            shutil.rmtree(building, ignore_errors=True)
        if is_damaged(self.path):
            raise self._refusal("some of its files were changed, or are not made by this command")

    def _is_lost(self, name: Path, building: Path) -> bool:
        old = self.path / name
        return old.is_file() and is_cut_short(old.read_bytes(), (building / name).read_bytes())

    def _is_same_batch(self, building: Path, lost: frozenset[Path]) -> bool:
        if self.manifest_hash is None:
            if (self.path / REGISTRATION_FILE).exists() and Path(MANIFEST_FILE) in lost:
                return False  # nothing shows that these are the registered files
        elif self.manifest_hash != sha256((building / MANIFEST_FILE).read_bytes()):
            return False
        # The table has the clusters and the labels, and every release has synced it.
        for name in {Path(MANIFEST_FILE), Path(RECORDS_FILE), Path(METADATA_FILE)} - lost:
            old = self.path / name
            if old.exists() and old.read_bytes() != (building / name).read_bytes():
                return False
        return True

    def _refusal(self, reason: str, remedy: str = "give the options that made it") -> CannotRepair:
        return CannotRepair(
            f"the batch folder {self.path} has empty or short files, as after a power cut. It was not repaired, "
            f"because {reason}",
            hint=f"{remedy}, or move the folder away and run this command again to make a new batch",
        )
