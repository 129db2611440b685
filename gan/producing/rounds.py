"""Produces and delivers batches in a loop, for `facechain produce --every`.

    OUT/batch-000001/    the batch folder of each round
    OUT/rounds.json      how many rounds were delivered, and the generator of the latest run

A round generates a batch, delivers it to a node and then counts it. The next round begins only after that, so at most
one batch waits for a node. The count includes earlier runs in the same folder.

Each step is idempotent: generating continues where it stopped, a complete folder is not written again, and a node is
not sent what it already has. After a kill, a power cut or a temporary failure, the step is simply repeated.
"""

import errno
import gc
import posixpath
import re
import shutil
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import islice
from pathlib import Path
from typing import Final

from facechain.consensus.base.errors import DecodeError
from facechain.consensus.enums_and_permissions import StageType
from facechain.gan.base.errors import BatchFolderError, ImageStoreError
from facechain.gan.base.json_files import canonical_json, read_document
from facechain.media.dataset.batch_file import read_batch_file
from facechain.media.dataset.folder_damage import has_short_description, is_damaged
from facechain.media.dataset.layout import BATCH_FILE, IMAGES, ROUNDS_FILE
from facechain.media.dataset.stage_records import StageRecord
from facechain.media.errors import SigningError
from facechain.system.errors import ExplainedError, FileRejected
from facechain.system.files.atomic_write import Durability, sync_folder, write_file
from facechain.system.files.locks import file_lock
from facechain.system.files.synced import make_folders

from .batch_run import produce_batch
from .folder import cluster_sizes, read_records
from .imagestore import ImageStore
from .producer import Producer
from .unfinished_run import discard_unfinished, stopped_generator, unfinished_folder

FORMAT: Final = "facechain-rounds-1"
STATE_FILE: Final = ROUNDS_FILE
LOCK_FILE: Final = ".lock"
DELETING_FOLDER: Final = ".deleting"
STORE_SUBFOLDER: Final = "rounds"
RETRY_SECONDS_MIN: Final = 1.0
RETRY_SECONDS_MAX: Final = 30.0
REMINDER_SECONDS: Final = 600.0
"""How often a failure is reported while it lasts."""
SPARED_AT_ONCE: Final = 8
"""How many of the spared folders are checked again at a time, so that rounds do not get slower as they add up."""

_PASSING_ERRNOS: Final = frozenset(
    {errno.ENOSPC, errno.EDQUOT, errno.EFBIG, errno.EIO, errno.ENFILE, errno.ESTALE}
)
_ROUND_NAME: Final = re.compile(r"batch-([0-9]{6}|[1-9][0-9]{6,})")


def rounds_store_url(url: str) -> str:
    """Return the place for the rounds' images in the image store that a user has chosen.

    That store may be a node's, which names its files in the same way and cannot be recognised from outside. No node
    uses this subfolder, so deleting a round's images there never takes a file from one.
    """
    if "://" not in url:
        return posixpath.join(url, STORE_SUBFOLDER)
    # The path ends at a query or, in a chain such as `simplecache::s3://…`, with the first link that has one.
    return re.sub(r"(://.*?)/?(?=\?|::\w+://|$)", rf"\1/{STORE_SUBFOLDER}", url, count=1)


@dataclass(frozen=True, slots=True)
class RoundsFolder:
    """The folder that holds a producer node's batches."""

    path: Path

    def of_round(self, number: int) -> Path:
        return self.path / f"batch-{number:06d}"

    def is_round(self, path: Path) -> bool:
        """Return whether a path is that of one of the rounds, whether or not it still exists."""
        return _ROUND_NAME.fullmatch(path.name) is not None and path.parent.resolve() == self.path.resolve()

    def numbers(self) -> list[int]:
        """Return the numbers of the rounds whose folders are here, oldest first."""
        names = (_ROUND_NAME.fullmatch(entry.name) for entry in self.path.iterdir())
        return sorted(int(name[1]) for name in names if name)

    def claim(self) -> ExitStack:
        """Create the folder if it is new, and lock it until the result is closed.

        Raises:
            BatchFolderError: another producer uses the folder, or it holds batches that no producer node made.
        """
        make_folders(self.path)
        state = self.path / STATE_FILE
        if not state.exists() and ((self.path / BATCH_FILE).exists() or self.numbers()):
            raise BatchFolderError(
                f"{self.path} already contains a batch, but has no {STATE_FILE}, so it is not the folder of "
                "a continuous producer",
                advice="choose another --out",
            )
        with ExitStack() as stack:
            try:
                stack.enter_context(file_lock(self.path / LOCK_FILE))
            except BlockingIOError:
                raise BatchFolderError(
                    f"another producer is already using {self.path}",
                    advice="stop that producer, or choose another --out",
                ) from None
            if not state.exists():
                self.save_delivered(0)
            return stack.pop_all()

    def delivered(self) -> int:
        """Return the number of the last delivered round. Raises `BatchFolderError` if its record is damaged."""
        with suppress(ExplainedError):
            state = read_document(self.path / STATE_FILE) or {}
            if (
                state.get("format") == FORMAT
                and type(number := state.get("delivered")) is int
                and number >= 0
            ):
                return number
        raise BatchFolderError(
            f"{self.path / STATE_FILE} is damaged or is not in the {FORMAT} format",
            advice="choose another --out",
        )

    def save_delivered(self, number: int) -> None:
        self._save(delivered=number)

    def generator(self) -> str | None:
        """Return in hex the SHA-256 of the latest run's generator, if it is known."""
        with suppress(OSError, ExplainedError):
            saved = (read_document(self.path / STATE_FILE) or {}).get("generator_sha256")
            return saved if isinstance(saved, str) else stopped_generator(self.of_round(self.delivered() + 1))
        return None

    def save_generator(self, digest: str | None) -> None:
        self._save(generator_sha256=digest)

    def _save(self, **changes: object) -> None:
        content = canonical_json(
            {**(read_document(self.path / STATE_FILE) or {}), "format": FORMAT, **changes}
        )
        write_file(self.path / STATE_FILE, content, durability=Durability.NAME)

    def rounds_up_to(self, last: int) -> list[Path]:
        """Return the folders of the rounds up to `last`, without those that the user has moved elsewhere and linked."""
        folders = (self.of_round(number) for number in self.numbers() if number <= last)
        return [folder for folder in folders if folder.is_dir() and not folder.is_symlink()]

    def delete(self, folders: Iterable[Path], store: ImageStore | None) -> None:
        """Delete the folders of some rounds, and their images in `store`.

        A folder loses its name first, so that no kill leaves a part of a batch that looks like a whole one.
        """
        deleting = self.path / DELETING_FOLDER
        if deleting.exists():
            shutil.rmtree(deleting)
        for folder in filter(Path.exists, folders):
            if store is not None:
                with suppress(FileNotFoundError, DecodeError):
                    store.remove(read_records(folder).file_hashes())
            folder.rename(deleting)
            sync_folder(self.path)
            shutil.rmtree(deleting)
            sync_folder(self.path)


@dataclass(frozen=True, slots=True, kw_only=True)
class Round[ReceiptT]:
    """A finished round. It has no seed, so it can be logged."""

    number: int
    folder: Path
    cluster_sizes: Sequence[int]
    device: str | None
    """The kind of device that generated the images, if their records say."""
    seconds: float
    receipt: ReceiptT | None
    """None if batches are not delivered."""

    @property
    def images(self) -> int:
        return sum(self.cluster_sizes)

    @property
    def clusters(self) -> int:
        return len(self.cluster_sizes)


@dataclass(frozen=True, slots=True, kw_only=True)
class ProducerNode[ReceiptT]:
    """Runs the rounds of one folder."""

    producer: Producer
    """Its options must name no seed."""
    folder: RoundsFolder
    deliver: Callable[[Path], ReceiptT] | None
    """Registers a batch folder, or raises. With None, the folders are left for a later run to deliver."""
    check_model: Callable[[], object] = lambda: None
    """Raises if a new batch could not be registered. The round then waits, and nothing is generated meanwhile."""
    every_seconds: float = 0
    """The time from the start of one round to the start of the next. Missed rounds are not made up for."""
    batches: int | None = None
    """The number of the last round. Those of earlier runs count, so that a restart does not raise the limit."""
    keep: int | None = None
    """How many delivered batches to keep, or None for all."""
    reasons_to_keep: Callable[[Sequence[Path]], Mapping[Path, str]] | None = None
    """Returns those of some delivered folders that must not be deleted, each with the reason. `keep` needs it."""
    on_deleted: Callable[[], object] = lambda: None
    """Called whenever `keep` has been applied."""
    passing_errors: tuple[type[Exception], ...] = ()
    """The errors of `deliver` and `check_model` that waiting can resolve."""
    final_errors: tuple[type[Exception], ...] = ()
    """The exceptions to `passing_errors`."""
    on_wait: Callable[[Exception], object] = lambda _: None
    clock: Callable[[], float] = time.monotonic
    sleep: Callable[[float], object] = time.sleep
    _spared: dict[Path, str] = field(default_factory=dict)
    """The folders that `keep` has left, with the reason. The one that was checked last comes last."""

    def run(self) -> Iterator[Round[ReceiptT]]:
        """Yield each round when it is finished. Errors that waiting cannot resolve are raised."""
        with self._patiently(self.folder.claim):
            number, due = self.folder.delivered(), self.clock()
            self._repair_earlier(number)
            self._delete_old(number)
            self._patiently(partial(self.folder.save_generator, self.producer.description.generator_sha256))
            while self.batches is None or number < self.batches:
                number += 1
                if self.deliver is None and self.folder.of_round(number).exists():
                    continue
                if (left := due - self.clock()) > 0:
                    self.sleep(left)
                due = self.clock() + self.every_seconds
                yield self._round(number)
                self._delete_old(number)
                if number != self.batches:
                    gc.collect()  # a round's charts are reference cycles, and the tuned collector seldom runs

    def _repair_earlier(self, delivered: int) -> None:
        """Repair the folders of earlier rounds that a power cut has damaged, or warn if that fails.

        Some stored folders were never flushed to disk. Individual images are checked only in the
        last delivered round, so that starting does not get slower as rounds add up.
        """
        for number in self.folder.numbers():
            out = self.folder.of_round(number)
            needs_repair = is_damaged if number == delivered else has_short_description
            try:
                if not needs_repair(out):
                    continue
                with produce_batch(self.producer, out):
                    message = (
                        f"repaired {out}. If the node has also lost the batch's files, upload them with "
                        "`facechain submit`"
                    )
            except (ExplainedError, OSError, SigningError) as error:
                reason = error.message if isinstance(error, ExplainedError) else error
                self.producer.settings.messages.warn(
                    f"{reason}. To repair the batch, rerun the original `produce` command with `--out {out}` "
                    "and without --every, --batches and --keep. A batch made with --mark cannot be "
                    "repaired; move it elsewhere"
                )
            else:
                self.producer.settings.messages.note(message)

    def _round(self, number: int) -> Round[ReceiptT]:
        out, receipt = self.folder.of_round(number), None
        if not (was_written := out.exists()):
            self._patiently(self.check_model)
            if self._spared:  # a node that was down answers now, and the new batch may need the space
                self._delete_old(number - 1)
        began = self.clock()
        self._patiently(partial(self._make, out))
        if self.deliver is not None:
            try:
                receipt = self._patiently(partial(self.deliver, out))
            except FileRejected as error:
                if not was_written:
                    raise
                # A service must go on, even if a waiting folder was damaged beyond what `_repair_earlier` mends.
                aside = out.rename(out.with_name(f"{out.name}.damaged-{time.time_ns()}"))
                self.producer.settings.messages.warn(f"moved a damaged batch to {aside}: {error}")
                return self._round(number)
        sizes = cluster_sizes(out)
        if self.deliver is not None:
            self._patiently(partial(self.folder.save_delivered, number))
        return Round(
            number=number,
            folder=out,
            cluster_sizes=sizes,
            device=_device(out),
            seconds=self.clock() - began,
            receipt=receipt,
        )

    def _make(self, out: Path) -> None:
        store = self.producer.store
        if self.producer.mark is None or store is None:
            self._write(self.producer, out)
        else:  # marking gives other files each time, so every failed try would leave its own in the store
            self._write(replace(self.producer, store=None), out)
            store.put_all(file.read_bytes() for file in (out / IMAGES).glob("*.png"))

    def _write(self, producer: Producer, out: Path) -> None:
        if out.exists():
            discard_unfinished(out)
            return
        was_stopped = unfinished_folder(out).exists()
        try:
            with produce_batch(producer, out):
                return
        except BatchFolderError as error:
            if not was_stopped or self._can_pass(error):
                raise
            # Nothing of it has been registered, and a service must start after its options were changed.
            self.producer.settings.messages.note(f"restarting the round because {error.message}")
        discard_unfinished(out)
        with produce_batch(producer, out):
            return

    def _delete_old(self, delivered: int) -> None:
        """Apply `keep`. Folders that were spared before take turns to be checked again."""
        if self.keep is None or self.reasons_to_keep is None:
            return
        old = self._patiently(partial(self.folder.rounds_up_to, delivered - self.keep))
        for gone in self._spared.keys() - old:
            del self._spared[gone]
        due = [folder for folder in old if folder not in self._spared]
        while True:
            again = list(islice(self._spared, SPARED_AT_ONCE))
            asked = [*again, *due]
            reasons = self.reasons_to_keep(asked) if asked else {}
            deletable = [folder for folder in asked if folder not in reasons]
            self._patiently(partial(self.folder.delete, deletable, self.producer.store))
            self._note_spared(asked, reasons)
            if all(folder in reasons for folder in again):
                break
            due = []
        self.on_deleted()

    def _note_spared(self, asked: Iterable[Path], reasons: Mapping[Path, str]) -> None:
        for folder in asked:
            before, reason = self._spared.pop(folder, None), reasons.get(folder)
            if reason is None:
                continue
            self._spared[folder] = reason
            if reason != before:
                self.producer.settings.messages.warn(f"--keep did not delete {folder} because {reason}")

    def _patiently[ResultT](self, step: Callable[[], ResultT]) -> ResultT:
        """Repeat `step` at growing intervals for as long as it fails for a reason that can pass."""
        pause, reported, remind_at = RETRY_SECONDS_MIN, "", 0.0
        while True:
            try:
                return step()
            except Exception as error:
                if not self._can_pass(error):
                    raise
                reason = re.sub(
                    r"\w*\d\w*", "", str(error)
                )  # counts and temporary names change with each try
                if reason != reported or self.clock() >= remind_at:
                    reported, remind_at = reason, self.clock() + REMINDER_SECONDS
                    self.on_wait(error)
            self.sleep(pause)
            pause = min(2 * pause, RETRY_SECONDS_MAX)

    def _can_pass(self, error: BaseException) -> bool:
        """Return whether an error comes from a node, a signer, a store or a disk, and not from a wrong option or path."""
        if isinstance(error, self.final_errors):
            return False
        if isinstance(error, OSError):
            return error.errno in _PASSING_ERRNOS or isinstance(error, ConnectionError | TimeoutError)
        cause = error.__cause__
        if isinstance(error, (SigningError, *self.passing_errors)):
            return True
        if isinstance(error, ImageStoreError) and not isinstance(cause, FileNotFoundError | PermissionError):
            return cause is not None  # each storage library has its own errors for an outage
        return cause is not None and self._can_pass(cause)


def _device(folder: Path) -> str | None:
    with suppress(ExplainedError, KeyError, TypeError):
        for stage in map(StageRecord.from_json, read_batch_file(folder / BATCH_FILE).stages):
            if stage.stage_type is StageType.GENERATION:
                return dict(stage.details).get("device")
    return None
