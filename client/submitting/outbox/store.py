"""The outbox, a folder in the data directory that stores submitted batches so that a crash cannot lose them.

A batch is written in full before any node is contacted, and each statement is
written before it is sent. All writes are atomic and synced. After a crash, `facechain submit --resume`
continues from here.

A "stage" is a statement about one step in making the images, such as training. A "part" is a statement that
registers a slice of the images. A "slot" is the name of either within its batch.

    outbox/groups/NAME/batch.json     the batch's description (see `Draft`)
    outbox/groups/NAME/records.bin    each image's pixel hash and file hash
    outbox/groups/NAME/looks.bin      the perceptual hashes, for public batches
    outbox/groups/NAME/file-list      the file list, for a folder that is published as it is
    outbox/groups/NAME/paths-1.json   where the images are, if a program passed a list of paths
    outbox/groups/NAME/SLOT.statement the latest signed statement for a slot (`stage-0000`, `part-0000`)
    outbox/groups/NAME/receipt.json   the latest receipt
    outbox/groups/NAME/SLOT.withdrawn exists if that part, or with `stages` any stage, has a withdrawal;
                                      SLOT-whole.withdrawn exists too if the whole part was withdrawn
    outbox/groups/NAME/final          exists once a checkpoint covers the batch (see `upkeep.lost_batches`)
    outbox/archive/                   batches that a producer has deleted, and marked images (see `archive`)
    outbox/decisions/                 withdrawals, erasures and role changes (see `sent_decisions`)
    outbox/stages/DIGEST              the id of the statement that already registered this stage
    outbox/dropped-stages-1/ID        exists if the author has dropped this stage, to use its weights or data again
    outbox/erasures/FILE_HASH         a file that was erased while it waited (see `PendingErasures`)
"""

import json
import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import asdict, dataclass, fields, replace
from pathlib import Path
from types import MappingProxyType, NoneType
from typing import TYPE_CHECKING, Any, Final, NoReturn

from facechain.client.base.errors import CheckFailedError, RefusedError
from facechain.client.batch.batch_rejection import BatchRejected
from facechain.client.batch.provenance_stages import read_stage_list
from facechain.consensus.audit.batch_versions import predecessor_in, version_key
from facechain.consensus.audit.model_terms import image_terms
from facechain.consensus.base.bounded_json import parse_json
from facechain.consensus.base.errors import DecodeError
from facechain.consensus.base.hashing import sha256
from facechain.consensus.base.steps import Command, Step
from facechain.consensus.enums_and_permissions import StageType
from facechain.consensus.image_records import RECORD_BYTES, Records
from facechain.consensus.payloads import PERCEPTUAL_BYTES
from facechain.consensus.statement import Statement
from facechain.consensus.withhold_or_erase_requests import Publication
from facechain.media.built_in_generators import (
    is_provable,
)
from facechain.media.dataset.label_digest import DIGEST_DETAIL
from facechain.media.dataset.published_model import PublishedModel
from facechain.media.dataset.selections import AUTHOR_DETAIL
from facechain.media.dataset.stage_records import StageRecord
from facechain.media.dataset.title import title_in
from facechain.node.repair_advice import command_in
from facechain.system.command_lines import join_words
from facechain.system.files.atomic_write import sync_folder, write_durably, write_file
from facechain.system.files.locks import file_lock
from facechain.system.files.synced import make_folders
from facechain.system.files.temporary import is_temporary, temporary_folder

if TYPE_CHECKING:
    from facechain.media.dataset.attachments import RecordedFile
    from facechain.system.data_dir import DataDir

FORMAT: Final = "facechain-outbox-1"
FOLDER: Final = "outbox"
PRIVATE_MODE: Final = 0o700
NAME_BYTES: Final = 16
HASH_BYTES: Final = 32
_HASH_FILES: Final = ("records.bin", "looks.bin")
"""The files of a batch that can be computed again from its images."""
_PATHS_FILE: Final = "paths-1.json"
RESUME_COMMAND: Final = Command("facechain submit --resume")
_HEX_FIELDS: Final = MappingProxyType(
    {"author": False, "manifest_hash": False, "network": True, "seed": True, "seed_commitment": True}
)
"""The fields of batch.json that are 32 bytes in hex, and whether each may be null."""
_PLAIN_FIELDS: Final = MappingProxyType(
    {
        **dict.fromkeys(("width", "height", "micro_batch", "wait"), (int,)),
        **dict.fromkeys(("public", "with_objects", "sealed"), (bool,)),
        **dict.fromkeys(("key", "path"), (str,)),
        **dict.fromkeys(("model", "clustering", "filter"), (str, NoneType)),
    }
)
"""The fields of batch.json that need no conversion, with their allowed types."""
_RECEIPT_FIELDS: Final = MappingProxyType(
    {"complete": bool, "objects": dict}
    | dict.fromkeys(("network_id", "group", "level"), str)
    | dict.fromkeys(("images", "confirmations"), int)
    | dict.fromkeys(("batches", "parts", "stages", "missing"), list)
)
"""The fields that the receipt.json of every release has, with their types."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Draft:
    """The description of a batch before it is signed, as it is saved to disk so that a submission can be resumed.

    The batch's statements can be built from this and its list of image hashes, without reading the images
    again.
    """

    author: bytes
    network: bytes | None
    """The id of the batch's network, taken from a genesis file or else from the first node reached. None until then."""
    key: str
    """The signing key's name or path, so that `facechain submit --resume` can load the key again."""
    path: str
    """Where the images were read, as it is saved. Use `folder`, `is_list` and `is_from_marking_client` to decide by it."""
    width: int
    height: int
    public: bool
    seed: bytes | None
    seed_commitment: bytes | None
    micro_batch: int
    manifest_hash: bytes
    stages: tuple[StageRecord, ...]
    model: str | None
    clustering: str | None
    filter: str | None
    wait: int
    with_objects: bool
    sizes: tuple[tuple[int, int, int], ...] = ()
    """(count, width, height) for each stretch of consecutive images of one size. Empty if all images have one size."""
    sealed: bool = False
    """Whether the images are uploaded encrypted. If so, the chain gets the hashes of the encrypted files."""
    seeds: tuple[tuple[int, bytes | None], ...] = ()
    """The seeds from which the images' watermarks were derived, if there is more than one; otherwise empty.

    Each pair is a number of consecutive images, and the seed that they share.
    """
    models: tuple[tuple[int, str | None], ...] = ()
    """Which model description applies to which images, as pairs of (number of consecutive images, label in `stages`).

    Empty if the field `model` applies to all images. Two descriptions are needed if only some of the images
    are declared partly AI-generated.
    """
    disclose: frozenset[str] = frozenset()
    """The kinds of private things that the author has chosen to make public. See `Disclosure`."""

    @property
    def is_encrypted(self) -> bool:
        """Whether the files are uploaded encrypted. The field has the name of its stored key, `sealed`."""
        return self.sealed

    @property
    def publication(self) -> Publication:
        """How much of the batch is made public.

        `published` means hashes, perceptual hashes and image files. `unpublished` means both kinds of hashes,
        but no files. `private` means only the exact hashes.
        """
        return Publication.of(public=self.public, model_details=self._details(self.model))

    @property
    def uploads_files(self) -> bool:
        """Whether the image files are to go to the node, as they are or encrypted."""
        return self.with_objects and (self.publication is Publication.PUBLISHED or self.is_encrypted)

    @property
    def labels_digest(self) -> str | None:
        """The salted digest of the batch's labels, in hex, if a stage records one."""
        return dict(self._details(self.clustering)).get(DIGEST_DETAIL)

    @property
    def published_labels(self) -> RecordedFile | None:
        """The file of labels that the node is to hand out, if a stage records one."""
        from facechain.media.dataset.attachments import RecordedFile

        return RecordedFile.in_stage(self._details(self.clustering))

    @property
    def file_list(self) -> RecordedFile | None:
        """The hash and size of the batch's file list, if a stage records one."""
        from facechain.media.dataset.attachments import AttachmentKind, RecordedFile

        return RecordedFile.in_stage(self._details(self.clustering), AttachmentKind.FILE_LIST)

    @property
    def published_model(self) -> PublishedModel | None:
        """The generator's file that is published with the batch, if the clustering stage records one."""
        return PublishedModel.in_stage(self._details(self.clustering))

    @property
    def title(self) -> str | None:
        return title_in(self._details(self.clustering))

    @property
    def batch_details(self) -> tuple[tuple[str, str], ...]:
        """The details of the clustering stage, which describe the batch as a whole."""
        return tuple(self._details(self.clustering))

    @property
    def replaces(self) -> bytes | None:
        """The id of the batch that this one is a newer version of, if any."""
        return predecessor_in(self.batch_details)

    @property
    def version_key(self) -> str:
        """A text that distinguishes this batch from other versions of the same images.

        It is empty if the batch has no predecessor, no file list and no published model.
        """
        return version_key(self.batch_details)

    @property
    def selected_author(self) -> str | None:
        """For a selection from a registered set, the key of that set's author, in hex."""
        return dict(self.batch_details).get(AUTHOR_DETAIL)

    @property
    def has_earlier_model(self) -> bool:
        """Whether the model's stage is not among `stages`, because it was already on the chain."""
        return self.model is not None and all(stage.label != self.model for stage in self.stages)

    @property
    def terms(self) -> str | None:
        """The images' terms of use, as an audit reads them. None if there are none, or if `has_earlier_model`."""
        if self.has_earlier_model:
            return None
        model = next((stage for stage in self.stages if stage.label == self.model), None)
        generations = (stage.details for stage in self.stages if stage.stage_type is StageType.GENERATION)
        return image_terms(model, dict(next(generations, ())))

    @property
    def can_regenerate(self) -> bool:
        """Whether the batch has public portraits of the built-in generator, which need no files on any node."""
        generator = dict(item for stage in self.stages for item in stage.details).get("checkpoint_sha256")
        return self.seed is not None and self.micro_batch > 0 and is_provable(generator)

    def _details(self, label: str | None) -> Iterator[tuple[str, str]]:
        return (item for stage in self.stages if stage.label == label for item in stage.details)

    def keys_in(self, lineage: Sequence[bytes]) -> Sequence[bytes]:
        """Return the key that signs the batch, followed by the earlier keys whose statements it may reuse.

        `lineage` is a key followed by those that were rotated to it. Encrypted files are tied to their author's
        key, so a successor cannot take them over.
        """
        return lineage if self.author in lineage and not self.is_encrypted else (self.author,)

    @property
    def is_from_marking_client(self) -> bool:
        """Whether the images came from a marking client's queue. The outbox's format records that as no path."""
        return not self.path

    @property
    def folder(self) -> Path | None:
        """The folder, archive or image from which the files can be uploaded again, or None if there is none now."""
        return None if self.is_from_marking_client or not Path(self.path).exists() else Path(self.path)

    @property
    def is_list(self) -> bool:
        """Whether a program passed the images as a Python list instead of a folder.

        If so, `path` is not a real path, but a text such as "12 images".
        """
        path = Path(self.path)
        return re.fullmatch(r"\d+ images", path.name) is not None and not path.exists()

    @property
    def source(self) -> str:
        """Where the images came from, for messages: their path, or "a program's list" if they were passed from Python."""
        return "a program's list" if self.is_list else self.path or "a marking client"

    def to_json(self) -> dict[str, Any]:
        """Return this description of a batch as a JSON object, for saving in the outbox as `batch.json`."""
        content: dict[str, Any] = {"format": FORMAT}
        for field in fields(self):
            value = getattr(self, field.name)
            content[field.name] = value.hex() if isinstance(value, bytes) else value
        content["disclose"] = sorted(self.disclose)
        content["seeds"] = [(count, None if seed is None else seed.hex()) for count, seed in self.seeds]
        content["stages"] = [
            {**asdict(stage), "stage_type": stage.stage_type.label, "artifact": stage.artifact.hex()}
            for stage in self.stages
        ]
        return content

    @classmethod
    def from_json(cls, content: dict[str, Any], what: str) -> Draft:
        """Rebuild the description of a batch from the parsed `batch.json` file in which it was saved.

        Raises CheckFailedError if the content is damaged. `what` names the file in that error.
        """
        try:
            # A stored batch may lack these fields.
            given = {"sizes": [], "sealed": False, "seeds": [], "models": [], "disclose": [], **content}
            values: dict[str, Any] = {field.name: given[field.name] for field in fields(cls)}
            if type(values["wait"]) is not int or values["wait"] < 0:  # a program's argument, saved unchecked
                values["wait"] = int(values["wait"] in ("final", 1))
            for name, may_be_null in _HEX_FIELDS.items():
                if values[name] is not None or not may_be_null:
                    values[name] = _hash(name, values[name])
            for name, kinds in _PLAIN_FIELDS.items():
                _check_plain(name, values[name], kinds)
            values["stages"] = read_stage_list(values["stages"], what)
            values["sizes"] = tuple(map(_size_run, values["sizes"]))
            values["seeds"] = tuple(map(_seed_run, values["seeds"]))
            values["models"] = tuple(map(_model_run, values["models"]))
            values["disclose"] = frozenset(map(str, values["disclose"]))
        except (KeyError, TypeError, ValueError, BatchRejected) as error:
            raise _damaged(what, repr(error)) from error
        return cls(**values)


class BatchBusyError(RefusedError):
    """Another task or process has locked a batch in the outbox."""


def _hash(name: str, value: object) -> bytes:
    """Convert exactly 64 hex digits to 32 bytes, or raise ValueError about the field `name`.

    The length of the result is checked as well as that of the text, because `bytes.fromhex` skips whitespace.
    """
    found = bytes.fromhex(value) if isinstance(value, str) and len(value) == 2 * HASH_BYTES else b""
    if len(found) != HASH_BYTES:
        raise ValueError(f"{name}: expected {2 * HASH_BYTES} hex digits")
    return found


def _size_run(value: object) -> tuple[int, int, int]:
    """Parse a JSON list [image count, width, height]. Raise ValueError if it is malformed."""
    match value:
        case [int(count), int(width), int(height)] if min(count, width, height) > 0:
            return count, width, height
    raise ValueError(f"sizes: expected count, width and height, got {value!r}")


def _seed_run(value: object) -> tuple[int, bytes | None]:
    """Parse a JSON list [image count, watermark seed or null]. Raise ValueError if it is malformed."""
    match value:
        case [int(count), seed] if count > 0:
            return count, None if seed is None else _hash("seeds", seed)
    raise ValueError(f"seeds: expected a count and a seed, got {value!r}")


def _model_run(value: object) -> tuple[int, str | None]:
    """Parse a JSON list [image count, label of the images' model or null]. Raise ValueError if it is malformed."""
    match value:
        case [int(count), str() | None as label] if count > 0:
            return count, label
    raise ValueError(f"models: expected a count and a label, got {value!r}")


def _check_plain(name: str, value: object, kinds: tuple[type, ...]) -> None:
    """Check the JSON field `name`. Raise TypeError if its type is not in `kinds`, or ValueError if it is negative."""
    if type(value) not in kinds:
        raise TypeError(f"{name}: expected {kinds[0].__name__}, got {type(value).__name__}")
    if isinstance(value, int) and value < 0:
        raise ValueError(f"{name}: expected 0 or more, got {value}")


def _damaged(what: str, got: str) -> CheckFailedError:
    """Return the error for the damaged file `what`.

    The advice is never to drop the batch, because its folder may have the only copy of signed statements and of a seed.
    """
    folder = Path(what).parent
    if Path(what).name in _HASH_FILES:
        advice = "submit the same images again with the same options, which repairs it, or restore it from a backup"
    else:
        aside = shared_outbox(folder.parent.parent) / f"damaged-{folder.name}"
        advice = Step(
            "restore that file from a backup. If you have none, set the batch aside with ",
            Command(join_words(["mv", str(folder), str(aside)])),
            ", and submit its images again unless `facechain audit` finds them",
        )
    return CheckFailedError(f"{what} is damaged: {got[:120]}", advice=advice)


def drop_command(name: str, data_dir: Path | None = None) -> Command:
    """Return the command that takes a batch, a stage or a decision out of the outbox."""
    return command_in(data_dir, "outbox", "drop", name)


def shared_outbox(outbox: Path) -> Path:
    """Return the outbox of the data directory. A marking client's own outbox lies two folders below that."""
    return next((path for path in (outbox, outbox.parent.parent) if path.name == FOLDER), outbox)


class Outbox:
    """A folder that keeps submitted batches on disk, so that a submission can be resumed after a crash."""

    def __init__(self, root: Path) -> None:
        """Use the folder `root`, which need not exist yet."""
        self.root = root

    @classmethod
    def of(cls, data_dir: DataDir) -> Outbox:
        """Return the outbox of a data directory."""
        return cls(data_dir.root / FOLDER)

    @property
    def data_dir(self) -> Path:
        """The data directory that an advised command must name to find this outbox."""
        return shared_outbox(self.root).parent

    def has_waiting(self, batch: OutboxBatch) -> bool:
        """Return whether `facechain submit --resume` will find a batch here after this program has ended.

        A client without a data directory deletes its outbox when it closes, and a marking client sends its own batches.
        """
        return batch.exists and not is_temporary(str(self.root)) and self.root == shared_outbox(self.root)

    def keep(
        self, draft: Draft, records: Records, phashes: tuple[bytes, ...], file_list: bytes | None = None
    ) -> OutboxBatch:
        """Save a batch to disk before it is sent, and return its folder. A batch that is already saved is reused.

        `draft` describes the batch. `records` are its images' exact hashes, and `phashes` their perceptual
        hashes. If an earlier save lost one of the batch's files, it is written again.
        """
        batch = self.place_of(draft, records)
        if batch.exists and not batch.is_signed and batch.draft().title != draft.title:
            batch.drop()
        files = {"records.bin": records.packed}
        if draft.public:
            files["looks.bin"] = b"".join(phashes)
        if batch.exists:
            _restore_files(batch.path, files)
            if file_list is not None and batch.file_list() is None:
                write_durably(batch.path / "file-list", file_list)
            return batch
        if file_list is not None:
            files["file-list"] = file_list
        files["batch.json"] = _encode(draft.to_json())
        try:
            _save_whole(batch.path, files)
        except OSError:
            if OutboxBatch(batch.path).exists:  # another submission has saved the same images meanwhile
                return self.keep(draft, records, phashes, file_list)
            if not batch.path.is_dir():
                raise
            if any(batch.path.glob("*.statement")):  # they may have been signed for another description
                raise _damaged(str(batch.path / "batch.json"), "it is missing") from None
            _restore_files(batch.path, files)
        return batch

    def place_of(self, draft: Draft, records: Records) -> OutboxBatch:
        """Return the entry in which a batch is saved, or would be."""
        batch = OutboxBatch(self.root / "groups" / _name(draft, records))
        seeds = _seeds_of(draft)
        if seeds and batch.exists and _seeds_of(batch.draft()) != seeds:
            # The earlier submission lacked a seed, so its watermarks do not resolve. Register the images
            # again.
            batch = OutboxBatch(self.root / "groups" / _name(draft, records, seeds))
        labels = draft.labels_digest
        accepted = {labels} if draft.published_labels else {labels, None}
        if labels and batch.exists and batch.draft().labels_digest not in accepted:
            # The same images were produced again with other labels, which need a registration of their own.
            batch = OutboxBatch(self.root / "groups" / _name(draft, records, seeds + labels.encode()))
        return batch

    def damaged(self, *, with_statements: bool = True) -> dict[Path, CheckFailedError]:
        """Return the folder of each damaged batch with what is wrong, as `OutboxBatch.damage` finds it."""
        found = {batch.path: batch.damage(with_statements=with_statements) for batch in self.batches()}
        return {path: error for path, error in found.items() if error is not None}

    def batches(self) -> tuple[OutboxBatch, ...]:
        """Return every submitted batch that is saved in this folder, oldest first."""
        found = []
        for path in (self.root / "groups").glob("[0-9a-f]*"):
            with suppress(FileNotFoundError):  # a running producer may remove it
                if path.is_dir():
                    found.append((path.stat().st_mtime_ns, path))
        return tuple(OutboxBatch(path) for _, path in sorted(found))

    def parts_of(self, group_id: bytes) -> tuple[bytes, ...]:
        """Return the ids of the statements into which a large batch was split.

        `group_id` is the id of the whole batch, as shown on its receipt. The result is empty unless the
        submission was completed from this outbox. Batches with a `version_key` are skipped, because they are
        identified by their first part and not by their group.
        """
        for batch in reversed(self.batches()):
            with suppress(CheckFailedError, OSError, KeyError, TypeError, ValueError):  # a damaged receipt
                receipt = batch.receipt()
                if (
                    receipt is not None
                    and receipt["group"] == group_id.hex()
                    and not batch.draft().version_key
                ):
                    return tuple(map(bytes.fromhex, receipt["batches"])) if receipt["complete"] else ()
        return ()

    def stage_id(self, network: bytes, author: bytes, payload: bytes) -> bytes | None:
        """Return the id of the statement with this `payload` that `author` submitted earlier, or None.

        This lets later batches refer to the same provenance, such as a model's training, without repeating
        it.
        """
        try:
            return bytes.fromhex(self._stage_path(network, author, payload).read_text("ascii"))
        except FileNotFoundError, ValueError:
            return None

    def keep_stage(self, network: bytes, author: bytes, payload: bytes, statement: bytes) -> None:
        """Save the id of a submitted statement about a step in making images, such as a model's training.

        Later batches with the same step (`payload`) can then refer to that statement instead of repeating it.
        """
        write_durably(self._stage_path(network, author, payload), statement.hex().encode("ascii"))

    def drop_stage(self, network: bytes, author: bytes, payload: bytes) -> None:
        """Undo `keep_stage`, for a stage that no later batch will name."""
        self._stage_path(network, author, payload).unlink(missing_ok=True)

    def forget_stage(self, statement: bytes) -> bool:
        """Make unfinished and later batches sign a stage anew, instead of naming the statement with this id.

        Return whether the outbox knew that statement.
        """
        files = self._stage_files(statement)
        for batch in self.batches():
            with suppress(CheckFailedError, DecodeError):  # a damaged batch cannot be sent
                if not (batch.receipt() or {}).get("complete"):
                    signed = {
                        path: batch.statement(path.stem) for path in batch.path.glob("stage-*.statement")
                    }
                    files += (path for path, stage in signed.items() if stage and stage.id == statement)
        if files:
            write_durably(self._dropped_path(statement), b"")
        for path in files:
            path.unlink(missing_ok=True)
            sync_folder(path.parent)
        return bool(files)

    def note_stage(self, statement: bytes) -> None:
        """Remember a withdrawn stage that was signed elsewhere, so that `forget_stage` accepts its id."""
        if not self._stage_files(statement):
            self.keep_stage(b"", b"", statement, statement)

    def is_stage_dropped(self, statement: bytes) -> bool:
        """Return whether `forget_stage` has allowed this stage's weights or data to be registered again."""
        return self._dropped_path(statement).exists()

    def _dropped_path(self, statement: bytes) -> Path:
        return shared_outbox(self.root) / "dropped-stages-1" / statement.hex()

    def _stage_files(self, statement: bytes) -> list[Path]:
        found = []
        for path in (self.root / "stages").glob("[0-9a-f]*"):
            with suppress(FileNotFoundError):  # a running producer may remove it
                if path.read_bytes() == statement.hex().encode("ascii"):
                    found.append(path)
        return found

    def _stage_path(self, network: bytes, author: bytes, payload: bytes) -> Path:
        return self.root / "stages" / sha256(network + author + sha256(payload)).hex()


def _save_whole(folder: Path, files: Mapping[str, bytes]) -> None:
    """Create `folder` with these files, or not at all, even if another process removes the temporary folder."""
    make_folders(folder.parent)
    with temporary_folder(folder.parent) as scratch:
        for name, content in files.items():
            write_file(scratch / name, content, mode=0o600)  # unlike `write_durably`, it creates no folder
        for name in files:
            (scratch / name).stat()
        scratch.rename(folder)
    sync_folder(folder.parent)


def _restore_files(folder: Path, files: Mapping[str, bytes]) -> None:
    """Write those of `files` that are missing from `folder`, or have another size there."""
    for name, content in files.items():
        if not (folder / name).exists() or (folder / name).stat().st_size != len(content):
            write_file(folder / name, content, mode=0o600)


def _seeds_of(draft: Draft) -> bytes:
    return b"".join((draft.seed_commitment or b"", *(seed or b"" for _, seed in draft.seeds)))


def _name(draft: Draft, records: Records, seeds: bytes = b"") -> str:
    """Return the name of a batch's folder in the outbox, such that submitting it again leads to the same folder.

    The name is a hash of the author, the image hashes, the privacy level, the network if known, the
    predecessor and the file list, and any `seeds`.
    """
    openness = 2 if draft.publication is Publication.UNPUBLISHED else int(draft.public)
    parts = draft.author + sha256(records.packed) + bytes([openness]) + (draft.network or b"")
    return sha256(parts + draft.version_key.encode() + seeds)[:NAME_BYTES].hex()


class OutboxBatch:
    """The folder in which one submitted batch is saved: its description, image hashes, statements and receipt."""

    def __init__(self, path: Path) -> None:
        self.path = path

    @property
    def exists(self) -> bool:
        """Whether the batch has been saved to disk. Its folder is created atomically, so it is never partly saved."""
        return (self.path / "batch.json").exists()

    @property
    def is_signed(self) -> bool:
        """Whether a statement that registers any of the images exists, here or from an earlier submission."""
        if (
            self.path / "part-0000.statement"
        ).exists():  # much faster, and every submission asks about each batch
            return True
        return any(self.path.glob("part-*.statement")) or bool((self.receipt() or {}).get("batches"))

    def batch_id(self) -> str | None:
        """Return in hex the id by which nodes know the batch, or None until a node has had all its parts."""
        receipt = self.receipt()
        if receipt is None or not receipt["complete"]:
            return None
        if receipt.get("batch"):
            return str(receipt["batch"])
        return str(receipt["batches"][0] if len(receipt["batches"]) == 1 else receipt["group"])

    @property
    def is_being_resent(self) -> bool:
        """Whether the chain lost this batch, as after a restore, and submitting it again has begun but not finished.

        The client may still have to repeat the batch's erasure requests, or tell the user its new link.
        """
        return "former_link" in (self.receipt() or {})

    def given_link(self) -> str | None:
        """Return the link, or else the id, that the last complete submission reported. None if there was none."""
        receipt = self.receipt() or {}
        return receipt.get("former_link") or receipt.get("link") or self.batch_id()

    def height(self) -> int:
        """Return the height of the block that had the batch's last part when the receipt was written, or 0."""
        return max((part["height"] or 0 for part in (self.receipt() or {}).get("parts", ())), default=0)

    def draft(self) -> Draft:
        """Load the batch's unsigned description from batch.json. Raise CheckFailedError if the file is damaged."""
        what = str(self.path / "batch.json")
        content = _decode(self.path / "batch.json")
        if content is None or content.get("format") != FORMAT:
            raise _damaged(what, f"it is missing or does not have the format {FORMAT}")
        return Draft.from_json(content, what)

    def records(self) -> Records:
        """Load the images' exact hashes. Raise CheckFailedError if their file is cut short."""
        try:
            return Records((self.path / "records.bin").read_bytes())
        except DecodeError as error:
            raise _damaged(str(self.path / "records.bin"), "it is cut short") from error

    def damage(self, *, with_statements: bool = True) -> CheckFailedError | None:
        """Return an error that names the batch's first missing or damaged file, or None if there is none.

        Decoding the statements takes most of the time. A batch that another process has just removed is not damaged.
        """
        try:
            draft, receipt = self.draft(), self._checked_receipt()
            self._check_hash_files(draft, receipt)
            for path in self.path.glob("*.statement") if with_statements else ():
                try:
                    self.statement(path.stem)
                except DecodeError as error:
                    raise _damaged(str(path), str(error)) from error
        except CheckFailedError as error:
            return error if self.path.exists() else None
        except OSError as error:
            reason = "it is missing" if isinstance(error, FileNotFoundError) else str(error.strerror)
            file = str(error.filename or self.path / "batch.json")
            return _damaged(file, reason) if self.path.exists() else None
        return None

    def _checked_receipt(self) -> dict[str, Any] | None:
        if (receipt := self.receipt()) is None:
            return None
        try:
            for name, kind in _RECEIPT_FIELDS.items():
                _check_plain(name, receipt[name], (kind,))
            for part in receipt["batches"]:
                _hash("batches", part)
        except (TypeError, ValueError) as error:
            raise _damaged(str(self.path / "receipt.json"), str(error)) from error
        return receipt

    def _check_hash_files(self, draft: Draft, receipt: dict[str, Any] | None) -> None:
        """Check that the files of hashes have the same number of images as each other, and as the receipt."""
        records, phashes = (self.path / name for name in _HASH_FILES)
        images, rest = divmod(records.stat().st_size, RECORD_BYTES)
        if rest or not images or (receipt is not None and images < receipt["images"]):
            raise _damaged(str(records), "it is cut short")
        if draft.public and (hashed := phashes.stat().st_size // PERCEPTUAL_BYTES) != images:
            raise _damaged(str(phashes if hashed < images else records), "it is cut short")

    def phashes(self) -> tuple[bytes, ...]:
        """Return the perceptual hash of each image in the batch. The result is empty for a private batch."""
        from facechain.media.pixels.perceptual_hashing import HASH_BYTES

        try:
            packed = (self.path / "looks.bin").read_bytes()
        except FileNotFoundError:
            return ()
        return tuple(packed[start : start + HASH_BYTES] for start in range(0, len(packed), HASH_BYTES))

    def keep_paths(self, paths: Sequence[Path]) -> None:
        """Save where the images of a program's list are, so that resuming can upload them."""
        content = _encode({"paths": [str(path.absolute()) for path in paths]})
        write_file(self.path / _PATHS_FILE, content, mode=0o600)

    def paths(self) -> list[Path]:
        """Return what `keep_paths` has saved. The list is empty for any other batch, or if that file is damaged."""
        with suppress(CheckFailedError, KeyError, TypeError):
            return [Path(path) for path in (_decode(self.path / _PATHS_FILE) or {})["paths"]]
        return []

    def file_list(self) -> bytes | None:
        """Return the batch's file list, or None if it has none, or if this copy is missing or damaged."""
        if (recorded := self.draft().file_list) is not None:
            with suppress(FileNotFoundError):
                return recorded.original((self.path / "file-list").read_bytes())
        return None

    def set_network(self, network: bytes) -> None:
        """Record in the saved batch.json which network the batch is submitted to."""
        content = replace(self.draft(), network=network).to_json()
        if self.predates_gate():
            del content["disclose"]
        write_durably(self.path / "batch.json", _encode(content))

    def predates_gate(self) -> bool:
        """Return whether the draft was saved without any of the gate's checks. Such a draft lacks `disclose`."""
        return "disclose" not in (_decode(self.path / "batch.json") or {})

    def keep_draft(self, draft: Draft) -> None:
        """Replace the description of a batch. Once it is signed, only what was disclosed may change."""
        write_durably(self.path / "batch.json", _encode(draft.to_json()))

    def statement(self, slot: str) -> Statement | None:
        """Load one of the batch's signed statements, by a name such as `part-0000`; None if it is not signed yet."""
        try:
            return Statement.decode((self.path / f"{slot}.statement").read_bytes())
        except FileNotFoundError:
            return None

    def keep_statement(self, slot: str, statement: Statement) -> None:
        """Save a signed statement to disk, under a name (`slot`) such as `part-0000`. Call this before sending it."""
        write_durably(self.path / f"{slot}.statement", statement.encode())

    def receipt(self) -> dict[str, Any] | None:
        """Return the stored receipt as JSON; None if there is none yet."""
        return _decode(self.path / "receipt.json")

    def keep_receipt(self, content: dict[str, Any]) -> None:
        write_durably(self.path / "receipt.json", _encode(content))

    def drop(self) -> None:
        """Delete the batch from the outbox atomically. Raise RefusedError if another process is working on it."""
        with temporary_folder(self.path.parent) as gone:
            with self.locked():
                self.path.rename(gone / self.path.name)
            sync_folder(self.path.parent)

    @contextmanager
    def locked(self) -> Iterator[None]:
        """Lock the batch, so that only one process signs for it. Raise RefusedError if it is already locked."""
        with ExitStack() as stack:
            try:
                stack.enter_context(file_lock(self.path / "lock"))
            except BlockingIOError as error:
                raise BatchBusyError(
                    f"another process is working on batch {self.path.name}", advice="wait for it to finish"
                ) from error
            yield


def _encode(content: dict[str, Any]) -> bytes:
    return json.dumps(content, indent=1, sort_keys=True).encode() + b"\n"


def _decode(path: Path) -> dict[str, Any] | None:
    """Read a file as a JSON object. Return None if it does not exist; raise CheckFailedError if it is damaged."""
    try:
        content = parse_json(path.read_bytes())
    except FileNotFoundError:
        return None
    except (ValueError, RecursionError) as error:
        raise _damaged(str(path), str(error)) from error
    if not isinstance(content, dict):
        raise _damaged(str(path), "it is not a JSON object")
    return _SavedFields(path, content)


class _SavedFields(dict[str, Any]):
    """The fields of a file in the outbox. Reading one that is missing reports the file as damaged."""

    def __init__(self, path: Path, content: dict[str, Any]) -> None:
        super().__init__(content)
        self._path = path

    def __missing__(self, name: str) -> NoReturn:
        raise _damaged(str(self._path), f"it lacks the field {name!r}")
