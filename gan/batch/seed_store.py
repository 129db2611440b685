"""Stores the seeds of private batches in the author's data directory, and records which people each seed has generated.

A public batch reveals its seed, and with it every private batch of that seed. `producer` reads these records to
prevent that. It lets a public batch reuse a private seed only if the batch contains all people of the private ones,
so that an author can try a batch in private and then publish it.

Files are named by the seed's commitment, which is also in the batch's generation stage and on the chain:

    COMMITMENT.seed     the seed of a private batch, in hex
    COMMITMENT.used     a line of JSON for each batch that was generated from the seed
    labels.secret       random bytes, from which the salts of labels are derived
"""

from __future__ import annotations

import errno
import json
import secrets
from contextlib import suppress
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Final

from facechain.consensus.statement import seed_commitment
from facechain.gan.errors import ConfigError, ProducerError
from facechain.media.dataset.batch_file import read_batch_file
from facechain.media.dataset.layout import BATCH_FILE
from facechain.media.files.atomic_write import Durability, write_file
from facechain.media.files.synced import make_folders, sync_files

_UNWRITABLE: Final = frozenset(
    {errno.EACCES, errno.EPERM, errno.EROFS, errno.ENOTDIR, errno.EEXIST, errno.ENOENT}
)


@dataclass(frozen=True, slots=True, kw_only=True)
class SeedUse:
    """The people that one batch took from a seed. Only a portrait generator draws a person more than once."""

    generator_sha256: str
    first_person: int
    next_person: int
    public: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class SeedStore:
    """The folder `seeds` of a data directory, which only its owner can read."""

    folder: Path

    def seed_file(self, seed: bytes) -> Path:
        return self.folder / f"{seed_commitment(seed).hex()}.seed"

    def keep_private(self, seed: bytes) -> None:
        """Save a private batch's seed, so that it also survives a power cut."""
        try:
            self._create()
            write_file(
                self.seed_file(seed), f"{seed.hex()}\n".encode(), mode=0o600, durability=Durability.NAME
            )
        except OSError as error:
            if error.errno not in _UNWRITABLE:  # a producer that keeps running waits for a full disk
                raise
            raise ConfigError(
                f"cannot keep the seed of this private batch in {self.folder}: {error.strerror}",
                advice="choose another --data-dir, or give a random --seed that you keep yourself",
            ) from error

    def private_seed(self, commitment: bytes) -> bytes | None:
        """Return the private seed with this commitment, or None if it is not kept here."""
        with suppress(OSError, ValueError):
            seed = bytes.fromhex((self.folder / f"{commitment.hex()}.seed").read_text(encoding="ascii"))
            return seed if seed_commitment(seed) == commitment else None
        return None

    def has(self, seed: bytes) -> bool:
        """Return whether this seed is kept here as that of a private batch."""
        return self.private_seed(seed_commitment(seed)) is not None

    def note_use(self, seed: bytes, use: SeedUse) -> None:
        """Record on disk that a batch uses this seed. Do nothing if the folder cannot be written."""
        path = self.seed_file(seed).with_suffix(".used")
        with suppress(OSError):
            self._create()
            if use not in self.uses(seed):
                with path.open("a", encoding="ascii") as file:
                    if path.read_bytes()[-1:] not in {b"", b"\n"}:  # a power cut tore the last line
                        file.write("\n")
                    file.write(json.dumps(asdict(use)) + "\n")
            sync_files([path])

    def uses(self, seed: bytes) -> list[SeedUse]:
        found = []
        with suppress(OSError):
            for line in self.seed_file(seed).with_suffix(".used").read_bytes().splitlines():
                with suppress(TypeError, ValueError):
                    found.append(SeedUse(**json.loads(line)))
        return found

    def private_people_end(self, seed: bytes, generator_sha256: str) -> int | None:
        """Return the number of the first person after all those of a seed's private batches.

        Return None if no such batch is noted, or if another generator made one.
        """
        uses = [use for use in self.uses(seed) if not use.public]
        if {use.generator_sha256 for use in uses} != {generator_sha256}:
            return None
        return max(use.next_person for use in uses)

    def label_secret(self) -> bytes:
        """Return the author's secret for salting labels. A folder has its own salt, so losing this breaks no audit."""
        path, drawn = self.folder / "labels.secret", secrets.token_bytes()
        with suppress(OSError):
            self._create()
            write_file(path, drawn, mode=0o600, replace=False)
        with suppress(OSError):
            return path.read_bytes() or drawn
        return drawn

    def _create(self) -> None:
        for folder in (self.folder.parent, self.folder):
            make_folders(folder, mode=0o700)


def has_private_batch(parent: Path, commitment: bytes) -> bool:
    """Return whether a batch folder in `parent` is private, and has the seed with this commitment."""
    for folder in parent.glob("*"):
        with suppress(OSError, ProducerError, KeyError, TypeError, ValueError):
            batch = read_batch_file(folder / BATCH_FILE)
            if not batch.is_public and commitment.hex() in batch.details("seed_commitment"):
                return True
    return False
