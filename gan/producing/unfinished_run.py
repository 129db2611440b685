"""Manages the folder `.NAME.unfinished`, from which a stopped run of the batch folder NAME continues.

    run.json                            the batch's description
    pixels.bin, micro-batches.jsonl     the candidates so far (see `candidate_log`)
    written.json                        the batch's counts, once its folder is complete

The folder exists until the batch has been delivered, and is locked while a process works on it. It never contains the
seed of a private batch. A continued run keeps its generator and its seed, even if that was random.
"""

import json
import shutil
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import IO, Any, Final

from facechain.gan.base.errors import BatchFolderError
from facechain.gan.base.json_files import canonical_json, read_document
from facechain.gan.models.generators.load_generator import file_digest
from facechain.media.dataset.batch_file import read_batch_file
from facechain.media.dataset.folder_damage import UNREADABLE, needs_repair
from facechain.media.dataset.layout import BATCH_FILE, MANIFEST_FILE
from facechain.media.dataset.seed_store import SeedStore
from facechain.system.errors import ExplainedError
from facechain.system.files.atomic_write import sync_folder, write_file
from facechain.system.files.locks import file_lock
from facechain.system.files.synced import make_folders

from .candidate_log import CandidateLog
from .description import BatchDescription
from .folder import building_path
from .image_spool import scratch_file

FORMAT: Final = "facechain-unfinished-run-1"
RUN_FILE: Final = "run.json"
PIXELS_FILE: Final = "pixels.bin"
LOG_FILE: Final = "micro-batches.jsonl"
WRITTEN_FILE: Final = "written.json"
LOCK_FILE: Final = "lock"


def unfinished_folder(out: Path) -> Path:
    """Return the folder that exists while the batch `out` is being made or delivered, and after that was stopped."""
    return out.parent / f".{out.name}.unfinished"


def discard_unfinished(out: Path) -> None:
    """Delete what a run of the batch `out` has left beside that folder."""
    (unfinished_folder(out) / RUN_FILE).unlink(missing_ok=True)  # without it, the other files are ignored
    for folder in (building_path(out), unfinished_folder(out)):
        shutil.rmtree(folder, ignore_errors=True)
    with suppress(FileNotFoundError):
        sync_folder(out.parent)


def stopped_description(out: Path) -> BatchDescription | None:
    """Return the description of a stopped run of the batch `out`, or None if none can be read."""
    run = UnfinishedRun(out=out, folder=unfinished_folder(out))
    with suppress(OSError, ExplainedError, KeyError, TypeError, ValueError):
        if run.is_stopped:
            return BatchDescription.read((read_document(run.folder / RUN_FILE) or {})["description"])
    return None


def stopped_generator(out: Path) -> str | None:
    """Return in hex the SHA-256 of the generator of the batch `out`, if its run was stopped or its folder is damaged."""
    if (stopped := stopped_description(out)) is not None:
        return stopped.generator_sha256
    with suppress(*UNREADABLE):
        if needs_repair(out):
            return next(iter(read_batch_file(out / BATCH_FILE).details("checkpoint_sha256")), None)
    return None


@contextmanager
def open_run(out: Path) -> Iterator[UnfinishedRun]:
    """Create and lock the run of the batch folder `out`. After an error, a new run stays only if it holds any work.

    Raises:
        BatchFolderError: another process is making that batch.
    """
    run = UnfinishedRun(out=out, folder=unfinished_folder(out))
    make_folders(run.folder, mode=0o700)
    with ExitStack() as stack:
        try:
            stack.enter_context(file_lock(run.folder / LOCK_FILE))
        except (BlockingIOError, FileNotFoundError) as error:
            raise BatchFolderError(
                f"another process is already producing the batch {out}",
                advice="wait for it to finish, or choose another --out",
            ) from error
        except OSError:
            pass  # some network file systems have no locks
        is_new = not (run.folder / RUN_FILE).exists()
        try:
            yield run
        except Exception:
            if (is_new and not run.holds_work) or not (run.folder / RUN_FILE).exists():
                discard_unfinished(out)
            raise
        discard_unfinished(out)


@dataclass(frozen=True, slots=True, kw_only=True)
class UnfinishedRun:
    """The files of one run, which `open_run` has locked."""

    out: Path
    folder: Path

    @property
    def is_written(self) -> bool:
        """Whether the run has finished its batch, which may still await delivery."""
        return (self.folder / WRITTEN_FILE).exists()

    @property
    def holds_work(self) -> bool:
        """Whether any candidates are saved, or the batch is written."""
        log = self.folder / LOG_FILE
        return (log.exists() and log.stat().st_size > 0) or self.is_written

    @property
    def is_stopped(self) -> bool:
        """Whether there is a run to continue. There is none if the user has taken its complete batch away."""
        is_moved = self.is_written and not (self.folder / PIXELS_FILE).exists()
        return (self.folder / RUN_FILE).exists() and not (is_moved and not self.out.exists())

    def begin(self, description: BatchDescription, seed: bytes, *, is_seed_drawn: bool) -> None:
        """Save the description of a new run, in place of all that the folder holds."""
        self.clear()
        content = {
            "format": FORMAT,
            "description": description.content,
            "seed": seed.hex() if description.is_public else None,
            "is_seed_drawn": is_seed_drawn,
        }
        write_file(self.folder / RUN_FILE, json.dumps(content, indent=2).encode() + b"\n")

    def clear(self) -> None:
        for name in (RUN_FILE, WRITTEN_FILE, LOG_FILE, PIXELS_FILE):
            (self.folder / name).unlink(missing_ok=True)

    def stopped_seed(
        self, asked: BatchDescription, seed: bytes, seeds: SeedStore, *, is_seed_drawn: bool
    ) -> bytes | None:
        """Return the seed of the stopped run that `asked` continues with `seed`, or None if there is no stopped run.

        With `is_seed_drawn`, the user named no seed, so any that was drawn at random will do.

        Raises:
            BatchFolderError: the folder holds the run of another batch, or is damaged.
        """
        if not self.is_stopped:
            return None
        try:
            saved = read_document(self.folder / RUN_FILE) or {}
            if saved["format"] != FORMAT:
                raise ValueError(f"its format is not {FORMAT}")
            commitment = saved["description"]["seed_commitment"]
            stopped = BatchDescription.read(saved["description"])
            takes_seed = is_seed_drawn and saved["is_seed_drawn"]
            kept = (
                bytes.fromhex(saved["seed"])
                if saved["seed"]
                else seeds.private_seed(bytes.fromhex(commitment))
            )
        except (KeyError, TypeError, ValueError, ExplainedError) as error:
            raise BatchFolderError(
                f"cannot read the stopped run in {self.folder}: {error}",
                advice="delete that folder to start again",
            ) from error
        differences = stopped.differences(asked)
        if not takes_seed and commitment != asked.content["seed_commitment"]:
            differences.append("--seed")
        if differences:
            raise self._other_batch(stopped, asked, differences)
        if takes_seed and kept is None:
            raise BatchFolderError(
                f"{self.folder} contains a stopped run of a private batch, but its seed is not in "
                f"{seeds.folder}",
                advice="pass the --data-dir or --seed of that run, or delete its folder to start again",
            )
        return kept if takes_seed else seed

    def _other_batch(
        self, stopped: BatchDescription, asked: BatchDescription, differences: list[str]
    ) -> BatchFolderError:
        found = f"{stopped.summary()}. The new batch differs in {' and '.join(differences)}"
        if self.out.exists():
            return BatchFolderError(
                f"the batch folder {self.out} already exists and contains {found}",
                advice="choose another --out",
            )
        building = building_path(self.out)
        leftovers = f"that folder and {building}" if building.exists() else "that folder"
        how = "use the original options to continue it"
        if stopped.is_public and stopped.reference is None and asked.reference and asked.reference.is_default:
            how = "add --disclose unfiltered to continue it without a release filter"
        return BatchFolderError(
            f"{self.folder} contains a stopped run of {found}",
            advice=f"{how}, choose another --out, or delete {leftovers}",
        )

    @contextmanager
    def candidates(self, *, are_kept: bool) -> Iterator[CandidateLog]:
        """Open the candidates that an earlier process saved. Unless they `are_kept`, new files without a name are used."""
        with ExitStack() as stack:

            def open_file(path: Path) -> IO[bytes]:
                if not are_kept:
                    return stack.enter_context(scratch_file(self.folder))
                path.touch()
                return stack.enter_context(path.open("r+b"))

            yield CandidateLog(open_file(self.folder / PIXELS_FILE), open_file(self.folder / LOG_FILE))

    def drop_candidates(self) -> None:
        """Free the disk space of the candidates, once the batch folder has its final name."""
        for name in (PIXELS_FILE, LOG_FILE):
            (self.folder / name).unlink(missing_ok=True)

    def save_written(self, building: Path, batch: Mapping[str, object]) -> None:
        """Record that the batch in `building` is complete. Call this before that folder gets its final name."""
        counts = {name: value for name, value in batch.items() if name != "path"}
        content = {"manifest_sha256": file_digest(building / MANIFEST_FILE).hex(), "counts": counts}
        write_file(self.folder / WRITTEN_FILE, canonical_json(content))

    def written(self) -> dict[str, Any] | None:
        """Return the counts given to `save_written`, or None unless that very batch has its final name."""
        saved, manifest = read_document(self.folder / WRITTEN_FILE), self.out / MANIFEST_FILE
        if (
            saved is None
            or not manifest.is_file()
            or saved.get("manifest_sha256") != file_digest(manifest).hex()
        ):
            return None
        return dict(saved["counts"])
