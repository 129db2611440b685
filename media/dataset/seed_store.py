"""Stores the seeds of private batches in the author's data directory, and records which people each seed has generated.

A public batch reveals its seed, and with it every private batch of that seed. `produce` and `submit` call
`SeedStore.revealed_by` to prevent that. It lets a public batch reuse a private seed only if the batch contains all people of the private ones,
so that an author can try a batch in private and then publish it.

Files are named by the seed's commitment, which is also in the batch's generation stage and on the chain:

    COMMITMENT.seed     the seed of a private batch, in hex
    COMMITMENT.used     a line of JSON for each batch that was generated from the seed
    labels.secret       random bytes, from which the salts of labels are derived
"""

import errno
import json
import secrets
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Final, Self

from facechain.consensus.base.bounded_json import parse_json
from facechain.consensus.statement import seed_commitment
from facechain.media.portraits.options import PERSON_ATTRIBUTES
from facechain.system.errors import ConfigError, ExplainedError
from facechain.system.files.atomic_write import Durability, write_file
from facechain.system.files.synced import make_folders, sync_files

from .batch_file import read_batch_file
from .layout import BATCH_FILE
from .secret_files import SAVED_KEY_SUFFIX, SECRET_START, fingerprint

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
    sampling: str | None = field(default=None, compare=False)
    """The portrait options that decide whom a number stands for. None if unknown."""

    @classmethod
    def of(cls, generation: Mapping[str, str], last_index: int, *, public: bool) -> Self:
        """Describe a batch by the details of its generation stage, and the generator index of its last image."""
        numbers = {name: int(value) for name, value in generation.items() if value.isdecimal()}
        first, per_person = numbers.get("first_index", 0), numbers.get("per_person") or 1
        if "candidates" in numbers:  # a pruned node may only know that the last index is below 2**32
            last_index = min(last_index, first + numbers["candidates"] - 1)
        chosen = [
            item for item in generation.get("with", "").split() if item.partition("=")[0] in PERSON_ATTRIBUTES
        ]
        return cls(
            generator_sha256=generation.get("checkpoint_sha256", ""),
            first_person=first // per_person,
            next_person=last_index // per_person + 1,
            public=public,
            sampling=" ".join((generation["sampling"], *chosen)) if "sampling" in generation else None,
        )

    def includes(self, other: SeedUse) -> bool:
        """Return whether this batch has all people of another one of the same seed."""
        if self.generator_sha256 != other.generator_sha256:
            return False
        if other.sampling not in {None, self.sampling}:
            return False
        return self.first_person <= other.first_person and other.next_person <= self.next_person


UNKNOWN_USE: Final = SeedUse(generator_sha256="unknown", first_person=0, next_person=0, public=False)
"""Stands for a private batch whose people are not recorded. No batch includes it."""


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
                advice="choose another --data-dir, or pass a random --seed that you keep yourself",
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
            if asdict(use) not in map(asdict, self.uses(seed)):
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
                    found.append(SeedUse(**parse_json(line)))
        return found

    def revealed_by(self, batch: SeedUse, seed: bytes, submitted: Sequence[SeedUse]) -> list[SeedUse]:
        """Return the private batches of which a public `batch` would reveal further people, by publishing `seed`.

        `submitted` are the seed's batches in the outbox or at a node. By removing the seed's file, the author gives
        up the batches that are noted here. That does not count for `--first`, where `--private` is easily forgotten.
        """
        if any(use.public for use in submitted):
            return []
        private, noted = list(submitted), [use for use in self.uses(seed) if not use.public]
        if self.has(seed):
            private = [*private, *noted] or [UNKNOWN_USE]
        elif not batch.first_person:
            private = [use for use in private if use not in noted]
        return [use for use in private if not batch.includes(use)]

    def offer_override(self, batch: SeedUse, seed: bytes, revealed: Sequence[SeedUse]) -> str:
        """Keep the seed of the batches `revealed`, and return a sentence on how to publish `batch` all the same.

        The result is empty if there is no such way.
        """
        if batch.first_person:
            return ""
        try:
            if not self.has(seed):
                self.keep_private(seed)
        except ConfigError, OSError:
            return ""
        for use in revealed:
            if use != UNKNOWN_USE:
                self.note_use(seed, use)
        return f". If you do want to publish the seed, first remove {self.seed_file(seed)}"

    def label_secret(self, *, may_create: bool = True) -> bytes:
        """Return the author's secret for salting labels. A folder has its own salt, so losing this breaks no audit."""
        path, drawn = self.folder / "labels.secret", SECRET_START + secrets.token_bytes()
        if may_create:
            with suppress(OSError):
                self._create()
                write_file(path, drawn, mode=0o600, replace=False)
        with suppress(OSError):
            return path.read_bytes() or drawn
        return drawn

    def note_saved_key(self, key: bytes) -> None:
        """Record a hash of a batch's content key, so that its file is not published. A read-only folder records none."""
        with suppress(OSError):
            self._create()
            write_file(self.folder / f"{fingerprint(key)}{SAVED_KEY_SUFFIX}", b"", mode=0o600)

    def _create(self) -> None:
        for folder in (self.folder.parent, self.folder):
            make_folders(folder, mode=0o700)


def private_batches(parent: Path, commitment: bytes) -> Iterator[Path]:
    """Yield the batch folders in `parent` that are private, and have the seed with this commitment."""
    for folder in parent.glob("*"):
        with suppress(OSError, ExplainedError, KeyError, TypeError, ValueError):
            batch = read_batch_file(folder / BATCH_FILE)
            if not batch.is_public and commitment.hex() in batch.details("seed_commitment"):
                yield folder
