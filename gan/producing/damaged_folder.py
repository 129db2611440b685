"""Knows what is left of a batch folder that a power cut has damaged, and puts its lost files back.

Some stored folders were never flushed to disk. Only empty or truncated files are replaced, and deleted images restored.
"""

import shutil
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final, Protocol

from facechain.consensus.base.hashing import sha256
from facechain.gan.base.errors import BatchFolderError
from facechain.media.dataset.batch_file import read_batch_file
from facechain.media.dataset.folder_damage import UNREADABLE, is_damaged, needs_repair
from facechain.media.dataset.layout import (
    BATCH_FILE,
    CHARTS,
    CLUSTER_DESCRIPTIONS_FILE,
    CLUSTERING_FOLDER,
    IMAGES,
    MANIFEST_FILE,
    METADATA_FILE,
    PERCEPTUAL_FILE,
    RECORDS_FILE,
    REGISTRATION_FILE,
)
from facechain.media.dataset.seed_store import SeedStore
from facechain.media.dataset.selections import FROM_DETAIL
from facechain.system.files.cut_short import is_cut_short
from facechain.system.files.synced import sync_files, sync_tree

_PNG_START: Final = b"\x89PNG"
_PNG_END: Final = b"IEND\xaeB`\x82"
"""The type and the checksum of the chunk that ends every PNG file."""


class CannotRepair(BatchFolderError):
    """A batch folder is damaged, and the running command cannot reproduce its batch."""


class Submitted(Protocol):
    """The fields of a batch in the outbox that a repair needs."""

    @property
    def seed(self) -> bytes | None: ...

    @property
    def seed_commitment(self) -> bytes | None: ...

    @property
    def manifest_hash(self) -> bytes: ...


@dataclass(frozen=True, slots=True, kw_only=True)
class DamagedFolder:
    """A damaged batch folder, with what is still known about its batch."""

    path: Path
    seed: bytes | None = field(default=None, repr=False)
    seed_commitment: bytes | None = None
    manifest_hash: bytes | None = None
    restores_images: bool = False
    """Whether deleted images are put back. The user must ask for that, and `batch.json` must show that this is no selection."""

    @classmethod
    def find(
        cls, path: Path, submitted: Callable[[Path], Submitted | None], *, restores_images: bool = False
    ) -> DamagedFolder | None:
        """Return the damaged batch folder at `path`, or None if it is not damaged.

        If its `batch.json` is unreadable, the callback `submitted` is used to look the batch up in the
        outbox.
        """
        if not (needs_repair if restores_images else is_damaged)(path):
            return None
        with suppress(*UNREADABLE):
            batch = read_batch_file(path / BATCH_FILE)
            if batch.details(FROM_DETAIL):
                raise CannotRepair(
                    f"{path} is a selection, which `produce` does not repair",
                    advice="run `facechain select` on the original batch again, with another --out",
                )
            seed, commitments = batch.content["seed"], batch.details("seed_commitment")
            return cls(
                path=path,
                seed=bytes.fromhex(seed) if seed else None,
                seed_commitment=bytes.fromhex(commitments[-1]) if commitments else None,
                manifest_hash=bytes.fromhex(batch.content["manifest_sha256"]),
                restores_images=restores_images,
            )
        if (draft := submitted(path)) is None:
            return cls(path=path)
        return cls(
            path=path,
            seed=draft.seed,
            seed_commitment=draft.seed_commitment,
            manifest_hash=draft.manifest_hash,
        )

    @property
    def what(self) -> str:
        """Names the damage in messages."""
        return "empty or truncated files" if is_damaged(self.path) else "missing images"

    def check_command(self, *, public: bool, marks: bool) -> None:
        """Raise `CannotRepair` if the command's options rule out a repair.

        They do if the command marks the images, which gives different files each time, or if it would change
        whether the batch is public.
        """
        if marks:
            raise self.refusal(
                "--mark produces different files on every run", "restore the folder from a backup"
            )
        was_public = (self.path / PERCEPTUAL_FILE).exists()
        if was_public != public:
            raise self.refusal(
                f"it contains a {'public' if was_public else 'private'} batch, unlike the one that this "
                "command would make"
            )

    def find_seed(self, seeds: SeedStore) -> bytes:
        """Return the batch's seed, or raise `CannotRepair`."""
        if self.seed is not None:
            return self.seed
        if self.seed_commitment is not None and (kept := seeds.private_seed(self.seed_commitment)):
            return kept
        raise self.refusal("the batch's seed was not found", "pass the original --seed")

    def lost_files(self, building: Path) -> list[Path] | None:
        """Return the names of the files to take from the new batch in `building`, or None if that is another batch."""
        names = [file.relative_to(building) for file in building.rglob("*") if file.is_file()]
        lost = [name for name in names if self._is_lost(name, building)]
        if self.manifest_hash is None:
            if (self.path / REGISTRATION_FILE).exists() and Path(MANIFEST_FILE) in lost:
                return None  # nothing shows that these are the registered files
            compared = {name for name in names if name.parent.name == IMAGES}
        elif self.manifest_hash == sha256((building / MANIFEST_FILE).read_bytes()):
            compared = set()
        else:
            return None
        # The table has the clusters and the labels, and every release has synced it.
        for name in {Path(MANIFEST_FILE), Path(RECORDS_FILE), Path(METADATA_FILE), *compared}.difference(
            lost
        ):
            old = self.path / name
            if old.exists() and old.read_bytes() != (building / name).read_bytes():
                return None
        return lost

    def restore(self, lost: Sequence[Path], building: Path) -> None:
        """Move the `lost` files here. Raise `CannotRepair` if the folder is still damaged then."""
        sync_tree(building)
        (self.path / IMAGES).mkdir(exist_ok=True)
        # The descriptions come last, so that `has_short_description` also finds a repair that was stopped.
        for name in sorted(lost, key=lambda name: -len(name.parts)):
            shutil.move(building / name, self.path / name)
        sync_files(self.path / name for name in lost)
        if is_damaged(self.path):
            raise self.refusal("some of its files have been modified, or were made with other options")

    def _is_lost(self, name: Path, building: Path) -> bool:
        old = self.path / name
        if not old.is_file():
            return self.restores_images and name.parent.name == IMAGES
        found, whole = old.read_bytes(), (building / name).read_bytes()
        if is_cut_short(found, whole):
            return True
        # An intact folder may have other charts, and a table of the clusters without the last column.
        if name.as_posix() in CHARTS:
            return found.startswith(_PNG_START) and _PNG_END not in found
        if name == Path(CLUSTERING_FOLDER, CLUSTER_DESCRIPTIONS_FILE):
            return is_cut_short(
                found, b"".join(row.rpartition(b",")[0] + b"\n" for row in whole.splitlines())
            )
        return False

    def refusal(
        self, reason: str, remedy: str = "use the options that the batch was made with"
    ) -> CannotRepair:
        cause = ", which can happen after a power cut" if is_damaged(self.path) else ""
        return CannotRepair(
            f"the batch folder {self.path} has {self.what}{cause}. It could not be repaired because {reason}",
            advice=f"{remedy}, or move the folder elsewhere and try again to make a new batch",
        )
